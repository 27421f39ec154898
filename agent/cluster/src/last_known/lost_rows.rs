//! Adds the rows of the old cluster to the lists of servers that wait for a restore (no I/O).

use std::collections::BTreeSet;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher, Hash};

use model::appconfig::AppReply;
use model::instance::CatalogInstance;
use model::rpc::Body;

/// The rows of one stored answer that the new cluster has had too, as hashes of their names. If the
/// servers lack such a row later, it was really deleted.
#[derive(Default)]
pub(super) struct RecreatedRows(BTreeSet<u64>);

impl RecreatedRows {
    /// Adds the rows of `old` that the new cluster has never had. Returns whether there are any.
    pub(super) fn add_lost(&mut self, new: &mut Body, old: &Body) -> bool {
        match (new, old) {
            (Body::Instances(new), Body::Instances(old)) => {
                let mut rows = new.to_vec();
                let has_added =
                    self.add(&mut rows, old, |it| (it.node.name.clone(), it.service.id.clone()));
                *new = rows.into();
                has_added
            }
            (Body::ClientInstances(new), Body::ClientInstances(old)) => {
                let has_more = new.next.is_none() && old.next.is_some();
                if has_more {
                    new.next.clone_from(&old.next);
                }
                self.add(&mut new.instances, &old.instances, CatalogInstance::key)
                    || self.add(&mut new.names, &old.names, Clone::clone)
                    || has_more
            }
            (Body::Nodes(new), Body::Nodes(old)) => self.add(new, old, |it| it.name.clone()),
            (Body::FullNodes(new), Body::FullNodes(old)) => {
                self.add(new, old, |it| it.node.name.clone())
            }
            (Body::Node(Some((_, new))), Body::Node(Some((_, old)))) => {
                self.add(new, old, |it| it.id.clone())
            }
            (Body::Services(new), Body::Services(old)) => self.add(new, old, |it| it.0.clone()),
            (Body::Checks(new), Body::Checks(old)) => {
                self.add(new, old, |it| (it.node.clone(), it.id.clone()))
            }
            (Body::TrafficRules(new), Body::TrafficRules(old)) => {
                self.add(new, old, |it| it.service.clone())
            }
            (Body::RuleList(new), Body::RuleList(old)) => {
                // The names of regional rules are among the local ones, so these decide for both.
                let present: BTreeSet<_> = new.local.iter().map(|it| it.service.clone()).collect();
                let lost = old.regional.iter().filter(|it| !present.contains(&it.service));
                new.regional.extend(lost.cloned());
                self.add(&mut new.local, &old.local, |it| it.service.clone())
            }
            (Body::KvEntries(new), Body::KvEntries(old)) => self.add(new, old, |it| it.key.clone()),
            (Body::Keys(new), Body::Keys(old)) => self.add(new, old, Clone::clone),
            (Body::AppConfig(new), Body::AppConfig(old)) => match (&mut **new, &**old) {
                (AppReply::Files(new), AppReply::Files(old)) => {
                    self.add(new, old, |it| it.file.id.clone())
                }
                _ => false,
            },
            _ => false,
        }
    }

    fn add<T: Clone, K: Ord + Hash>(
        &mut self,
        new: &mut Vec<T>,
        old: &[T],
        name: fn(&T) -> K,
    ) -> bool {
        let hash = |row: &T| BuildHasherDefault::<DefaultHasher>::default().hash_one(name(row));
        let (present, count): (BTreeSet<u64>, _) = (new.iter().map(hash).collect(), new.len());
        self.0.extend(old.iter().map(hash).filter(|hash| present.contains(hash)));
        new.extend(old.iter().filter(|row| !self.0.contains(&hash(row))).cloned());
        // Other lists are sorted by distance.
        if old.is_sorted_by_key(name) {
            new.sort_by_key(name);
        }
        new.len() > count
    }
}
