//! Results of the reads that an answer needs, and the reads that are still to be made.

use std::sync::Arc;

use cluster::traffic::ServiceRouter;
use cluster::view::{ViewAnswer, ViewError, ViewQuery};
use model::Name;

use crate::dns::message::record::DnsRecord;

/// Maximum number of catalog reads for one answer, including those for host names in our domain.
pub(crate) const READS_MAX: usize = 32;

/// Maximum number of host names outside our domains that are looked up for one answer. Further host
/// names are sent without their addresses.
pub(crate) const HOSTS_MAX: usize = 8;

/// A host name outside our domains, whose records the recursors know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct HostLookup {
    /// Name in wire format.
    pub(crate) name: Box<[u8]>,
    /// Type of records to ask for: A or AAAA.
    pub(crate) kind: u16,
}

/// The results of reads, and the reads that are still missing. The code that builds an answer does
/// no I/O. It runs again from the start once the missing results are known.
#[derive(Default)]
pub(crate) struct RowCache {
    rows: Vec<(ViewQuery, Result<Arc<ViewAnswer>, ViewError>)>,
    hosts: Vec<(HostLookup, Arc<[DnsRecord]>)>,
    /// For the reads of instances whose service has traffic rules.
    routings: Vec<(Arc<ViewAnswer>, ServiceRouter)>,
    /// The services with a failover of their own, if a read has found no instances.
    pub(crate) services_with_failover: Vec<Name>,
    /// Whether the answer is empty only because the agent is still reading another datacenter.
    pub(crate) awaits_remote: bool,
    missing: MissingReads,
}

/// Reads to make before an answer can be completed.
#[derive(Debug, Default)]
pub(crate) struct MissingReads {
    /// Reads of the catalog.
    pub(crate) questions: Vec<ViewQuery>,
    /// Host names that the recursors must look up.
    pub(crate) hosts: Vec<HostLookup>,
}

impl MissingReads {
    pub(crate) fn is_empty(&self) -> bool {
        self.questions.is_empty() && self.hosts.is_empty()
    }
}

/// Result of one catalog read.
pub(crate) enum CachedRead {
    Known(Arc<ViewAnswer>),
    Failed(ViewError),
    /// Not read yet. Stays missing if the answer needs more than [`READS_MAX`] reads.
    Missing,
}

impl RowCache {
    /// Returns the result of a catalog read. If the result is not known, adds the read to the list
    /// of missing ones.
    pub(crate) fn get(&mut self, question: &ViewQuery) -> CachedRead {
        if let Some((_, result)) = self.rows.iter().find(|(known, _)| known == question) {
            return match result {
                Ok(answer) => CachedRead::Known(Arc::clone(answer)),
                Err(error) => CachedRead::Failed(error.clone()),
            };
        }
        let missing = &mut self.missing.questions;
        if self.rows.len() + missing.len() < READS_MAX && !missing.contains(question) {
            missing.push(question.clone());
        }
        CachedRead::Missing
    }

    /// Returns the records of a host name outside our domains. If they are not known, returns none,
    /// and adds the lookup to the list of missing ones. Host names beyond [`HOSTS_MAX`] have no
    /// records.
    pub(crate) fn host(&mut self, host: HostLookup) -> Arc<[DnsRecord]> {
        if let Some((_, records)) = self.hosts.iter().find(|(known, _)| *known == host) {
            return Arc::clone(records);
        }
        let missing = &mut self.missing.hosts;
        if self.hosts.len() + missing.len() < HOSTS_MAX && !missing.contains(&host) {
            missing.push(host);
        }
        Arc::default()
    }

    /// Adds the result of a catalog read.
    pub(crate) fn insert(
        &mut self,
        question: ViewQuery,
        result: Result<Arc<ViewAnswer>, ViewError>,
    ) {
        self.rows.push((question, result));
    }

    /// Adds the routing of the service whose instances an answer lists.
    pub(crate) fn insert_routing(&mut self, answer: &Arc<ViewAnswer>, routing: ServiceRouter) {
        self.routings.push((Arc::clone(answer), routing));
    }

    /// Returns the routing of the service whose instances an answer lists.
    pub(crate) fn routing(&self, answer: &Arc<ViewAnswer>) -> Option<&ServiceRouter> {
        self.routings.iter().find(|(own, _)| Arc::ptr_eq(own, answer)).map(|(_, routing)| routing)
    }

    /// Adds the records of a host name.
    pub(crate) fn insert_host(&mut self, host: HostLookup, records: Arc<[DnsRecord]>) {
        self.hosts.push((host, records));
    }

    /// Returns the reads to make next. If there are none, the answer is complete.
    pub(crate) fn take_missing(&mut self) -> MissingReads {
        std::mem::take(&mut self.missing)
    }
}
