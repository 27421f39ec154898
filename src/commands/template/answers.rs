//! Answers the reads of a template through the HTTP API, and converts the responses back to rows.

use std::path::Path;
use std::sync::Arc;

use agent::templates::VaultSession;
use client::catalog::{Node, OptionalPairs, Service};
use client::health::HealthEntry;
use client::kv::KvEntry;
use client::{ApiError, ApiRequest, ApiResponse, ApiResult, BlockingClient};
use model::connect::LeafCertificate;
use model::query::QueryOutcome;
use model::row::{KvV1, NameMap, NodeV1, ServiceAddressV1, ServiceV1, WeightsV1};
use model::rpc::{Body, Instance, Op};
use model::{LogIndex, Name};
use reqwest::{Method, StatusCode};
use serde::de::DeserializeOwned;
use serde_json::Value;
use template::{AppFile, CaRoot, DataAnswer, DataRequest};

const NEEDS_NODE_NAME: &str = "the name of the agent's node is unknown: the token needs agent:read";

/// Converts a response with the status 200 or 404.
type Convert = fn(&ApiResponse) -> ApiResult<Body>;

/// Gets answers from an agent, and secrets from Vault.
pub(super) struct AnswerSource<'a> {
    pub(super) agent: &'a BlockingClient,
    pub(super) vault: VaultSession,
    /// The file that the template writes.
    pub(super) file: Option<&'a Path>,
}

impl AnswerSource<'_> {
    /// Answers all reads. Those for the agent are sent several at once.
    pub(super) fn answer_all(&self, reads: Vec<DataRequest>) -> Vec<(DataRequest, DataAnswer)> {
        let (mut reads, others): (Vec<_>, Vec<_>) = reads.into_iter().partition(needs_agent);
        let mut answers = self.agent.run_all(reads.iter().map(|read| self.answer(read)));
        for (read, answer) in reads.iter().zip(&mut answers) {
            // The agent may allow fewer connections.
            if answer.as_ref().is_err_and(is_busy) {
                *answer = self.agent.run(self.answer(read));
            }
        }

        answers.extend(others.iter().map(|read| self.agent.run(self.answer(read))));
        reads.extend(others);

        let failure = |error: ApiError| match error.is_outage() || is_busy(&error) {
            true => DataAnswer::Unavailable(error.into()),
            false => DataAnswer::Failed(error.into()),
        };
        reads.into_iter().zip(answers.into_iter().map(|it| it.unwrap_or_else(failure))).collect()
    }

    async fn answer(&self, read: &DataRequest) -> ApiResult<DataAnswer> {
        match read {
            DataRequest::Cluster { op, dc, namespace } => self.rows(op, dc, namespace).await,
            DataRequest::AppFile { file, namespace } => {
                let path = client::path("/v1/appconfig/file", &file.path());
                self.get(
                    self.agent.request(Method::GET, &path),
                    vec![("variant", &file.variant)],
                    namespace,
                )
                .await
                .map(|response| {
                    let is_properties = response.header("X-Muster-Format") == Some("properties");
                    // The agent forbids caching only for secret files.
                    let is_secret = response.header("Cache-Control") == Some("no-store");
                    let file = AppFile {
                        content: response.body.into(),
                        is_properties,
                        is_secret,
                        origin: None,
                    };
                    DataAnswer::AppFile((response.status == StatusCode::OK).then_some(file))
                })
            }
            DataRequest::Leaf(service) => self
                .json(&client::path("/v1/agent/connect/ca/leaf", service))
                .await
                .and_then(|json| {
                    let leaf = LeafCertificate::from_json(&json)
                        .ok_or_else(|| malformed("the agent sent no certificate"))?;
                    Ok(DataAnswer::Leaf(leaf.into()))
                }),
            DataRequest::CaRoots => self
                .json("/v1/agent/connect/ca/roots")
                .await
                .map(|json| DataAnswer::CaRoots(items(&json["Roots"]).iter().map(root).collect())),
            DataRequest::Vault(request) => Ok(self.vault.answer(request, self.file).await),
            local => Ok(agent::templates::read_locally(local).await),
        }
    }

    async fn json(&self, path: &str) -> ApiResult<Value> {
        let request = self.agent.request(Method::GET, path);
        client::parse(&self.get(request, Vec::new(), "default").await?.body)
            .map_err(ApiError::Malformed)
    }

    /// Sends a request with those parameters that have a value. The status is 200 or 404.
    async fn get<'a>(
        &self,
        request: ApiRequest<'_>,
        mut query: Vec<(&'a str, &'a str)>,
        namespace: &'a str,
    ) -> ApiResult<ApiResponse> {
        query.push(("ns", namespace));
        query.retain(|(_, value)| !value.is_empty());
        let response = request.query(&query).await?;
        // Such a token would read only empty lists.
        if response.namespace_choices().is_some() {
            return Err(ApiError::Refused(StatusCode::FORBIDDEN, "this needs -namespace".into()));
        }
        if response.status == StatusCode::TOO_MANY_REQUESTS {
            return Err(ApiError::Refused(response.status, response.error().into()));
        }
        // A missing key has no text, and a missing file has an index. Anything else is an error, such
        // as a missing namespace.
        let is_absent = response.status == StatusCode::NOT_FOUND
            && (response.body.is_empty() || response.index > 0);
        if response.status == StatusCode::OK || is_absent {
            Ok(response)
        } else {
            Err(response.error())
        }
    }

    async fn rows(&self, op: &Op, dc: &str, namespace: &str) -> ApiResult<DataAnswer> {
        let mut query = vec![("dc", dc)];
        if let Op::Nearest { to, .. } = op {
            query.push(("near", if to.is_empty() { "_agent" } else { to }));
        }
        let agent = self.agent;
        let (request, convert): (_, Convert) = match op.unordered() {
            Op::KvGet { key } => (agent.key(&String::from_utf8_lossy(key)).into_request(), |it| {
                Ok(Body::KvEntry(it.list()?.pop().map(entry)))
            }),
            Op::KvList { prefix } => {
                (agent.keys(&String::from_utf8_lossy(prefix)).into_request(), |it| {
                    Ok(Body::KvEntries(rows(it, entry)?))
                })
            }
            Op::HealthService { service, connect, .. } => {
                let read =
                    if *connect { agent.mesh_instances(service) } else { agent.instances(service) };
                (read.into_request(), |it| Ok(Body::Instances(rows(it, instance)?.into())))
            }
            Op::Services { .. } => (agent.services().into_request(), |it| {
                // Templates see the services in the order of the response.
                let json: Value = it.optional()?.unwrap_or_default();
                Ok(Body::Services(members(&json).map(|(name, tags)| (name, names(tags))).collect()))
            }),
            Op::NodeServices { node } if node.is_empty() => return Err(malformed(NEEDS_NODE_NAME)),
            Op::NodeServices { node } => (agent.node(node).into_request(), node_with_services),
            Op::Nodes { .. } => {
                (agent.nodes().into_request(), |it| Ok(Body::Nodes(rows(it, node)?)))
            }
            Op::PreparedQueryExecute(execution) => {
                let path = client::path("/v1/query", &format!("{}/execute", execution.query));
                (agent.request(Method::GET, &path), outcome)
            }
            Op::Datacenters => {
                (agent.datacenters().into_request(), |it| Ok(Body::Names(it.list()?)))
            }
            _ => return Err(malformed("this read has no HTTP request")),
        };
        let response = self.get(request, query, namespace).await?;
        if matches!(op, Op::PreparedQueryExecute(_)) && response.status != StatusCode::OK {
            return Err(response.error());
        }
        let is_filtered = response.header("X-Consul-Results-Filtered-By-ACLs").is_some();
        let answer = DataAnswer::of_rows(convert(&response)?, is_filtered);
        // A request without a token is not told that rows were left out.
        let may_deny = response.header("X-Consul-Default-Acl-Policy") == Some("deny");
        if answer.is_empty_list() && may_deny && !self.agent.has_token() {
            self.require_read(op, &answer, dc, namespace).await?;
        }
        Ok(answer)
    }

    /// Fails if the agent says that the subject of a list may not be read.
    async fn require_read(
        &self,
        op: &Op,
        answer: &DataAnswer,
        dc: &str,
        namespace: &str,
    ) -> ApiResult<()> {
        let (resource, name) = match op.unordered() {
            Op::KvList { prefix } => ("key", String::from_utf8_lossy(prefix).into_owned()),
            Op::HealthService { service, .. } => ("service", service.to_string()),
            Op::NodeServices { node } => ("node", node.to_string()),
            Op::Nodes { .. } => ("node", String::new()),
            _ => ("service", answer.queried_service().map(ToString::to_string).unwrap_or_default()),
        };
        if self.agent.is_read_denied(resource, &name, &[("dc", dc), ("ns", namespace)]).await? {
            return Err(ApiError::Refused(
                StatusCode::FORBIDDEN,
                format!("this needs a token with {resource}:read"),
            ));
        }
        Ok(())
    }
}

fn is_busy(error: &ApiError) -> bool {
    error.is_refusal(StatusCode::TOO_MANY_REQUESTS)
}

/// Returns whether the agent answers this read.
pub(super) fn needs_agent(read: &DataRequest) -> bool {
    matches!(
        read,
        DataRequest::Cluster { .. }
            | DataRequest::AppFile { .. }
            | DataRequest::Leaf(_)
            | DataRequest::CaRoots
    )
}

fn malformed(text: &str) -> ApiError {
    ApiError::Malformed(text.to_owned())
}

fn items(json: &Value) -> &[Value] {
    json.as_array().map_or(&[], Vec::as_slice)
}

fn members(json: &Value) -> impl Iterator<Item = (Name, &Value)> {
    json.as_object().into_iter().flatten().map(|(name, value)| (name.as_str().into(), value))
}

fn name(json: &Value) -> Name {
    json.as_str().unwrap_or_default().into()
}

fn names(json: &Value) -> Vec<Name> {
    items(json).iter().map(name).collect()
}

fn number(json: &Value) -> u64 {
    json.as_u64().unwrap_or(0)
}

fn small_number(number: i64) -> u16 {
    u16::try_from(number.max(0)).unwrap_or(u16::MAX)
}

fn name_map(pairs: OptionalPairs) -> Option<NameMap> {
    pairs.map(NameMap::from_iter)
}

fn parsed<T: DeserializeOwned>(json: &Value) -> ApiResult<T> {
    T::deserialize(json)
        .map_err(|error| malformed(&format!("cannot parse the agent's response: {error}")))
}

/// Converts each element of a list, which may be missing or `null`.
fn rows<T: DeserializeOwned, R>(response: &ApiResponse, convert: fn(T) -> R) -> ApiResult<Vec<R>> {
    let list: Option<Vec<T>> = response.optional()?.flatten();
    Ok(list.into_iter().flatten().map(convert).collect())
}

fn entry(entry: KvEntry) -> Arc<KvV1> {
    Arc::new(KvV1 {
        value: entry.bytes().unwrap_or_default().into(),
        key: entry.key.into(),
        flags: entry.flags,
        lock_index: entry.lock_index,
        session: entry.session.and_then(|id| id.parse().ok()),
        version: 0,
        lease: None,
        create_index: LogIndex(entry.create_index),
        modify_index: LogIndex(entry.modify_index),
    })
}

fn root(json: &Value) -> CaRoot {
    CaRoot {
        id: name(&json["ID"]),
        name: name(&json["Name"]),
        cert_pem: name(&json["RootCert"]),
        is_active: json["Active"] == true,
        create_index: LogIndex(number(&json["CreateIndex"])),
        modify_index: LogIndex(number(&json["ModifyIndex"])),
    }
}

fn node(node: Node) -> Arc<NodeV1> {
    Arc::new(NodeV1 {
        name: node.name,
        id: node.id.parse().ok(),
        address: node.address,
        tagged_addresses: name_map(node.tagged_addresses),
        meta: name_map(node.meta),
        ..NodeV1::default()
    })
}

fn service(service: Service) -> Arc<ServiceV1> {
    let addresses = service.tagged_addresses.into_iter().map(|(tag, it)| {
        (tag, ServiceAddressV1 { address: it.address, port: small_number(it.port) })
    });
    Arc::new(ServiceV1 {
        id: service.id,
        name: service.name,
        tags: service.tags,
        address: service.address,
        port: small_number(service.port),
        tagged_addresses: addresses.collect(),
        meta: name_map(service.meta),
        weights: WeightsV1 {
            passing: small_number(service.weights.passing),
            warning: small_number(service.weights.warning),
        },
        enable_tag_override: service.enable_tag_override,
        ..ServiceV1::default()
    })
}

fn instance(entry: HealthEntry) -> Instance {
    let checks = entry.checks.into_iter().map(|check| Arc::new(check.into())).collect();
    Instance { node: node(entry.node), service: service(entry.service), checks }
}

/// Keeps the services in the order of the response.
fn node_with_services(response: &ApiResponse) -> ApiResult<Body> {
    let json: Value = response.optional()?.unwrap_or_default();
    let Some(found) = json.get("Node") else { return Ok(Body::Node(None)) };

    let services = members(&json["Services"]).map(|(_, it)| parsed(it).map(service));
    Ok(Body::Node(Some((node(parsed(found)?), services.collect::<ApiResult<_>>()?))))
}

fn outcome(response: &ApiResponse) -> ApiResult<Body> {
    let json: Value = response.json()?;
    let instances = items(&json["Nodes"]).iter().map(|it| parsed(it).map(instance));
    Ok(Body::PreparedQueryOutcome(Box::new(QueryOutcome {
        service: name(&json["Service"]),
        instances: instances.collect::<ApiResult<_>>()?,
        dns_ttl: name(&json["DNS"]["TTL"]),
        datacenter: name(&json["Datacenter"]),
        peer: name(&json["PeerName"]),
        failovers: small_number(json["Failovers"].as_i64().unwrap_or(0)).into(),
        protected: false,
    })))
}
