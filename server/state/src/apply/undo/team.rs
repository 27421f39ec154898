//! Brings back the users, roles, policies and tokens of a deleted team.
//!
//! They keep their ids and secrets, so that programs go on, and the links of other accounts work again. They
//! get new create indexes, so secondary datacenters copy them like any new object.

use model::command::{AclCommandV1, AclPutModeV1, AclRowV1, EnvelopeV1};
use model::row::AclTokenV1;
use model::undo::{EffectV1, ItemKindV1};
use model::{DEFAULT_NAMESPACE, LogIndex};

use crate::apply::acl::{apply_in_default, key};
use crate::change::Changes;
use crate::fold::fold;
use crate::state::State;
use crate::table::Acl;
use crate::undo::{NamespaceDeletionV1, ReportBuilder};

/// One line of the report.
struct TeamObject<'a> {
    kind: ItemKindV1,
    name: String,
    /// A user has its token as a second row.
    rows: Vec<AclRowV1>,
    token: Option<&'a AclTokenV1>,
}

/// Stores all objects in `part` that are still valid, or none. `index` is that of their deletion.
pub(super) fn recover(
    state: &mut State,
    envelope: &EnvelopeV1,
    part: &State,
    index: LogIndex,
    report: &mut ReportBuilder,
) -> Changes {
    let objects = objects(&part.space(DEFAULT_NAMESPACE).acl);
    let obstacles: Vec<_> =
        objects.iter().map(|it| it.obstacle(state, index, envelope.wall_ms)).collect();
    let valid = objects.iter().zip(&obstacles).filter(|(_, obstacle)| obstacle.is_none());
    let rows = valid.flat_map(|(object, _)| object.rows.clone()).collect();

    let stored = admit(state, &envelope.namespace, index).and_then(|deletion| {
        let changes = apply_in_default(state, &AclCommandV1::Put(rows, AclPutModeV1::Create));
        let changes = changes.map_err(|_| EffectV1::NameTaken)?;
        state.put_deletion(NamespaceDeletionV1 { has_returned: !changes.is_empty(), ..deletion });
        Ok(changes)
    });

    let acl = &state.space(DEFAULT_NAMESPACE).acl;
    for (object, obstacle) in objects.iter().zip(obstacles) {
        let effect = match (&stored, obstacle) {
            (Ok(_), None) => EffectV1::Restored,
            _ if object.rows.iter().all(|row| acl.contains(&key(row))) => EffectV1::Unchanged,
            (_, Some(effect)) | (&Err(effect), None) => effect,
        };
        report.add_by_name(object.kind, effect, &object.name);
    }
    stored.unwrap_or_default()
}

/// Returns the deletion with this index if its objects may return, and else why they may not.
fn admit(state: &State, name: &str, index: LogIndex) -> Result<NamespaceDeletionV1, EffectV1> {
    let mut from_there = state.deletions_of(name).skip_while(|(event, _)| event.index != index);
    let (_, deletion) = from_there.next().ok_or(EffectV1::Erased)?;
    let is_same =
        |created: Option<LogIndex>| created.zip(deletion.created).is_none_or(|(a, b)| a == b);

    // A restore may have brought the team back, and some of its tokens may have been revoked after that.
    let is_outdated =
        from_there.any(|(event, later)| event.deleted_acl_objects() > 0 && is_same(later.created));
    if deletion.has_returned || is_outdated {
        return Err(EffectV1::ChangedSince);
    }

    match state.namespace_created(name) {
        Some(created) if created > index || !is_same(Some(created)) => Err(EffectV1::NameTaken),
        _ => Ok(deletion),
    }
}

fn objects(acl: &Acl) -> Vec<TeamObject<'_>> {
    let named = |kind, name: &str, row| TeamObject {
        kind,
        name: name.to_owned(),
        rows: vec![row],
        token: None,
    };
    let accounts = acl.tokens.iter().map(|token| account(acl, token));
    let roles = acl.roles.iter();
    let roles =
        roles.map(|it| named(ItemKindV1::Role, &it.name, AclRowV1::Role(Box::new((**it).clone()))));
    let policies = acl.policies.iter();
    let policies = policies
        .map(|it| named(ItemKindV1::Policy, &it.name, AclRowV1::Policy(Box::new((**it).clone()))));

    let mut all: Vec<_> = accounts.chain(roles).chain(policies).collect();
    all.sort_by(|one, other| (other.kind, &one.name).cmp(&(one.kind, &other.name)));
    all
}

fn account<'a>(acl: &Acl, token: &'a AclTokenV1) -> TeamObject<'a> {
    let row = AclRowV1::Token(Box::new(token.clone()));
    let (kind, name, rows) = match acl.users.get(token.accessor) {
        Some(user) => {
            let rows = vec![AclRowV1::User(Box::new((**user).clone())), row];
            (ItemKindV1::User, user.name.to_string(), rows)
        }
        None => (ItemKindV1::Token, token.accessor.to_string(), vec![row]),
    };
    TeamObject { kind, name, rows, token: Some(token) }
}

impl TeamObject<'_> {
    /// Returns why this object stays away, whatever happens to the others.
    fn obstacle(&self, state: &State, deleted: LogIndex, now_ms: u64) -> Option<EffectV1> {
        let acl = &state.space(DEFAULT_NAMESPACE).acl;
        if self.token.is_some_and(|token| has_ended(token, acl, deleted, now_ms)) {
            return Some(EffectV1::Ended);
        }

        // Only the primary datacenter has an open period, and not while it hands over.
        let is_primary = state.global().row().is_none_or(|row| row.open_period().is_some());
        let is_local = self.token.is_some_and(|token| token.local);
        (!is_primary && !is_local).then_some(EffectV1::NotPrimary)
    }
}

/// Whether a token has expired, is the sign-in of a person, or would have gone with its auth method.
fn has_ended(token: &AclTokenV1, acl: &Acl, deleted: LogIndex, now_ms: u64) -> bool {
    let is_login_of_program = || {
        acl.auth_methods.get(&fold(&token.auth_method)).is_some_and(|method| {
            method.create_index < deleted && !matches!(&*method.kind, "ldap" | "oidc")
        })
    };
    (1..=now_ms).contains(&token.expires_ms)
        || !(token.auth_method.is_empty() || is_login_of_program())
}
