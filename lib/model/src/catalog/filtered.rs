//! Reads of whole tables to which a server applies `?filter=`, so that the bytes of a reply follow the size
//! of the answer and not that of the catalog.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::summary::{CatalogSummary, SummaryScope};
use crate::id::Name;
use crate::rpc::{Body, Instance, Op};
use crate::text::filter::{
    CHECK, CheckRecord, FULL_NODE, Filter, FilterSchema, FullNodeRecord, HEALTH, HealthRecord,
    NODE, NodeRecord, SERVICE_NODE, ServiceNodeRecord,
};

/// Maximum length of an expression that servers evaluate, in bytes. With a longer one, an agent could not
/// store the answer for an outage.
pub const EXPRESSION_BYTES_MAX: usize = 768;

/// Body of [`Op::Filtered`].
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct FilteredRead {
    /// The expression as the client wrote it.
    pub expression: Name,
    /// The value of the field `Datacenter`.
    pub datacenter: Name,
    /// The node by whose distance the rows are sorted, as in [`Op::Nearest`].
    pub near: Option<Name>,
    /// The read of a table. The reply has its usual body, except that `AllInstances` has that of
    /// `Services`.
    #[serde(deserialize_with = "crate::rpc::inner")]
    pub op: Op,
}

impl FilteredRead {
    /// Adds an expression to a read. Returns `None` if servers do not evaluate it for this read.
    pub fn new(op: &Op, expression: &str, datacenter: &str) -> Option<Self> {
        let near = if let Op::Nearest { to, .. } = op { Some(Name::clone(to)) } else { None };
        let read = Self {
            expression: expression.into(),
            datacenter: datacenter.into(),
            near,
            op: op.unordered().clone(),
        };
        read.is_supported().then_some(read)
    }

    /// Whether servers answer this read.
    pub fn is_supported(&self) -> bool {
        self.schema().is_some()
    }

    fn schema(&self) -> Option<&'static FilterSchema> {
        if self.expression.len() > EXPRESSION_BYTES_MAX {
            return None;
        }
        match self.op {
            Op::Nodes { .. } => Some(&NODE),
            Op::HealthState { .. } => Some(&CHECK),
            Op::AllInstances { .. } => Some(&SERVICE_NODE),
            Op::FullNodes { node: None } => Some(&FULL_NODE),
            Op::CatalogSummary(SummaryScope::Services) => Some(&HEALTH),
            _ => None,
        }
    }

    /// Returns the body of the reply. `rows` must have only what the token may read, so that the expression
    /// reveals nothing about the others.
    pub fn apply(&self, mut rows: Body) -> Result<Body, String> {
        let schema = self.schema().ok_or("this read cannot have such a filter")?;
        let filter =
            Filter::compile(&self.expression, schema).map_err(|error| error.to_string())?;
        let dc = &*self.datacenter;

        match (&mut rows, &self.op) {
            (Body::Nodes(nodes), _) => nodes.retain(|node| filter.matches(&NodeRecord(node, dc))),
            (Body::Checks(checks), _) => checks.retain(|check| filter.matches(&CheckRecord(check))),
            (Body::Instances(all), _) => return Ok(Body::Services(services(all, &filter, dc))),
            (Body::FullNodes(nodes), Op::CatalogSummary(scope)) => {
                let is_selected = |row: &Instance| filter.matches(&HealthRecord(row, dc));
                let summary = CatalogSummary::of(nodes, scope, &is_selected);
                return Ok(Body::CatalogSummary(Box::new(summary)));
            }
            (Body::FullNodes(nodes), _) => {
                nodes.retain(|node| filter.matches(&FullNodeRecord(node)))
            }
            _ => return Err("these rows cannot be filtered".to_owned()),
        }
        Ok(rows)
    }
}

/// Returns the names and tags of the instances that match a filter, sorted.
pub fn services(instances: &[Instance], filter: &Filter, dc: &str) -> Vec<(Name, Vec<Name>)> {
    let mut names: BTreeMap<&Name, BTreeSet<&Name>> = BTreeMap::new();
    for instance in instances.iter().filter(|it| filter.matches(&ServiceNodeRecord(it, dc))) {
        names.entry(&instance.service.name).or_default().extend(&instance.service.tags);
    }

    let owned = |(name, tags): (&Name, BTreeSet<&Name>)| {
        (Name::clone(name), tags.into_iter().cloned().collect())
    };
    names.into_iter().map(owned).collect()
}
