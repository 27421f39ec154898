//! Applies a new configuration to the running process.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use agent::problems::process as problems;
use node::one_line;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::RunningProcess;
use crate::config::reloader::Reloader;
use crate::config::{ReloadTrigger, Settings, Tunables, listener_lifetimes};
use crate::log::LogHandle;

/// With `auto_reload_config`, how often the agent checks whether its configuration files have
/// changed.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// Returns the timer that tells when to check the configuration files for changes.
pub(super) fn looks() -> Interval {
    let mut looks = interval(LOOK_EVERY);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    looks
}

/// Settings that a reload changes in place.
pub(super) struct LiveSettings {
    tunables: Tunables,
    skip_leave_on_interrupt: AtomicBool,
    leave_on_terminate: AtomicBool,
    auto_reload: AtomicBool,
}

impl LiveSettings {
    pub(super) fn of(settings: &Settings) -> Self {
        Self {
            tunables: settings.tunables.clone(),
            skip_leave_on_interrupt: settings.skip_leave_on_interrupt.into(),
            leave_on_terminate: settings.leave_on_terminate.into(),
            auto_reload: settings.auto_reload.into(),
        }
    }

    fn adopt(&self, new: &Settings) {
        self.tunables.adopt(&new.tunables);
        self.skip_leave_on_interrupt.store(new.skip_leave_on_interrupt, Ordering::Relaxed);
        self.leave_on_terminate.store(new.leave_on_terminate, Ordering::Relaxed);
        self.auto_reload.store(new.auto_reload, Ordering::Relaxed);
    }

    pub(super) fn skips_leave_on_interrupt(&self) -> bool {
        self.skip_leave_on_interrupt.load(Ordering::Relaxed)
    }

    pub(super) fn leaves_on_terminate(&self) -> bool {
        self.leave_on_terminate.load(Ordering::Relaxed)
    }

    pub(super) fn reloads_by_itself(&self) -> bool {
        self.auto_reload.load(Ordering::Relaxed)
    }
}

/// Lists the settings that need a restart as a problem, except those with which an agent finds its
/// cluster. Each new server changes these on all agents, which need them only at their next start.
fn note_pending_restart(waiting: &[&str]) {
    let is_for_start =
        |path: &&str| ["retry_join", "retry_join_wan", "bootstrap_expect"].contains(path);
    let pending: Vec<&str> = waiting.iter().copied().filter(|path| !is_for_start(path)).collect();
    if pending.is_empty() {
        problems::RESTART.succeed("");
    } else {
        problems::RESTART.fail("", pending.join(", "));
    }
}

impl RunningProcess {
    /// Reads the settings again and applies them. Logs the result, and returns the settings that
    /// need a restart.
    pub(super) async fn reload_now(
        &self,
        log: &LogHandle,
        reloader: &Reloader,
        trigger: ReloadTrigger,
    ) -> Result<Vec<&'static str>, String> {
        let reloaded = self.apply_settings(log, reloader, trigger).await;
        problems::RELOAD.note("", &reloaded);
        match &reloaded {
            Ok(waiting) => {
                note_pending_restart(waiting);
                tracing::info!("configuration reloaded");
            }
            Err(error) => tracing::error!(%error, "reload failed, keeping the old settings"),
        }
        reloaded
    }

    /// Reads the settings again and applies them. The files are read on another thread, so that
    /// other tasks can continue.
    async fn apply_settings(
        &self,
        log: &LogHandle,
        reloader: &Reloader,
        trigger: ReloadTrigger,
    ) -> Result<Vec<&'static str>, String> {
        let reloaded = tokio::task::block_in_place(|| reloader.read(trigger))?;
        let new = &reloaded.settings;
        // The new settings of HTTPS need the certificate from the servers as soon as they apply.
        let rpc_tls = tls::current(&new.rpc_tls);
        rpc_tls.inherit(&self.rpc_tls.borrow());

        let agent = new.agent.reloadable.clone();
        self.node.agent.reload(agent).await.map_err(|error| one_line(&error))?;
        let per_client = new.agent.reloadable.http_max_conns_per_client;
        self.node.adapter_connections.set_per_address_max(per_client);
        self.rpc_tls.send_replace(rpc_tls);
        self.lifetimes.send_replace(listener_lifetimes(&new.agent.reloadable));
        self.config_entries.send_replace(new.config_entries.borrow().clone());
        if let Some(limits) = &self.client_limits {
            limits.set(&new.client_limit_settings);
        }
        if let Some(key) = new.agent.gossip_security.keys.first() {
            self.node.set_gossip_key(key.clone());
        }
        self.master_keys.replace(&new.master_keys);
        self.live.adopt(new);
        self.metrics.rename(new.naming.clone());
        {
            let mut watches = rt::lock(&self.watches);
            if let Some(https) = &new.agent.reloadable.https {
                watches.use_certificate(https);
            }
            watches.set(new.watches.clone());
        }
        log.set_level(&new.agent.reloadable.log_level);
        log.set_outputs(&new.log_outputs);
        Ok(reloader.applied(reloaded))
    }

    /// Reads the settings again if their files have changed.
    pub(super) async fn reload_if_changed(&self, log: &LogHandle, reloader: &Reloader) {
        let changed = || reloader.files_have_changed(&self.clock);
        if tokio::task::block_in_place(changed) {
            // Ignore the error, because `reload_now` has logged it.
            let _ = self.reload_now(log, reloader, ReloadTrigger::Files).await;
        }
    }
}
