//! Runs the DNS server on loopback sockets, with fake servers behind its view of the catalog.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use cluster::last_known::OutagePolicy;
use cluster::view::{View, ViewQuery};
use hickory_proto::op::Message;
use model::acl::AgentTokens;
use model::backend::Backend;
use model::catalog::protection::HealthyThreshold;
use model::id::LogIndex;
use model::row::Status;
use model::rpc::{Body, Consistency, Meta, Op, Reply, Request, RpcResult};
use rt::{Clock, Rng, Tasks};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpStream, UdpSocket};
use tokio::sync::watch;

use crate::config::DnsSettings;
use crate::dns::{DnsDependencies, DnsSockets, start};
use crate::fake::FakeServers;

use super::{Catalog, zone};

/// Time limit for each wait in these tests.
pub(super) const LIMIT: Duration = Duration::from_secs(20);

/// Fake servers that hold a catalog. Blocking reads return when the catalog is replaced.
pub(super) struct Servers {
    pub(super) fake: FakeServers,
    /// Answers the reads of traffic rules, of which there are none.
    pub(super) rules: FakeServers,
    state: Arc<State>,
}

struct State {
    /// The catalog and its index.
    catalog: Mutex<(u64, Catalog)>,
    last_contact_ms: AtomicU64,
    fresh: AtomicUsize,
    whole: AtomicUsize,
    /// While this is false, no request is answered.
    answering: watch::Sender<bool>,
}

impl Servers {
    pub(super) fn new(catalog: Catalog) -> Self {
        let state = Arc::new(State {
            catalog: Mutex::new((1, catalog)),
            last_contact_ms: AtomicU64::new(0),
            fresh: AtomicUsize::new(0),
            whole: AtomicUsize::new(0),
            answering: watch::Sender::new(true),
        });
        let (waiting, answering) = (Arc::clone(&state), Arc::clone(&state));
        let delay = move |_: &Request| {
            let mut answering = waiting.answering.subscribe();
            async move {
                answering.wait_for(|answering| *answering).await.expect("the sender exists");
            }
        };
        let fake = FakeServers::delayed(delay, move |request| answering.answer(request));
        let rules = FakeServers::new(|_| {
            let meta = Meta {
                index: LogIndex(1),
                known_leader: true,
                last_contact_ms: 0,
                consistency: Consistency::Stale,
                filtered: false,
            };
            Ok(Reply { meta, body: Body::TrafficRules(Vec::new()) })
        });
        Self { fake, rules, state }
    }

    pub(super) fn put(&self, catalog: Catalog) {
        let mut held = rt::lock(&self.state.catalog);
        *held = (held.0 + 1, catalog);
        drop(held);
        self.fake.notify();
    }

    /// Sets the age of the data that stale reads return.
    pub(super) fn set_last_contact_ms(&self, age: u64) {
        self.state.last_contact_ms.store(age, Ordering::SeqCst);
    }

    /// If `answering` is false, requests wait until this is called again with `true`.
    pub(super) fn set_answering(&self, answering: bool) {
        self.state.answering.send_replace(answering);
    }

    /// Returns the number of reads that did not allow stale answers.
    pub(super) fn fresh(&self) -> usize {
        self.state.fresh.load(Ordering::SeqCst)
    }

    /// Returns the number of reads of the whole catalog.
    pub(super) fn whole(&self) -> usize {
        self.state.whole.load(Ordering::SeqCst)
    }
}

impl State {
    fn answer(&self, request: &Request) -> RpcResult {
        if let Op::AllInstances { .. } = request.op {
            self.whole.fetch_add(1, Ordering::SeqCst);
        }
        let asked = ViewQuery {
            dc: request.dc.clone(),
            client: request.client,
            ..ViewQuery::new(request.op.clone())
        };
        let held = rt::lock(&self.catalog);
        let mut reply = held.1.answer(&asked)?;
        reply.meta.index = LogIndex(held.0);
        if request.consistency == Consistency::Stale {
            reply.meta.last_contact_ms = self.last_contact_ms.load(Ordering::SeqCst);
        } else {
            self.fresh.fetch_add(1, Ordering::SeqCst);
        }
        Ok(reply)
    }
}

pub(super) struct DnsFixture {
    pub(super) servers: Servers,
    pub(super) settings: watch::Sender<Arc<DnsSettings>>,
    pub(super) protection_threshold: watch::Sender<HealthyThreshold>,
    pub(super) tokens: watch::Sender<AgentTokens>,
    pub(super) address: SocketAddr,
    pub(super) tasks: Tasks,
}

pub(super) fn fixture(servers: Servers) -> DnsFixture {
    fixture_on(DnsSockets::bind(&[([127, 0, 0, 1], 0).into()]).expect("a free port"), servers)
}

pub(super) fn fixture_on(listeners: DnsSockets, servers: Servers) -> DnsFixture {
    fixture_with(listeners, servers, DnsSettings::default())
}

pub(super) fn fixture_with(
    listeners: DnsSockets,
    servers: Servers,
    settings: DnsSettings,
) -> DnsFixture {
    fixture_with_policy(listeners, servers, settings, |_, _| OutagePolicy::Memory)
}

/// Like [`fixture_with`], but with another [`OutagePolicy`].
pub(super) fn fixture_with_policy(
    listeners: DnsSockets,
    servers: Servers,
    settings: DnsSettings,
    policy: impl FnOnce(Arc<dyn Backend>, &Tasks) -> OutagePolicy,
) -> DnsFixture {
    let tasks = Tasks::new();
    let (clock, rng) = (Clock::system(), Rng::from_seed(1));
    let policy = policy(servers.fake.backend(), &tasks);
    let backend = servers.fake.backend();
    let contact = cluster::contact::Contact::start(Arc::clone(&backend), clock.clone(), &tasks);
    let view =
        View::with_settings(policy.into(), backend, contact, clock.clone(), rng.clone(), &tasks);
    let settings = watch::Sender::new(Arc::new(settings));
    let address = listeners.addresses()[0];
    let (tokens, used) = watch::channel(AgentTokens::default());
    let (protection_threshold, threshold) = watch::channel(HealthyThreshold::OFF);
    let (settings_used, zone) = (settings.subscribe(), zone());
    let rules_view = View::new(servers.rules.backend(), clock.clone(), rng.clone(), &tasks);
    let sources = DnsDependencies {
        traffic: cluster::fake::traffic(&rules_view, servers.rules.backend(), &tasks),
        zone,
        settings: settings_used,
        protection_threshold: threshold,
        tokens: used,
        view,
        clock,
        rng,
    };
    start(listeners, sources, &tasks).expect("good domains");
    DnsFixture { servers, settings, protection_threshold, tokens, address, tasks }
}

pub(super) fn web(count: u16) -> Catalog {
    (0..count).fold(Catalog::default().node("foo", "10.1.2.3"), |catalog, i| {
        catalog.service("web", i).at(&format!("10.0.0.{i}")).check(Status::Passing)
    })
}

pub(super) async fn udp(to: SocketAddr, asked: &Message) -> Message {
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
    socket.connect(to).await.expect("connected");
    socket.send(&asked.to_vec().expect("a question")).await.expect("sent");
    let mut buffer = vec![0; 65_535];
    let length = tokio::time::timeout(LIMIT, socket.recv(&mut buffer)).await;
    let length = length.expect("in time").expect("received");
    Message::from_vec(&buffer[..length]).expect("readable")
}

pub(super) async fn framed(stream: &mut TcpStream, asked: &Message) -> std::io::Result<Message> {
    let packet = asked.to_vec().expect("a question");
    stream.write_u16(packet.len() as u16).await?;
    stream.write_all(&packet).await?;
    let length = tokio::time::timeout(LIMIT, stream.read_u16()).await.expect("in time")?;
    let mut answer = vec![0; usize::from(length)];
    stream.read_exact(&mut answer).await?;
    Ok(Message::from_vec(&answer).expect("readable"))
}

/// Repeats a query until the response contains `wanted` answers.
pub(super) async fn until_answers(to: SocketAddr, asked: &Message, wanted: usize) {
    let asking = async {
        while udp(to, asked).await.answers.len() != wanted {
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
    };
    tokio::time::timeout(LIMIT, asking).await.expect("the answers never came");
}
