use std::io::Read as _;

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use model::text::date::parse_rfc3339;
use proptest::prelude::*;
use rmpv::Value as Packed;
use serde_json::{Value, json};

use super::*;

const OLD: &[u8] = include_bytes!("recorded/consul-1.8.7.snap");
const NEW: &[u8] = include_bytes!("recorded/consul-1.16.3.snap");
/// A moment at which the recorded roots are valid.
const NOW_MS: u64 = 1_830_000_000_000;

fn find<'a>(objects: &'a [Value], field: &str, wanted: &str) -> &'a Value {
    let found = objects.iter().find(|object| object[field] == wanted);
    found.unwrap_or_else(|| panic!("no {field} {wanted}"))
}

fn map(fields: &[(&str, Packed)]) -> Packed {
    Packed::Map(fields.iter().map(|(name, value)| ((*name).into(), value.clone())).collect())
}

/// Returns a `state.bin` with these records.
fn state_of(records: &[(u8, Packed)]) -> Vec<u8> {
    let mut bytes = Vec::new();
    rmpv::encode::write_value(&mut bytes, &map(&[("LastIndex", 7.into())])).expect("written");
    for (kind, record) in records {
        bytes.push(*kind);
        rmpv::encode::write_value(&mut bytes, record).expect("written");
    }
    bytes
}

fn unpacked(archive: &[u8]) -> Vec<u8> {
    let mut tar = Vec::new();
    GzDecoder::new(archive).read_to_end(&mut tar).expect("gzip");
    tar
}

fn compressed(mut tar: &[u8]) -> Vec<u8> {
    let mut archive = GzEncoder::new(Vec::new(), Compression::none());
    std::io::copy(&mut tar, &mut archive).expect("written");
    archive.finish().expect("written")
}

#[test]
fn keys_and_nodes_of_both_releases_are_read_exactly() {
    for archive in [OLD, NEW] {
        let ConsulSnapshot { keys, nodes, objects, .. } =
            archive::read(archive).expect("valid").snapshot;

        let names: Vec<&str> = keys.keys().filter_map(|key| key.strip_prefix("library/")).collect();
        assert_eq!(names, ["empty/", "holder", "motto", "stamp"]);
        assert_eq!(keys["library/motto"].value, "Bücher für alle".as_bytes());
        assert_eq!(keys["library/stamp"].value, b"\xfe\x00\x01");
        assert_eq!(keys["library/stamp"].flags, u64::MAX);
        let session = keys["library/holder"].session.as_deref().expect("a holder");
        assert_eq!(find(&objects.sessions, "ID", session)["Behavior"], "delete");

        let printer = find(&nodes, "Node", "printer");
        assert_eq!(printer["Meta"], json!({"floor": "2", "Hash": ""}));
        assert_eq!(printer["Services"][0]["Weights"], json!({"Passing": 4, "Warning": 2}));
        assert_eq!(printer["Services"][1]["Proxy"]["Upstreams"][0]["LocalBindPort"], 7100);
        assert_eq!(printer["Checks"][0]["Definition"]["Interval"], "1m30s");
    }
}

#[test]
fn objects_of_both_releases_have_the_form_of_the_api() {
    for (archive, expiry) in [(OLD, "2027-01-11T01:52:33.763Z"), (NEW, "2027-01-11T01:57:36.874Z")]
    {
        let objects = archive::read(archive).expect("valid").snapshot.objects;

        let pass = find(&objects.tokens, "Description", "day pass");
        assert_eq!(pass["SecretID"], "cccccccc-0000-4000-8000-000000000003");
        assert_eq!(pass["ExpirationTime"].as_str().and_then(parse_rfc3339), parse_rfc3339(expiry));
        assert_eq!(pass["Policies"][0]["ID"], find(&objects.policies, "Name", "readers")["ID"]);
        assert!(find(&objects.tokens, "Description", "reader").get("ExpirationTime").is_none());
        assert!(objects.policies.iter().all(|policy| policy.get("Syntax").is_none()));
        assert_eq!(objects.auth_methods[0]["MaxTokenTTL"], "15m0s");
        assert_eq!(objects.queries[0]["Token"], "cccccccc-0000-4000-8000-000000000001");
        assert_eq!(objects.autopilot.expect("settings")["LastContactThreshold"], "750ms");
        assert_eq!(objects.authority.expect("settings")["Config"]["LeafCertTTL"], "36h");

        let entry = |kind| find(&objects.config_entries, "Kind", kind);
        let config =
            json!({"protocol": "http", "local_connect_timeout_ms": 0, "nested": {"on": false}});
        assert_eq!(entry("proxy-defaults")["Config"], config);
        assert_eq!(entry("service-resolver")["ConnectTimeout"], "1.5s");
        assert_eq!(entry("service-splitter")["Splits"][0]["Weight"], 33.3);
        assert_eq!(entry("service-router")["Routes"][0]["Destination"]["RequestTimeout"], "20s");
    }
}

#[test]
fn unknown_records_are_counted_and_named() {
    let old = archive::read(OLD).expect("valid").snapshot;
    assert!(old.unknown.is_empty(), "{:?}", old.unknown);
    assert_eq!(old.objects.intentions[0]["Meta"]["asked-by"], "front desk");
    let new = archive::read(NEW).expect("valid").snapshot;
    assert_eq!(new.unknown.into_keys().collect::<Vec<_>>(), ["cluster peering"]);

    let key = map(&[("Key", "after".into())]);
    let bytes = state_of(&[(99, 1.into()), (99, Packed::Nil), (2, key)]);
    let snapshot = SnapshotState::read(&bytes[..]).expect("valid").snapshot;
    assert_eq!(snapshot.unknown["type 99"], 2);
    assert!(snapshot.keys.contains_key("after"));
}

#[test]
fn records_beyond_the_limits_or_with_an_unreadable_expiry_are_refused() {
    let nested =
        |levels| (0..levels).fold(Packed::from("a"), |inner, _| Packed::Array(vec![inner]));
    SnapshotState::read(&state_of(&[(99, nested(packed::DEPTH_MAX))])[..])
        .expect("within the limit");

    let large = Packed::Binary(vec![0; packed::RECORD_BYTES_MAX as usize]);
    for (record, said) in [
        ((99, nested(packed::DEPTH_MAX + 1)), "record 1, of type 99: it has more than 64 levels"),
        ((2, large), "it has more than 16777216 bytes"),
        ((17, map(&[("ExpirationTime", "soon".into())])), "its expiry is no time"),
    ] {
        let error = SnapshotState::read(&state_of(&[record])[..]).expect_err(said);
        assert!(error.contains(said), "{error}");
    }
}

#[test]
fn changed_or_shortened_archive_is_refused() {
    let mut tar = unpacked(NEW);
    let at = tar.windows(4).position(|bytes| bytes == b"alle").expect("the value");
    tar[at] = b'A';
    let error = archive::read(&compressed(&tar)[..]).expect_err("changed");
    assert_eq!(error, "the checksum of state.bin is wrong");

    archive::read(&NEW[..NEW.len() / 2]).expect_err("shortened");
}

#[test]
fn root_is_written_only_with_its_own_key() {
    let [old, mut new] = [OLD, NEW].map(|archive| archive::read(archive).expect("valid"));
    for state in [&old, &new] {
        let settings = authority::settings(state, NOW_MS).expect("a root with its key");
        let config = &settings["connect"]["ca_config"];
        assert_eq!(config["root_cert"].as_str(), state.root_pem.as_deref());
        assert_eq!(config["cluster_id"].as_str().map(str::len), Some(36));
    }

    // A secondary datacenter has the key of another certificate, and Vault leaves none.
    for keys in [old.key_pems, Vec::new()] {
        new.key_pems = keys;
        let error = authority::settings(&new, NOW_MS).expect_err("no key");
        assert!(
            error.contains("lacks the root's private key") && !error.contains("BEGIN"),
            "{error}"
        );
    }
}

#[test]
fn missing_file_is_not_taken_for_a_host() {
    for (from, is_file) in [
        ("backup.snap", true),
        ("./backup", true),
        ("consul:8500", false),
        ("unix:///a.snap", false),
    ] {
        assert_eq!(named_by(from).is_some(), is_file, "{from}");
    }
}

/// Values of any shape, whose maps have the fields that the reader looks at.
fn any_value() -> impl Strategy<Value = Packed> {
    let fields =
        "Node|Service|Check|Definition|Proxy|Key|Entry|Routes|Destination|Sources|ExpirationTime";
    let leaf = prop_oneof![
        Just(Packed::Nil),
        any::<i64>().prop_map(Packed::from),
        any::<f32>().prop_map(Packed::from),
        prop::collection::vec(0..3_u8, 0..17).prop_map(Packed::Binary),
    ];
    leaf.prop_recursive(4, 48, 6, move |inner| {
        let field = (fields.prop_map(Packed::from), inner.clone());
        prop_oneof![
            prop::collection::vec(inner, 0..3).prop_map(Packed::Array),
            prop::collection::vec(field, 0..8).prop_map(Packed::Map),
        ]
    })
}

proptest! {
    #[test]
    fn any_key_is_read_as_it_was_written(key: String, value: Vec<u8>, flags: u64) {
        let record =
            map(&[("Key", key.as_str().into()), ("Value", value.clone().into()), ("Flags", flags.into())]);
        let keys = SnapshotState::read(&state_of(&[(2, record)])[..]).expect("valid").snapshot.keys;
        prop_assert_eq!((&keys[&key].value, keys[&key].flags), (&value, flags));
    }

    #[test]
    fn record_of_any_shape_is_read_or_refused_with_its_place(value in any_value()) {
        let mut entry = Vec::new();
        for part in ["mesh".into(), map(&[("Entry", value.clone())])] {
            rmpv::encode::write_value(&mut entry, &part).expect("written");
        }
        let records = (0..44).map(|kind| (kind, value.clone())).chain([(22, Packed::Binary(entry))]);
        for record in records {
            let bytes = state_of(&[record]);
            let error = SnapshotState::read(&bytes[..]).err();
            prop_assert!(error.is_none_or(|error| error.starts_with("record 1, ")));
            fuzz(&bytes);
        }
    }
}
