//! Clients that send what the Java client sends: version 3 over gRPC, and version 1 over HTTP.

use std::sync::mpsc::{Receiver, sync_channel};

use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use support::http::Answer;
use support::nacos::{NacosConnection, TypedJson};
use support::{Muster, PATIENCE, eventually};
use tokio::runtime::Runtime;

use crate::harness::PortClient;

/// The setting that turns the adapter on.
pub(super) const PORT: &str = "ports { nacos = 8848 }";

/// A connection that has introduced itself.
pub(crate) struct JavaClient {
    pub(super) connection: NacosConnection,
    /// The last item says why the stream has ended.
    pushes: Receiver<Result<TypedJson, String>>,
    pub(super) runtime: Runtime,
}

impl JavaClient {
    pub(crate) fn of(agent: &Muster) -> Self {
        Self::with_labels(agent, json!({"source": "sdk", "module": "naming", "AppName": "shop"}))
    }

    pub(super) fn with_labels(agent: &Muster, labels: Value) -> Self {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().expect("a runtime");
        let connection = runtime.block_on(NacosConnection::connect((agent.ip.as_str(), 9848)));
        let (report, pushes) = sync_channel(1_000);
        let client = Self { connection: connection.expect("it listens"), pushes, runtime };
        let check = client.ok("ServerCheckRequest", "ServerCheckResponse", json!({"headers": {}}));
        assert!(check["connectionId"].is_string() && check["supportAbilityNegotiation"] == true);
        let setup = json!({"headers": {}, "requestId": null, "tenant": null, "labels": labels,
            "clientVersion": "Nacos-Java-Client:v3.0.3", "abilityTable": {}, "module": "internal"});
        let mut stream =
            client.runtime.block_on(client.connection.set_up(&setup)).expect("a stream");
        client.runtime.spawn(async move {
            let mut is_open = true;
            while is_open {
                let push = stream.next_push().await;
                is_open = push.is_ok();
                let _ = report.try_send(push);
            }
        });
        let abilities = &client.push("SetupAckRequest")["abilityTable"];
        assert_eq!(abilities["supportPersistentInstanceByGrpc"], true);
        client
    }

    /// Closes the connections at the same moment, as a load balancer does that is killed.
    pub(super) fn disconnect_all(clients: &[Self]) {
        clients.iter().for_each(|client| client.connection.client.disconnect());
    }

    /// Sets a header of all further requests.
    pub(crate) fn set_header(&mut self, name: &str, value: &str) {
        self.connection.headers.insert(name.to_owned(), value.to_owned());
    }

    /// Sends a request, whose response must have this type. Java casts it without a check.
    #[track_caller]
    pub(super) fn call(&self, kind: &str, answer_type: &str, json: Value) -> Value {
        let (found, response) =
            self.runtime.block_on(self.connection.call(kind, &json)).expect(kind);
        assert_eq!(found, answer_type, "{response}");
        assert!(!response.to_string().contains(":null"), "{response}");
        response
    }

    #[track_caller]
    pub(super) fn ok(&self, kind: &str, answer_type: &str, json: Value) -> Value {
        let response = self.call(kind, answer_type, json);
        assert!(response["resultCode"] == 200 && response["errorCode"] == 0, "{kind}: {response}");
        response
    }

    /// Registers an ephemeral instance, and returns the error code.
    #[track_caller]
    pub(super) fn try_register(&self, service: &str, instance: Value) -> Value {
        let request = naming(service, json!({"type": "registerInstance", "instance": instance}));
        self.call("InstanceRequest", "InstanceResponse", request)["errorCode"].clone()
    }

    #[track_caller]
    pub(super) fn register(&self, service: &str, ip: &str) {
        assert_eq!(self.try_register(service, instance(ip)), 0);
    }

    #[track_caller]
    pub(super) fn deregister(&self, service: &str, ip: &str) {
        let request = json!({"type": "deregisterInstance", "instance": instance(ip)});
        self.ok("InstanceRequest", "InstanceResponse", naming(service, request));
    }

    /// Subscribes to some clusters of a service, and returns the response.
    #[track_caller]
    pub(crate) fn subscribe(&self, service: &str, clusters: &str) -> Value {
        let request = naming(service, json!({"subscribe": true, "clusters": clusters}));
        self.call("SubscribeServiceRequest", "SubscribeServiceResponse", request)
    }

    #[track_caller]
    pub(super) fn publish(&self, file: &str, content: &str, added: Value) -> Value {
        let mut request = config(file, json!({"content": content, "casMd5": added["casMd5"]}));
        request["additionMap"] = with(
            json!({"tag": null, "appName": null, "betaIps": null, "type": "text",
                "encryptedDataKey": ""}),
            added,
        );
        self.call("ConfigPublishRequest", "ConfigPublishResponse", request)
    }

    #[track_caller]
    pub(super) fn query(&self, file: &str) -> Value {
        self.call("ConfigQueryRequest", "ConfigQueryResponse", config(file, json!({"tag": null})))
    }

    /// Listens to files with these MD5 sums, and returns the response.
    #[track_caller]
    pub(super) fn listen(&self, files: &[(&str, &str)]) -> Value {
        let files: Vec<Value> =
            files.iter().map(|(file, md5)| config(file, json!({"md5": md5}))).collect();
        let request = json!({"listen": true, "configListenContexts": files, "tenant": null});
        self.call("ConfigBatchListenRequest", "ConfigChangeBatchListenResponse", request)
    }

    /// Waits for the next push, which must have this type.
    #[track_caller]
    pub(super) fn push(&self, kind: &str) -> Value {
        let (found, push) = self.pushes.recv_timeout(PATIENCE).expect(kind).expect(kind);
        assert_eq!(found, kind, "{push}");
        assert!(push["requestId"].is_string(), "{push}");
        push
    }

    /// Waits for the push of a list that [`hosts`] describes like this, and returns its record.
    #[track_caller]
    pub(crate) fn wait_for_hosts(&self, wanted: &str) -> Value {
        loop {
            let record = self.push("NotifySubscriberRequest")["serviceInfo"].take();
            if hosts(&record) == wanted {
                return record;
            }
        }
    }

    /// Waits until the agent ends the stream with `UNAVAILABLE`, after which all clients reconnect.
    #[track_caller]
    pub(super) fn wait_for_end(&self) {
        loop {
            if let Err(end) = self.pushes.recv_timeout(PATIENCE).expect("the end of the stream") {
                return assert!(end.starts_with("gRPC status 14: "), "{end}");
            }
        }
    }
}

/// Returns the first object with the fields of the second.
pub(super) fn with(mut object: Value, fields: Value) -> Value {
    for (name, value) in fields.as_object().into_iter().flatten() {
        object[name] = value.clone();
    }
    object
}

/// Returns an instance on port 80.
pub(super) fn instance(ip: &str) -> Value {
    json!({"instanceId": null, "ip": ip, "port": 80, "weight": 1.0, "healthy": true,
        "enabled": true, "ephemeral": true, "clusterName": "DEFAULT", "serviceName": null,
        "metadata": {"preserved.register.source": "SPRING_CLOUD"}, "ipDeleteTimeout": 30000,
        "instanceHeartBeatInterval": 5000, "instanceHeartBeatTimeOut": 15000,
        "instanceIdGenerator": "simple"})
}

/// Returns a request about a service that is written as `[namespace/][group@@]name`.
pub(super) fn naming(service: &str, fields: Value) -> Value {
    let (namespace, service) = service.split_once('/').unwrap_or(("public", service));
    let (group, name) = service.split_once("@@").unwrap_or(("DEFAULT_GROUP", service));
    let request = json!({"headers": {}, "requestId": null, "namespace": namespace,
        "serviceName": name, "groupName": group, "module": "naming"});
    with(request, fields)
}

/// Returns a request about a file of the group `shop` that is written as `[tenant/]name`.
pub(super) fn config(file: &str, fields: Value) -> Value {
    let (tenant, name) = file.split_once('/').unwrap_or(("", file));
    with(json!({"dataId": name, "group": "shop", "tenant": tenant, "module": "config"}), fields)
}

/// Returns the addresses in the record of a service. An unhealthy one is followed by `!`.
pub(crate) fn hosts(record: &Value) -> String {
    let hosts = record["hosts"].as_array().unwrap_or_else(|| panic!("no hosts: {record}"));
    let words = hosts.iter().map(|host| {
        let mark = if host["healthy"] == true { "" } else { "!" };
        format!("{}{mark}", host["ip"].as_str().expect("an address"))
    });
    words.collect::<Vec<_>>().join(" ")
}

pub(super) fn escaped(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

/// Sends requests below `/nacos`, whose bodies are forms.
#[derive(Clone)]
pub(super) struct HttpClient(pub(super) PortClient);

impl HttpClient {
    pub(super) fn of(agent: &Muster) -> Self {
        let form = "application/x-www-form-urlencoded;charset=UTF-8";
        Self(PortClient::of(agent, 8848).with("Content-Type", form))
    }

    pub(super) fn with(&self, name: &str, value: &str) -> Self {
        Self(self.0.with(name, value))
    }

    /// Sends a request such as `GET /v1/cs/configs?…`. Its parameters can also be in `form`.
    #[track_caller]
    pub(super) fn send_form(&self, line: &str, form: &str) -> Answer {
        let (method, path) = line.split_once(' ').expect("a method and a path");
        self.0.send(method, &format!("/nacos{path}"), form)
    }

    #[track_caller]
    pub(super) fn send(&self, line: &str) -> Answer {
        self.send_form(line, "")
    }

    /// Sends a request that must get the status 200, and returns the body.
    #[track_caller]
    pub(super) fn text(&self, line: &str) -> String {
        let answer = self.send(line);
        assert_eq!(answer.status, 200, "{line}: {}", answer.text());
        answer.text()
    }

    #[track_caller]
    pub(super) fn json(&self, line: &str) -> Value {
        serde_json::from_str(&self.text(line)).expect(line)
    }

    /// Waits until the list for this query has the addresses that [`hosts`] describes like this.
    #[track_caller]
    pub(super) fn wait_for_hosts(&self, query: &str, wanted: &str) -> Value {
        eventually(&format!("{query} lists {wanted:?}"), || {
            let record = self.send(&format!("GET /v1/ns/instance/list?{query}")).try_json()?;
            if hosts(&record) == wanted { Ok(record) } else { Err(record.to_string()) }
        })
    }

    /// Sets the health checker of a service's default cluster. `query` names the service.
    #[track_caller]
    pub(super) fn set_checker(&self, query: &str, checker: Value) {
        let checker = escaped(&checker.to_string());
        self.text(&format!(
            "PUT /v1/ns/cluster?{query}&clusterName=DEFAULT&healthChecker={checker}"
        ));
    }

    /// Waits until a request has this body.
    #[track_caller]
    pub(super) fn wait_for_text(&self, line: &str, wanted: &str) {
        eventually(&format!("{line} returns {wanted:?}"), || {
            let text = self.send(line).text();
            if text == wanted { Ok(()) } else { Err(text) }
        });
    }
}
