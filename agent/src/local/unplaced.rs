//! Registrations that are in `default` only because the home of their token was unavailable. They work at
//! this agent like all others, but anti-entropy withholds them until they are placed.

use model::Name;

use super::entry::CheckEntry;
use super::state::LocalState;
use super::{DefinitionSource, LocalError, LocalRegistry};
use crate::definition::{CheckDefinition, ServiceDefinition};

/// A service with its checks, or a check that was registered alone.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct UnplacedRegistration {
    pub(crate) id: Name,
    pub(crate) token: Name,
    is_service: bool,
}

/// All that is needed to repeat a registration. Its checks have their present status.
enum Definition {
    Service(Box<ServiceDefinition>),
    Check(Box<CheckDefinition>),
}

impl LocalRegistry {
    /// Returns the registrations that await the home of their token, first the services.
    pub(crate) fn unplaced(&self) -> Vec<UnplacedRegistration> {
        let new = |id: &Name, token: &str, is_service| UnplacedRegistration {
            id: Name::clone(id),
            token: token.into(),
            is_service,
        };

        let state = self.state();
        let services = state.services.iter().filter(|(_, entry)| entry.awaits_home);
        let checks = state.checks.iter().filter(|(_, entry)| entry.definition.awaits_home);
        let services = services.map(|(id, entry)| new(id, &entry.token, true));
        services.chain(checks.map(|(id, entry)| new(id, &entry.definition.token, false))).collect()
    }

    /// Lets a registration reach the catalog in this namespace.
    pub(crate) fn keep_unplaced(&self, unplaced: &UnplacedRegistration) -> Result<(), LocalError> {
        let now = self.clock().now();
        let kept = self.change(|state| match state.definition_of(unplaced) {
            Some(Definition::Service(mut service)) => {
                service.checks.clear();
                state.add_service(*service, DefinitionSource::Api, false, now)
            }
            Some(Definition::Check(check)) => state.add_check(*check, DefinitionSource::Api, now),
            None => Ok(Vec::new()),
        });
        kept.map(drop)
    }

    /// Repeats a registration in another namespace. If that has the id already, its client has registered
    /// it again since, which counts.
    pub(crate) async fn copy_unplaced(
        &self,
        unplaced: &UnplacedRegistration,
        home: &Self,
    ) -> Result<(), LocalError> {
        let definition = self.state().definition_of(unplaced);
        match definition {
            Some(Definition::Service(service)) if service.is_sidecar => {
                Err(LocalError::OnlyInDefault("a sidecar".to_owned()))
            }
            Some(Definition::Service(service)) if home.service(&unplaced.id).is_none() => {
                home.add_service(*service, DefinitionSource::Api, false).await
            }
            Some(Definition::Check(check)) if home.check(&unplaced.id).is_none() => {
                home.add_check(*check, DefinitionSource::Api).await
            }
            _ => Ok(()),
        }
    }

    /// Removes a registration, unless another one has replaced it.
    pub(crate) fn drop_unplaced(&self, unplaced: &UnplacedRegistration) -> Result<(), LocalError> {
        let dropped = self.change(|state| match state.definition_of(unplaced) {
            Some(Definition::Service(_)) => state.remove_service(&unplaced.id),
            Some(Definition::Check(_)) => state.remove_check(&unplaced.id),
            None => Ok(Vec::new()),
        });
        dropped.map(drop)
    }
}

impl LocalState {
    /// Returns the definition of a registration without its mark, unless it is placed or gone by now.
    fn definition_of(&self, unplaced: &UnplacedRegistration) -> Option<Definition> {
        let UnplacedRegistration { id, token, is_service } = unplaced;
        if !is_service {
            let entry = self.checks.get(id)?;
            let is_same = entry.definition.awaits_home && *entry.definition.token == **token;
            return is_same.then(|| Definition::Check(Box::new(current_definition(entry))));
        }

        let entry = self.services.get(id).filter(|it| it.awaits_home && *it.token == **token)?;
        Some(Definition::Service(Box::new(ServiceDefinition {
            service: entry.row.as_ref().clone(),
            checks: self.checks_of(id).map(|(_, check)| current_definition(check)).collect(),
            token: entry.token.clone(),
            sidecar: None,
            is_sidecar: entry.is_sidecar,
            namespace: Name::default(),
            awaits_home: false,
        })))
    }
}

fn current_definition(entry: &CheckEntry) -> CheckDefinition {
    let mut definition =
        CheckDefinition { awaits_home: false, ..entry.definition.as_ref().clone() };
    definition.check.status = entry.row.status;
    definition.check.output = Name::clone(&entry.row.output);
    definition
}
