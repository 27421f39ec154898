//! Names the other namespaces of a node, so that a machine that teams use does not look unused.

use std::time::Duration;

use client::BlockingClient;
use cmdline::out;
use reqwest::Method;
use serde::Deserialize;

/// Longest wait for the answer, which only adds to the output of a command.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(3);

#[derive(Deserialize)]
struct NodeDetails {
    #[serde(rename = "OtherNamespaces", default)]
    other_namespaces: Vec<String>,
}

/// Says on stderr where else a node has something. Says nothing if the user has named a namespace other
/// than `default`, or if the token may not know it.
pub(crate) fn mention(agent: &BlockingClient, node: &str) {
    if agent.pinned_namespace().is_some() {
        return;
    }

    let request = agent.request(Method::GET, &client::path("/v1/internal/ui/node", node));
    let details =
        agent.run(request.within(ANSWER_TIME_MAX)).and_then(|it| it.json::<NodeDetails>());
    let others = details.map(|it| it.other_namespaces).unwrap_or_default();
    if !others.is_empty() {
        out::error(format!(
            "The node {node} also has services, checks or sessions in these namespaces, which \
             -namespace shows: {}",
            others.join(", ")
        ));
    }
}
