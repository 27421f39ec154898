//! Gives each frequent request a budget of allocations, so that it cannot become dearer unnoticed.
//!
//! A budget is a little above the count, which the test prints. It covers the whole server, with Raft.
//! Lower it after an improvement, and raise it only for a reason.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpStream, UdpSocket};
use std::ops::Range;

use etcd::messages::{PutRequest, RangeRequest};
use polaris::messages::{DiscoverRequest, Resource, Service};
use prost::Message as _;
use serde_json::{Value, json};
use support::grpc::GrpcClient;
use support::nacos::{NacosConnection, NacosStream};
use support::zookeeper::{self, ZookeeperClient};
use support::{Muster, PATIENCE};
use tokio::runtime::Runtime;

use crate::harness::DevAgent;

/// Number of requests in one round. The agent counts in steps of 128 for each thread.
const REQUESTS: u32 = 100;

/// The work of timers varies, so the cheapest of up to this many rounds decides.
const ROUNDS: u32 = 8;

/// An agent, and the requests that have exceeded their budgets.
struct AllocationCounter {
    agent: DevAgent,
    runtime: Runtime,
    failures: Vec<String>,
}

impl AllocationCounter {
    fn start(ports: &str) -> Self {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().expect("a runtime");
        let agent = DevAgent::start(&format!("log_level = \"warn\"\nports {{ {ports} }}"));
        Self { agent, runtime, failures: Vec::new() }
    }

    /// Sends requests one at a time, each with another number.
    #[expect(clippy::print_stdout, reason = "the counts are needed to set the budgets")]
    fn check(&mut self, what: &str, budget: u32, mut send: impl AsyncFnMut(u32)) {
        let mut run = |numbers: Range<u32>| {
            let start = support::now();
            numbers.for_each(|number| self.runtime.block_on(send(number)));
            start.elapsed()
        };
        let total = || self.agent.metric("consul_runtime_malloc_count") as u32;
        run(0..10);
        let mut least = u32::MAX;
        for round in 1..=ROUNDS {
            let before = total();
            let time = run(round * REQUESTS..(round + 1) * REQUESTS);
            let after = total();
            // Timers allocate too, and so does reading the metrics.
            std::thread::sleep(time);
            let background = total() - after;
            assert!(background > 0, "the agent does not count its allocations");
            least = least.min((after - before).saturating_sub(background) / REQUESTS);
            if least <= budget {
                break;
            }
        }
        println!("{what}: {least} allocations, of {budget}");
        if least > budget {
            self.failures.push(format!("{what}: {least} allocations instead of {budget}"));
        }
    }

    fn grpc(&self, port: u16) -> GrpcClient {
        let connecting = GrpcClient::connect((self.agent.ip.as_str(), port));
        self.runtime.block_on(connecting).expect("it listens")
    }

    fn nacos(&self) -> (NacosConnection, NacosStream) {
        self.runtime.block_on(async {
            let connecting = NacosConnection::connect((self.agent.ip.as_str(), 9848));
            let connection = connecting.await.expect("it listens");
            let stream = connection.set_up(&json!({})).await.expect("a stream");
            (connection, stream)
        })
    }

    fn finish(self) {
        assert!(self.failures.is_empty(), "{:#?}", self.failures);
    }
}

/// A connection of HTTP/1.1 that stays open.
struct HttpConnection(BufReader<TcpStream>);

impl HttpConnection {
    fn of(agent: &Muster, port: u16) -> Self {
        let stream = TcpStream::connect((agent.ip.as_str(), port)).expect("it listens");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout");
        Self(BufReader::new(stream))
    }

    /// Sends a request that must succeed. `line` has its method and its path.
    fn ok(&mut self, line: &str, body: &str) {
        let (json, bytes) =
            ("Content-Type: application/json\r\nAccept: application/json", body.len());
        let request = format!(
            "{line} HTTP/1.1\r\nHost: a\r\n{json}\r\nContent-Length: {bytes}\r\n\r\n{body}"
        );
        self.0.get_mut().write_all(request.as_bytes()).expect("sent");
        let lines = self.0.by_ref().lines().map(|line| line.expect("a response"));
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        assert!(head[0].starts_with("HTTP/1.1 20"), "{line}: {head:?}");
        let length = head.iter().find_map(|line| line.strip_prefix("Content-Length: "));
        let mut body = vec![0; length.map_or(0, |it| it.parse().expect("a length"))];
        self.0.read_exact(&mut body).expect("a body");
    }
}

/// Registers the instances of a service with these ports.
fn add_instances(agent: &Muster, service: &str, ports: Range<u32>) {
    for port in ports {
        let service = json!({"ID": format!("{service}-{port}"), "Service": service, "Port": port});
        let registration = json!({"Node": "other", "Address": "10.0.0.1", "Service": service});
        agent.put("/v1/catalog/register", registration.to_string());
    }
}

fn nacos_registration(service: &str, port: u32, weight: u32) -> Value {
    json!({"serviceName": service, "type": "registerInstance", "instance":
        {"ip": "10.0.0.1", "port": port, "weight": weight, "metadata": {"zone": "a"}}})
}

#[test]
fn requests_of_consul_stay_within_their_budgets() {
    let mut counter = AllocationCounter::start("");
    add_instances(&counter.agent, "web", 1..4);
    let mut http = HttpConnection::of(&counter.agent, 8500);
    counter.check("write a key", 90, async |n| http.ok("PUT /v1/kv/key", &n.to_string()));
    counter.check("read a key", 24, async |_| http.ok("GET /v1/kv/key", ""));
    counter
        .check("read a service", 25, async |_| http.ok("GET /v1/health/service/web?passing", ""));

    let socket = UdpSocket::bind("127.0.0.1:0").expect("a socket");
    socket.set_read_timeout(Some(PATIENCE)).expect("a timeout");
    socket.connect((counter.agent.ip.as_str(), 8600)).expect("an address");
    let query = b"\0\x01\x01\0\0\x01\0\0\0\0\0\0\x03web\x07service\x06consul\0\0\x21\0\x01";
    counter.check("SRV query", 5, async |_| {
        let mut response = [0; 512];
        socket.send(query).and_then(|_| socket.recv(&mut response)).expect("a response");
        assert_eq!(response[7], 3, "the number of records");
    });
    counter.finish();
}

#[test]
fn requests_of_nacos_stay_within_their_budgets_in_services_of_any_size() {
    let mut counter = AllocationCounter::start("nacos = 8848");
    add_instances(&counter.agent, "listed", 1..11);
    let ((client, _stream), (others, _other_stream)) = (counter.nacos(), counter.nacos());
    let ok = async |kind, request: &Value| _ = client.ok(kind, request).await.expect("an answer");
    let file = json!({"group": "shop", "dataId": "a.txt", "content": "a = 1\n".repeat(600)});
    counter.runtime.block_on(ok("ConfigPublishRequest", &file));
    let instances = Vec::from_iter((2..400).map(|port| json!({"ip": "10.0.0.2", "port": port})));
    let batch =
        json!({"serviceName": "large", "type": "batchRegisterInstance", "instances": instances});
    counter.runtime.block_on(others.ok("BatchInstanceRequest", &batch)).expect("registered");

    for service in ["small", "large"] {
        counter.check(&format!("register in a {service} service"), 255, async |n| {
            ok("InstanceRequest", &nacos_registration(service, 1, 1 + n)).await;
        });
    }
    let (list, file) =
        (json!({"serviceName": "listed"}), json!({"group": "shop", "dataId": "a.txt"}));
    counter.check("list instances", 37, async |_| ok("ServiceQueryRequest", &list).await);
    counter.check("read a file", 43, async |_| ok("ConfigQueryRequest", &file).await);
    counter.finish();
}

#[test]
fn requests_of_eureka_and_polaris_stay_within_their_budgets() {
    let mut counter = AllocationCounter::start("eureka = 8761, polaris = 8091");
    let mut http = HttpConnection::of(&counter.agent, 8761);
    counter.check("register with Eureka", 365, async |n| {
        let instance = json!({"instanceId": "i", "app": "WEB", "hostName": "h", "ipAddr": "10.0.0.1",
            "port": {"$": 80}, "status": "UP", "dataCenterInfo": {"name": "MyOwn"},
            "metadata": {"version": n.to_string()}});
        http.ok("POST /eureka/apps/WEB", &json!({"instance": instance}).to_string());
    });
    counter.check("renew with Eureka", 41, async |_| http.ok("PUT /eureka/apps/WEB/i", ""));

    let client = counter.grpc(8091);
    let stream = counter.runtime.block_on(client.open("/v1.PolarisGRPC/Discover"));
    let (mut requests, mut responses) = stream.expect("a stream");
    let service = Service { name: Some("web".into()), ..Service::default() };
    let poll = DiscoverRequest { resource: Resource::Instances.into(), service: Some(service) };
    counter.check("poll with Polaris", 14, async |_| {
        requests.send(&poll).expect("sent");
        responses.next_bytes().await.expect("a response").expect("an open stream");
    });
    counter.finish();
}

#[test]
fn requests_of_etcd_and_zookeeper_stay_within_their_budgets() {
    let mut counter = AllocationCounter::start("etcd = 2379, zookeeper = 2181");
    let client = counter.grpc(2379);
    let call =
        async |path, request: Vec<u8>| _ = client.call_bytes(path, &request).await.expect(path);
    counter.check("put", 116, async |n| {
        let put =
            PutRequest { key: "key".into(), value: n.to_string().into(), ..Default::default() };
        call("/etcdserverpb.KV/Put", put.encode_to_vec()).await;
    });
    let get = RangeRequest { key: "key".into(), ..RangeRequest::default() };
    counter.check("get", 51, async |_| call("/etcdserverpb.KV/Range", get.encode_to_vec()).await);

    let mut session = ZookeeperClient::of(&counter.agent);
    session.ok(&[zookeeper::create("/a", 0)]);
    counter.check("setData", 106, async |n| session.ok(&[zookeeper::set("/a", &n.to_string())]));
    counter.check("getData", 15, async |_| session.ok(&[zookeeper::get("/a", false)]));
    counter.finish();
}
