//! Secret files and data keys.

use model::appconfig::{OldReleasesV1, WrappedKeyV1};

use super::*;

pub(super) fn wrapped(id: u32, master_key: &str) -> WrappedKeyV1 {
    WrappedKeyV1 { id, wrapped: bytes("wrapped"), master_key: master_key.into() }
}

fn add_key(id: u32) -> AppChangeV1 {
    AppChangeV1::AddDataKey(wrapped(id, "m1"))
}

fn publish_encrypted(text: &str, data_key: u32) -> AppChangeV1 {
    file_change("f", FileEditV1::publish(encrypted(text, data_key)))
}

/// The id of each data key, with the numbers of its encryptions and of the contents that need it.
fn keys(machine: &Machine) -> Vec<(u32, u64, u64)> {
    match machine.reply(AppRead::DataKeys) {
        AppReply::DataKeys(keys) => {
            keys.iter().map(|it| (it.id, it.encryptions, it.contents)).collect()
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_secret_file_takes_no_plain_content_and_reports_its_plain_releases() {
    let mut machine = Machine::default();
    let draft = file_change("f", save_draft(plain("draft"), None));
    machine.try_edit(vec![add_key(1), publish("f", "a"), draft]).expect("accepted");
    assert_eq!(machine.edit(publish_encrypted("a", 1)).files[0].unencrypted_releases, 1);
    assert!(machine.history(&id("f")).iter().all(|release| release.content.secret));
    for edit in [
        FileEditV1::publish(plain("b")),
        save_draft(plain("b"), None),
        publish_draft(1, Some(2)),
        FileEditV1::SetRule(rule(None, 1, Some(plain("b")))),
    ] {
        assert_eq!(machine.rejected(file_change("f", edit)), AppRejectionV1::NotEncrypted(id("f")));
    }
    machine.edit(file_change("f", FileEditV1::RemoveReleases(OldReleasesV1::Unencrypted)));
    assert_eq!(machine.numbers("f"), [2]);
}

#[test]
fn a_policy_makes_existing_and_new_files_secret() {
    let mut machine = Machine::default();
    machine.edit(publish("f", "a"));
    assert_eq!(machine.edit(app_change(make_secret(true))).files[0].unencrypted_releases, 1);
    assert!(machine.view(&id("f")).expect("published").is_secret());
    assert_eq!(machine.rejected(publish("new", "a")), AppRejectionV1::NotEncrypted(id("new")));
}

#[test]
fn an_old_data_key_is_removed_with_its_last_content() {
    let mut machine = Machine::default();
    assert_eq!(machine.rejected(publish_encrypted("a", 1)), AppRejectionV1::DataKeysChanged);
    machine.try_edit(vec![add_key(1), add_key(2), publish_encrypted("a", 2)]).expect("accepted");
    assert_eq!(machine.rejected(add_key(2)), AppRejectionV1::DataKeysChanged);
    machine.edit(file_change("f", save_draft(encrypted("b", 2), None)));
    machine.edit(add_key(3));
    machine.edit(file_change("f", publish_draft(1, None)));
    assert_eq!(keys(&machine), [(2, 2, 2), (3, 0, 0)]);
    machine.edit(AppChangeV1::RewrapDataKey(wrapped(2, "m2")));
    let body = machine.view(&id("f")).expect("published").current.content.body;
    assert!(
        matches!(&body, ContentBody::Encrypted(_, key) if &*key.master_key == "m2"),
        "{body:?}"
    );
    machine.edit(publish_encrypted("c", 3));
    machine.edit(file_change("f", FileEditV1::RemoveReleases(OldReleasesV1::Before(3))));
    assert_eq!(keys(&machine), [(3, 1, 1)]);
}

#[test]
fn secrets_and_bindings_exclude_each_other() {
    let mut machine = Machine::default();
    let excluded = AppRejectionV1::SecretAndBound(APP.into());
    machine.try_edit(vec![add_key(1), publish_encrypted("a", 1)]).expect("accepted");
    assert_eq!(machine.rejected(app_change(bind("k/"))), excluded);
    machine.try_edit(vec![delete("f"), app_change(bind("k/"))]).expect("accepted");
    for change in [
        publish_encrypted("b", 1),
        file_change("f", FileEditV1::Rollback { to: 1, cas: None }),
        app_change(make_secret(true)),
    ] {
        assert_eq!(machine.rejected(change), excluded);
    }
    machine.set("k/f", "open");
    assert!(!machine.view(&id("f")).expect("written").is_secret());
}
