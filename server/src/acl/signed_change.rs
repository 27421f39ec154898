//! Lets an agent write a change of instances that another agent has accepted, with the permissions of
//! that agent's client.

use model::Name;
use model::instance::InstanceOp;
use model::instance::owners::CHANGE_AGE_MAX_MS;
use model::rpc::{Op, Request};
use state::State;
use tls::SignedChange;

/// Replaces a valid stand-in by its token. Other requests stay as they are, and so have an unknown token.
pub(crate) fn accept_signed_change(request: &mut Request, state: &State, now_ms: u64) {
    let Some((accessor, accepted_ms)) = SignedChange::claims(&request.token) else { return };
    let Op::ClientInstances(op) = &mut request.op else { return };
    let InstanceOp::State(kind, statements, _) = &mut **op else { return };
    let [statement] = &mut statements[..] else { return };
    let Some((token, change)) = state.acl().token(accessor).zip(statement.change()) else { return };
    let (kind, namespace, service) = (*kind, &*request.namespace, &*statement.service);
    let signed = SignedChange { accessor, accepted_ms, kind, namespace, service, change };
    let age_ms = now_ms.saturating_sub(accepted_ms);
    if age_ms <= CHANGE_AGE_MAX_MS && signed.is_proven(&request.token, &token.secret.0) {
        // The sender must not be able to repeat the change after a later one.
        statement.age_ms = statement.age_ms.max(Some(age_ms));
        request.token = Name::clone(&token.secret.0);
    }
}
