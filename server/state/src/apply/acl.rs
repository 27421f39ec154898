//! Stores and deletes the objects of access control. Rejections contain Consul's error messages,
//! where Consul has one.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::sync::Arc;

use model::acl::sign_in_method;
use model::command::{
    AclCommandV1, AclKeyV1, AclPutModeV1, AclRowV1, EnvelopeV1, Outcome, Rejection,
};
use model::row::AclTokenV1;
use model::text::duration::quote;
use model::{AclId, DEFAULT_NAMESPACE, LogIndex, Name};

use super::ApplyContext;
use crate::change::{Changes, Row};
use crate::fold::fold;
use crate::person::is_sign_in_of;
use crate::state::{CONFIGURED_SECRETS_MAX, State};
use crate::table::Acl;
use crate::versions;

/// Maximum number of sign-ins of one user. A further one ends the oldest.
const SIGN_INS_MAX: usize = 64;

/// Applies [`AclCommandV1::Bootstrap`]: stores the token, and remembers the index of the log entry.
pub(super) fn bootstrap(
    state: &mut State,
    index: LogIndex,
    envelope: &EnvelopeV1,
    reset: LogIndex,
) -> (Outcome, Changes) {
    let (before, configured) = (state.acl_bootstrap, reset == AclCommandV1::INITIAL_MANAGEMENT);
    if before > LogIndex::ZERO && reset != before && !configured {
        let text = match reset {
            LogIndex::ZERO => format!(
                "Permission denied: ACL bootstrap no longer allowed (reset index: {before})"
            ),
            _ => {
                format!("Invalid bootstrap reset index (specified {reset}, reset index: {before})")
            }
        };
        return (Outcome::Rejected(Rejection::Other(text)), Vec::new());
    }
    let done = super::in_namespace(state, index, envelope);
    if done.0 == Outcome::Done && (before == LogIndex::ZERO || !configured) {
        state.acl_bootstrap = index;
    }
    done
}

/// Applies [`AclCommandV1::RecordSecret`].
pub(super) fn record_secret(state: &mut State, hash: [u8; 32], epoch: u64) {
    if epoch != state.epoch || state.configured_secrets.contains(&hash) {
        return;
    }

    let hashes = Arc::make_mut(&mut state.configured_secrets);
    if hashes.len() == CONFIGURED_SECRETS_MAX {
        hashes.remove(0);
    }
    hashes.push(hash);
}

/// Applies a command as a part of an entry that also changes another namespace.
pub(super) fn apply_in_default(
    state: &mut State,
    command: &AclCommandV1,
) -> Result<Changes, Rejection> {
    let mut namespace = Name::from(DEFAULT_NAMESPACE);
    state.names.name(&mut namespace);
    let space = Arc::make_mut(state.spaces.entry(Name::clone(&namespace)).or_default());

    let mut work =
        ApplyContext::new(space, &state.names, namespace, state.applied, state.cluster_time_ms);
    work.acl(command, state.version)?;
    Ok(work.changes)
}

impl ApplyContext<'_> {
    pub(super) fn acl(
        &mut self,
        command: &AclCommandV1,
        version: u32,
    ) -> Result<Outcome, Rejection> {
        match command {
            AclCommandV1::Bootstrap { token, reset } => self.put_first_token(token, *reset)?,
            AclCommandV1::Put(rows, AclPutModeV1::UpdateAt(index)) => {
                let tokens = &self.space.acl.tokens;
                let has_changed = |row: &AclRowV1| {
                    matches!(row, AclRowV1::Token(row)
                        if tokens.get(row.accessor).is_none_or(|old| old.modify_index != *index))
                };
                if rows.iter().any(has_changed) {
                    return Ok(Outcome::Bool(false));
                }
                self.put_acl_rows(rows, AclPutModeV1::Update)?;
            }
            AclCommandV1::Put(rows, mode) => self.put_acl_rows(rows, *mode)?,
            AclCommandV1::Delete(keys) => keys.iter().for_each(|key| self.delete_acl_row(key)),
            // It concerns no namespace, and has been applied before.
            AclCommandV1::RecordSecret { .. } => {}
        }
        if version >= versions::SIGN_INS {
            self.end_sign_ins();
        }
        Ok(Outcome::Done)
    }

    /// Deletes the sign-ins that the changes so far have ended: all of a user whose token is gone or has
    /// another secret, and the oldest of a user who has too many.
    fn end_sign_ins(&mut self) {
        let rows = self.changes.iter().flat_map(|change| change.rows());
        let users: BTreeSet<AclId> = rows
            .filter_map(|row| match row {
                Row::AclToken(token) => Some(token.signed_in_user().unwrap_or(token.accessor)),
                _ => None,
            })
            .collect();

        for user in users {
            let tokens = &self.space.acl.tokens;
            let owner = tokens.get(user);
            let is_deleted = || {
                let mut gone = self.changes.iter().filter_map(|change| change.before.as_ref());
                gone.any(|row| matches!(row, Row::AclToken(token) if token.accessor == user))
            };
            let method = sign_in_method(user);
            // In a secondary datacenter, a sign-in can arrive before the token of its user.
            let (mut valid, mut ended): (Vec<_>, Vec<_>) =
                tokens.of_method(&method).partition(|token| match owner {
                    Some(owner) => is_sign_in_of(token, owner),
                    None => !is_deleted(),
                });
            valid.sort_by_key(|token| Reverse(token.created_ms));
            ended.extend(valid.iter().skip(SIGN_INS_MAX));

            let keys: Vec<_> = ended.iter().map(|token| AclKeyV1::Token(token.accessor)).collect();
            keys.iter().for_each(|key| self.delete_acl_row(key));
        }
    }

    fn put_first_token(&mut self, token: &AclTokenV1, reset: LogIndex) -> Result<(), Rejection> {
        if self.space.acl.tokens.with_secret(&token.secret.0).is_none() {
            let row = AclRowV1::Token(Box::new(token.clone()));
            return self.put_acl_rows(&[row], AclPutModeV1::Create);
        }
        match reset {
            AclCommandV1::INITIAL_MANAGEMENT => Ok(()),
            _ => Err(rejected(
                "Provided token cannot be used because a token with that secret already exists.",
            )),
        }
    }

    /// Stores all rows or none.
    fn put_acl_rows(&mut self, rows: &[AclRowV1], mode: AclPutModeV1) -> Result<(), Rejection> {
        // Cloning the tables is cheap, because a clone shares its data with the original.
        let before = self.space.clone();
        let done = self.try_put_acl_rows(rows, mode);
        if done.is_err() {
            *self.space = before;
            self.changes.clear();
        }
        done
    }

    fn try_put_acl_rows(&mut self, rows: &[AclRowV1], mode: AclPutModeV1) -> Result<(), Rejection> {
        check_user_secret(&self.space.acl, rows, mode)?;
        // First remove all rows that are replaced, so that two rows can swap their names in one
        // command.
        let replaced: Vec<Option<Row>> =
            rows.iter().map(|row| self.space.acl.remove(&key(row))).collect();
        for (row, old) in rows.iter().zip(replaced) {
            check_key(&self.space.acl, row, old.is_some(), mode)?;
            check_unique(&self.space.acl, row, old.is_some())?;
            let mut new = stamped(row, old.as_ref(), self.index);
            new.record_mut().intern(self.names);
            new.clone().put(self.space);
            if old.as_ref() != Some(&new) {
                self.changed(old, Some(new));
            }
        }
        // Check the auth methods last, because the command itself may have created them.
        rows.iter().try_for_each(|row| check_method(&self.space.acl, row, mode))
    }

    fn delete_acl_row(&mut self, key: &AclKeyV1) {
        if let AclKeyV1::AuthMethod(name) = key {
            self.delete_rows_of_method(&fold(name));
        }
        if let AclKeyV1::Token(accessor) = key
            && self.space.acl.users.get(*accessor).is_some()
        {
            self.delete_acl_row(&AclKeyV1::User(*accessor));
        }
        let Some(row) = self.space.acl.remove(key) else { return };
        self.changed(Some(row), None);
    }

    /// Deletes the binding rules of an auth method, and the tokens that it created.
    fn delete_rows_of_method(&mut self, name: &Name) {
        let acl = &self.space.acl;
        let Some(method) = acl.auth_methods.get(name) else { return };
        // A method that creates local tokens can have the same name as a method in the primary
        // datacenter. In that case, global tokens belong to that other method, so keep them.
        let all = &*method.token_locality == "global";
        let rules = acl.binding_rules.of_method(name).map(|row| AclKeyV1::BindingRule(row.id));
        let tokens = acl.tokens.of_method(name).filter(|row| all || row.local);
        let tokens = tokens.map(|row| AclKeyV1::Token(row.accessor));
        let keys: Vec<AclKeyV1> = rules.chain(tokens).collect();
        keys.iter().for_each(|key| self.delete_acl_row(key));
    }
}

fn rejected(text: impl Into<String>) -> Rejection {
    Rejection::Other(text.into())
}

pub(super) fn key(row: &AclRowV1) -> AclKeyV1 {
    match row {
        AclRowV1::Token(row) => AclKeyV1::Token(row.accessor),
        AclRowV1::Policy(row) => AclKeyV1::Policy(row.id),
        AclRowV1::Role(row) => AclKeyV1::Role(row.id),
        AclRowV1::AuthMethod(row) => AclKeyV1::AuthMethod(Name::clone(&row.name)),
        AclRowV1::BindingRule(row) => AclKeyV1::BindingRule(row.id),
        AclRowV1::User(row) => AclKeyV1::User(row.accessor),
    }
}

/// Sets the create index and the modify index of a row before it is stored. The row keeps the
/// create index of the row that it replaces. It also keeps that row's modify index if nothing else
/// differs.
fn stamped(row: &AclRowV1, old: Option<&Row>, index: LogIndex) -> Row {
    macro_rules! stamp {
        ($variant:ident, $row:expr) => {{
            let mut row = (**$row).clone();
            (row.create_index, row.modify_index) = match old {
                Some(Row::$variant(old)) => (old.create_index, old.modify_index),
                _ => (index, index),
            };
            if !matches!(old, Some(Row::$variant(old)) if **old == row) {
                row.modify_index = index;
            }
            Row::$variant(Arc::new(row))
        }};
    }
    match row {
        AclRowV1::Token(row) => stamp!(AclToken, row),
        AclRowV1::Policy(row) => stamp!(AclPolicy, row),
        AclRowV1::Role(row) => stamp!(AclRole, row),
        AclRowV1::AuthMethod(row) => stamp!(AclAuthMethod, row),
        AclRowV1::BindingRule(row) => stamp!(AclBindingRule, row),
        AclRowV1::User(row) => stamp!(AclUser, row),
    }
}

/// Checks the condition of the command, and that the command does not contain two rows with the
/// same key. `replaces` says whether a row with the same key was stored before.
fn check_key(
    acl: &Acl,
    row: &AclRowV1,
    replaces: bool,
    mode: AclPutModeV1,
) -> Result<(), Rejection> {
    if acl.contains(&key(row)) || (replaces && mode == AclPutModeV1::Create) {
        let exists = |kind: &str, id: AclId| format!("Invalid {kind}: ID {id} is already in use");
        return Err(rejected(match row {
            AclRowV1::Token(_) => "Invalid Token: AccessorID is already in use".to_owned(),
            AclRowV1::Policy(row) => exists("Policy", row.id),
            AclRowV1::Role(row) => exists("Role", row.id),
            AclRowV1::AuthMethod(row) => {
                let name = quote(&row.name);
                format!("Invalid Auth Method: An Auth Method with Name {name} already exists")
            }
            AclRowV1::BindingRule(row) => exists("Binding Rule", row.id),
            AclRowV1::User(row) => exists("User", row.accessor),
        }));
    }
    if !replaces && mode == AclPutModeV1::Update {
        return Err(match row {
            AclRowV1::Token(row) => rejected(format!("Cannot find token \"{}\"", row.accessor)),
            AclRowV1::Policy(row) => rejected(format!("cannot find policy {}", row.id)),
            AclRowV1::Role(row) => rejected(format!("cannot find role {}", row.id)),
            AclRowV1::AuthMethod(row) => unknown_method(&row.name),
            AclRowV1::BindingRule(row) => rejected(format!("cannot find binding rule {}", row.id)),
            AclRowV1::User(row) => rejected(format!("cannot find user {}", quote(&row.name))),
        });
    }
    Ok(())
}

/// Checks that an update of a user's token alone keeps its secret. The leader may have prepared the
/// update before the password changed, and it would then bring back the old secret.
fn check_user_secret(acl: &Acl, rows: &[AclRowV1], mode: AclPutModeV1) -> Result<(), Rejection> {
    match rows {
        [AclRowV1::Token(row)]
            if mode == AclPutModeV1::Update
                && acl.users.get(row.accessor).is_some()
                && acl.tokens.get(row.accessor).is_some_and(|old| old.secret != row.secret) =>
        {
            Err(rejected("the password of the token's user has just changed: try again"))
        }
        _ => Ok(()),
    }
}

/// Checks that the names, secrets and accessor ids of other rows differ from those of this row.
fn check_unique(acl: &Acl, row: &AclRowV1, replaces: bool) -> Result<(), Rejection> {
    let (kind, name, taken) = match row {
        AclRowV1::Token(row) => {
            // The accessor id of a token must not be the secret of another token either. Otherwise,
            // this secret would be visible to everybody who can see accessor ids.
            if acl.tokens.uses(&row.accessor.to_string()) {
                return Err(rejected("Invalid Token: AccessorID is already in use"));
            }
            if acl.tokens.uses(&row.secret.0) {
                return Err(rejected("Invalid Token: SecretID is already in use"));
            }
            return Ok(());
        }
        AclRowV1::Policy(row) => {
            ("Policy", &row.name, acl.policies.named(&fold(&row.name)).is_some())
        }
        AclRowV1::Role(row) => ("Role", &row.name, acl.roles.named(&fold(&row.name)).is_some()),
        AclRowV1::User(row) => ("User", &row.name, acl.users.named(&fold(&row.name)).is_some()),
        AclRowV1::AuthMethod(_) | AclRowV1::BindingRule(_) => return Ok(()),
    };
    // Consul's error message depends on whether the object is new.
    match (taken, replaces) {
        (false, _) => Ok(()),
        (true, false) => {
            let name = quote(name);
            Err(rejected(format!("Invalid {kind}: A {kind} with Name {name} already exists")))
        }
        (true, true) => {
            let (lower, name) = (kind.to_lowercase(), quote(name));
            Err(rejected(format!("Invalid {kind}: A {lower} with name {name} already exists")))
        }
    }
}

/// Checks that the auth method of a row exists. Tokens are only checked when a login creates them:
/// those that are replicated from the primary datacenter belong to a method there.
fn check_method(acl: &Acl, row: &AclRowV1, mode: AclPutModeV1) -> Result<(), Rejection> {
    let missing = |name: &Name| acl.auth_methods.get(&fold(name)).is_none();
    match row {
        AclRowV1::BindingRule(row) if missing(&row.auth_method) => {
            Err(unknown_method(&row.auth_method))
        }
        AclRowV1::Token(row)
            if mode == AclPutModeV1::Create
                && !row.auth_method.is_empty()
                && row.signed_in_user().is_none()
                && missing(&row.auth_method) =>
        {
            Err(rejected(format!("No such auth method with Name: {}", row.auth_method)))
        }
        _ => Ok(()),
    }
}

fn unknown_method(name: &str) -> Rejection {
    rejected(format!("cannot find auth method with name {}", quote(name)))
}
