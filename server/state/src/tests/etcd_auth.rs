//! Tests of etcd's rules for changing users and roles.

use model::command::{Command, Outcome};
use model::etcd_auth::EtcdAuthEditV1::{
    self, AddRole, DeleteRole, DeleteUser, Disable, Enable, GrantPermission, GrantRole,
    RevokePermission, RevokeRole,
};
use model::etcd_auth::{EtcdAuthCommandV1, EtcdAuthErrorV1 as Error};
use model::row::{EtcdPermissionV1, SecretV1};

use super::fixture::{Machine, NS, bytes};
use super::restore::restore;

fn edit(edit: EtcdAuthEditV1) -> EtcdAuthCommandV1 {
    EtcdAuthCommandV1::Edit(edit)
}

fn password(user: &str, is_new: bool) -> EtcdAuthCommandV1 {
    let (password_hash, token_key) = (SecretV1("hash".into()), SecretV1("key".into()));
    EtcdAuthCommandV1::SetPassword { user: user.into(), is_new, password_hash, token_key }
}

fn permit(role: &str, key: &str, end: &str, write: bool) -> EtcdAuthCommandV1 {
    let permission = EtcdPermissionV1 { key: bytes(key), range_end: bytes(end), read: true, write };
    edit(GrantPermission { role: role.into(), permission })
}

#[test]
fn changes_follow_the_rules_of_etcd_and_survive_a_restore() {
    let grant = |user: &str, role: &str| edit(GrantRole { user: user.into(), role: role.into() });
    let revoke = |user: &str, role: &str| edit(RevokeRole { user: user.into(), role: role.into() });
    let add_role = |role: &str| edit(AddRole { role: role.into() });
    let forbid = |end: &str| {
        edit(RevokePermission { role: "r".into(), key: bytes("c"), range_end: bytes(end) })
    };
    let mut machine = Machine::default();
    for (command, error) in [
        (edit(Disable), None),
        (edit(Enable), Some(Error::RootUserMissing)),
        (password("", true), Some(Error::UserEmpty)),
        (password("root", false), Some(Error::UserNotFound)),
        (password("root", true), None),
        (password("root", true), Some(Error::UserExists)),
        (edit(Enable), Some(Error::RootRoleMissing)),
        (grant("root", "root"), None),
        (password("root", false), None),
        (edit(Enable), None),
        (edit(Enable), None),
        (edit(DeleteUser { user: "root".into() }), Some(Error::RootProtected)),
        (edit(DeleteRole { role: "root".into() }), Some(Error::RootProtected)),
        (revoke("root", "root"), Some(Error::RootProtected)),
        (password("bob", true), None),
        (grant("bob", "r"), Some(Error::RoleNotFound)),
        (permit("r", "a", "b", true), Some(Error::RoleNotFound)),
        (add_role(""), Some(Error::RoleEmpty)),
        (add_role("r"), None),
        (add_role("r"), Some(Error::RoleExists)),
        (add_role("gone"), None),
        (grant("ann", "r"), Some(Error::UserNotFound)),
        (revoke("bob", "r"), Some(Error::RoleNotGranted)),
        (grant("bob", "r"), None),
        (grant("bob", "r"), None),
        (grant("bob", "gone"), None),
        (edit(DeleteRole { role: "gone".into() }), None),
        (permit("r", "c", "d", true), None),
        (permit("r", "a", "b", true), None),
        (permit("r", "a", "b", false), None),
        (forbid(""), Some(Error::PermissionNotGranted)),
        (forbid("d"), None),
    ] {
        let outcome = machine.run(Command::EtcdAuthV1(Box::new(command.clone())));
        let expected = error.map_or(Outcome::Done, |error| Outcome::Rejected(error.into()));
        assert_eq!(outcome, expected, "{command:?}");
    }
    let mut restored = Machine::default();
    assert_eq!(restore(&mut restored, &machine), Outcome::Done);
    let tables = restored.state.etcd_auth(NS);
    let status = tables.status();
    assert_eq!((status.enabled, status.changes), (true, 14));
    let bob = tables.user("bob").expect("created");
    assert_eq!(bob.roles, [model::Name::from("r")]);
    let permissions = tables.permissions(bob).expect("not root");
    let found = [b"a1", b"c1"]
        .map(|key| (permissions.readable.contains(key), permissions.writable.contains(key)));
    assert_eq!(found, [(true, false), (false, false)]);
    assert!(!restored.state.etcd_auth("other").status().enabled);
}
