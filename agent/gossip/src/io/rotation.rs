//! Rotates the gossip key after the setting `encrypt` has changed. `keyring::record` decides what the
//! setting does to this node's keyring; this task stores the record, and talks to the members.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::join_all;
use model::gossip::keyring::{GossipKey, KeyringAnswer};
use model::gossip::members::Membership as _;
use rt::ProblemHandle;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::handle::Gossip;
use crate::io::channel::{HandshakeParams, PeerStream};
use crate::io::everywhere::{KeyringOutcome, KeyringStatus};
use crate::io::keyfile;
use crate::keyring::handshake::EncryptionSettings;
use crate::keyring::query::{Audience, KeyringRequest};
use crate::keyring::record::{KeyRecord, PendingRotation};
use crate::keyring::relay::{self, KEY_TRIAL};
use crate::keyring::ring::{KeyFingerprint, KeyList, KeyringChange};
use crate::keyring::unreached::ViewAnswer;
use crate::problems;
use crate::wire::exchange::HELLO_MAX;

/// Pause between two rounds. Even [`FOLLOWER_ROUNDS`] of them must leave room for the requests within the
/// two minutes that the manual promises.
const ROUND_PAUSE: Duration = Duration::from_secs(15);
/// Number of rounds in which all members must be ready before a server acts that does not lead. The leader
/// may have no change pending, for example if it got its new setting together with its upgrade.
const FOLLOWER_ROUNDS: u32 = 3;
/// Time in which the other contacts of an attempt to join can succeed, before another key is tried.
const TRIAL_DELAY: Duration = Duration::from_millis(500);
/// Maximum time for trying a key at one address.
const TRIAL_MAX: Duration = Duration::from_secs(3);
/// Maximum number of members that a message names.
const NAMED_MAX: usize = 10;

const WAITING: &str = "its setting encrypt has a new key, and the old one is not removed yet";
const OUTDATED: &str = "the gossip key in the settings (encrypt) is not in the keyring, which takes \
                        precedence: put the current key into the settings";

/// The state of the task that follows the setting.
struct KeyRotation<'a> {
    gossip: &'a Gossip,
    record: KeyRecord,
    /// The record that is on disk.
    stored: Option<KeyRecord>,
    /// Number of consecutive rounds in which all members had the new key.
    ready_rounds: u32,
    unfinished: ProblemHandle,
    outdated: ProblemHandle,
    unsaved: ProblemHandle,
}

impl Gossip {
    /// Replaces the key of the setting `encrypt`, after a reload. Does nothing without a keyring file.
    pub fn set_configured_key(&self, key: GossipKey) {
        if self.keyring_path.is_some() {
            self.configured_key.send_replace(Some(key));
        }
    }

    /// Follows the setting `encrypt` for as long as the pool runs. Returns at once if it has no keys.
    pub async fn follow_configured_key(self: Arc<Self>) {
        if self.link.ring().is_empty() {
            return;
        }

        let mut keys = self.rpc_keys();
        let mut setting = self.configured_key.subscribe();
        let mut rotation = KeyRotation::load(&self).await;
        let mut next_round = Instant::now() + ROUND_PAUSE;
        loop {
            rotation.update_record().await;

            let is_pending = rotation.record.pending().is_some();
            let has_work = is_pending || self.is_server || rotation.unsaved.is_failing();
            tokio::select! {
                biased;
                Ok(()) = keys.changed() => {}
                Ok(()) = setting.changed() => {}
                () = sleep_until(next_round), if has_work => {
                    rotation.run_round().await;
                    next_round = Instant::now() + ROUND_PAUSE;
                }
                () = self.link.contact_failed.notified(), if is_pending => {
                    rotation.try_other_key().await;
                }
            }
        }
    }
}

impl<'a> KeyRotation<'a> {
    async fn load(gossip: &'a Gossip) -> Self {
        let path = gossip.keyring_path.clone();
        let stored = rt::spawn_blocking(move || keyfile::load_record(&path?)).await.ok().flatten();
        let first = KeyRecord::new(gossip.configured_key.borrow().as_ref(), prints(gossip));

        Self {
            gossip,
            record: stored.clone().unwrap_or(first),
            stored,
            ready_rounds: 0,
            unfinished: problems::KEY_ROTATION.handle(),
            outdated: problems::OUTDATED_KEY.handle(),
            unsaved: problems::KEY_FILES.handle(),
        }
    }

    /// Compares the record with the keyring and the setting, and reports the result.
    async fn update_record(&mut self) {
        self.record.on_keys(prints(self.gossip));
        let followed = self.follow_setting().await;
        let stored = self.store_record().await;
        self.unsaved.set(followed.and(stored).err());
        self.gossip.announce_setting(self.record.setting()).await;

        if self.record.pending().is_none() {
            self.unfinished.succeed();
        } else if !self.unfinished.is_failing() {
            // This entry takes the place of the one that the leader makes for its agents.
            problems::KEY_ROTATION.succeed("");
            self.unfinished.fail(WAITING);
            tracing::info!(
                "the setting encrypt has a new key; it is used once all members have it"
            );
        }

        if !self.record.is_outdated() {
            self.outdated.succeed();
        } else if self.outdated.fail("the keyring lacks that key") {
            tracing::warn!("{OUTDATED}");
        }
    }

    async fn follow_setting(&mut self) -> Result<(), String> {
        let setting = self.gossip.configured_key.borrow().clone();
        let mut record = self.record.clone();
        for change in record.on_setting(setting.as_ref()) {
            self.change_own_keys(change).await?;
        }
        self.record = record;
        Ok(())
    }

    async fn store_record(&mut self) -> Result<(), String> {
        let is_stored = self.stored.as_ref() == Some(&self.record);
        let Some(path) = self.gossip.keyring_path.clone().filter(|_| !is_stored) else {
            return Ok(());
        };

        let record = self.record.clone();
        let written = rt::spawn_blocking(move || keyfile::store_record(&path, &record)).await;
        written.map_err(|error| error.to_string())??;
        self.stored = Some(self.record.clone());
        Ok(())
    }

    async fn change_own_keys(&self, change: KeyringChange) -> Result<(), String> {
        let request = KeyringRequest { change: Some(change), audience: Audience::Ourselves };
        let own = self.gossip.ask_own(request).await.map_err(|error| error.to_string())?;
        match own.members?.pop().map(|member| member.answer) {
            Some(KeyringAnswer::Refused(why) | KeyringAnswer::Silent(why)) => Err(why),
            _ => Ok(()),
        }
    }

    async fn run_round(&mut self) {
        let control = self.gossip.link.server.get().and_then(|server| server.control.upgrade());
        // Only the leader has the reports.
        let reports = control.and_then(|control| control.agent_problems());

        let Some(pending) = self.record.pending().cloned() else {
            self.ready_rounds = 0;
            let groups = reports.map(|reports| reports.groups).unwrap_or_default();
            let is_reported = groups.iter().any(|it| &*it.0.task == problems::KEY_ROTATION.task);
            return self.report_for_agents(is_reported).await;
        };
        if self.record.primary() == Some(pending.key) && self.catch_up(&pending).await {
            return;
        }
        if self.gossip.is_server
            && let Err(why) = self.rotate(&pending, reports.is_some()).await
        {
            self.unfinished.fail(why);
        }
    }

    /// Names the members that lack a key which only client agents have so far.
    async fn report_for_agents(&self, is_reported: bool) {
        let check = self.record.primary().filter(|_| is_reported).map(KeyringChange::CheckSetting);
        let outcome = match check {
            Some(check) => self.gossip.ask_everywhere(Some(check), false).await.ok(),
            None => None,
        };

        // A report can outlast its rotation. All members then have the primary key in their settings.
        match outcome.filter(|outcome| outcome.status != KeyringStatus::Done) {
            Some(outcome) => {
                let unchanged = names(&outcome, |it| matches!(it, KeyringAnswer::Keys(_)));
                problems::KEY_ROTATION.fail("", lack_of_key(&unchanged));
            }
            None => _ = problems::KEY_ROTATION.succeed(""),
        }
    }

    /// Removes the old keys that the other servers no longer have, because this node has missed their
    /// removal. Returns whether it has removed one.
    async fn catch_up(&self, pending: &PendingRotation) -> bool {
        let request = KeyringRequest { change: None, audience: Audience::OtherServers };
        let servers = self.gossip.ask_own(request).await.ok().and_then(|own| own.members.ok());
        let servers = servers.unwrap_or_default();

        let mut has_removed = false;
        for &old in pending.replaces.iter().filter(|old| relay::all_lack(&servers, **old)) {
            has_removed |= self.change_own_keys(KeyringChange::Remove(old)).await.is_ok();
        }
        has_removed
    }

    /// Makes all members use the new key and remove the old ones, if they are ready. Each step can be
    /// repeated, so the servers of several datacenters need not agree on which of them acts.
    async fn rotate(&mut self, pending: &PendingRotation, is_leader: bool) -> Result<(), String> {
        let ready_rounds = std::mem::take(&mut self.ready_rounds);
        let checked = self.ask(KeyringChange::CheckSetting(pending.key)).await?;
        let lacking = names(&checked, |answer| !matches!(answer, KeyringAnswer::Keys(_)));
        if !lacking.is_empty() {
            return Err(lack_of_key(&lacking));
        }
        if let Some(datacenter) = checked.datacenters.iter().find(|it| it.members.is_err()) {
            let name = &datacenter.name;
            return Err(format!(
                "{name}: no server has answered; they are down, or need an upgrade"
            ));
        }
        if !checked.reach.obstacles.is_empty() {
            return Err(first_of(&checked.reach.obstacles, "; "));
        }

        self.ready_rounds = ready_rounds + 1;
        if !is_leader && self.ready_rounds < FOLLOWER_ROUNDS {
            return Err(WAITING.to_owned());
        }

        let removals = pending.replaces.iter().copied().map(KeyringChange::Remove);
        let changes: Vec<_> =
            [KeyringChange::Use(pending.key)].into_iter().chain(removals).collect();
        for change in changes {
            let outcome = self.ask(change).await?;
            if outcome.status != KeyringStatus::Done {
                let mut reasons = names(&outcome, |it| matches!(it, KeyringAnswer::Refused(_)));
                reasons.iter_mut().for_each(|name| name.push_str(" has refused the change"));
                reasons.extend(outcome.reach.obstacles);
                return Err(first_of(&reasons, "; "));
            }
        }

        let unreached = checked.reach.unreached.iter();
        let unreached: Vec<_> =
            unreached.map(|it| format!("{}.{}", it.name, it.datacenter)).collect();
        tracing::info!(unreached = %first_of(&unreached, ", "), "the gossip key was rotated");
        Ok(())
    }

    async fn ask(&self, change: KeyringChange) -> Result<KeyringOutcome, String> {
        self.gossip.ask_everywhere(Some(change), false).await.map_err(|error| error.to_string())
    }

    /// Encrypts with the other key of the rotation, if this node has not found its cluster, and a node
    /// that it could not join uses that key. Both keys stay in the keyring, so this can be undone.
    async fn try_other_key(&self) {
        sleep(TRIAL_DELAY).await;
        let addresses = std::mem::take(&mut *rt::lock(&self.gossip.link.failed_contacts));
        let Some(key) = self.record.other_key() else { return };
        if self.has_cluster().await {
            return;
        }

        let trials: Vec<_> = addresses.into_iter().map(|to| self.is_used_at(to, key)).collect();
        if join_all(trials).await.contains(&true)
            && self.change_own_keys(KeyringChange::Use(key)).await.is_ok()
        {
            tracing::info!("the cluster has refused the gossip key; joining with the other one");
            self.gossip.link.sought.notify_waiters();
        }
    }

    async fn has_cluster(&self) -> bool {
        let gossip = self.gossip;
        if !gossip.is_server {
            return !gossip.live_servers().is_empty();
        }
        let view = gossip.link.own_view(gossip.own_datacenter(), gossip.members()).await;
        matches!(view.servers, ViewAnswer::Known(view) if view.has_leader)
    }

    /// Whether the node at an address encrypts with this key. Its handshake only names the key; the proof
    /// is an encrypted reply, even a refusal.
    async fn is_used_at(&self, address: SocketAddr, key: KeyFingerprint) -> bool {
        let ring = self.gossip.link.ring();
        let secret = ring.iter().find(|it| it.print == key).map(|it| it.secret.clone());
        let Some(Ok(ring)) = secret.map(|secret| KeyList::new(&[secret])) else { return false };

        let terms = EncryptionSettings {
            ring: Arc::new(ring),
            verify_incoming: true,
            verify_outgoing: true,
        };
        let nonce = self.gossip.rng.bytes16();
        let source = self.gossip.address.ip();
        let params = HandshakeParams { terms, nonce, source };
        let trial = async {
            let mut stream = PeerStream::connect(address, &params).await?;
            stream.write_frame(&[KEY_TRIAL]).await?;
            stream.read_frame(HELLO_MAX).await
        };
        matches!(timeout(TRIAL_MAX, trial).await, Ok(Ok(_)))
    }
}

fn prints(gossip: &Gossip) -> Vec<KeyFingerprint> {
    gossip.link.ring().iter().map(|key| key.print).collect()
}

/// Returns the members with such an answer, named as in the WAN pool.
fn names(outcome: &KeyringOutcome, is_wanted: fn(&KeyringAnswer) -> bool) -> Vec<String> {
    let mut names = Vec::new();
    for datacenter in &outcome.datacenters {
        let members = datacenter.members.iter().flatten().filter(|it| is_wanted(&it.answer));
        names.extend(members.map(|member| format!("{}.{}", member.name, datacenter.name)));
    }
    names
}

fn lack_of_key(names: &[String]) -> String {
    format!("these members lack the new key: {}", first_of(names, ", "))
}

fn first_of(texts: &[String], separator: &str) -> String {
    match texts.split_at_checked(NAMED_MAX) {
        Some((first, rest @ [_, ..])) => {
            format!("{} and {} more", first.join(separator), rest.len())
        }
        _ => texts.join(separator),
    }
}
