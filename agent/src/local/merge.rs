//! Merges the definitions of configuration files, and those stored on disk, into the local state.
//!
//! A definition in a file replaces one that a client registered under the same id, unless the two are
//! checks of different services. The returned edits bring the stored definitions up to date.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use model::row::{CheckV1, ServiceV1, Status};
use model::text::case::fold;
use model::timeline::CauseV1;
use model::{DEFAULT_NAMESPACE, Name};
use tokio::time::Instant;

use super::activity::own_removal;
use super::characters::skip_in_files;
use super::shared_ids::{CheckRanks, SharedCheck};
use super::state::LocalState;
use super::store::RowEdit;
use super::{DefinitionSource, LocalError};
use crate::config::ReloadableSettings;
use crate::definition::{
    CheckDefinition, ServiceDefinition, SidecarPorts, file_namespace, with_sidecars,
};

/// Returns the namespaces other than `default` in which the files define something.
pub(crate) fn namespaces_in_files(files: &ReloadableSettings) -> BTreeSet<Name> {
    let of_services = files.services.iter().map(|it| &it.namespace);
    let named = of_services.chain(files.checks.iter().map(|it| &it.namespace));
    named.filter(|name| file_namespace(name) != DEFAULT_NAMESPACE).cloned().collect()
}

/// Returns the settings with only the usable definitions of a namespace, and with each sidecar as a service
/// of its own. `registered` are the services that the agent has now, each with whether a client has
/// registered it.
pub(super) fn files_of_namespace<'a>(
    files: &ReloadableSettings,
    namespace: &str,
    ports: &SidecarPorts,
    registered: impl Iterator<Item = (&'a ServiceV1, bool)>,
) -> Result<ReloadableSettings, LocalError> {
    let mut files = files.clone();
    files.services.retain(|it| file_namespace(&it.namespace) == namespace);
    files.checks.retain(|it| file_namespace(&it.namespace) == namespace);
    skip_in_files(&mut files, Some(namespace).filter(|name| *name != DEFAULT_NAMESPACE));

    files.services = with_sidecars(files.services, ports, registered).map_err(|cause| {
        let what = format!("service {:?}", &*cause.service);
        LocalError::File { what, cause: Box::new(cause.into()) }
    })?;
    Ok(files)
}

/// Keeps the checks of files from taking ids that other checks had before the start.
pub(super) fn reserve_stored_ids(
    state: &mut LocalState,
    shared: Vec<(Name, SharedCheck)>,
    stored: &[CheckDefinition],
    files: &ReloadableSettings,
) {
    for (id, check) in shared {
        state.shared_ids.insert(id, check);
    }

    let in_files = FileChecks::of(files);
    for CheckDefinition { check, .. } in stored {
        if in_files.shares(&check.id, &check.service_id) {
            state.shared_ids.add(&check.id, &check.id, &check.service_id);
        }
    }
}

/// Adds the stored services, except those that a configuration file replaces. Returns the edits
/// that delete the replaced ones from disk.
pub(super) fn add_stored_services(
    state: &mut LocalState,
    stored: Vec<ServiceDefinition>,
    files: &ReloadableSettings,
    now: Instant,
) -> Vec<RowEdit> {
    let in_files: BTreeSet<Name> = files.services.iter().map(|d| fold(&d.service.id)).collect();
    let mut edits = Vec::new();
    for definition in stored {
        let id = Arc::clone(&definition.service.id);
        if in_files.contains(&fold(&id)) {
            edits.push(RowEdit::DropService(id));
            continue;
        }
        match state.add_service(definition, DefinitionSource::Api, false, now) {
            Ok(_) => {}
            Err(error @ LocalError::SameId { .. }) => {
                tracing::warn!(namespace = state.logged_namespace.as_deref(), service = %id, %error,
                    "cannot restore a service that a client registered before the restart; this \
                     agent deletes the service; register it under another ID");
                edits.push(RowEdit::DropService(id));
            }
            Err(error) => tracing::warn!(namespace = state.logged_namespace.as_deref(),
                service = %id, %error,
                "cannot restore a service that a client registered before the restart; the agent \
                 tries again at its next start"),
        }
    }
    edits
}

/// Output of a check that does not run, because script checks were disabled after a client had
/// registered it.
const FORBIDDEN: &str = "This check does not run, because enable_script_checks is off.";

/// Adds the stored checks, except those that a configuration file replaces or whose service no
/// longer exists. Returns the edits that delete the omitted ones from disk.
///
/// `may_run` says whether the settings still allow a check. A check that is not allowed is kept,
/// but does not run until the settings allow it again.
pub(super) fn add_stored_checks(
    state: &mut LocalState,
    stored: Vec<CheckDefinition>,
    files: &ReloadableSettings,
    may_run: impl Fn(&CheckDefinition) -> bool,
    now: Instant,
) -> Vec<RowEdit> {
    let in_files = FileChecks::of(files);
    let mut edits = Vec::new();
    for mut definition in stored {
        let id = Arc::clone(&definition.check.id);
        definition.check.status = Status::Critical;
        let may_run = may_run(&definition);
        if in_files.replaces(state.shared_ids.given(&id), &definition.check.service_id) {
            edits.push(RowEdit::DropCheck(id));
        } else if let Err(error) = state.add_check(definition, DefinitionSource::Api, now) {
            tracing::warn!(namespace = state.logged_namespace.as_deref(), check = %id, %error,
                "cannot restore a check that a client registered before the restart; this agent \
                 deletes the check");
            edits.push(RowEdit::DropCheck(id));
        } else if !may_run {
            tracing::warn!(namespace = state.logged_namespace.as_deref(), check = %id,
                "a check that a client registered before the restart does not run, because \
                 enable_script_checks is off");
            state.forbid_check(&id, FORBIDDEN, now);
        }
    }
    edits
}

/// Adds the services of the configuration files. If two of them have ids that differ only in case,
/// the second is skipped with an error in the log: the catalog cannot hold both, and the rest of
/// the node must keep working.
pub(super) fn add_file_services(
    state: &mut LocalState,
    files: &ReloadableSettings,
    now: Instant,
) -> Result<Vec<RowEdit>, LocalError> {
    let mut edits = Vec::new();
    for definition in &files.services {
        let id = &definition.service.id;
        if let Some(holder) = state.services.holder(id).filter(|holder| *holder != id).cloned() {
            if state
                .services
                .get(&holder)
                .is_some_and(|entry| entry.source == DefinitionSource::File)
            {
                tracing::error!(namespace = state.logged_namespace.as_deref(),
                    service = %id, other = %holder,
                    "service ignored: its ID differs only in case from the ID of another service; \
                     rename one of them");
                continue;
            }
            edits.extend(state.remove_service(&holder)?);
        }
        let mut definition = definition.clone();
        let mut own = BTreeMap::new();
        let mut free = Vec::new();
        for check in definition.checks {
            let id = Arc::clone(&check.check.id);
            let first = own.entry(fold(&id)).or_insert_with(|| Arc::clone(&id));
            if *first == id && make_way_for_check(state, &id, &mut edits)? {
                free.push(check);
            }
        }
        definition.checks = free;
        edits.extend(state.add_service(definition, DefinitionSource::File, false, now)?);
        state.unsynced.claim(id, now);
    }
    Ok(edits)
}

/// Adds the checks that the configuration files define outside of services.
pub(super) fn add_file_checks(
    state: &mut LocalState,
    files: &ReloadableSettings,
    now: Instant,
) -> Result<Vec<RowEdit>, LocalError> {
    let mut edits = Vec::new();
    for (definition, rank) in ranked_checks(files).1 {
        if !make_way_for_check(state, &definition.check.id, &mut edits)? {
            continue;
        }
        let added = state.add_ranked_check(definition.clone(), rank, DefinitionSource::File, now);
        edits.extend(added.map_err(|cause| LocalError::File {
            what: format!("check {:?}", &*definition.check.id),
            cause: Box::new(cause),
        })?);
    }
    Ok(edits)
}

/// Makes sure that a check from a configuration file can be added under this id.
///
/// Another check may have an id that differs only in case. If a client registered the other check,
/// this function removes it. If the other check comes from a file, this function returns false, and
/// the caller must skip the new check.
fn make_way_for_check(
    state: &mut LocalState,
    id: &Name,
    edits: &mut Vec<RowEdit>,
) -> Result<bool, LocalError> {
    let Some(holder) = state.checks.holder(id).filter(|holder| *holder != id).cloned() else {
        return Ok(true);
    };
    if state.checks.get(&holder).is_some_and(|entry| entry.source == DefinitionSource::File) {
        tracing::error!(namespace = state.logged_namespace.as_deref(), check = %id, other = %holder,
            "check ignored: its ID differs only in case from the ID of another check; rename one \
             of them");
        return Ok(false);
    }
    edits.extend(state.remove_check(&holder)?);
    Ok(true)
}

/// Removes the services and checks that came from configuration files, but are missing in the new
/// files.
pub(super) fn remove_absent_file_entries(
    state: &mut LocalState,
    files: &ReloadableSettings,
) -> Vec<RowEdit> {
    let services: BTreeSet<&Name> = files.services.iter().map(|d| &d.service.id).collect();
    let gone: Vec<Name> = state
        .services
        .iter()
        .filter(|(id, entry)| entry.source == DefinitionSource::File && !services.contains(id))
        .map(|(id, _)| Arc::clone(id))
        .collect();
    let mut edits = Vec::new();
    for id in gone {
        edits.extend(state.deregister(own_removal(&id, CauseV1::Reload)).unwrap_or_default());
    }
    let (of_services, alone) = ranked_checks(files);
    let defined = of_services.into_iter().chain(alone);
    let checks: BTreeSet<Name> =
        defined.filter_map(|(it, rank)| state.replaced_id(&it.check, rank)).collect();
    let gone: Vec<Name> = state
        .checks
        .iter()
        .filter(|(id, entry)| entry.source == DefinitionSource::File && !checks.contains(*id))
        .map(|(id, _)| Arc::clone(id))
        .collect();
    for id in gone {
        edits.extend(state.remove_check(&id).unwrap_or_default());
    }
    edits
}

/// Checks, each with the number of earlier ones that have its id and its owner.
type RankedChecks<'a> = Vec<(&'a CheckDefinition, usize)>;

/// Returns the checks that the files define inside of services, and the others.
fn ranked_checks(files: &ReloadableSettings) -> (RankedChecks<'_>, RankedChecks<'_>) {
    let mut ranks = CheckRanks::default();
    let mut of_services = Vec::new();
    for service in &files.services {
        let mut own = CheckRanks::default();
        of_services.extend(service.checks.iter().map(|it| (it, own.next(&it.check))));
        ranks.continue_after(own);
    }

    let alone = files.checks.iter().map(|it| (it, ranks.next(&it.check))).collect();
    (of_services, alone)
}

/// The checks of the configuration files, by their ids in lower case.
struct FileChecks<'a>(BTreeMap<Name, Vec<&'a CheckV1>>);

impl<'a> FileChecks<'a> {
    fn of(files: &'a ReloadableSettings) -> Self {
        let of_services = files.services.iter().flat_map(|definition| &definition.checks);
        let mut all = BTreeMap::<_, Vec<_>>::new();
        for CheckDefinition { check, .. } in of_services.chain(&files.checks) {
            all.entry(fold(&check.id)).or_default().push(check);
        }
        Self(all)
    }

    /// Whether a file has a check with this id for another service, or for the node.
    fn shares(&self, id: &Name, service: &Name) -> bool {
        self.0.contains_key(&fold(id)) && !self.replaces(id, service)
    }

    /// Whether a file has this check itself, or one whose id differs only in case.
    fn replaces(&self, id: &Name, service: &Name) -> bool {
        let mut alike = self.0.get(&fold(id)).into_iter().flatten();
        alike.any(|check| check.id != *id || check.service_id == *service)
    }
}
