//! Templates that read from other datacenters.

use std::fs;
use std::path::Path;

use serde_json::json;
use support::{Network, eventually};

use super::Federation;

/// Starts two datacenters, in which the second has an instance of `web`. The client agent renders `contents`.
fn start(file: &Path, contents: &str) -> Federation {
    let settings = format!("-hcl=template {{ contents = {contents:?} destination = {file:?} }}");
    let both = Federation::start_as(&[1, 1], Network::new(), |n, agent| match n {
        3 => agent.argument(&settings),
        _ => agent,
    });
    both.register_web();
    both
}

#[track_caller]
fn until_file(file: &Path, wanted: &str) {
    eventually(wanted, || match fs::read_to_string(file) {
        Ok(text) if text == wanted => Ok(()),
        other => Err(format!("{other:?}")),
    });
}

fn register_local(both: &Federation, node: &str) {
    let body = json!({"Node": node, "Address": "127.0.0.1", "Service": {"Service": "web"}});
    both.client.put("/v1/catalog/register", body.to_string());
}

#[test]
fn template_follows_the_failover_of_a_prepared_query() {
    const CONTENTS: &str = "{{ range query `web` }}{{ .Node }} {{ end }}";
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("out");
    let both = start(&file, CONTENTS);
    until_file(&file, "n2 ");

    let nodes = ["d", "c", "b", "a"];
    nodes.iter().for_each(|node| register_local(&both, node));
    until_file(&file, "a b c d ");

    let source = dir.path().join("source");
    let render = |contents: &str| {
        fs::write(&source, contents).expect("written");
        both.client.command(&["template", "render"], &[&source.display().to_string()])
    };
    assert_eq!(render(CONTENTS).1, "a b c d ");
    let (code, _, err) = render("{{ query `none` }}");
    assert!(code == 1 && err.contains("Query not found"), "{err}");

    for node in nodes {
        both.client.put("/v1/catalog/deregister", json!({"Node": node}).to_string());
    }
    until_file(&file, "n2 ");
}

#[test]
fn datacenter_that_has_left_does_not_stop_a_template() {
    let dir = tempfile::tempdir().expect("a directory");
    let file = dir.path().join("out");
    let both = start(
        &file,
        "{{ range service `web` }}{{ .Node }} {{ end }}| {{ range service `web@dc2` }}{{ .Node }} {{ end }}",
    );
    let far = &both.servers[1][0];
    // The instances of the server itself would go with its leave.
    far.put("/v1/agent/service/deregister/web", "");
    far.put(
        "/v1/catalog/register",
        r#"{"Node": "x", "Address": "127.0.0.1", "Service": {"Service": "web"}}"#,
    );
    until_file(&file, "| x ");

    assert_eq!(far.command(&["leave"], &[]).0, 0);
    let is_reported = || {
        let status = both.client.json("/v1/agent/templates").to_string();
        if status.contains("No path to datacenter") { Ok(()) } else { Err(status) }
    };
    eventually("the template reports the datacenter", is_reported);
    register_local(&both, "a");
    until_file(&file, "a | x ");

    // A reload begins all reads again.
    both.client.put("/v1/agent/reload", "");
    register_local(&both, "b");
    until_file(&file, "a b | x ");
    eventually("the template still reports it", is_reported);
}
