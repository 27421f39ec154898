//! The search over the services and files of a namespace. It has no index: it goes through one
//! state on a thread of its own, so it costs nothing while it is not used.
//!
//! | module | purpose |
//! |---|---|
//! | `pattern` | finds a text in names and in lines |
//! | `queue` | lets one search run at a time |

mod pattern;
mod queue;

use std::collections::BTreeMap;
use std::sync::Arc;

use model::Name;
use model::acl::{Access, Resource};
use model::appconfig::{
    FileMatch, InstanceMatch, SearchQuery, SearchResults, ServiceMatch, has_cipher_prefix, labels,
};
use model::row::AppFileIdV1;
use model::rpc::{Body, Instance, Op, RpcError};
use state::State;

use self::pattern::SearchPattern;
pub(crate) use self::queue::SearchQueue;
use crate::acl::{self, AclSubject, AppPermissions, rejected};

/// Maximum number of instances that the results name for a service. The last one only shows that
/// there are more.
const INSTANCES_MAX: usize = ServiceMatch::INSTANCES_SHOWN + 1;

/// One search of a token.
pub(crate) struct Search {
    pub(crate) state: Arc<State>,
    pub(crate) namespace: Name,
    pub(crate) subject: AclSubject,
    pub(crate) query: SearchQuery,
}

impl Search {
    /// Returns what the token may read of all matches. Ends early once `is_late` returns true.
    pub(crate) fn run(&self, is_late: &dyn Fn() -> bool) -> Result<SearchResults, RpcError> {
        let pattern = SearchPattern::new(&self.query.text)
            .map_err(|_| rejected("the text of the search is too long"))?;
        let mut results = SearchResults::default();
        if self.query.services {
            results.services = self.services(&pattern, is_late)?;
        }
        if self.query.files {
            results.files = self.files(&pattern, is_late);
        }
        let limit = self.query.limit as usize;
        results.timed_out = is_late();
        results.truncated = results.services.len().max(results.files.len()) > limit;
        results.services.truncate(limit);
        results.files.truncate(limit);
        Ok(results)
    }

    fn services(
        &self,
        pattern: &SearchPattern,
        is_late: &dyn Fn() -> bool,
    ) -> Result<Vec<ServiceMatch>, RpcError> {
        let op = Op::AllInstances { meta: Default::default() };
        let all = state::query(&self.state, &self.namespace, &op);
        let readable = all.map(|all| acl::filter(&self.subject, &op, all.body)).transpose()?;
        let Some((Body::Instances(rows), _)) = readable else { return Ok(Vec::new()) };
        let mut found: BTreeMap<&Name, Vec<InstanceMatch>> = BTreeMap::new();
        for row in rows.iter().take_while(|_| !is_late()) {
            let (Instance { node, service, .. }, address) = (row, address_of(row));
            let has_address = !self.query.text.is_empty() && pattern.is_in(&address);
            if has_address || pattern.is_in(&service.name) {
                let instances = found.entry(&service.name).or_default();
                if has_address && instances.len() < INSTANCES_MAX {
                    let (node, id) = (Name::clone(&node.name), Name::clone(&service.id));
                    instances.push(InstanceMatch { node, id, address });
                }
            }
        }
        let service = |(name, instances)| ServiceMatch { name: Name::clone(name), instances };
        Ok(found.into_iter().map(service).collect())
    }

    /// Returns the matching files. There is more than the limit only if some must be left out.
    fn files(&self, pattern: &SearchPattern, is_late: &dyn Fn() -> bool) -> Vec<FileMatch> {
        let (tables, limit) = (self.state.appconfig(&self.namespace), self.query.limit as usize);
        let (mut by_name, mut by_content) = (Vec::new(), Vec::new());
        let wanted_label = self.query.label.to_lowercase();
        for (row, release) in tables.current_releases() {
            if by_name.len() > limit || is_late() {
                break;
            }
            let (id, public) = (&row.id, row.public);
            if (self.query.only_public && !public)
                || !self.subject.reads(Resource::AppConfig, &id.path())
            {
                continue;
            }
            let labels = labels::read(release.info.adapter_data.as_deref());
            if !wanted_label.is_empty()
                && !labels.iter().any(|it| it.to_lowercase() == wanted_label)
            {
                continue;
            }
            let has_name =
                pattern.is_in(&format!("{} {} {}", name_of(id), row.description, labels.join(" ")));
            // A release from before its file became secret is not encrypted.
            let secret = row.secret || tables.is_secret(id) || release.content.data_key.is_some();
            let has_room = has_name || by_name.len() + by_content.len() <= limit;
            let lines = match has_room && !secret && !has_cipher_prefix(&release.file.name) {
                true => pattern.lines(&release.content.bytes),
                false => Vec::new(),
            };
            if has_name || !lines.is_empty() {
                let list = if has_name { &mut by_name } else { &mut by_content };
                list.push(FileMatch { id: id.clone(), public, secret, labels, lines });
            }
        }
        if !self.query.only_public && wanted_label.is_empty() {
            let drafts = tables.unpublished_files().take_while(|_| !is_late());
            let drafts = drafts.filter(|id| self.reads_draft(id) && pattern.is_in(&name_of(id)));
            by_name.extend(drafts.take(limit + 1).map(|id| FileMatch {
                id: id.clone(),
                public: false,
                secret: false,
                labels: Vec::new(),
                lines: Vec::new(),
            }));
        }
        by_name.append(&mut by_content);
        by_name
    }

    fn reads_draft(&self, file: &AppFileIdV1) -> bool {
        AppPermissions { subject: &self.subject, state: &self.state, namespace: &self.namespace }
            .may_use_draft(Access::Read, file)
    }
}

fn name_of(file: &AppFileIdV1) -> String {
    format!("{}/{} {}", file.app, file.name, file.variant)
}

fn address_of(Instance { node, service, .. }: &Instance) -> String {
    let host = if service.address.is_empty() { &node.address } else { &service.address };
    match service.port {
        0 => host.to_string(),
        port if host.contains(':') => format!("[{host}]:{port}"),
        port => format!("{host}:{port}"),
    }
}
