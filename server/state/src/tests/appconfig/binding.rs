//! Apps that are bound to a prefix of keys.

use model::LogIndex;
use model::command::{EnvelopeV1, KvCommandV1, KvPutV1};
use model::row::{SessionBehavior, Status};
use model::txn::{KvTxnV1, KvVerbV1, TxnOpV1};

use super::*;
use crate::apply;
use crate::tests::fixture::{check, envelope, node, put, sid};
use crate::tests::random::key_op;
use crate::tests::restore::restore;

fn bound() -> Machine {
    let mut machine = Machine::default();
    machine.edit(app_change(bind("k/")));
    machine
}

fn value(machine: &Machine, key: &str) -> Option<String> {
    machine.row(key).map(|row| String::from_utf8_lossy(&row.value).into_owned())
}

#[test]
fn binding_imports_keys_and_writes_the_keys_of_other_files() {
    let mut machine = Machine { now_ms: 100, ..Machine::default() };
    for key in ["k/key", "k/both", "k/folder/", "k/", "kk/outside"] {
        machine.set(key, "key");
    }
    machine.try_edit(vec![publish("both", "file"), publish("file", "file")]).expect("accepted");
    let before = machine.row("k/both");
    let outcome = machine.edit(app_change(bind("k/")));
    assert_eq!((outcome.created_releases, outcome.plain_keys), (2, 2));
    assert_eq!(machine.state.appconfig(NS).plain_keys(), 2);
    assert_eq!(
        (machine.kinds("key"), machine.kinds("both")),
        (vec!["import"], vec!["publish", "import"])
    );
    assert_eq!(
        (machine.row("k/both"), value(&machine, "k/file").as_deref()),
        (before, Some("file"))
    );
    // The key existed before, so a rollback to that time must not delete it.
    let early = AppEditV1::Rollback { time_ms: 99, name_prefix: "key".into(), variant: None };
    assert_eq!(machine.rejected(app_change(early)), AppRejectionV1::HistoryTooShort(id("key")));
}

#[test]
fn a_key_finds_its_binding_and_prefixes_cannot_overlap() {
    let mut machine = Machine::default();
    machine.edit(app_change(bind("k/shop/")));
    for (key, found) in [("k/shop/a", true), ("k/shop/", true), ("k/shop", false), ("k/t", false)] {
        let reply = machine.reply(AppRead::Binding { key: bytes(key) });
        assert_eq!(matches!(reply, AppReply::Binding(Some(_))), found, "{key}");
    }
    let overlap = AppRejectionV1::PrefixOverlaps { app: APP.into(), prefix: "k/shop/".into() };
    for prefix in ["k/", "k/shop/", "k/shop/web/"] {
        assert_eq!(machine.rejected(AppChangeV1::App("web".into(), bind(prefix))), overlap);
    }
    machine.edit(app_change(bind("")));
    machine.set("k/shop/f", "x");
    assert_eq!(machine.reply(AppRead::Apps { after: "".into(), limit: 9 }), AppReply::Apps(vec![]));
}

#[test]
fn a_release_writes_its_key_which_keeps_flags_and_lock() {
    let mut machine = bound();
    machine.with_session(1, SessionBehavior::Release);
    assert!(machine.kv(KvCommandV1::Acquire(KvPutV1 { flags: 7, ..put("k/f", "a") }, sid(1))));
    let variant = AppFileIdV1 { variant: "eu".into(), ..id("f") };
    let changes = vec![
        publish("f", "b"),
        file_change("f", FileEditV1::SetRule(rule(None, 1, Some(plain("grey"))))),
        file_change("f", save_draft(plain("draft"), None)),
        AppChangeV1::File(variant, FileEditV1::publish(plain("variant"))),
    ];
    machine.try_edit(changes).expect("accepted");
    let row = machine.row("k/f").expect("written");
    assert_eq!((&row.value[..], row.flags, row.lock_index), (&b"b"[..], 7, 1));
    assert_eq!(row.session, Some(sid(1)));
    // Neither the end of the lock nor other flags are a release.
    machine.run(Command::SessionDestroyV1(sid(1)));
    machine.set("k/f", "b");
    assert_eq!(machine.kinds("f"), ["key", "publish", "grey"]);
    machine.edit(delete("f"));
    assert_eq!(machine.row("k/f"), None);
}

#[test]
fn a_release_that_is_too_large_for_its_key_is_refused() {
    let mut machine = bound();
    let changes = vec![publish("small", "abc"), publish("f", "abcd")];
    let limited = AppCommandV1 { key_value_bytes_max: 3, ..AppCommandV1::new(changes) };
    let rejection = AppRejectionV1::TooLargeForKey { file: id("f"), max: 3 };
    let outcome = machine.run(Command::AppConfigV1(Box::new(limited)));
    assert_eq!((outcome, machine.row("k/small")), (Outcome::Rejected(rejection.into()), None));
}

#[test]
fn the_author_of_a_key_release_is_the_actor_of_its_entry() {
    let mut machine = bound();
    let write = envelope(Command::KvV1(KvCommandV1::Set(put("k/f", "a"))), None, 42);
    let write = EnvelopeV1 { actor: "accessor".into(), reason: "why".into(), ..write };
    apply(&mut machine.state, &[(LogIndex(9), write)]);
    let info = machine.view(&id("f")).expect("written").current.info;
    assert_eq!((&*info.author.accessor, &*info.author.protocol), ("accessor", "kv"));
    assert_eq!((&*info.comment, info.time_ms, info.create_index), ("why", 42, LogIndex(9)));
}

#[test]
fn a_transaction_creates_one_release_for_each_key_or_none_if_it_fails() {
    let mut machine = bound();
    let set = |value| TxnOpV1::Kv(KvTxnV1 { value: bytes(value), ..key_op(KvVerbV1::Set, "k/f") });
    let failing = TxnOpV1::Kv(key_op(KvVerbV1::Get, "missing"));
    machine.run(Command::TxnV1(vec![set("a"), failing]));
    assert_eq!(machine.view(&id("f")), None);
    machine.run(Command::TxnV1(vec![set("a"), set("b")]));
    assert_eq!((machine.numbers("f"), machine.text("f").as_deref()), (vec![1], Some("b")));
}

#[test]
fn each_way_of_deleting_a_key_deletes_its_file() {
    let mut machine = bound();
    machine.with_session(1, SessionBehavior::Delete);
    assert!(machine.kv(KvCommandV1::Acquire(put("k/locked", "a"), sid(1))));
    machine.set("k/single", "a");
    machine.set("k/tree/leaf", "a");
    machine.register(node("n1", 1), vec![], vec![check("n1", "serfHealth", Status::Critical, "")]);
    assert!(machine.kv(KvCommandV1::Delete(bytes("k/single"))));
    assert!(machine.kv(KvCommandV1::DeleteTree(bytes("k"))));
    for name in ["locked", "single", "tree/leaf"] {
        assert_eq!(machine.kinds(name), ["key", "delete"], "{name}");
    }
}

#[test]
fn a_session_that_a_restore_ends_deletes_its_file() {
    let mut archive = bound();
    archive.with_session(1, SessionBehavior::Delete);
    assert!(archive.kv(KvCommandV1::Acquire(put("k/f", "a"), sid(1))));
    // A live node with another id has the name of the session's node now.
    let mut machine = Machine::default();
    machine.run(Command::StateVersionV1(model::command::STATE_VERSION));
    machine.register(node("n1", 2), vec![], vec![check("n1", "serfHealth", Status::Passing, "")]);
    assert_eq!(restore(&mut machine, &archive), Outcome::Done);
    assert_eq!((machine.row("k/f"), machine.kinds("f")), (None, vec!["key", "delete"]));
}
