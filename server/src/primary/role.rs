//! The role of this datacenter. The stored choice decides; until the first promotion, the settings do.

use model::Name;
use model::row::{ObjectGroupV1, PrimaryChoiceV1, PrimaryStateV1};
use model::rpc::datacenter_name;
use state::GlobalTables;

use crate::config::Config;

/// The role of this datacenter in one state.
#[derive(Clone, Copy)]
pub(crate) struct DatacenterRole<'a> {
    config: &'a Config,
    row: Option<&'a PrimaryStateV1>,
}

impl<'a> DatacenterRole<'a> {
    pub(crate) fn new(config: &'a Config, tables: GlobalTables<'a>) -> Self {
        Self { config, row: tables.row() }
    }

    /// Returns the last promotion.
    pub(crate) fn choice(self) -> Option<&'a PrimaryChoiceV1> {
        self.row?.choice.as_ref()
    }

    /// Returns the primary datacenter that the settings name, or else this one.
    pub(crate) fn configured(self) -> &'a str {
        match self.config.acl.primary_datacenter.as_str() {
            "" => &self.config.datacenter,
            name => name,
        }
    }

    fn name(self) -> &'a str {
        self.choice().map_or_else(|| self.configured(), |choice| &choice.datacenter)
    }

    /// Returns the name of the primary datacenter, which may be this one.
    pub(crate) fn primary(self) -> Name {
        datacenter_name(self.name())
    }

    pub(crate) fn is_primary(self) -> bool {
        self.name().eq_ignore_ascii_case(&self.config.datacenter)
    }

    /// Returns the datacenter from which this one copies. `None` if this is the primary one.
    pub(crate) fn source(self) -> Option<Name> {
        (!self.is_primary()).then(|| self.primary())
    }

    /// Whether this datacenter has copied objects with their versions, or knows of a promotion. From then on, it
    /// no longer replicates as 0.6.0 does.
    pub(crate) fn relies_on_versions(self) -> bool {
        self.row.is_some_and(|row| row.has_copied() || row.choice.is_some())
    }

    /// Whether a promotion has given this datacenter the role of the primary one, or has taken it away.
    pub(crate) fn has_been_primary(self) -> bool {
        self.choice().is_some_and(|choice| choice.has_primary(&self.config.datacenter))
    }

    /// Whether this datacenter copies tokens while it is a secondary one. A former primary one always does,
    /// because it has local tokens, and the global ones that it has must not outlive their deletion.
    pub(crate) fn replicates_tokens(self) -> bool {
        self.config.acl.replicate_tokens || self.has_been_primary()
    }

    /// Returns the groups of access control that this datacenter copies while it is a secondary one.
    pub(crate) fn acl_groups(self) -> &'static [ObjectGroupV1] {
        match (self.config.acl.enabled, self.replicates_tokens()) {
            (false, _) => &[],
            (true, false) => &[ObjectGroupV1::Policies],
            (true, true) => &[ObjectGroupV1::Policies, ObjectGroupV1::Tokens],
        }
    }

    /// Whether this is a former primary datacenter that has not copied the tokens since the last promotion.
    pub(crate) fn has_outdated_tokens(self) -> bool {
        let Some((row, choice)) = self.row.zip(self.choice()) else { return false };
        let copied = row.group(ObjectGroupV1::Tokens).copied;

        copied.is_none_or(|round| round.choice < choice.number)
            && self.has_been_primary()
            && !self.is_primary()
    }

    /// Whether this datacenter takes over the choice that another one has confirmed.
    pub(crate) fn accepts(self, theirs: &PrimaryChoiceV1) -> bool {
        match self.choice() {
            None => theirs.has_primary(&self.primary()),
            Some(ours) => {
                theirs.rank() > ours.rank()
                    && ours.primaries.iter().any(|name| theirs.has_primary(name))
            }
        }
    }
}
