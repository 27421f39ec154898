//! Adds to a namespace the objects of an earlier state that it lacks. Objects that exist stay as they are.

use std::sync::Arc;

use model::Name;
use model::catalog::compare::same_service;
use model::command::PreparedQueryCommandV1;
use model::instance::{InstanceChangeV1, InstanceCommandV1};
use model::row::{NodeV1, PreparedQueryV1, SERVICE_MAINTENANCE, ServiceV1};
use model::traffic::TrafficCommandV1;
use model::undo::{EffectV1, ItemKindV1};

use crate::apply::ApplyContext;
use crate::apply::traffic::whole_rules;
use crate::change::{Row, Table};
use crate::fold::fold;
use crate::state::Space;
use crate::table::{LeasedRow, is_built_in};
use crate::undo::{InstanceOwner, ReportBuilder, owner_of_node};
use crate::versions;

/// Those services of agents that return with a namespace, because the agents have kept them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum AgentServices {
    All,
    WithChecks,
    Unknown,
}

impl AgentServices {
    /// `node` and `id` are in lower case.
    fn include(self, source: &Space, node: &Name, id: &Name) -> bool {
        let mut checks = source.checks.of_instance(node, id);
        match self {
            Self::All => true,
            Self::WithChecks => checks.any(|check| !check.id.starts_with(SERVICE_MAINTENANCE)),
            Self::Unknown => false,
        }
    }
}

impl ApplyContext<'_> {
    /// Recovers everything except the keys, which come first because files can be bound to them.
    pub(super) fn recover_other_tables(
        &mut self,
        source: &Space,
        wall_ms: u64,
        of_agents: AgentServices,
        report: &mut ReportBuilder,
    ) {
        self.recover_apps(source, wall_ms, report);
        self.recover_znodes(source, report);
        self.recover_rules(source, wall_ms, report);
        for (key, node) in source.nodes.iter() {
            self.recover_node(source, key, node, of_agents, report);
        }
        for query in source.prepared_queries.iter() {
            let name =
                if query.name.is_empty() { query.id.to_string() } else { query.name.to_string() };
            report.add(ItemKindV1::Query, self.recover_query(query), name);
        }
        self.recover_etcd_logins(source, report);
    }

    /// Inserts a row that the namespace lacks, and lists the change.
    pub(in crate::apply) fn insert_row(&mut self, row: impl Into<Row>) {
        let mut row = row.into();
        row.record_mut().intern(self.names);
        // The source may be another cluster.
        row.record_mut().cap_indexes(self.index);
        row.clone().put(self.space);
        self.changed(None, Some(row));
    }

    fn recover_znodes(&mut self, source: &Space, report: &mut ReportBuilder) {
        for row in source.znodes.after("") {
            let path = row.path();
            let is_same = self.space.znodes.get(&path).map(|current| current.data() == row.data());
            let is_ephemeral = row.stat().kind.owner().is_some();

            match is_same {
                Some(is_same) => {
                    self.continue_sequence(&path, row.stat().creations);
                    if !is_built_in(&path) {
                        report.add_existing(ItemKindV1::Znode, is_same, &*path);
                    }
                }
                None if is_ephemeral => report.add(ItemKindV1::Znode, EffectV1::Held, &*path),
                None => report.add(ItemKindV1::Znode, effect_of(self.recover_znode(row)), &*path),
            }
        }
    }

    fn recover_rules(&mut self, source: &Space, wall_ms: u64, report: &mut ReportBuilder) {
        for rules in
            source.traffic.iter().filter_map(|it| whole_rules(&source.traffic, &it.service))
        {
            let service = Name::clone(&rules.service);
            match whole_rules(&self.space.traffic, &service) {
                Some(current) => report.add_existing(ItemKindV1::Rule, current == rules, &*service),
                None => {
                    let stored = self.traffic(&TrafficCommandV1::PutV2(rules, None));
                    report.add(ItemKindV1::Rule, effect_of(stored), &*service);
                }
            }
        }

        for (key, row) in &source.clients.settings {
            match self.space.clients.settings.get(key) {
                Some(current) => report.add_existing(ItemKindV1::Rule, current == row, &*row.name),
                None => {
                    let changes = vec![InstanceChangeV1::PutSettings((**row).clone())];
                    let command = InstanceCommandV1 { kind: None, owner: None, changes };
                    self.instances(&command, wall_ms, versions::UNDO);
                    report.add(ItemKindV1::Rule, EffectV1::Restored, &*row.name);
                }
            }
        }
    }

    /// Recovers a node with its instances. `key` is its name in lower case.
    fn recover_node(
        &mut self,
        source: &Space,
        key: &Name,
        node: &NodeV1,
        of_agents: AgentServices,
        report: &mut ReportBuilder,
    ) {
        let services = || source.services.on_node(key);
        let is_persistent =
            |row: &Arc<ServiceV1>| InstanceOwner::of(source, row) == InstanceOwner::Catalog;
        let is_needed = match services().next() {
            Some(_) => services().any(is_persistent),
            None => source.leases.on_node(key).next().is_none(),
        };
        let has_agent = owner_of_node(source, key) == InstanceOwner::Agent;

        if is_needed && !has_agent && self.space.nodes.get(key).is_none() {
            // Another node may have the id now.
            let id = node.id.filter(|id| self.space.nodes.by_id(id).is_none());
            self.put_node(NodeV1 {
                id,
                create_index: self.index,
                modify_index: self.index,
                ..node.clone()
            });
            self.recover_checks(source, key, &Name::default());
            report.add(ItemKindV1::Node, EffectV1::Restored, &*node.name);
        }
        for service in services() {
            let effect = match self.recover_instance(source, key, service) {
                EffectV1::OfAgent if of_agents.include(source, key, &fold(&service.id)) => {
                    EffectV1::Restored
                }
                effect => effect,
            };
            report.add(ItemKindV1::Instance, effect, format!("{}/{}", service.node, service.id));
        }
    }

    fn recover_instance(&mut self, source: &Space, node: &Name, service: &ServiceV1) -> EffectV1 {
        let id = fold(&service.id);
        let owner = InstanceOwner::of(source, service);

        match (self.space.services.get(node, &id), owner) {
            (Some(current), InstanceOwner::Catalog) if !same_service(current, service) => {
                return EffectV1::ChangedSince;
            }
            (Some(_), _) => return EffectV1::Unchanged,
            (None, InstanceOwner::Agent) => return EffectV1::OfAgent,
            (None, InstanceOwner::Lease) => return EffectV1::Held,
            (None, InstanceOwner::Catalog) => {}
        }
        let found = self.space.nodes.get(node).map(|row| Name::clone(&row.name));
        let Some(name) = found.filter(|_| owner_of_node(self.space, node) != InstanceOwner::Agent)
        else {
            return EffectV1::Conflict;
        };

        self.register_service(&name, service);
        self.recover_checks(source, node, &id);
        self.recover_details(source, node, &id);
        EffectV1::Restored
    }

    /// Recovers the checks of an instance, or those of the node if `id` is empty. Both are in lower case.
    fn recover_checks(&mut self, source: &Space, node: &Name, id: &Name) {
        let Some(name) = self.space.nodes.get(node).map(|row| Name::clone(&row.name)) else {
            return;
        };

        for check in source.checks.of_instance(node, id) {
            let check_id = fold(&check.id);
            let is_missing = self.space.checks.get(node, &check_id).is_none();
            if is_missing
                && source.leases.of(&LeasedRow::Check(Name::clone(node), check_id)).is_none()
            {
                self.register_check(&name, check);
            }
        }
    }

    fn recover_query(&mut self, query: &Arc<PreparedQueryV1>) -> EffectV1 {
        match self.space.prepared_queries.get(query.id) {
            Some(current) if current == query => EffectV1::Unchanged,
            Some(_) => EffectV1::ChangedSince,
            None if query.session.is_some() => EffectV1::Held,
            None => {
                let command = PreparedQueryCommandV1::Create(Box::new((**query).clone()));
                effect_of(self.prepared_query(&command))
            }
        }
    }

    /// Users and roles depend on each other, so they come back only into a namespace that has none.
    fn recover_etcd_logins(&mut self, source: &Space, report: &mut ReportBuilder) {
        const NAME: &str = "users and roles";
        let [current, earlier] =
            [&*self.space, source].map(|it| Table::EtcdAuth.rows(it).collect::<Vec<_>>());
        if earlier.is_empty() {
            return;
        }

        if current.is_empty() {
            earlier.into_iter().for_each(|row| self.insert_row(row));
            report.add(ItemKindV1::EtcdLogins, EffectV1::Restored, NAME);
        } else {
            report.add_existing(ItemKindV1::EtcdLogins, current == earlier, NAME);
        }
    }
}

fn effect_of<T, E>(stored: Result<T, E>) -> EffectV1 {
    if stored.is_ok() { EffectV1::Restored } else { EffectV1::Conflict }
}
