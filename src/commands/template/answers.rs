//! Answers the reads of a template through the HTTP API, and converts the responses back to rows.

use std::path::Path;
use std::sync::Arc;

use agent::templates::VaultSession;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::{ApiError, ApiResponse, ApiResult, BlockingClient};
use model::connect::LeafCertificate;
use model::query::QueryOutcome;
use model::row::{CheckV1, KvV1, NameMap, NodeV1, ServiceAddressV1, ServiceV1, Status, WeightsV1};
use model::rpc::{Body, Instance, Op};
use model::{LogIndex, Name};
use reqwest::{Method, StatusCode};
use serde_json::Value;
use template::{AppFile, CaRoot, DataAnswer, DataRequest};

const NEEDS_NODE_NAME: &str = "the name of the agent's node is unknown: the token needs agent:read";

/// Converts the JSON of a response. It is null if the status was 404.
type Convert = fn(&Value) -> Body;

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
                self.get(&path, vec![("variant", &file.variant)], namespace).await.map(|response| {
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
        client::parse(&self.get(path, Vec::new(), "default").await?.body)
            .map_err(ApiError::Malformed)
    }

    /// Sends a request with those parameters that have a value. The status is 200 or 404.
    async fn get<'a>(
        &self,
        path: &str,
        mut query: Vec<(&'a str, &'a str)>,
        namespace: &'a str,
    ) -> ApiResult<ApiResponse> {
        query.push(("ns", namespace));
        query.retain(|(_, value)| !value.is_empty());
        let response = self.agent.request(Method::GET, path).query(&query).await?;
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
        let key_path = |key: &[u8]| client::path("/v1/kv", &String::from_utf8_lossy(key));
        let (path, convert): (String, Convert) = match op.unordered() {
            Op::KvGet { key } => {
                (key_path(key), |json| Body::KvEntry(items(json).first().map(entry)))
            }
            Op::KvList { prefix } => {
                query.push(("recurse", "true"));
                (key_path(prefix), |json| Body::KvEntries(items(json).iter().map(entry).collect()))
            }
            Op::HealthService { service, connect, .. } => {
                let folder = if *connect { "/v1/health/connect" } else { "/v1/health/service" };
                (client::path(folder, service), |json| {
                    Body::Instances(items(json).iter().map(instance).collect())
                })
            }
            Op::Services { .. } => ("/v1/catalog/services".into(), |json| {
                Body::Services(members(json).map(|(name, tags)| (name, names(tags))).collect())
            }),
            Op::NodeServices { node } if node.is_empty() => return Err(malformed(NEEDS_NODE_NAME)),
            Op::NodeServices { node: name } => (client::path("/v1/catalog/node", name), |json| {
                let services =
                    members(&json["Services"]).map(|(_, found)| service(found)).collect();
                Body::Node(json.get("Node").map(|found| (node(found), services)))
            }),
            Op::Nodes { .. } => ("/v1/catalog/nodes".into(), |json| {
                Body::Nodes(items(json).iter().map(node).collect())
            }),
            Op::PreparedQueryExecute(execution) => {
                (client::path("/v1/query", &format!("{}/execute", execution.query)), outcome)
            }
            Op::Datacenters => ("/v1/catalog/datacenters".into(), |json| Body::Names(names(json))),
            _ => return Err(malformed("this read has no HTTP request")),
        };
        let response = self.get(&path, query, namespace).await?;
        if matches!(op, Op::PreparedQueryExecute(_)) && response.status != StatusCode::OK {
            return Err(response.error());
        }
        let json = response.optional()?.unwrap_or_default();
        let is_filtered = response.header("X-Consul-Results-Filtered-By-ACLs").is_some();
        let answer = DataAnswer::of_rows(convert(&json), is_filtered);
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

fn name_map(json: &Value) -> Option<NameMap> {
    json.is_object().then(|| members(json).map(|(key, value)| (key, name(value))).collect())
}

fn number(json: &Value) -> u64 {
    json.as_u64().unwrap_or(0)
}

fn small_number(json: &Value) -> u16 {
    u16::try_from(number(json)).unwrap_or(u16::MAX)
}

fn entry(json: &Value) -> Arc<KvV1> {
    Arc::new(KvV1 {
        key: name(&json["Key"]).to_string().into(),
        value: STANDARD.decode(&*name(&json["Value"])).unwrap_or_default().into(),
        flags: number(&json["Flags"]),
        lock_index: number(&json["LockIndex"]),
        session: name(&json["Session"]).parse().ok(),
        version: 0,
        lease: None,
        create_index: LogIndex(number(&json["CreateIndex"])),
        modify_index: LogIndex(number(&json["ModifyIndex"])),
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

fn node(json: &Value) -> Arc<NodeV1> {
    Arc::new(NodeV1 {
        name: name(&json["Node"]),
        id: name(&json["ID"]).parse().ok(),
        address: name(&json["Address"]),
        tagged_addresses: name_map(&json["TaggedAddresses"]),
        meta: name_map(&json["Meta"]),
        ..NodeV1::default()
    })
}

fn service(json: &Value) -> Arc<ServiceV1> {
    let address = |json: &Value| ServiceAddressV1 {
        address: name(&json["Address"]),
        port: small_number(&json["Port"]),
    };
    let weights = &json["Weights"];
    Arc::new(ServiceV1 {
        id: name(&json["ID"]),
        name: name(&json["Service"]),
        tags: names(&json["Tags"]),
        address: name(&json["Address"]),
        port: small_number(&json["Port"]),
        tagged_addresses: members(&json["TaggedAddresses"])
            .map(|(tag, found)| (tag, address(found)))
            .collect(),
        meta: name_map(&json["Meta"]),
        weights: WeightsV1 {
            passing: small_number(&weights["Passing"]),
            warning: small_number(&weights["Warning"]),
        },
        enable_tag_override: json["EnableTagOverride"] == true,
        ..ServiceV1::default()
    })
}

fn check(json: &Value) -> Arc<CheckV1> {
    Arc::new(CheckV1 {
        node: name(&json["Node"]),
        id: name(&json["CheckID"]),
        name: name(&json["Name"]),
        status: Status::parse(&name(&json["Status"])).unwrap_or_default(),
        notes: name(&json["Notes"]),
        output: name(&json["Output"]),
        service_id: name(&json["ServiceID"]),
        service_name: name(&json["ServiceName"]),
        service_tags: names(&json["ServiceTags"]),
        kind: name(&json["Type"]),
        create_index: LogIndex(number(&json["CreateIndex"])),
        modify_index: LogIndex(number(&json["ModifyIndex"])),
        ..CheckV1::default()
    })
}

fn instance(json: &Value) -> Instance {
    let checks = items(&json["Checks"]).iter().map(check).collect();
    Instance { node: node(&json["Node"]), service: service(&json["Service"]), checks }
}

fn outcome(json: &Value) -> Body {
    Body::PreparedQueryOutcome(Box::new(QueryOutcome {
        service: name(&json["Service"]),
        instances: items(&json["Nodes"]).iter().map(instance).collect(),
        dns_ttl: name(&json["DNS"]["TTL"]),
        datacenter: name(&json["Datacenter"]),
        peer: name(&json["PeerName"]),
        failovers: small_number(&json["Failovers"]).into(),
        protected: false,
    }))
}
