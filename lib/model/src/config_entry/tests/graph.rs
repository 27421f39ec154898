//! Tests of entries that refer to each other.

use super::*;

/// Stored entries, as a plain list.
#[derive(Default)]
struct Stored(Vec<Arc<ConfigEntryV1>>);

impl StoredEntries for Stored {
    fn get(&self, kind: ConfigKind, name: &str) -> Option<Arc<ConfigEntryV1>> {
        let mut of_kind = self.of_kind(kind).into_iter();
        of_kind.find(|row| row.name.eq_ignore_ascii_case(name))
    }

    fn of_kind(&self, kind: ConfigKind) -> Vec<Arc<ConfigEntryV1>> {
        self.0.iter().filter(|row| &*row.kind == kind.word()).cloned().collect()
    }

    fn referring_to(&self, kind: ConfigKind, service: &str) -> Vec<Arc<ConfigEntryV1>> {
        let mut rows = self.of_kind(kind);
        rows.retain(|row| {
            referenced_services(row).iter().any(|to| to.eq_ignore_ascii_case(service))
        });
        rows
    }
}

impl Stored {
    /// Checks and stores entries.
    fn with(entries: &[Value]) -> Self {
        let mut stored = Self::default();
        for entry in entries {
            assert_eq!(stored.put(entry), Ok(()), "{entry}");
        }
        stored
    }

    fn put(&mut self, payload: &Value) -> Result<(), String> {
        let entry = ConfigEntry::decode(payload).expect("valid").checked().expect("valid");
        let checked = check_change(self, entry.kind(), entry.name(), Some(&entry));
        checked.map_err(|error| error.to_string())?;
        let row = entry.to_row().expect("small");
        self.0.retain(|old| (&old.kind, &old.name) != (&row.kind, &row.name));
        self.0.push(Arc::new(row));
        Ok(())
    }

    fn delete(&self, kind: ConfigKind, name: &str) -> Result<(), String> {
        check_change(self, kind, name, None).map_err(|error| error.to_string())
    }
}

fn protocol(service: &str, protocol: &str) -> Value {
    json!({"Kind": "service-defaults", "Name": service, "Protocol": protocol})
}

fn resolver(service: &str, fields: Value) -> Value {
    let mut entry = json!({"Kind": "service-resolver", "Name": service});
    let object = entry.as_object_mut().expect("an object");
    object.extend(fields.as_object().expect("an object").clone());
    entry
}

fn splitter(service: &str, other: &str) -> Value {
    let splits = json!([{"Weight": 50}, {"Weight": 50, "Service": other}]);
    json!({"Kind": "service-splitter", "Name": service, "Splits": splits})
}

fn router(service: &str, other: &str) -> Value {
    let routes = json!([{"Destination": {"Service": other}}]);
    json!({"Kind": "service-router", "Name": service, "Routes": routes})
}

fn ingress(listener: &str, service: &str) -> Value {
    let listener = json!({"Port": 80, "Protocol": listener, "Services": [{"Name": service}]});
    json!({"Kind": "ingress-gateway", "Name": "in", "Listeners": [listener]})
}

#[test]
fn entries_that_fit_together_are_accepted() {
    let http = json!({"Kind": "proxy-defaults", "Config": {"protocol": "HTTP"}});
    Stored::with(&[
        http,
        resolver("b", json!({"Subsets": {"v1": {}, "v2": {}}, "DefaultSubset": "v1"})),
        resolver("a", json!({"Redirect": {"Service": "b", "ServiceSubset": "v2"}})),
        resolver("c", json!({"Failover": {"*": {"Service": "b", "Datacenters": ["dc2", "dc3"]}}})),
        resolver("d", json!({"Redirect": {"Datacenter": "dc2"}})),
        splitter("a", "b"),
        splitter("e", "A"),
        router("e", "c"),
        ingress("http", "e"),
    ]);
}

#[test]
fn entries_that_break_a_chain_are_refused() {
    for (before, entry, said) in [
        (
            vec![],
            router("a", "b"),
            "discovery chain \"a\" uses a protocol \"tcp\" that does not permit advanced routing \
             or splitting behavior",
        ),
        (
            vec![protocol("a", "http")],
            splitter("a", "b"),
            "discovery chain \"a\" uses inconsistent protocols; service \"b\" has \"tcp\" which is \
             not \"http\"",
        ),
        (
            vec![protocol("a", "grpc"), protocol("b", "grpc"), splitter("a", "b")],
            splitter("b", "a"),
            "detected circular reference: [a -> b -> a]",
        ),
        (
            vec![resolver("a", json!({"Redirect": {"Service": "b"}}))],
            resolver("b", json!({"Redirect": {"Service": "a"}})),
            "detected circular resolver redirect: [a -> b -> a]",
        ),
        (
            vec![],
            resolver("a", json!({"Redirect": {"Service": "b", "ServiceSubset": "v1"}})),
            "service \"b\" does not have a subset named \"v1\"",
        ),
        (
            vec![json!({"Kind": "service-defaults", "Name": "a", "ExternalSNI": "a.test"})],
            resolver("a", json!({"Subsets": {"v1": {}}})),
            "service \"a\" has an external SNI set; cannot define subsets for external services",
        ),
        (
            vec![protocol("a", "http")],
            ingress("tcp", "a"),
            "service \"a\" has protocol \"http\", which does not match defined listener protocol \
             \"tcp\"",
        ),
        (
            vec![ingress("tcp", "a")],
            json!({"Kind": "terminating-gateway", "Name": "IN"}),
            "cannot create a \"terminating-gateway\" config entry with name \"IN\", a \
             \"ingress-gateway\" config entry with that name already exists",
        ),
        (
            vec![protocol("a", "http"), protocol("b", "http"), splitter("a", "b")],
            protocol("b", "tcp"),
            "discovery chain \"a\" uses inconsistent protocols; service \"b\" has \"tcp\" which is \
             not \"http\"",
        ),
    ] {
        assert_eq!(Stored::with(&before).put(&entry), Err(said.to_owned()), "{entry}");
    }
}

#[test]
fn an_entry_that_others_need_is_not_deleted() {
    let http = json!({"Kind": "proxy-defaults", "Config": {"protocol": "http"}});
    let stored = Stored::with(&[
        http,
        resolver("b", json!({"Subsets": {"v1": {}}})),
        resolver("a", json!({"Redirect": {"Service": "b", "ServiceSubset": "v1"}})),
        router("a", "c"),
    ]);
    let missing = "service \"b\" does not have a subset named \"v1\"".to_owned();
    assert_eq!(stored.delete(ConfigKind::ServiceResolver, "B"), Err(missing));
    let refused =
        stored.delete(ConfigKind::ProxyDefaults, "global").expect_err("a router needs it");
    assert!(refused.contains("does not permit advanced routing"), "{refused}");
    for (kind, name) in [
        (ConfigKind::ServiceRouter, "a"),
        (ConfigKind::ServiceResolver, "a"),
        (ConfigKind::ServiceDefaults, "none"),
        (ConfigKind::Mesh, "mesh"),
    ] {
        assert_eq!(stored.delete(kind, name), Ok(()), "{kind}");
    }
}

#[test]
fn a_tcp_listener_tolerates_later_changes_of_the_protocol() {
    let mut stored = Stored::with(&[ingress("tcp", "a")]);
    assert_eq!(stored.put(&protocol("a", "http")), Ok(()));
    let error = stored.put(&splitter("a", "a2")).expect_err("no listener for HTTP");
    assert!(error.contains("inconsistent protocols"), "{error}");
    assert_eq!(stored.put(&protocol("a2", "http")), Ok(()));
    let error = stored.put(&splitter("a", "a2")).expect_err("no listener for HTTP");
    assert!(error.contains("does not match defined listener protocol \"tcp\""), "{error}");
}

/// Stored entries, and the number of entries that were asked for.
struct Counted(Stored, std::cell::Cell<usize>);

impl StoredEntries for Counted {
    fn get(&self, kind: ConfigKind, name: &str) -> Option<Arc<ConfigEntryV1>> {
        self.1.set(self.1.get() + 1);
        self.0.get(kind, name)
    }

    fn of_kind(&self, kind: ConfigKind) -> Vec<Arc<ConfigEntryV1>> {
        self.counted(self.0.of_kind(kind))
    }

    fn referring_to(&self, kind: ConfigKind, service: &str) -> Vec<Arc<ConfigEntryV1>> {
        self.counted(self.0.referring_to(kind, service))
    }
}

impl Counted {
    fn counted(&self, rows: Vec<Arc<ConfigEntryV1>>) -> Vec<Arc<ConfigEntryV1>> {
        self.1.set(self.1.get() + rows.len());
        rows
    }
}

#[test]
fn a_write_does_not_read_unrelated_entries() {
    let entries: Vec<_> = (0..50).map(|n| resolver(&format!("s{n}"), json!({}))).collect();
    let stored = Counted(Stored::with(&entries), std::cell::Cell::new(0));
    let entry = ConfigEntry::decode(&entries[0]).expect("valid").checked().expect("valid");
    assert_eq!(check_change(&stored, entry.kind(), entry.name(), Some(&entry)), Ok(()));
    assert!(stored.1.get() < 20, "{}", stored.1.get());
}

#[test]
fn an_entry_is_read_once_however_many_routes_lead_to_it() {
    let http = json!({"Kind": "proxy-defaults", "Config": {"protocol": "http"}});
    let stored = Stored::with(&[http, resolver("b", json!({"Subsets": {"v1": {}}}))]);
    let stored = Counted(stored, std::cell::Cell::new(0));
    let route = json!({"Destination": {"Service": "b", "ServiceSubset": "v1"}});
    let router = json!({"Kind": "service-router", "Name": "a", "Routes": vec![route; 1_000]});
    let entry = ConfigEntry::decode(&router).expect("valid").checked().expect("valid");
    assert_eq!(check_change(&stored, entry.kind(), entry.name(), Some(&entry)), Ok(()));
    assert!(stored.1.get() < 20, "{}", stored.1.get());
}
