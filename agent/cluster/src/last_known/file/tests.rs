use model::LogIndex;
use model::catalog::delta::{ListDelta, ListOrder, ListRows, ListVersion};
use model::row::{InstanceKeyV1, ServiceV1};
use model::rpc::Instance;

use super::*;

fn names(names: &[&str]) -> Body {
    Body::Names(names.iter().map(|name| (*name).into()).collect())
}

fn changes(key: &[u8], body: &Body) -> AnswerFileEdits {
    let info = AnswerInfo { index: LogIndex(7), ..AnswerInfo::default() };
    AnswerFileEdits {
        answers: vec![(key.into(), AnswerRecords::new(body, None))],
        infos: vec![(key.into(), info)],
        ..AnswerFileEdits::default()
    }
}

#[test]
fn answers_survive_a_restart_and_damage_costs_only_the_answers() {
    let folder = tempfile::tempdir().expect("a folder");
    let path = folder.path().join("last-known.redb");
    let open = || {
        let file = AnswerFile::new(path.clone());
        let infos = file.open().expect("opens");
        (file, infos)
    };
    let (file, infos) = open();
    assert_eq!((infos.len(), file.read(b"a")), (0, None));
    file.write(&changes(b"gone", &names(&["old"]))).expect("written");
    assert_eq!(file.read(b"gone"), Some(names(&["old"])));
    let removed = vec![b"gone".as_slice().into()];
    let changes_and_removal = AnswerFileEdits { removed, ..changes(b"a", &names(&["x", "y"])) };
    file.write(&changes_and_removal).expect("written");
    drop(file);
    let (file, infos) = open();
    let keys: Vec<&[u8]> = infos.iter().map(|(key, _)| &**key).collect();
    assert_eq!(keys, [b"a"]);
    assert_eq!(infos[0].1.index, LogIndex(7));
    assert_eq!(file.read(b"a"), Some(names(&["x", "y"])));
    assert_eq!(file.read(b"gone"), None);
    drop(file);
    let whole = std::fs::read(&path).expect("it is there");
    for damaged in [b"hello".repeat(2_000), whole[..whole.len() / 2].to_vec()] {
        std::fs::write(&path, damaged).expect("written");
        let (file, infos) = open();
        assert!(infos.is_empty());
        file.write(&changes(b"b", &names(&["z"]))).expect("written");
        assert_eq!(file.read(b"b"), Some(names(&["z"])));
    }
}

#[test]
fn file_is_opened_again_after_a_failure() {
    let folder = tempfile::tempdir().expect("a folder");
    let missing = folder.path().join("later");
    let file = AnswerFile::new(missing.join("last-known.redb"));
    assert!(file.open().is_err());
    assert!(file.write(&changes(b"a", &names(&["x"]))).is_err());
    std::fs::create_dir(&missing).expect("created");
    file.write(&changes(b"a", &names(&["x"]))).expect("written");
    assert_eq!(file.read(b"a"), Some(names(&["x"])));
}

fn instance(number: u16, port: u16) -> Instance {
    let id = format!("web-{number:04}").into();
    let service = Arc::new(ServiceV1 { node: "n1".into(), id, port, ..ServiceV1::default() });
    Instance { node: Arc::default(), service, checks: Vec::new() }
}

/// Returns the list that an agent has after a reply with these rows. `change` is the earlier list, and the number of
/// the instance that the rows replace.
fn followed(rows: Vec<Instance>, change: Option<(&Body, u16)>) -> Body {
    let key =
        |(_, number)| InstanceKeyV1 { node: "n1".into(), id: format!("web-{number:04}").into() };
    let delta = ListDelta {
        version: ListVersion::default(),
        changed: change.map(|it| vec![key(it)]),
        rows: ListRows::Instances(rows.into()),
        order: ListOrder::Sorted,
    };
    delta.apply(change.map(|(known, _)| known)).expect("a list")
}

fn long_list(port: u16) -> Body {
    followed((0..900).map(|number| instance(number, port)).collect(), None)
}

/// Returns the number of bytes written.
fn save(file: &AnswerFile, body: &Body) -> usize {
    let records = AnswerRecords::new(body, file.base_of(b"a"));
    let bytes = records.new_bytes();
    let answers = vec![(b"a".as_slice().into(), records)];
    file.write(&AnswerFileEdits { answers, ..AnswerFileEdits::default() }).expect("written");
    bytes
}

fn new_file() -> (tempfile::TempDir, AnswerFile) {
    let folder = tempfile::tempdir().expect("a folder");
    let file = AnswerFile::new(folder.path().join("last-known.redb"));
    file.open().expect("opens");
    (folder, file)
}

#[test]
fn most_changes_of_a_long_list_write_only_differences() {
    let (folder, file) = new_file();
    let mut ports: BTreeMap<u16, u16> = (0..900).map(|number| (number, 1)).collect();
    let mut list = long_list(1);
    let whole = save(&file, &list);

    let mut whole_writes = 0;
    // Every third change is a removal, and the numbers from 900 on are new.
    for number in (0..200).map(|change| change * 5) {
        let port = (number % 3 > 0).then_some(2);
        ports.remove(&number);
        ports.extend(port.map(|port| (number, port)));
        let rows = Vec::from_iter(port.map(|port| instance(number, port)));
        list = followed(rows, Some((&list, number)));

        if number % 50 == 45 {
            whole_writes += usize::from(save(&file, &list) > whole / 2);
            let rows = ports.iter().map(|(number, port)| instance(*number, *port));
            assert_eq!(file.read(b"a"), Some(Body::Instances(rows.collect())), "{number}");
        }
    }
    assert_eq!(whole_writes, 1);

    file.replace_by_copy(&mut |_, _| AnswerEdit::Keep, &HandledErasures::default())
        .expect("copied");
    drop(file);
    let file = AnswerFile::new(folder.path().join("last-known.redb"));
    file.open().expect("opens");
    assert_eq!(file.read(b"a"), Some(list));
}

#[test]
fn differences_never_outlast_their_base() {
    let (_folder, file) = new_file();
    let changed = followed(vec![instance(3, 2)], Some((&long_list(1), 3)));
    let record_count = || {
        let mut count = 0;
        file.for_each_record(&mut |_, _| count += 1).expect("read");
        count
    };

    save(&file, &changed);
    let removal =
        AnswerFileEdits { removed: vec![b"a".as_slice().into()], ..AnswerFileEdits::default() };
    file.write(&removal).expect("written");
    assert_eq!(record_count(), 0);

    save(&file, &changed);
    assert_eq!(file.read(b"a").as_ref(), Some(&changed));
    save(&file, &names(&["x"]));
    assert_eq!(record_count(), 1);

    // This replaces only the base, as release 0.6.0 does.
    save(&file, &changed);
    let mut replace = |key: &[u8], _: &[u8]| match key {
        b"a" => AnswerEdit::Replace(encode(&long_list(7))),
        _ => AnswerEdit::Keep,
    };
    file.replace_by_copy(&mut replace, &HandledErasures::default()).expect("copied");
    assert_eq!(file.read(b"a"), Some(long_list(7)));
}
