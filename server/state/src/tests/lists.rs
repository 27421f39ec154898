//! The changed instances of a service are enough to bring an earlier list up to date.

use model::LogIndex;
use model::catalog::delta::{self, ListDelta, ListOrder, ListVersion};
use model::command::Command;
use model::instance::InstanceRead;
use model::row::{NameMap, Status};
use model::rpc::{Body, Op};
use proptest::prelude::*;

use super::fixture::{Machine, NS, check, connect, health, node, proxy, register, service};
use crate::{changed_instances, query_changed};

/// Returns a state with this many instances of `web`, four on each node, and as many proxies.
fn with_instances(count: usize) -> Machine {
    let (mut fixture, mut commands) = (Machine::at(1), Vec::new());
    for n in 0..count {
        let (name, id) = (format!("N{}", n / 4), format!("Web{}", n % 4));
        let services =
            vec![service(&id, "web", &["a"]), proxy(&format!("p{}", n % 4), "proxy", "web")];
        let checks = vec![check(&name, &format!("c{}", n % 4), Status::Passing, &id)];
        commands.push(register(node(&name, 0), services, checks));
    }
    fixture.run_all(commands);
    fixture
}

/// Returns a change of one of the first nodes, or of something on it.
fn change() -> impl Strategy<Value = Command> {
    (0..9_u8, 0..4_u8, 0..5_u8, 0..5_u8).prop_map(|(kind, at, n, other)| {
        let (name, id, check_id) = (format!("n{at}"), format!("web{n}"), format!("c{other}"));
        let status = if other % 2 == 0 { Status::Passing } else { Status::Critical };
        let gone = |service_id: Option<&str>, check_id: Option<&str>| {
            let (service_id, check_id) = (service_id.map(Into::into), check_id.map(Into::into));
            Command::DeregisterV1(model::command::DeregisterV1 {
                node: name.as_str().into(),
                service_id,
                check_id,
            })
        };
        let (services, checks) = match kind {
            0 => return gone(Some(&id), None),
            1 => return gone(None, Some(&check_id)),
            2 => return gone(None, None),
            3 => (vec![service(&id, "web", &["b"])], Vec::new()),
            4 => (vec![service(&id, "other", &[])], Vec::new()),
            5 => (
                vec![proxy(&format!("p{n}"), "proxy", if other < 2 { "web" } else { "db" })],
                Vec::new(),
            ),
            6 => (Vec::new(), vec![check(&name, &check_id, status, "")]),
            _ => (Vec::new(), vec![check(&name, &check_id, status, &id)]),
        };
        register(node(&name, 0), services, checks)
    })
}

fn reads() -> Vec<Op> {
    let (service, meta) = (|| "WEB".into(), NameMap::new);
    vec![
        health("web"),
        connect("web"),
        Op::ServiceNodes {
            service: service(),
            tags: vec!["a".into()],
            meta: meta(),
            connect: false,
        },
        Op::HealthChecks { service: service(), meta: meta() },
        InstanceRead::Service(service()).into(),
    ]
}

/// Returns the index of the read's service, and its difference to the list with the index `since`.
fn difference(fixture: &Machine, op: &Op, since: LogIndex) -> (LogIndex, ListDelta) {
    let (state, service) = (&fixture.state, delta::service_of(op).expect("a read of a service"));
    let (index, changed) = changed_instances(state, NS, service, since).expect("it has instances");
    let found = changed.as_ref().and_then(|changed| query_changed(state, NS, op, changed));
    let found = found.unwrap_or_else(|| fixture.ask(op));
    assert_eq!(found.index, fixture.ask(op).index);
    match ListDelta::of(found.body, ListVersion::default(), changed, ListOrder::Sorted) {
        Body::ListDelta(delta) => (index, *delta),
        other => panic!("{other:?}"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn a_list_with_its_difference_equals_the_new_list(rounds in prop::collection::vec(prop::collection::vec(change(), 0..5), 1..8)) {
        let mut fixture = with_instances(48);
        let mut known: Vec<_> = reads().into_iter().map(|op| (op, LogIndex::ZERO, None)).collect();
        for changes in rounds {
            changes.into_iter().for_each(|command| drop(fixture.run(command)));
            for (op, since, list) in &mut known {
                let (index, delta) = difference(&fixture, op, *since);
                (*since, *list) = (index, delta.apply(list.as_ref()).ok());
                prop_assert_eq!(list.as_ref(), Some(&fixture.ask(op).body), "{:?}", op);
            }
        }
    }
}

#[test]
fn one_change_is_one_row_however_large_the_service_is() {
    for count in [300, 3_000] {
        let mut fixture = with_instances(count);
        let since = LogIndex(fixture.index_of(&health("web")));
        fixture.run(register(
            node("N7", 0),
            Vec::new(),
            vec![check("N7", "c1", Status::Critical, "Web1")],
        ));
        let changed = changed_instances(&fixture.state, NS, (&"web".into(), false), since);
        let changed = changed.and_then(|(_, changed)| changed).expect("the log has it");
        let found = query_changed(&fixture.state, NS, &health("web"), &changed).expect("a read");
        assert_eq!(delta::row_count(&found.body), Some(1));
        let service = fixture.state.space(NS).indexes.service_entry("web").expect("it exists");
        assert!(service.instances.get().is_none(), "the whole list was made");
    }
}

#[test]
fn an_index_that_is_too_old_or_that_the_service_never_had_gets_the_whole_list() {
    let mut fixture = with_instances(48);
    let since = fixture.index_of(&health("web"));
    fixture.set("key", "value");
    let has_difference = |fixture: &Machine, since| {
        difference(fixture, &health("web"), LogIndex(since)).1.changed.is_some()
    };
    for n in 0..50 {
        let status = if n % 2 == 0 { Status::Critical } else { Status::Passing };
        fixture.run(register(node("N0", 0), Vec::new(), vec![check("N0", "c0", status, "Web0")]));
        assert!(n > 20 || has_difference(&fixture, since), "{n}");
    }
    assert_eq!([since, since + 1, since + 999].map(|it| has_difference(&fixture, it)), [false; 3]);
}
