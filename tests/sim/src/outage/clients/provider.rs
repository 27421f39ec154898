//! A program that registers an instance, keeps it alive, and deregisters it.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::rotation::Rotation;
use super::{
    Connections, HEARTBEAT_SECONDS, INSTANCE_PORT, Instance, consul, eureka, nacos, nacos_grpc,
    polaris, within,
};
use crate::outage::history::{ChangeRecord, ClientRecord, SignalRecord};
use crate::outage::scenario::{AgentId, Ports, ProviderKind, Route};
use crate::outage::tokens::TokenUser;
use crate::outage::world::{Process, World};

/// Seconds after which a program gives up a request, as the clients of Nacos do.
const TIMEOUT_SECONDS: u64 = 3;
/// Pause after each agent has failed.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

/// A running program, as the scenario controls it.
pub(in crate::outage) struct ProviderProcess {
    pub(in crate::outage) instance: Instance,
    pub(in crate::outage) agents: Vec<AgentId>,
    process: Arc<Process>,
    world: Arc<World>,
    /// Cancelled once the program has been told to end, in any way.
    ending: CancellationToken,
}

/// What happens to the address of a program that is killed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::outage) enum AddressFate {
    /// Its machine goes on, and refuses connections to the port.
    Refuses,
    /// The program's connections close, and new ones get no answer.
    Vacant,
    /// Its machine is switched off, so no connection closes.
    Off,
}

struct Provider {
    kind: ProviderKind,
    instance: Instance,
    world: Arc<World>,
    connections: Connections,
    rotation: Rotation,
    is_registered: bool,
}

impl ProviderProcess {
    /// Starts a program on a machine of its own.
    pub(in crate::outage) fn start(
        world: &Arc<World>,
        ip: IpAddr,
        kind: ProviderKind,
        route: Route,
    ) -> Self {
        let instance = Instance { service: kind.service(), ip };
        let lease = match kind {
            ProviderKind::Consul => consul::LEASE_SECONDS,
            ProviderKind::Nacos => nacos::LEASE_SECONDS,
            ProviderKind::NacosGrpc => nacos_grpc::LEASE_SECONDS,
            ProviderKind::Eureka => eureka::LEASE_SECONDS,
            ProviderKind::Polaris => polaris::LEASE_SECONDS,
        };
        let Route(moves, agents) = route.clone();
        let (patience, interval) = (TIMEOUT_SECONDS, HEARTBEAT_SECONDS);
        let client = ClientRecord {
            agents: agents.clone(),
            moves,
            patience,
            interval,
            lease,
            reads_all: false,
        };
        world.history().clients.insert(instance.id(), client);
        let process = Arc::new(world.process(&instance.id(), instance.ip, Duration::ZERO, None));
        let provider = Provider {
            kind,
            instance,
            world: Arc::clone(world),
            connections: Connections::new(world.tokens.secret(TokenUser::Provider(kind))),
            rotation: Rotation::new(route, instance.ip),
            is_registered: false,
        };
        let (ending, own) = (CancellationToken::new(), Arc::clone(&process));
        let running = provider.run(record_change(world, instance, "start"), ending.clone());
        process.tasks().spawn("instance port", accept_connections(instance));
        process.tasks().spawn("provider", async move {
            running.await;
            own.kill();
        });
        Self { instance, agents, process, world: Arc::clone(world), ending }
    }

    /// Lets the program deregister and end.
    pub(in crate::outage) fn stop(&self) {
        self.ending.cancel();
    }

    /// Drops the packets between the program and all agents.
    pub(in crate::outage) fn lose_way(&self, ports: Ports) {
        if self.ending.is_cancelled() {
            return;
        }

        let (kind, open_port) = match ports {
            Ports::Open => ("no-way", Some(INSTANCE_PORT)),
            Ports::Silent => ("isolated", None),
        };
        self.world.begin_client_fault(kind, Some(self.instance.id()));
        self.world.network.change_firewall(|it| _ = it.fenced.insert(self.instance.ip, open_port));
    }

    /// Kills the program.
    pub(in crate::outage) fn crash(&self, fate: AddressFate) {
        if self.ending.is_cancelled() {
            return;
        }
        self.ending.cancel();
        self.world.network.change_firewall(|firewall| match fate {
            AddressFate::Refuses => {}
            AddressFate::Vacant => _ = firewall.vacant.insert(self.instance.ip),
            AddressFate::Off => _ = firewall.off.insert(self.instance.ip),
        });
        self.process.kill();

        let action = if fate == AddressFate::Refuses { "crash" } else { "vanish" };
        record_change(&self.world, self.instance, action);
    }
}

/// Returns the position of the new change in the history.
fn record_change(world: &World, instance: Instance, action: &'static str) -> usize {
    let changes = &mut world.history().changes;
    changes.push(ChangeRecord {
        client: instance.id(),
        action,
        subject: instance.service,
        value: instance.ip.to_string(),
        time: world.now(),
        done: None,
        agent: None,
    });
    changes.len() - 1
}

/// Keeps the port of the instance open, for the probes of servers.
async fn accept_connections(instance: Instance) {
    let listening = rt::net::listen(SocketAddr::new(instance.ip, INSTANCE_PORT), 1, None);
    let listener = listening.await.expect("no other running program has this address");
    while listener.accept().await.is_ok() {}
}

impl Provider {
    async fn run(mut self, start: usize, ending: CancellationToken) {
        while !ending.is_cancelled() {
            let agent = self.rotation.address(&self.world);
            let asked = self.world.now();
            let result = self.keep_alive(agent).await;
            if result.is_ok() {
                self.record_success(start);
            }
            let mut pause = self.on_heartbeat(asked, &result);
            while !pause.is_zero() {
                tokio::select! {
                    biased;
                    () = ending.cancelled() => break,
                    () = sleep(pause) => break,
                    reason = nacos_grpc::until_broken(&mut self.connections) => {
                        pause = self.on_heartbeat(self.world.now(), &Err(reason));
                    }
                }
            }
        }
        let stop = record_change(&self.world, self.instance, "stop");
        loop {
            let agent = self.rotation.address(&self.world);
            let asked = self.world.now();
            let result = within(TIMEOUT_SECONDS, self.deregister(agent)).await;
            self.world.request_record(
                &format!("end of {}", self.instance.id()),
                self.rotation.agent(&self.world),
                asked,
                &result,
            );
            match result {
                Ok(()) => return self.record_success(stop),
                // The instance of a connection cannot be removed through another connection.
                Err(_) if self.kind != ProviderKind::NacosGrpc && self.rotation.on_error() => {}
                Err(_) => return,
            }
        }
    }

    /// Records a heartbeat, and returns the pause until the next one.
    fn on_heartbeat(&mut self, asked: f64, result: &Result<(), String>) -> Duration {
        let agent = self.rotation.agent(&self.world);
        let request = self.world.request_record(&self.instance.id(), agent, asked, result);
        self.world.history().signals.push(SignalRecord { kind: "heartbeat", request });
        match result {
            Ok(()) => {
                self.rotation.on_success(&self.world.rng);
                Duration::from_secs(HEARTBEAT_SECONDS)
            }
            Err(_) if self.rotation.on_error() => Duration::ZERO,
            Err(_) => RETRY_PAUSE,
        }
    }

    fn record_success(&self, change: usize) {
        let change = &mut self.world.history().changes[change];
        change.done.get_or_insert(self.world.now());
        change.agent.get_or_insert(self.rotation.agent(&self.world));
    }

    async fn keep_alive(&mut self, agent: IpAddr) -> Result<(), String> {
        if self.is_registered {
            self.is_registered = within(TIMEOUT_SECONDS, self.renew(agent)).await?;
        }
        if !self.is_registered {
            within(TIMEOUT_SECONDS, self.register(agent)).await?;
            self.is_registered = true;
        }
        Ok(())
    }

    async fn register(&mut self, agent: IpAddr) -> Result<(), String> {
        let (connections, instance) = (&mut self.connections, self.instance);
        match self.kind {
            ProviderKind::Consul => {
                consul::register(connections, agent, self.world.consul_namespace, instance).await
            }
            ProviderKind::Nacos => nacos::change(connections, agent, "POST", instance, true).await,
            ProviderKind::NacosGrpc => {
                nacos_grpc::change(connections, agent, "registerInstance", instance).await
            }
            ProviderKind::Eureka => eureka::register(connections, agent, instance).await,
            ProviderKind::Polaris => {
                let method = "RegisterInstance";
                polaris::send_instance(connections, agent, method, instance).await.map(drop)
            }
        }
    }

    /// Returns false if the program must register again.
    async fn renew(&mut self, agent: IpAddr) -> Result<bool, String> {
        let (connections, instance) = (&mut self.connections, self.instance);
        match self.kind {
            ProviderKind::Consul => {
                consul::renew(connections, agent, self.world.consul_namespace, instance).await
            }
            ProviderKind::Nacos => nacos::renew(connections, agent, instance).await,
            ProviderKind::NacosGrpc => nacos_grpc::renew(connections).await,
            ProviderKind::Eureka => eureka::address(connections, agent, "PUT", instance).await,
            ProviderKind::Polaris => {
                polaris::send_instance(connections, agent, "Heartbeat", instance).await
            }
        }
    }

    async fn deregister(&mut self, agent: IpAddr) -> Result<(), String> {
        let (connections, instance) = (&mut self.connections, self.instance);
        match self.kind {
            ProviderKind::Consul => {
                consul::deregister(connections, agent, self.world.consul_namespace, instance).await
            }
            ProviderKind::Nacos => {
                nacos::change(connections, agent, "DELETE", instance, true).await
            }
            ProviderKind::NacosGrpc if connections.nacos.is_none() => {
                Err("there is no connection".to_owned())
            }
            ProviderKind::NacosGrpc => {
                nacos_grpc::change(connections, agent, "deregisterInstance", instance).await
            }
            ProviderKind::Eureka => {
                eureka::address(connections, agent, "DELETE", instance).await.map(drop)
            }
            ProviderKind::Polaris => {
                let method = "DeregisterInstance";
                polaris::send_instance(connections, agent, method, instance).await.map(drop)
            }
        }
    }
}
