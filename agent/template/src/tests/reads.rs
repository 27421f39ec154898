//! Reads, missing data, secrets, and the keys that confd's templates see.

use std::sync::Arc;

use model::LogIndex;
use model::catalog::protection::METADATA_KEY;
use model::row::{AppFileIdV1, CheckV1, KvV1, NameMap, NodeV1, ServiceV1, Status};
use model::rpc::{Body, Instance, Op};

use super::{consul, render, render_template};
use crate::value::Value;
use crate::{
    AppFile, DataAnswer, DataRequest, Dialect, KnownAnswers, Options, SrvRecord, Template,
};

fn local(op: Op) -> DataRequest {
    DataRequest::Cluster { op, dc: "".into(), namespace: "".into() }
}

fn row(key: &'static str, value: &'static str) -> Arc<KvV1> {
    let (key, value, index) = (key.into(), value.into(), LogIndex(1));
    Arc::new(KvV1 {
        key,
        value,
        flags: 0,
        lock_index: 0,
        session: None,
        version: 1,
        lease: None,
        create_index: index,
        modify_index: index,
    })
}

fn key(name: &'static str, value: Option<&'static str>) -> (DataRequest, DataAnswer) {
    (
        local(Op::KvGet { key: name.into() }),
        DataAnswer::of_rows(Body::KvEntry(value.map(|value| row(name, value))), false),
    )
}

fn web() -> Op {
    Op::HealthService {
        service: "web".into(),
        tags: Vec::new(),
        meta: NameMap::new(),
        connect: false,
    }
}

fn reads(source: &str, options: Options, answers: &KnownAnswers) -> Vec<(DataRequest, String)> {
    render_template(&Template::parse("t", source, options).expect("valid"), answers, &Value::Nil)
        .reads
}

#[test]
fn queries_name_datacenter_namespace_and_order() {
    let source = "{{ service `v1.web?ns=dev@DC2~_agent|any` }}{{ key `/a@dc1` }}{{ key `a` }}{{ file `/etc/a` }}";
    let options = Options { namespace: "own".into(), sandbox: Some("/etc".into()), ..consul() };
    let nearest = Op::Nearest { to: "n1".into(), op: Box::new(web()) };
    let expected = [
        (
            DataRequest::Cluster { op: nearest, dc: "dc2".into(), namespace: "dev".into() },
            "service(v1.web?ns=dev@DC2~_agent|any)",
        ),
        (
            DataRequest::Cluster {
                op: Op::KvGet { key: "a".into() },
                dc: "".into(),
                namespace: "own".into(),
            },
            "key(/a@dc1)",
        ),
        (DataRequest::File { path: "/etc/a".into(), sandbox: Some("/etc".into()) }, "file(/etc/a)"),
    ];
    assert_eq!(
        reads(source, options, &KnownAnswers::new()),
        expected.map(|(read, label)| (read, label.to_owned()))
    );
}

#[test]
fn there_is_no_output_while_data_is_missing() {
    let source = "{{ range service `web` }}{{ end }}\n{{ 10 | divide (key `n` | parseInt) }}";
    let nothing = DataAnswer::of_rows(Body::Instances([].into()), false);
    let hidden = DataAnswer::of_rows(Body::Instances([].into()), true);
    for (service, value, expected) in [
        (None, Some("5"), "unanswered"),
        (
            Some(DataAnswer::Unavailable("outage".into())),
            Some("5"),
            "waiting: t: line 1: service(web): outage",
        ),
        (
            Some(DataAnswer::Failed("denied".into())),
            Some("5"),
            "failed: t: line 1: service(web): denied",
        ),
        (
            Some(hidden),
            Some("5"),
            "failed: t: line 1: service(web): the token may read none of the results",
        ),
        (Some(nothing.clone()), None, "waiting: t: line 2: key(n): the key does not exist"),
        (Some(nothing), Some("5"), "\n2"),
    ] {
        let answers = service
            .map(|answer| (local(web()), answer))
            .into_iter()
            .chain([key("n", value)])
            .collect();
        assert_eq!(render(source, consul(), &answers), expected);
    }
    let empty = [(
        local(Op::KvList { prefix: "a".into() }),
        DataAnswer::of_rows(Body::KvEntries(Vec::new()), false),
    )]
    .into();
    assert_eq!(render("{{ tree `a` }}", consul(), &empty), "[]");
    assert_eq!(
        render("{{ safeTree `a` }}", consul(), &empty),
        "waiting: t: line 1: safeTree(a): there are no keys"
    );
}

#[test]
fn template_with_too_many_reads_fails() {
    let (source, options) =
        ("{{ range 5000 }}{{ fileExists (print .) }}{{ end }}", Options::new(Dialect::Confd));
    let wanted = reads(source, options.clone(), &KnownAnswers::new());
    let answers =
        wanted.into_iter().map(|(read, _)| (read, DataAnswer::FileExists(false))).collect();
    let found = render(source, options, &answers);
    assert!(
        found.starts_with("failed") && found.contains("at most 4096 different reads"),
        "{found:.200}"
    );
}

#[test]
fn protected_service_keeps_its_unhealthy_instances() {
    let source = "{{ range service `web` }}{{ .ID }}{{ if .Tags.Contains `x` }}x{{ end }}{{ end }}";
    for (threshold, expected) in [("0.5", "ax"), ("0.6", "axbx")] {
        let instance = |(id, status): (&str, Status)| Instance {
            node: Arc::new(NodeV1::default()),
            service: Arc::new(ServiceV1 {
                id: id.into(),
                tags: vec!["x".into()],
                meta: Some([(METADATA_KEY.into(), threshold.into())].into()),
                ..ServiceV1::default()
            }),
            checks: vec![Arc::new(CheckV1 { status, ..CheckV1::default() })],
        };
        let rows =
            Body::Instances([("b", Status::Critical), ("a", Status::Passing)].map(instance).into());
        assert_eq!(
            render(source, consul(), &[(local(web()), DataAnswer::of_rows(rows, false))].into()),
            expected
        );
    }
}

#[test]
fn connect_lists_proxies_and_a_leaf_is_secret() {
    let leaf = model::connect::LeafCertificate {
        serial: "01".into(),
        cert_pem: "certificate".into(),
        key_pem: model::row::SecretV1("hunter2".into()),
        service: "web".into(),
        uri: "uri".into(),
        not_before_ms: 0,
        not_after_ms: 1_000,
        index: LogIndex(5),
    };
    let (service, meta) = ("web".into(), NameMap::new());
    let proxies = Op::HealthService { service, tags: Vec::new(), meta, connect: true };
    let answers = KnownAnswers::from([
        (DataRequest::Leaf("web".into()), DataAnswer::Leaf(leaf.into())),
        (local(proxies), DataAnswer::of_rows(Body::Instances([].into()), false)),
    ]);
    let source =
        "{{ with caLeaf `web` }}{{ .CertPEM }} {{ .PrivateKeyPEM }}{{ end }} {{ connect `web` }}";
    assert_eq!(render(source, consul(), &answers), "certificate hunter2 []");
    let error = render("{{ (caLeaf `web`).PrivateKeyPEM | parseInt }}", consul(), &answers);
    assert!(error.contains("hidden") && !error.contains("hunter2"), "{error}");
}

#[test]
fn appconfig_reads_files_and_properties_and_hides_secrets() {
    let file = |name: &str, content: Option<&'static str>| {
        let (is_properties, is_secret) = (name.ends_with("properties"), name == "password");
        let file = content.map(|content| AppFile {
            content: content.into(),
            is_properties,
            is_secret,
            origin: None,
        });
        (
            DataRequest::AppFile { file: AppFileIdV1::new("shop", name), namespace: "".into() },
            DataAnswer::AppFile(file),
        )
    };
    let files = [
        file("a.properties", Some("port = 80\n")),
        file("password", Some("hunter2")),
        file("none", None),
    ];
    let answers: KnownAnswers = files.into_iter().chain([key("hunter2", None)]).collect();
    for (action, expected) in [
        ("appconfig `shop/a.properties`", "port = 80\n"),
        ("appconfig `shop/a.properties` `port`", "80"),
        ("appconfig `shop/a.properties` `host` `localhost`", "localhost"),
        (
            "appconfig `shop/a.properties` `host`",
            "waiting: t: line 1: appconfig(host): the file has no such property",
        ),
        (
            "appconfig `shop/none`",
            "waiting: t: line 1: appconfig(shop/none): the file does not exist",
        ),
        ("appconfig `shop/none?variant=eu`", "unanswered"),
        ("appconfig `shop`", "failed: t: line 1: error calling appconfig: invalid file"),
        ("appconfig `shop/password`", "hunter2"),
        ("appconfig `shop/password` | parseInt", "failed: t: line 1: the cause is hidden"),
        ("appconfig `shop/password` | key", "waiting: t: line 1: key(hidden): the cause is hidden"),
    ] {
        for dialect in [Dialect::ConsulTemplate, Dialect::Confd] {
            let found = render(&format!("{{{{ {action} }}}}"), Options::new(dialect), &answers);
            let is_absent = dialect == Dialect::Confd && action.contains('|');
            assert!(is_absent || found.starts_with(expected), "{action}: {found}");
        }
    }
}

#[test]
fn confd_sees_its_keys_without_the_prefix() {
    let options = Options {
        prefix: "prod/".into(),
        keys: vec!["/db".into(), "web/".into()],
        ..Options::new(Dialect::Confd)
    };
    let list = |prefix: &'static str, rows| {
        (
            local(Op::KvList { prefix: prefix.into() }),
            DataAnswer::of_rows(Body::KvEntries(rows), false),
        )
    };
    let web = vec![
        row("prod/web/a/port", "81"),
        row("prod/web/bb/port", "80"),
        row("prod/web/bb/x/y", ""),
        row("prod/web/c", ""),
    ];
    let server = SrvRecord { target: "a.test.".into(), port: 80, priority: 1, weight: 2 };
    let answers = KnownAnswers::from([
        list("prod/db", vec![row("prod/db/json", r#"{"a": [1]}"#), row("prod/db/url", "u")]),
        list("prod/web", web),
        list("/prod/db", vec![row("/prod/db/url", "the other one wins")]),
        list("/prod/web", Vec::new()),
        (DataRequest::FileExists("/a".into()), DataAnswer::FileExists(true)),
        (
            DataRequest::Addresses("h".into()),
            DataAnswer::Addresses(
                ["::1", "10.0.0.1"].map(|ip| ip.parse().expect("an address")).into(),
            ),
        ),
        (DataRequest::SrvRecords("_a._tcp.test".into()), DataAnswer::SrvRecords(vec![server])),
    ]);
    for (source, expected) in [
        (
            "{{ getv `/db/url` }} {{ getv `/db/none` `x` }} {{ exists `/db/url` }} {{ exists `/db` }}",
            "u x true false",
        ),
        ("{{ with get `/db/url` }}{{ .Key }}={{ .Value }}{{ end }}", "/db/url=u"),
        (
            "\n{{ getv `/db/none` }}",
            "failed: t: line 2: error calling getv: key does not exist: /db/none",
        ),
        (
            "{{ gets `/web/*/port` }} {{ getvs `/web/*/port` }} {{ gets `/web/[^a-b]` }}",
            "[{/web/a/port 81} {/web/bb/port 80}] [80 81] [{/web/c }]",
        ),
        ("{{ getvs `/*/ur?` }} {{ gets `/web/*` | len }} {{ gets `/none/*` }}", "[u] 1 []"),
        ("{{ gets `/web/[` }}", "failed: t: line 1: error calling gets: syntax error in pattern"),
        (
            "{{ ls `/web` }} {{ lsdir `/web/` }} {{ ls `/db/url` }} {{ ls `/` }} {{ ls `/we` }}",
            "[a bb c] [a bb] [url] [db web] []",
        ),
        (
            "{{ (json (getv `/db/json`)).a }} {{ jsonArray `[1, 2]` }} {{ (map `a` 1).a }} {{ (map).a }}",
            "[1] [1 2] 1 <no value>",
        ),
        (
            "{{ ls `/web` | sortByLength | reverse }} {{ (index (gets `/db/*` | sortKVByLength) 0).Key }}",
            "[bb c a] /db/url",
        ),
        (
            "{{ seq 1 3 }} {{ add 7 2 }} {{ sub 7 2 }} {{ mul 7 2 }} {{ div 7 2 }} {{ mod 7 2 }}",
            "[1 2 3] 9 5 14 3 1",
        ),
        (
            "{{ getenv `COLOUR` }} {{ getenv `UNSET` `x` }} {{ base64Encode `a` | base64Decode }} {{ fileExists `/a` }}",
            "green x a true",
        ),
        (
            "{{ lookupIP `h` }} {{ lookupIPV6 `h` }} {{ lookupSRV `a` `tcp` `test` }}",
            "[10.0.0.1 ::1] [::1] [{a.test. 80 1 2}]",
        ),
    ] {
        assert_eq!(render(source, options.clone(), &answers), expected, "{source}");
    }
}

#[test]
fn confd_needs_permission_only_for_the_spelling_that_its_keys_have() {
    let options = Options { keys: vec!["/a".into()], ..Options::new(Dialect::Confd) };
    let rows = |rows| DataAnswer::of_rows(Body::KvEntries(rows), false);
    let denied = || DataAnswer::Failed("denied".into());
    for (of_etcd, of_consul, expected) in [
        (rows(vec![row("/a/b", "1")]), denied(), "1"),
        (denied(), rows(vec![row("a/b", "2")]), "2"),
        (denied(), rows(Vec::new()), "failed: t: line 1: keys(/a): denied"),
        (rows(Vec::new()), rows(Vec::new()), "none"),
    ] {
        let answers = [("/a", of_etcd), ("a", of_consul)]
            .map(|(prefix, answer)| (local(Op::KvList { prefix: prefix.into() }), answer));
        assert_eq!(render("{{ getv `/a/b` `none` }}", options.clone(), &answers.into()), expected);
    }
    let options =
        Options { keys: vec!["/col".into()], backend: crate::ConfdBackend::Environment, ..options };
    assert_eq!(render("{{ gets `/*` }}", options, &KnownAnswers::new()), "[{/colour green}]");
}

#[test]
fn keys_are_cleaned_like_paths() {
    let answers = [key("a/c", Some("2")), key("a/", Some("3")), key("/a", Some("4"))].into();
    let source = "{{ key `a//c` }}{{ key `/a/./b/../c` }}{{ key `a//` }}{{ key `//a` }}";
    assert_eq!(render(source, consul(), &answers), "2234");
}
