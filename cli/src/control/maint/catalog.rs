//! Reads the catalog for `maint`.

use client::{ApiResult, BlockingClient, Read};
use model::row::CheckV1;

/// Returns the query of a read that the agent must not answer from its last known answers.
pub(super) fn current_query(agent: &BlockingClient) -> Vec<(&'static str, &'static str)> {
    Vec::from_iter((!agent.is_stale()).then_some(("consistent", "")))
}

/// Lets a read go to the leader. Without a `namespace`, that of the command applies.
pub(super) fn current<'a, T: 'a>(
    agent: &BlockingClient,
    read: Read<'a, T>,
    namespace: Option<&str>,
) -> Read<'a, T> {
    read.query(&current_query(agent)).query(namespace.map(|name| ("ns", name)).as_slice())
}

/// Returns the checks of a node and of its instances.
pub(super) fn checks_of_node(
    agent: &BlockingClient,
    node: &str,
    namespace: Option<&str>,
) -> ApiResult<Vec<CheckV1>> {
    let checks = agent.read(current(agent, agent.checks_of_node(node), namespace))?;
    Ok(checks.into_iter().map(CheckV1::from).collect())
}

/// Returns the namespaces that the token sees, beginning with `default`. If the command names one, or the
/// token sees none, returns only `None`, which stands for that of the command.
pub(super) fn namespaces(agent: &BlockingClient) -> ApiResult<Vec<Option<String>>> {
    if agent.named_namespace().is_some() {
        return Ok(vec![None]);
    }
    let names: Vec<_> = all_namespaces(agent)?.into_iter().map(Some).collect();
    Ok(if names.is_empty() { vec![None] } else { names })
}

/// Returns the namespaces that the token sees, beginning with `default`.
pub(super) fn all_namespaces(agent: &BlockingClient) -> ApiResult<Vec<String>> {
    let mut all = client::per_object(agent.read(agent.namespaces()))?.unwrap_or_default();
    all.sort_by_key(|it| it.name != model::DEFAULT_NAMESPACE);
    Ok(all.into_iter().map(|it| it.name).collect())
}
