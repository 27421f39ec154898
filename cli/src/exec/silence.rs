//! Explains why no node has responded to `exec`.

use client::ApiClient;
use client::catalog::Service;
use client::health::NodeHealth;
use model::gossip::event::{REGEX_BYTES_MAX, UserEvent};
use model::text::regexp;

use super::{Options, REQUEST_MAX};

/// Returns the cause if the catalog shows it, and otherwise all causes that are possible. Agents
/// that ignore a job do not tell the command why.
pub(super) async fn explain(agent: &ApiClient, options: &Options) -> String {
    let UserEvent { node_filter, service_filter, .. } = &options.event;
    let is_addressed = match node_filter.is_empty() && service_filter.is_empty() {
        true => Some(true),
        false => nodes(agent).await.and_then(|nodes| any_match(&options.event, &nodes)),
    };
    let filters = match is_addressed {
        Some(false) => {
            return "no node has run the program: the filters match no node of the catalog (with \
                    ACLs: none that your token may read)"
                .to_owned();
        }
        Some(true) => "",
        None => "the filters match no node; ",
    };
    format!(
        "no node has responded within {:?}. Possible causes: {filters}the agents lack \
         disable_remote_exec = false; with ACLs, their tokens lack key:write for {}; they need a \
         longer -wait. The log of an agent says why it has not run a program",
        options.wait, options.prefix
    )
}

/// Returns the nodes of the catalog, or `None` if the token sees none or the request fails.
async fn nodes(agent: &ApiClient) -> Option<Vec<NodeHealth>> {
    let nodes = agent.health_of_nodes().within(REQUEST_MAX).value().await;
    nodes.ok().filter(|nodes| !nodes.is_empty())
}

/// Returns whether the filters of the event match a node, or `None` if they cannot be evaluated.
fn any_match(event: &UserEvent, nodes: &[NodeHealth]) -> Option<bool> {
    let compile = |filter: &str| regexp::compile(filter, REGEX_BYTES_MAX).ok();
    let (name, service) = (compile(&event.node_filter)?, compile(&event.service_filter)?);
    let tag = compile(&event.tag_filter)?;
    let fits = |one: &Service| {
        let has_tag = one.tags.iter().any(|text| tag.is_match(text));
        (service.is_match(&one.id) || service.is_match(&one.name))
            && (event.tag_filter.is_empty() || has_tag)
    };
    Some(nodes.iter().any(|node| {
        name.is_match(&node.node.name)
            && (event.service_filter.is_empty() || node.services.iter().any(fits))
    }))
}
