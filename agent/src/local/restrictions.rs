//! The definitions that only the namespace `default` accepts.

use model::DEFAULT_NAMESPACE;
use model::catalog::node_copy::is_copied_check;
use model::text::duration::quote;

use super::{DefinitionSource, LocalError};
use crate::definition::{CheckDefinition, Probe, ServiceDefinition};

/// Fails if a namespace cannot have this service. A sidecar needs intentions and certificates, which
/// exist only in `default`.
pub fn permit_service(namespace: &str, service: &ServiceDefinition) -> Result<(), LocalError> {
    if namespace != DEFAULT_NAMESPACE && service.sidecar.is_some() {
        return Err(LocalError::OnlyInDefault("a service with a sidecar".to_owned()));
    }
    Ok(())
}

/// Fails if a namespace cannot have this check. A program would run as the agent's user, and could read
/// the tokens of all teams. So only the operator's files can name one.
pub fn permit_check(
    namespace: &str,
    check: &CheckDefinition,
    source: DefinitionSource,
) -> Result<(), LocalError> {
    let id = &check.check.id;
    if namespace == DEFAULT_NAMESPACE {
        Ok(())
    } else if check.probe.runs_program() && source != DefinitionSource::File {
        Err(LocalError::OnlyInDefault("over HTTP, a check that runs a program".to_owned()))
    } else if is_copied_check(id) {
        Err(LocalError::OnlyInDefault(format!("a check with the id {}", quote(id))))
    } else {
        Ok(())
    }
}

/// Fails if a team's check could change something. It reaches whatever the agent reaches, which the team
/// itself may not.
pub(super) fn permit_teams_check(check: &CheckDefinition) -> Result<(), LocalError> {
    match &check.probe {
        Probe::Http { method, .. } if !matches!(&**method, "GET" | "HEAD") => {
            let what = "over HTTP, a check with another method than GET or HEAD";
            Err(LocalError::OnlyInDefault(what.to_owned()))
        }
        _ => Ok(()),
    }
}
