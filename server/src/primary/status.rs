//! What a datacenter tells other ones, and operators, about its part in replication.

use model::command::STATE_VERSION;
use model::primary::{DatacenterStatus, Difference, DifferenceList};
use model::row::{HoldReasonV1, ObjectGroupV1, ObjectKeyV1, SecretV1};
use model::{DEFAULT_NAMESPACE, Name};
use state::State;

use super::DatacenterRole;
use crate::config::Config;

/// The state version from which a datacenter has periods, which a promotion needs.
const PERIODS_VERSION: u32 = 14;
const _: () = assert!(PERIODS_VERSION <= STATE_VERSION);

/// Maximum number of differences that a reply lists.
const LISTED_MAX: usize = 1_000;

/// What only the leader knows.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct LeaderFacts {
    /// When the primary datacenter last confirmed all copies to this leader, in Unix milliseconds.
    pub(crate) confirmed_ms: Option<u64>,
    /// Whether the roots of another certificate authority are held back.
    pub(crate) holds_authority: bool,
}

/// Whether all servers of this datacenter know periods.
pub(crate) fn is_upgraded(state: &State) -> bool {
    state.version() >= PERIODS_VERSION
}

/// Returns the token for requests to the primary datacenter: that of the settings, or else that of a handover.
pub(crate) fn replication_token(config: &Config, state: &State) -> SecretV1 {
    let configured = config.acl.tokens.get().replication;
    let given = || state.acl().token(state.global().row()?.replication_token?);
    match given().filter(|_| configured.0.is_empty()) {
        Some(token) => token.secret.clone(),
        None => configured,
    }
}

/// Returns the status of this datacenter.
pub(crate) fn of(
    config: &Config,
    state: &State,
    facts: LeaderFacts,
    now_ms: u64,
) -> DatacenterStatus {
    let tables = state.global();
    let role = DatacenterRole::new(config, tables);
    let groups = [role.acl_groups(), &[ObjectGroupV1::Entries]].concat();

    let stored_ms = |group: &ObjectGroupV1| Some(tables.row()?.group(*group).copied?.time_ms);
    let copied_ms = facts.confirmed_ms.or_else(|| groups.iter().map(stored_ms).max()?);
    let auth_methods = state.acl().auth_methods();
    let auth_methods =
        auth_methods.iter().map(|it| (it.name.clone(), &*it.token_locality == "global"));

    DatacenterStatus {
        name: config.datacenter.as_str().into(),
        primary: role.primary(),
        configured: role.configured().into(),
        choice: role.choice().cloned(),
        handover: tables.row().and_then(|row| row.handover.clone()),
        is_upgraded: is_upgraded(state),
        has_tokens: !config.acl.enabled || role.is_primary() || role.replicates_tokens(),
        needs_token: config.acl.enabled
            && role.has_outdated_tokens()
            && replication_token(config, state).0.is_empty(),
        copies_age_ms: copied_ms.filter(|_| !role.is_primary()).map(|it| now_ms.saturating_sub(it)),
        held: differences(config, state, facts, |_| false).count,
        seen: groups.iter().map(|group| (*group, tables.seen(*group))).collect(),
        auth_methods: config.acl.enabled.then(|| auth_methods.collect()),
        namespaces: state.namespaces().filter(|it| ***it != *DEFAULT_NAMESPACE).cloned().collect(),
    }
}

/// Returns the differences that this datacenter holds back. Lists only those for which `is_readable` is true.
pub(crate) fn differences(
    config: &Config,
    state: &State,
    facts: LeaderFacts,
    is_readable: impl Fn(&ObjectKeyV1) -> bool,
) -> DifferenceList {
    let mut list = DifferenceList::default();
    if DatacenterRole::new(config, state.global()).is_primary() {
        return list;
    }

    if facts.holds_authority {
        let name = state.service_ca().map(|it| format!("{}.consul", it.cluster_id));
        list.count += 1;
        list.listed.push(Difference {
            kind: "certificate authority".into(),
            id: None,
            name: name.unwrap_or_default().into(),
            reason: HoldReasonV1::OnlyHere,
        });
    }
    for (key, held) in state.global().held() {
        list.count += 1;
        if list.listed.len() == LISTED_MAX || !is_readable(key) {
            continue;
        }
        let (kind, id) = match key {
            ObjectKeyV1::Policy(id) => ("policy", Some(*id)),
            ObjectKeyV1::Role(id) => ("role", Some(*id)),
            ObjectKeyV1::User(id) => ("user", Some(*id)),
            ObjectKeyV1::Token(id) => ("token", Some(*id)),
            ObjectKeyV1::Entry(kind, _) => (&**kind, None),
        };
        let name = Name::clone(&held.label);
        list.listed.push(Difference { kind: kind.into(), id, name, reason: held.reason });
    }
    list
}
