//! Reads the catalog for `maint`.

use client::{ApiResult, BlockingClient};
use model::row::{CheckV1, Status};
use serde::Deserialize;
use serde::de::DeserializeOwned;

/// A check as `/v1/health` returns it.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ListedCheck {
    node: String,
    #[serde(rename = "CheckID")]
    id: String,
    status: String,
    notes: String,
    output: String,
    #[serde(rename = "ServiceID")]
    service_id: String,
    service_name: String,
    #[serde(rename = "Type")]
    kind: String,
}

impl From<ListedCheck> for CheckV1 {
    fn from(check: ListedCheck) -> Self {
        Self {
            node: check.node.into(),
            id: check.id.into(),
            status: Status::parse(&check.status).unwrap_or_default(),
            notes: check.notes.into(),
            output: check.output.into(),
            service_id: check.service_id.into(),
            service_name: check.service_name.into(),
            kind: check.kind.into(),
            ..Self::default()
        }
    }
}

/// Returns the query of a read that the agent must not answer from its last known answers.
pub(super) fn current_query(agent: &BlockingClient) -> Vec<(&'static str, &'static str)> {
    Vec::from_iter((!agent.is_stale()).then_some(("consistent", "")))
}

/// Reads from the leader. Without a `namespace`, that of the command applies.
pub(super) fn read<T: DeserializeOwned>(
    agent: &BlockingClient,
    path: &str,
    namespace: Option<&str>,
) -> ApiResult<T> {
    let mut query: Vec<(&str, &str)> = current_query(agent);
    query.extend(namespace.map(|name| ("ns", name)));
    agent.get(path, &query)
}

/// Returns the checks of a node and of its instances.
pub(super) fn checks_of_node(
    agent: &BlockingClient,
    node: &str,
    namespace: Option<&str>,
) -> ApiResult<Vec<CheckV1>> {
    let checks: Vec<ListedCheck> = read(agent, &client::path("/v1/health/node", node), namespace)?;
    Ok(checks.into_iter().map(CheckV1::from).collect())
}

/// Returns the namespaces that the token sees, beginning with `default`. If the command names one, or the
/// token sees none, returns only `None`, which stands for that of the command.
pub(super) fn namespaces(agent: &BlockingClient) -> ApiResult<Vec<Option<String>>> {
    if agent.named_namespace().is_some() {
        return Ok(vec![None]);
    }
    let mut all = client::per_object(agent.read(agent.namespaces()))?.unwrap_or_default();
    all.sort_by_key(|it| it.name != model::DEFAULT_NAMESPACE);

    let names: Vec<_> = all.into_iter().map(|it| Some(it.name)).collect();
    Ok(if names.is_empty() { vec![None] } else { names })
}
