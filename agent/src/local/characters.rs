//! Applies the rules of [`model::api::characters`] to definitions (no I/O).

use model::api::characters;

use super::LocalError;
use super::state::LocalState;
use crate::config::ReloadableSettings;
use crate::definition::{CheckDefinition, ServiceDefinition};

impl LocalState {
    /// Fails if a service, its checks or its sidecar have a new text with a forbidden character.
    pub(super) fn check_service_characters(
        &self,
        definition: &ServiceDefinition,
    ) -> Result<(), LocalError> {
        check_service(definition, Some(self)).map_err(LocalError::Characters)
    }

    /// The same for a single check.
    pub(super) fn check_check_characters(
        &self,
        definition: &CheckDefinition,
    ) -> Result<(), LocalError> {
        check_check(definition, Some(self)).map_err(LocalError::Characters)
    }
}

/// Returns why the agent skips this service of a file, if it does.
pub fn reason_to_skip_service(definition: &ServiceDefinition) -> Option<String> {
    check_service(definition, None).err()
}

/// Returns why the agent skips this check of a file, if it does.
pub fn reason_to_skip_check(definition: &CheckDefinition) -> Option<String> {
    check_check(definition, None).err()
}

/// Removes the definitions with forbidden characters, and the checks of the removed services. Logs an
/// error for each, because the rest of the node must keep working.
pub(super) fn skip_in_files(files: &mut ReloadableSettings, namespace: Option<&str>) {
    let mut skipped = Vec::new();
    files.services.retain(|definition| {
        let Some(error) = reason_to_skip_service(definition) else { return true };
        tracing::error!(namespace, service = %definition.service.id, %error,
            "service ignored: correct its definition");
        let sidecar = definition.sidecar.as_deref();
        skipped.extend(sidecar.into_iter().chain([definition]).map(|it| it.service.id.clone()));
        false
    });

    files.checks.retain(|definition| {
        let is_orphan = skipped.contains(&definition.check.service_id);
        let of_orphan = || is_orphan.then(|| "its service is ignored".to_owned());
        let Some(error) = reason_to_skip_check(definition).or_else(of_orphan) else { return true };
        tracing::error!(namespace, check = %definition.check.id, %error,
            "check ignored: correct its definition");
        false
    });
}

fn check_service(definition: &ServiceDefinition, state: Option<&LocalState>) -> Result<(), String> {
    let stored = state.and_then(|state| state.services.get(&definition.service.id));
    characters::check_service(&definition.service, stored.map(|entry| &*entry.row))?;

    definition.checks.iter().try_for_each(|check| check_check(check, state))?;
    definition.sidecar.iter().try_for_each(|sidecar| check_service(sidecar, state))
}

fn check_check(definition: &CheckDefinition, state: Option<&LocalState>) -> Result<(), String> {
    let check = &definition.check;
    let stored = state.and_then(|state| state.checks.get(&state.replaced_id(check, 0)?));
    characters::check_health_check(check, stored.map(|entry| &*entry.row))
}
