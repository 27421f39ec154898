//! Merges the instances of Nacos, Eureka and Polaris.
//!
//! Any agent can accept a registration or a removal, and the latest one counts. An instance with a lease
//! also needs an agent that hears its client. If none says so, the owners that its rows name decide:
//! it is removed only if each of them has had the chance to speak for it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};

use model::catalog::blocked_gossip::is_on_blocked_node;
use model::instance::{CatalogInstance, owners};
use model::row::InstanceKeyV1;
use model::text::case::fold_str;
use model::{LogIndex, Name};

use super::seen::ClientChange;
use super::{InstanceId, NodeLiveness, NodeReport, PeerReport, instance_id};
use crate::offer::{ClientOffer, RemovedInstance};

/// Maximum number of [`SeenChanges`](super::SeenChanges), and of [`GivenUpInstances`], of a service. Further ones count only
/// while the statements show them.
pub(super) const SEEN_CHANGES_MAX: usize = 4_096;

/// The state of an agent, as far as it matters to the instances that it owns.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum OwnerState {
    /// It is out of sight, but its clients may still run.
    #[default]
    Unknown,
    /// It runs, but its clients may not have found it yet.
    Waiting,
    /// It has started so long ago that its statement has all its clients.
    Settled,
    /// It has been gone for so long that its clients have moved, or have ended.
    Lost,
    /// It was lost, and has just returned. Its statement may still be the old one.
    Back,
}

/// What one owner contributes about an instance that no agent hears.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum OwnerVerdict {
    /// The instance may run.
    Undecided,
    /// The owner does not hear it, but may be about to.
    NotYet,
    /// The owner no longer hears it.
    Gone,
}

/// The instances that agents say they hear, and those whose heartbeats have stopped.
#[derive(Default)]
struct Hearing<'a> {
    heard: BTreeSet<InstanceId>,
    /// With the nodes that say so.
    silent: BTreeMap<InstanceId, Vec<&'a Name>>,
    /// Those that an agent has heard, but may no longer hear. They are neither removed nor brought back.
    remembered: BTreeSet<InstanceId>,
    /// Those of which a live agent has not been sure since its recent start or return.
    awaited: BTreeSet<InstanceId>,
    /// Those that another agent hears without being sure, in a statement that may be from before a cut. They
    /// count as heard unless they have `ended`.
    doubted: BTreeSet<InstanceId>,
    /// The known rows that provisional ones replace.
    replaced: BTreeMap<InstanceId, CatalogInstance>,
    /// Those whose silence a running agent is sure of.
    ended: BTreeSet<InstanceId>,
    /// Those of them that had registered at this agent without a leader.
    ended_after_move: BTreeSet<InstanceId>,
}

/// The instances that a reader has removed, each with the index of its rows. They return only
/// if an agent hears them or the rows change, and not because an owner is in doubt again. All reports of
/// a subscription share them.
#[derive(Debug, Clone, Default)]
pub(crate) struct GivenUpInstances(Arc<Mutex<GivenUpIndexes>>);

#[derive(Debug, Clone, Default)]
struct GivenUpIndexes {
    /// Those that no agent hears any longer.
    unheard: BTreeMap<InstanceId, LogIndex>,
    /// Those that their clients have removed. An agent forgets a removal once the catalog has it, but the
    /// known rows may not follow.
    removed: BTreeMap<InstanceId, LogIndex>,
    /// The instances that the reader has listed, and so may have to keep. Once it has rows of the servers,
    /// only the provisional or awaited ones.
    listed: BTreeSet<InstanceId>,
    /// The instances whose leases were overdue in the result of the latest merge.
    overdue: BTreeSet<InstanceId>,
    /// Those of `unheard` that may still be heard by agents out of sight.
    presumed: BTreeSet<InstanceId>,
    basis: AnswerBasis,
}

/// What the merges of a subscription have had so far.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum AnswerBasis {
    #[default]
    Nothing,
    /// Clients have had answers from peers alone, in an outage.
    Peers,
    /// A merge has had rows of the servers.
    Catalog,
}

impl GivenUpInstances {
    /// Returns a copy that other reports do not share.
    pub(super) fn detached(&self) -> Self {
        Self(Arc::new(Mutex::new(rt::lock(&self.0).clone())))
    }
}

impl Hearing<'_> {
    /// Returns the owners of an instance: those of its rows, and those of the rows that these replace.
    fn owners<'a>(
        &'a self,
        id: &InstanceId,
        instance: &'a CatalogInstance,
    ) -> impl Iterator<Item = &'a str> + use<'a> {
        self.replaced.get(id).into_iter().chain([instance]).flat_map(|it| owners::of(&it.rows))
    }

    /// Returns the rows that the catalog has for an instance, if it has any, and otherwise `instance`.
    fn known<'a>(&'a self, id: &InstanceId, instance: &'a CatalogInstance) -> &'a CatalogInstance {
        self.replaced.get(id).unwrap_or(instance)
    }
}

impl PeerReport {
    /// Applies the changes of clients in the order of their times, and removes the instances that no
    /// agent hears any longer.
    pub(super) fn apply_client_changes(&self, merged: &mut BTreeMap<InstanceId, CatalogInstance>) {
        let (mut changes, mut hearing) = (Vec::new(), Hearing::default());
        let given_up = &mut *rt::lock(&self.given_up.0);
        self.doubt_first_rows(given_up, merged);
        // A question that still waits for its rows lists whatever is offered, but gives no answer.
        let waits_for_rows = given_up.basis == AnswerBasis::Catalog
            && merged.is_empty()
            && self.known_index == LogIndex::ZERO
            && !self.is_outage;
        for (name, report) in &self.nodes {
            self.collect(name, report, merged, given_up, &mut hearing, &mut changes);
        }
        let GivenUpIndexes { unheard, removed, listed, overdue, presumed, basis } = given_up;
        hearing.heard.extend(hearing.doubted.difference(&hearing.ended).cloned());
        hearing.remembered.append(&mut hearing.doubted);
        changes.retain(|it| {
            !self.seen.is_overtaken(it) && !self.seen.may_be_outdated(it, merged.get(&it.1))
        });
        // The first statements after a partition can be old ones that a directory has kept.
        unheard.retain(|id, _| self.is_just_back || !hearing.heard.contains(id));
        presumed.retain(|id| self.may_miss_clients && unheard.contains_key(id));
        removed.retain(|id, _| !hearing.heard.contains(id) && !self.is_alive(&id.0));
        merged.retain(|id, known| {
            is_newer(known, removed.get(id)) && !self.seen.has_removed(id, known)
        });
        let replaced = changes.iter().filter(|(.., new)| new.is_some_and(|it| it.is_provisional()));
        hearing.replaced =
            replaced.filter_map(|(_, id, _)| Some((id.clone(), merged.get(id)?.clone()))).collect();
        changes.sort_by_key(|(time, _, new)| (*time, new.is_some()));
        for (time, id, new) in changes {
            let is_later = merged.get(&id).is_some_and(|old| outlasts(old, time, new));
            if !is_later && !self.nodes.contains_key(&id.0) {
                if let Some(new) = new {
                    merged.insert(id, new.clone());
                } else if let Some(old) =
                    merged.remove(&id).filter(|it| hearing.owners(&id, it).next().is_some())
                {
                    let index = hearing.known(&id, &old).rows.latest_index();
                    raise(removed, id, index);
                }
            }
        }
        self.remove_unheard(&hearing, (unheard, presumed), merged);
        let unsure = merged.iter().filter(|(id, it)| {
            *basis == AnswerBasis::Peers
                || it.is_provisional()
                || hearing.awaited.contains(*id) && !owners::is_overdue(&it.rows)
        });
        if !waits_for_rows {
            *listed = unsure.map(|(id, _)| id.clone()).collect();
            let late = merged.iter().filter(|(_, it)| owners::is_overdue(&it.rows));
            *overdue = late.map(|(id, _)| id.clone()).collect();
        }
    }

    /// Takes the leases in the servers' first rows for given up, if clients have had answers without them.
    /// The rows may be as old as the outage, and no peer has spoken for these instances.
    fn doubt_first_rows(
        &self,
        given_up: &mut GivenUpIndexes,
        known: &BTreeMap<InstanceId, CatalogInstance>,
    ) {
        if given_up.basis == AnswerBasis::Catalog {
            return;
        }
        let is_leased =
            |it: &CatalogInstance| !it.is_provisional() && owners::of(&it.rows).next().is_some();
        let mut leased = known.iter().filter(|(_, it)| is_leased(it)).peekable();
        if self.known_index > LogIndex::ZERO || leased.peek().is_some() {
            if given_up.basis == AnswerBasis::Peers {
                let unlisted = leased.filter(|(id, _)| !given_up.listed.contains(*id));
                unlisted
                    .for_each(|(id, _)| raise(&mut given_up.unheard, id.clone(), LogIndex::ZERO));
            }
            given_up.basis = AnswerBasis::Catalog;
        } else if self.is_outage && self.is_complete && self.is_settled {
            given_up.basis = AnswerBasis::Peers;
        }
    }

    /// Continues to leave out instances that an earlier run of this agent has removed from the `known` rows.
    pub fn give_up(&self, keys: &BTreeSet<InstanceKeyV1>, known: &[CatalogInstance]) {
        let GivenUpIndexes { unheard, removed, .. } = &mut *rt::lock(&self.given_up.0);
        for CatalogInstance { rows, .. } in known.iter().filter(|it| keys.contains(&it.key())) {
            let (id, index) = (instance_id(&rows.service), rows.latest_index());
            if owners::of(rows).next().is_some() {
                raise(unheard, id, index);
            } else if rows.node.id.is_some() && !is_on_blocked_node(rows) {
                // Its agent may not return to tell the catalog.
                raise(removed, id, index);
            }
        }
    }

    /// Returns the instances that this agent has accepted without a leader, whether or not they still count.
    pub fn own_provisional(&self) -> impl Iterator<Item = &CatalogInstance> {
        let own = self.nodes.values().filter(|it| it.is_own).flat_map(|it| &it.claims);
        own.flat_map(|claims| &claims.content.clients.instances).filter(|it| it.is_provisional())
    }

    /// Records that an earlier run of this agent has left these instances out. Its own registrations from
    /// before `saved_ms` then do not count, unless their clients are heard again.
    pub fn keep_undone(&mut self, keys: &BTreeSet<InstanceKeyV1>, saved_ms: u64) {
        let is_undone =
            |it: &&CatalogInstance| updated_ms(it) <= saved_ms && keys.contains(&it.key());
        for undone in Vec::from_iter(self.own_provisional().filter(is_undone).cloned()) {
            let id = instance_id(&undone.rows.service);
            if has_lease(&undone) {
                raise(&mut rt::lock(&self.given_up.0).unheard, id, LogIndex::ZERO);
            } else {
                let seen = Arc::make_mut(&mut self.seen);
                seen.add_removal(id, updated_ms(&undone).saturating_add(1));
            }
        }
    }

    fn remove_unheard(
        &self,
        hearing: &Hearing<'_>,
        (given_up, presumed): (&mut BTreeMap<InstanceId, LogIndex>, &mut BTreeSet<InstanceId>),
        merged: &mut BTreeMap<InstanceId, CatalogInstance>,
    ) {
        // Without a second witness, the silence of owners counts only if the service has had a client
        // that found no better agent, and if an instance is left. A leader decides about the rows that it has.
        let has_evidence = || self.has_had_client || merged.keys().any(|id| self.has_spoken(&id.0));
        let is_left = || merged.iter().any(|(id, it)| !self.is_unheard(hearing, id, it));
        let may_presume = self.may_miss_clients && self.is_outage && has_evidence() && is_left();
        let mut stays = |id: &InstanceId, instance: &CatalogInstance| {
            let known = hearing.known(id, instance);
            let is_sure = !self.may_miss_clients && (self.is_outage || known.is_provisional())
                || hearing.ended.contains(id)
                || self.sees_clients_of(hearing.owners(id, instance));
            if (is_sure || may_presume) && self.is_unheard(hearing, id, instance) {
                if !is_sure && self.may_miss_servers && !given_up.contains_key(id) {
                    presumed.insert(id.clone());
                }
                // Rows from the agent's last run have no index.
                raise(given_up, id.clone(), known.rows.latest_index().max(self.known_index));
                return false;
            }
            let Some(index) = given_up.get_mut(id).filter(|_| !hearing.heard.contains(id)) else {
                return true;
            };
            let may_speak = |owner: Name| {
                self.is_alive(&owner) && self.verdict(&owner, &[]) == OwnerVerdict::Undecided
            };
            let mut owners = hearing.owners(id, instance).map(fold_str).peekable();
            let have_all_spoken = owners.peek().is_some() && !owners.any(may_speak);
            let is_lacked =
                self.weakest_verdict(hearing, id, instance) >= Some(OwnerVerdict::NotYet);
            // The rows are from before the restart of an agent that still waits for the client, or they are
            // the first ones.
            if have_all_spoken && hearing.awaited.contains(id)
                || is_lacked && *index == LogIndex::ZERO
            {
                *index = known.rows.latest_index().max(*index);
            }
            // Newer rows are no proof while the owners have yet to speak, or if they all lack the instance. If an
            // agent is sure of its end, only a live owner that has not spoken can still have it.
            let is_doubted = || match (hearing.ended.contains(id), hearing.remembered.contains(id))
            {
                _ if !self.is_settled || self.may_miss_clients && self.is_just_back => true,
                (has_ended, true) => has_ended || self.is_just_back,
                (true, false) => have_all_spoken,
                (false, false) => is_lacked,
            };
            let returns = is_newer(known, Some(index)) && !is_doubted();
            // The doubt about the first rows ends once they have been listed.
            if returns && *index == LogIndex::ZERO {
                given_up.remove(id);
            }
            returns
        };
        let gone: Vec<_> = merged.extract_if(.., |id, instance| !stays(id, instance)).collect();
        // Instances that may run are better than none.
        if merged.values().all(|it| owners::is_overdue(&it.rows)) {
            merged.extend(gone.into_iter().filter(|(id, _)| presumed.contains(id)));
        }
    }

    fn is_alive(&self, node: &Name) -> bool {
        self.nodes.get(node).is_some_and(|it| it.presence == NodeLiveness::Alive)
    }

    /// Whether the clients of these owners can only be at agents that this one hears.
    fn sees_clients_of<'a>(&self, owners: impl Iterator<Item = &'a str>) -> bool {
        let mut owners = owners.map(fold_str).peekable();
        owners.peek().is_some()
            && owners.all(|owner| match self.nodes.get(&owner) {
                Some(node) if !node.member.is_server() => match node.presence {
                    NodeLiveness::Alive | NodeLiveness::Gone => node.is_own || self.is_outage,
                    // An isolated client agent keeps its answers. Only the owner's gossip may be blocked.
                    NodeLiveness::Failed => self.is_outage && self.is_server,
                    NodeLiveness::Unknown => false,
                },
                Some(node) if node.is_own => !self.stopped_servers.is_empty(),
                _ => self.stopped_servers.contains(&owner),
            })
    }

    /// Adds what the statement of one agent says.
    fn collect<'a>(
        &self,
        name: &'a Name,
        report: &'a NodeReport,
        known: &BTreeMap<InstanceId, CatalogInstance>,
        GivenUpIndexes { unheard: given_up, listed, overdue, presumed, .. }: &GivenUpIndexes,
        hearing: &mut Hearing<'a>,
        changes: &mut Vec<ClientChange<'a>>,
    ) {
        let Some((claims, _)) = report.spoken() else { return };
        let state = self.owners.get(name).copied().unwrap_or_default();
        // The leader gets the changes of a lost agent from its backup, unless it has later ones.
        let has_leader = !self.is_outage && !self.is_just_back;
        let is_superseded = state == OwnerState::Lost && has_leader;
        let unconfirmed = marked(&claims.content.clients, RemovedInstance::UNCONFIRMED_MS);
        let away = marked(&claims.content.clients, RemovedInstance::AWAY_MS);
        for gone in &claims.content.clients.removed {
            let id = id_of(&gone.key);
            match gone.removed_ms {
                RemovedInstance::SILENT_MS => {
                    hearing.ended.extend((!unconfirmed.contains(&id)).then(|| id.clone()));
                    hearing.silent.entry(id).or_default().push(name);
                }
                RemovedInstance::UNCONFIRMED_MS | RemovedInstance::AWAY_MS => {}
                _ if is_superseded => {}
                removed_ms => changes.push((removed_ms, id, None)),
            }
        }
        for new in &claims.content.clients.instances {
            let id = instance_id(&new.rows.service);
            let is_unconfirmed = unconfirmed.contains(&id);
            let is_after_leader = updated_ms(new) >= self.led_until_ms;
            // The client of a failed agent that had already left it has registered through the leader.
            let has_moved_on = has_leader
                && report.presence == NodeLiveness::Failed
                && new.is_provisional()
                && away.contains(&id);
            if has_lease(new) && state == OwnerState::Lost {
                hearing.silent.entry(id).or_default().push(name);
            } else if new.is_provisional()
                && hearing.silent.get(&id).is_some_and(|nodes| nodes.contains(&name))
            {
                if !is_unconfirmed && report.presence == NodeLiveness::Alive {
                    hearing.ended_after_move.insert(id.clone());
                }
                // The catalog has never had this row, which is needed if the instance stays. It does not
                // replace rows about which a leader has decided since.
                let may_replace = self.is_outage && self.may_miss_clients && is_after_leader;
                let is_needed = (report.is_own || listed.contains(&id))
                    && (may_replace || !known.contains_key(&id));
                changes.extend(is_needed.then(|| (updated_ms(new), id, Some(new))));
            } else if !is_superseded && !has_moved_on {
                let is_current =
                    report.presence == NodeLiveness::Alive && state != OwnerState::Back;
                // Only a cut-off server has doubts about a client that it still hears.
                let may_hear = self.is_outage && state != OwnerState::Waiting;
                if is_unconfirmed && matches!(state, OwnerState::Waiting | OwnerState::Back) {
                    hearing.awaited.insert(id.clone());
                }
                let is_doubted = is_unconfirmed && self.may_miss_servers && !report.is_own;
                // This server has refused a heartbeat since it presumed the end of the client.
                let has_returned = report.is_own && presumed.contains(&id);
                match !is_current || is_unconfirmed && !may_hear {
                    true => hearing.remembered.insert(id.clone()),
                    false if away.contains(&id) && given_up.contains_key(&id) && !has_returned => {
                        hearing.remembered.insert(id.clone())
                    }
                    false if is_doubted => hearing.doubted.insert(id.clone()),
                    false => hearing.heard.insert(id.clone()),
                };
                // Only an agent that hears the client now may know better than a catalog that has
                // removed the instance.
                let has_left = away.contains(&id) && !listed.contains(&id);
                let hears_now = is_current && may_hear && !is_doubted && !has_left;
                let is_unseen_by_leader = self.is_outage && (is_after_leader || hears_now);
                // A leader that is just back has missed the heartbeats from before a client agent's restart.
                let is_kept = self.is_just_back
                    && is_current
                    && !report.member.is_server()
                    && listed.contains(&id);
                let is_removed = match known.get(&id) {
                    Some(_) if is_kept => false,
                    Some(old) => {
                        owners::is_overdue(&old.rows)
                            && !(new.is_provisional() && is_unseen_by_leader)
                    }
                    None if new.is_provisional() => {
                        let is_doubtful = !is_unseen_by_leader || state == OwnerState::Back;
                        is_doubtful && !report.is_own && !listed.contains(&id)
                    }
                    None => new.rows.latest_index() <= self.known_index,
                };
                // The leader lacks the heartbeats from just before the owner's restart. That is a reason
                // to keep an instance, but not to bring one back.
                let may_overrule = match report.is_restarting {
                    true => known.contains_key(&id) && !overdue.contains(&id),
                    false => is_current,
                };
                if !is_removed || may_overrule && !is_unconfirmed {
                    changes.push((updated_ms(new), id, Some(new)));
                }
            }
        }
    }

    fn is_unheard(
        &self,
        hearing: &Hearing<'_>,
        id: &InstanceId,
        instance: &CatalogInstance,
    ) -> bool {
        if hearing.heard.contains(id)
            || hearing.remembered.contains(id)
            || self.nodes.contains_key(&id.0)
        {
            return false;
        }
        let is_silent = hearing.silent.contains_key(id);
        match self.weakest_verdict(hearing, id, instance) {
            // Any agent that still reaches the leader may hear an instance without owners.
            None => is_silent && (self.is_outage || instance.is_provisional()),
            Some(OwnerVerdict::Undecided) => false,
            // The client may have left the silent agent for one that has just started.
            Some(OwnerVerdict::NotYet) => hearing.ended.contains(id),
            Some(OwnerVerdict::Gone) => true,
        }
    }

    /// Returns the verdict that is most in favour of an instance; `None` if it has no owners.
    fn weakest_verdict(
        &self,
        hearing: &Hearing<'_>,
        id: &InstanceId,
        instance: &CatalogInstance,
    ) -> Option<OwnerVerdict> {
        let silent_at = hearing.silent.get(id).map_or(&[][..], Vec::as_slice);
        // A client that has moved in this outage has left the owners that have been gone since its start.
        let is_left = |owner: &Name| {
            hearing.ended_after_move.contains(id)
                && self
                    .nodes
                    .get(owner)
                    .is_some_and(|it| it.presence == NodeLiveness::Failed && it.claims.is_none())
        };
        let verdict = |owner: Name| {
            if is_left(&owner) { OwnerVerdict::Gone } else { self.verdict(&owner, silent_at) }
        };
        hearing.owners(id, instance).map(fold_str).map(verdict).min()
    }

    fn verdict(&self, owner: &Name, silent_at: &[&Name]) -> OwnerVerdict {
        let claims = self.nodes.get(owner).and_then(NodeReport::spoken).map(|(claims, _)| claims);
        match (self.owners.get(owner).copied().unwrap_or_default(), claims) {
            _ if silent_at.contains(&owner) => OwnerVerdict::Gone,
            (OwnerState::Lost, _) => OwnerVerdict::Gone,
            (_, Some(claims)) if claims.has_unproven_clients => OwnerVerdict::Undecided,
            (OwnerState::Settled, Some(_)) => OwnerVerdict::Gone,
            (OwnerState::Waiting | OwnerState::Back, Some(_)) => OwnerVerdict::NotYet,
            (OwnerState::Unknown, _) | (_, None) => OwnerVerdict::Undecided,
        }
    }
}

/// Whether the catalog has had news of an instance since it was given up at this index, if it was.
fn is_newer(instance: &CatalogInstance, given_up: Option<&LogIndex>) -> bool {
    given_up.is_none_or(|index| {
        *index < instance.rows.latest_index() && !owners::is_overdue(&instance.rows)
    })
}

/// Whether a row stays in place of a change at this time. `new` is `None` for a removal.
fn outlasts(old: &CatalogInstance, time: u64, new: Option<&CatalogInstance>) -> bool {
    updated_ms(old) > time
        || new.is_some_and(|new| match new.is_provisional() {
            // The agent that has accepted a registration does not know what an operator has set.
            true => old.details.as_ref().is_some_and(|it| it.overrides.is_some()),
            // The leader has missed heartbeats that this agent has had.
            false if owners::is_overdue(&old.rows) => owners::is_overdue(&new.rows),
            false => new.rows.latest_index() <= old.rows.latest_index(),
        })
}

/// Whether an agent is sure that it hears one of the clients in its offer.
pub(crate) fn has_confirmed(offer: &ClientOffer) -> bool {
    let [silent, unconfirmed] = [RemovedInstance::SILENT_MS, RemovedInstance::UNCONFIRMED_MS]
        .map(|time| marked(offer, time));
    let leased = offer.instances.iter().filter(|it| has_lease(it));
    let mut ids = leased.map(|it| instance_id(&it.rows.service));
    ids.any(|id| !silent.contains(&id) && !unconfirmed.contains(&id))
}

/// Stores a value unless the map has a higher one, or is full.
pub(super) fn raise<K: Ord, V: Ord + Copy>(map: &mut BTreeMap<K, V>, key: K, value: V) {
    if map.len() < SEEN_CHANGES_MAX || map.contains_key(&key) {
        map.entry(key).and_modify(|old| *old = value.max(*old)).or_insert(value);
    }
}

/// Returns the instances for which an offer has a removal with this time.
fn marked(offer: &ClientOffer, time: u64) -> BTreeSet<InstanceId> {
    offer.removed.iter().filter(|it| it.removed_ms == time).map(|it| id_of(&it.key)).collect()
}

pub(super) fn has_lease(instance: &CatalogInstance) -> bool {
    instance.details.as_ref().is_some_and(|details| details.lease.is_some())
}

pub(super) fn id_of(key: &InstanceKeyV1) -> InstanceId {
    let InstanceKeyV1 { node, id } = key.folded();
    (node, id)
}

/// Returns the time of the latest change of an instance; 0 if it comes without its details.
pub(super) fn updated_ms(instance: &CatalogInstance) -> u64 {
    instance.details.as_ref().map_or(0, |details| details.updated_ms)
}
