//! Tells apart answers that have the same index, but were filtered for other permissions (no I/O).

use std::hash::{DefaultHasher, Hash, Hasher as _};

use model::appconfig::{AppReply, ContentBody};
use model::rpc::{AddressOwner, Body};

use super::app_files::{contents, files};

/// Returns a hash of which rows an answer has. It does not depend on their order or their content.
pub(crate) fn names_hash(body: &Body) -> u64 {
    match body {
        Body::Nodes(rows) => sum(rows.iter().map(|node| &node.name)),
        Body::Services(rows) => sum(rows.iter().map(|(name, _)| name)),
        Body::TrafficRules(rows) => sum(rows.iter().map(|row| &row.service)),
        Body::RuleList(list) => sum(list.local.iter().map(|row| &row.service)),
        Body::RemoteService(service) => {
            let rows = service.instances.iter().flatten().map(|it| &it.rows);
            sum(rows.map(|row| (&row.node.name, &row.service.id)))
        }
        Body::Names(rows) => sum(rows),
        Body::KvEntries(rows) => sum(rows.iter().map(|row| &row.key)),
        Body::Keys(keys) => sum(keys),
        Body::AppConfig(reply) => match &**reply {
            AppReply::Withheld(hashes) => sum(hashes.iter().flatten()),
            AppReply::Tag(Some(tag)) => sum(tag.releases.iter().map(|(file, _)| file)),
            _ => {
                let hidden = contents(body).filter(|it| matches!(it.body, ContentBody::Hidden(_)));
                sum(files(body).iter().map(|view| &view.file.id))
                    .wrapping_add(hidden.count() as u64)
            }
        },
        Body::Checks(rows) => sum(rows.iter().map(|check| (&check.node, &check.id))),
        Body::Instances(rows) => rows.names_hash(),
        Body::ClientInstances(reply) => {
            let rows = reply.instances.iter().map(|it| (&it.rows.node.name, &it.rows.service.id));
            sum(rows).wrapping_add(sum(&reply.names))
        }
        Body::PreparedQueryOutcome(outcome) => {
            sum(outcome.instances.iter().map(|row| (&row.node.name, &row.service.id)))
        }
        Body::Node(Some((node, services))) => {
            sum(services.iter().map(|service| &service.id).chain([&node.name]))
        }
        Body::FullNodes(rows) => sum(rows
            .iter()
            .map(|row| (&row.node.name, sum(row.services.iter().map(|service| &service.id))))),
        Body::CatalogSummary(summary) => {
            let services = summary.services.iter().map(|it| (&it.name, it.instance_count()));
            sum(services).wrapping_add(sum(&summary.nodes))
        }
        Body::AddressOwner(Some(AddressOwner::Node(name) | AddressOwner::Service(name))) => {
            sum([name])
        }
        _ => 0,
    }
}

fn sum(names: impl IntoIterator<Item: Hash>) -> u64 {
    names.into_iter().fold(0, |sum, name| {
        let mut hasher = DefaultHasher::new();
        name.hash(&mut hasher);
        sum.wrapping_add(hasher.finish())
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::catalog::overview::FullNode;
    use model::row::ServiceV1;

    use super::*;

    #[test]
    fn full_nodes_differ_by_their_services() {
        let hash = |ids: &[&str]| {
            let service =
                |id: &&str| Arc::new(ServiceV1 { id: (*id).into(), ..Default::default() });
            let services = ids.iter().map(service).collect();
            let node = FullNode { node: Arc::default(), services, checks: Vec::new() };
            names_hash(&Body::FullNodes(vec![node]))
        };
        assert_eq!(hash(&["db", "web"]), hash(&["web", "db"]));
        assert_ne!(hash(&["db", "web"]), hash(&["web"]));
    }
}
