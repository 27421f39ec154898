//! Checks of the type `session`. Such a check passes while its node has a session with the name in
//! `Definition.SessionName`. So a program without an agent can tie its health to a TTL.

use std::sync::Arc;

use model::row::{CheckV1, SessionV1, Status};
use serde_json::Value;

use super::ApplyContext;
use crate::change::Row;
use crate::fold::fold;

/// Whether a check gets its status from sessions with the name of this one.
pub(super) fn follows(check: &CheckV1, session: &SessionV1) -> bool {
    let names_it = |json: &str| {
        serde_json::from_str::<Value>(json).is_ok_and(|it| it["SessionName"] == *session.name)
    };
    &*check.kind == "session" && check.definition_json.as_deref().is_some_and(names_it)
}

impl ApplyContext<'_> {
    /// Updates the checks of all sessions that the command has created or ended.
    pub(super) fn update_session_checks(&mut self) {
        // A critical check can end further sessions, which makes the list longer.
        let mut next = 0;
        while let Some(change) = self.changes.get(next) {
            next += 1;
            if let Some(Row::Session(session)) = change.after.as_ref().or(change.before.as_ref())
                && !session.name.is_empty()
            {
                self.update_checks_of(&Arc::clone(session));
            }
        }
    }

    fn update_checks_of(&mut self, changed: &SessionV1) {
        let node = fold(&changed.node);
        let on_node = self.space.checks.on_node(&node);
        let checks: Vec<_> = on_node.filter(|check| follows(check, changed)).cloned().collect();

        for check in checks {
            // The old session of a restarted program often ends after its new one has begun.
            let living = self.space.sessions.on_node(&node).find(|it| it.name == changed.name);
            let (status, output) = match living {
                Some(session) => (Status::Passing, format!("Session '{}' in force", session.id)),
                None => (Status::Critical, format!("Session '{}' is invalid", changed.id)),
            };

            let row = CheckV1 { status, output: output.into(), ..CheckV1::clone(&check) };
            self.register_check(&check.node, &row);
        }
    }
}
