//! Looks at the addresses of the machine, reports lost ones, and prepares the settings for a move.
//! `address_watch` decides.

use std::net::IpAddr;
use std::time::Duration;

use agent::config::HttpListen;
use agent::local::MachineAddresses;
use agent::problems::process as problems;
use node::Node;
use template::InterfaceAddress;
use tokio::task::block_in_place;

use super::RunningProcess;
use super::address_watch::{AddressUse, AddressWatch, LostAddress, UsedAddresses};
use crate::config::reloader::Reloader;
use crate::config::{self, Settings};

/// Time between two looks. Gossip needs longer to mark this node failed, so the leader never takes a
/// lost address for a firewall.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// Returns the addresses at which an agent with these settings listens, and those that it advertises.
pub(super) fn used_addresses(settings: &Settings) -> UsedAddresses {
    let agent = &settings.agent;
    let rpc = settings.server.as_ref().map(|server| server.rpc_bind.ip());
    let gossip = [agent.advertise, agent.serf_lan_bind.ip()].into_iter().chain(rpc);

    let http = agent.http.iter().chain(&agent.tls.https).filter_map(|listen| match listen {
        HttpListen::Tcp(address) => Some(*address),
        HttpListen::Unix(_) => None,
    });
    let dns = agent.dns.iter().chain(&agent.dns_tls).chain(&agent.dns_https).copied();
    let adapters = settings.adapters.iter().flat_map(|adapter| adapter.sockets());
    let wan = agent.federation.pool.as_ref().map(|pool| pool.bind);
    let listeners = http.chain(dns).chain(adapters).chain(wan).map(|address| address.ip());

    let tagged = agent.federation.tagged_addresses.values().filter_map(|text| text.parse().ok());
    let advertised = tagged.chain(agent.federation.advertise_wan);

    let mut used = UsedAddresses::new();
    used.extend(gossip.map(|ip| (AddressUse::Gossip, ip)));
    used.extend(listeners.map(|ip| (AddressUse::Listener, ip)));
    used.extend(advertised.map(|ip| (AddressUse::Advertised, ip)));
    used
}

impl RunningProcess {
    /// Returns the settings with which to start again, once the agent should move to another address.
    pub(super) async fn next_move(
        &self,
        watch: &mut AddressWatch,
        reloader: &Reloader,
    ) -> Settings {
        let at_start = reloader.interfaces();
        watch.on_look(&at_start, self.clock.now());

        let mut report = LossReport::new();
        while watch.is_needed() || report.must_look_at_services {
            rt::sleep_until_tick(LOOK_EVERY).await;
            // If the addresses cannot be listed, they are unknown and not lost.
            let Ok(present) = block_in_place(config::interfaces) else { continue };
            watch.on_look(&present, self.clock.now());
            report.update(watch, &self.node).await;
            report.update_services(watch, &present, &self.node);

            let Some(candidates) = watch.due_move(&at_start, &present, self.clock.now()) else {
                continue;
            };
            match self.settings_for_move(watch, &candidates, &present, reloader) {
                Ok(settings) => {
                    reloader.set_interfaces(candidates);
                    return settings;
                }
                Err(reason) => report.note_obstacle(reason),
            }
        }
        std::future::pending().await
    }

    fn settings_for_move(
        &self,
        watch: &AddressWatch,
        candidates: &[InterfaceAddress],
        present: &[InterfaceAddress],
        reloader: &Reloader,
    ) -> Result<Settings, String> {
        let running = &self.node.config;
        if running.dev {
            return Err("with -dev, it would lose its data".to_owned());
        }

        let mut settings = block_in_place(|| reloader.build_with(candidates))?;
        watch.check_move(&used_addresses(&settings), present)?;

        // The start may have overridden these settings.
        if !running.bootstrap && running.bootstrap_expect == 0 {
            settings.wait_to_be_added();
        }
        Ok(settings)
    }
}

/// What the log, the list of problems and gossip have been told.
struct LossReport {
    lost: Vec<LostAddress>,
    /// Why the last attempt to move has failed.
    obstacle: Option<String>,
    /// Whether services may be out of use for a lost address, also from an earlier run of the agent.
    must_look_at_services: bool,
    loss_problem: rt::ProblemHandle,
    services_problem: rt::ProblemHandle,
}

impl LossReport {
    fn new() -> Self {
        Self {
            lost: Vec::new(),
            obstacle: None,
            must_look_at_services: true,
            loss_problem: problems::OWN_ADDRESS.handle(),
            services_problem: problems::FORMER_ADDRESS.handle(),
        }
    }

    async fn update(&mut self, watch: &AddressWatch, node: &Node) {
        let mut lost = watch.lost();
        lost.sort_by_key(|it| (it.ip, it.used_for));
        lost.dedup_by_key(|it| it.ip);

        self.log_changes(&lost);
        if gossip_address(&lost) != gossip_address(&self.lost) {
            node.set_lost_address(gossip_address(&lost)).await;
        }
        if gossip_address(&lost).is_some() {
            node.resign().await;
        }

        self.obstacle.take_if(|_| lost.is_empty());
        self.lost = lost;
        self.loss_problem.set(self.description());
    }

    fn log_changes(&self, lost: &[LostAddress]) {
        for LostAddress { ip, interface, .. } in lost.iter().filter(|it| !self.lost.contains(it)) {
            tracing::error!(address = %ip, %interface,
                "this machine no longer has an address that the agent uses");
        }
        for LostAddress { ip, .. } in self.lost.iter().filter(|it| !lost.contains(it)) {
            tracing::info!(address = %ip, "this machine has its address again");
        }
    }

    fn description(&self) -> Option<String> {
        let lost = self.lost.iter().map(|it| format!("{} on {}", it.ip, it.interface));
        let lost = lost.reduce(|all, next| format!("{all}, {next}"))?;
        let obstacle = self.obstacle.as_ref().map(|why| format!("; the agent cannot move: {why}"));
        Some(format!("the machine no longer has {lost}{}", obstacle.unwrap_or_default()))
    }

    fn note_obstacle(&mut self, reason: String) {
        if self.obstacle.as_ref() != Some(&reason) {
            tracing::warn!(%reason, "cannot move to another address; waiting for the lost one");
        }
        self.obstacle = Some(reason);
    }

    /// Takes the services out of use whose own address is lost, and reports the first of them.
    fn update_services(&mut self, watch: &AddressWatch, present: &[InterfaceAddress], node: &Node) {
        let lost: Vec<_> = watch.missing().collect();
        if lost.is_empty() && !self.must_look_at_services {
            return;
        }

        let present: Vec<_> = present.iter().map(|it| it.ip).collect();
        let stranded =
            node.agent.follow_addresses(MachineAddresses { present: &present, lost: &lost });
        self.must_look_at_services = !stranded.is_empty();

        let Some((service, address)) = stranded.first() else {
            return self.services_problem.succeed();
        };
        if self.services_problem.fail(format_args!("{service} is registered at {address}")) {
            tracing::error!(%service, %address,
                "a service is out of use, because this machine no longer has its address");
        }
    }
}

fn gossip_address(lost: &[LostAddress]) -> Option<IpAddr> {
    lost.iter().find(|it| it.used_for == AddressUse::Gossip).map(|it| it.ip)
}
