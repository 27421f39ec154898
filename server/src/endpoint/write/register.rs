//! Validates registrations and fills in defaults (Consul API docs, /v1/catalog/register).

use std::net::IpAddr;

use model::Name;
use model::api::{characters, metadata, sizes};
use model::command::RegisterV1;
use model::row::{CheckV1, NodeV1, SERF_HEALTH, ServiceV1, Status, WeightsV1};
use model::rpc::{Registration, RpcError};
use model::text::network::without_brackets;
use state::State;

use crate::endpoint::{Endpoint, rejected};

/// Maximum number of services in one registration. The same limit applies to the checks. Consul has
/// no such limit. Agents send dozens of services and checks at most.
const PARTS_MAX: usize = 1_024;

impl Endpoint {
    /// Returns the validated registration to propose, see [`check`].
    pub(super) async fn check_registration(
        &self,
        namespace: &str,
        asked: &Registration,
    ) -> Result<RegisterV1, RpcError> {
        let consensus = &self.parts.consensus;
        if let Ok(checked) = check(asked, &consensus.state(), namespace) {
            return Ok(checked);
        }
        // A new leader may not have applied all log entries yet. Wait until it has, then check the
        // request again.
        consensus.confirm_lease().await?;
        check(asked, &consensus.state(), namespace)
    }

    /// Refuses a client's registration if a text is too large, or is new and has a forbidden character.
    ///
    /// Not for the writes of agents. An agent applies these rules when something is registered on it,
    /// and must be able to report the health of whatever it has already stored.
    pub(super) async fn check_texts(
        &self,
        namespace: &str,
        asked: &Registration,
    ) -> Result<(), RpcError> {
        check_sizes(asked).map_err(rejected)?;

        let consensus = &self.parts.consensus;
        if check_characters(asked, &consensus.state(), namespace).is_ok() {
            return Ok(());
        }
        // A new leader may not have applied the entry that has stored the text.
        consensus.confirm_lease().await?;
        check_characters(asked, &consensus.state(), namespace).map_err(rejected)
    }

    /// Waits while the catalog still lists the node's name for another machine that seems to be
    /// alive. Only waits if gossip has a live member with the name and id of the new node.
    ///
    /// The agent of a replacement machine registers itself immediately. The leader's tasks may not
    /// have noticed the change in gossip yet. If the registration were rejected, the agent would
    /// only retry much later.
    pub(super) async fn await_name(&self, namespace: &str, asked: &Registration) {
        let node = &asked.node;
        let is_free = |state: &State| {
            let held = state.node(namespace, &node.name).is_some_and(|held| held.id != node.id);
            let health = || state.check(namespace, &node.name, SERF_HEALTH);
            !held || health().is_none_or(|check| check.status == Status::Critical)
        };
        if asked.skip_node_update || is_free(&self.parts.consensus.state()) || !self.is_member(node)
        {
            return;
        }
        if !self.await_catalog(namespace, &node.name, is_free).await {
            tracing::debug!(node = %node.name,
                "the catalog still lists another node id under the name of a new node; the \
                 registration of the new node may be rejected");
        }
    }

    /// Whether gossip has a live member with the name and id of this node.
    fn is_member(&self, node: &NodeV1) -> bool {
        let members = self.parts.gossip.members();
        members.alive().any(|member| {
            Some(member.id) == node.id && member.name.eq_ignore_ascii_case(&node.name)
        })
    }
}

/// Returns the validated registration to propose, with all defaults filled in.
pub(super) fn check(
    asked: &Registration,
    state: &State,
    namespace: &str,
) -> Result<RegisterV1, RpcError> {
    let node = &asked.node;
    if node.name.is_empty() {
        return Err(rejected("Must provide node"));
    }
    if node.address.is_empty() && !asked.skip_node_update {
        return Err(rejected("Must provide address if SkipNodeUpdate is not set"));
    }
    if asked.services.len() > PARTS_MAX || asked.checks.len() > PARTS_MAX {
        return Err(rejected(format!("more than {PARTS_MAX} services or checks at once")));
    }
    let mut services = Vec::with_capacity(asked.services.len());
    for service in &asked.services {
        let mut service = service.clone();
        complete_service(&mut service, &node.name)?;
        if let Some(fault) = service_meta_fault(&service) {
            return Err(rejected(format!("failed inserting service: {fault}")));
        }
        services.push(service);
    }
    let mut checks = Vec::with_capacity(asked.checks.len());
    for check in &asked.checks {
        let check = check_check(check, &node.name)?;
        let known = check.service_id.is_empty()
            || services.iter().any(|service| service.id.eq_ignore_ascii_case(&check.service_id))
            || state.service(namespace, &node.name, &check.service_id).is_some();
        if !known {
            return Err(rejected(format!(
                "Unknown service ID '{}' for check ID '{}'",
                check.service_id, check.id
            )));
        }
        checks.push(check);
    }
    let node = node.clone();
    Ok(RegisterV1 { node, skip_node_update: asked.skip_node_update, services, checks })
}

fn check_sizes(asked: &Registration) -> Result<(), String> {
    sizes::check_node(&asked.node)?;
    asked.services.iter().try_for_each(sizes::check_service)?;
    asked.checks.iter().try_for_each(sizes::check_health_check)
}

fn check_characters(asked: &Registration, state: &State, namespace: &str) -> Result<(), String> {
    let node = &asked.node.name;
    characters::check_node(&asked.node, state.node(namespace, node).as_deref())?;

    for service in &asked.services {
        characters::check_service(service, state.service(namespace, node, &service.id).as_deref())?;
    }
    asked.checks.iter().try_for_each(|check| {
        characters::check_health_check(check, state.check(namespace, node, &check.id).as_deref())
    })
}

/// Returns whether a registration only changes the status and output of checks that the catalog has. A
/// check that fails at least as badly as before may have another definition too.
///
/// An agent needs only the permission for its node to write this, so that it can report the health of a
/// service whose token no longer exists. That permission also allows it to remove these checks.
pub(super) fn only_reports_health(asked: &Registration, state: &State, namespace: &str) -> bool {
    let is_report = |check: &CheckV1| {
        state.check(namespace, &asked.node.name, &check.id).is_some_and(|known| {
            let is_failure = check.status != Status::Passing && check.status >= known.status;
            check.service_id == known.service_id && (is_failure || is_defined_alike(check, &known))
        })
    };
    asked.skip_node_update
        && asked.services.is_empty()
        && !asked.checks.is_empty()
        && asked.checks.iter().all(is_report)
}

fn is_defined_alike(one: &CheckV1, other: &CheckV1) -> bool {
    one.name == other.name
        && one.notes == other.notes
        && one.kind == other.kind
        && one.interval == other.interval
        && one.timeout == other.timeout
        && one.exposed_port == other.exposed_port
        && one.definition_json == other.definition_json
}

/// Validates an instance of a service, and fills in defaults.
pub(super) fn complete_service(service: &mut ServiceV1, node: &Name) -> Result<(), RpcError> {
    service.node = node.clone();
    if service.name.is_empty() {
        let text = "Must provide service name (Service.Service) when service ID is provided";
        return Err(rejected(text));
    }
    if service.id.is_empty() {
        service.id = service.name.clone();
    }
    if unspecified(&service.address) {
        return Err(rejected("Invalid service address"));
    }
    if &*service.kind == "connect-proxy" && service.port == 0 && service.socket_path.is_empty() {
        return Err(rejected("Port or SocketPath must be set for a connect-proxy"));
    }
    // As in Consul, a passing instance without a weight gets weight 1, because Go clients send
    // zeros for missing weights.
    if service.weights.passing == 0 {
        service.weights = WeightsV1::default();
    }
    Ok(())
}

/// Returns Consul's error text if the metadata of a service is invalid.
pub(super) fn service_meta_fault(service: &ServiceV1) -> Option<String> {
    let fault = metadata::validate_service(service.meta.as_ref()?, &service.kind).err()?;
    let (node, id) = (&service.node, &service.id);
    Some(format!("Invalid Service Meta for node {node} and serviceID {id}: {fault}"))
}

fn check_check(asked: &CheckV1, node: &Name) -> Result<CheckV1, RpcError> {
    let mut check = asked.clone();
    if check.id.is_empty() {
        check.id = check.name.clone();
    }
    if check.node.is_empty() {
        check.node = node.clone();
    }
    if !check.node.eq_ignore_ascii_case(node) {
        return Err(rejected(format!(
            "Node '{}' for check '{}' doesn't match register request node '{node}'",
            check.node, check.id
        )));
    }
    Ok(check)
}

fn unspecified(address: &str) -> bool {
    without_brackets(address).parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
}

#[cfg(test)]
mod tests {
    use model::LogIndex;
    use model::command::Command;

    use super::*;
    use crate::endpoint::fake::{envelope, rows};

    fn asked() -> Registration {
        Registration {
            node: rows::node("n1", 1),
            skip_node_update: false,
            services: vec![rows::service("n1", "web", "web")],
            checks: vec![rows::check("n1", "alive", "")],
        }
    }

    fn refusal(asked: &Registration) -> Option<String> {
        check(asked, &State::default(), "default").err().map(|error| error.to_string())
    }

    #[test]
    fn report_of_health_may_improve_a_status_but_not_together_with_its_definition() {
        let failing = CheckV1 { status: Status::Critical, ..rows::check("n1", "alive", "web") };
        let known = Registration { checks: vec![failing.clone()], ..asked() };
        let mut state = State::default();
        let command = Command::RegisterV1(check(&known, &state, "default").expect("valid"));
        state::apply(&mut state, &[(LogIndex(1), envelope(command))]);

        let passing = CheckV1 { status: Status::Passing, output: "fine".into(), ..failing.clone() };
        for (reported, is_report) in [
            (passing.clone(), true),
            (CheckV1 { notes: "new".into(), ..failing }, true),
            (CheckV1 { notes: "new".into(), ..passing.clone() }, false),
            (CheckV1 { service_id: "".into(), ..passing.clone() }, false),
            (CheckV1 { id: "other".into(), ..passing }, false),
        ] {
            let checks = vec![reported];
            let report =
                Registration { skip_node_update: true, services: vec![], checks, ..asked() };
            assert_eq!(only_reports_health(&report, &state, "default"), is_report, "{report:?}");
        }
    }

    #[test]
    fn stored_texts_with_forbidden_characters_can_be_registered_again() {
        let mut old = asked();
        old.node.address = "a b".into();
        old.services[0].id = "web\r".into();
        old.checks[0].id = "alive\r".into();
        let mut state = State::default();
        assert!(check_characters(&old, &state, "default").is_err());

        let command = Command::RegisterV1(check(&old, &state, "default").expect("valid"));
        state::apply(&mut state, &[(LogIndex(1), envelope(command))]);
        assert_eq!(check_characters(&old, &state, "default"), Ok(()));
    }

    type Spoil = fn(&mut Registration);

    #[test]
    fn invalid_registrations_are_refused_with_consuls_text() {
        let cases: &[(Spoil, Option<&str>)] = &[
            (|_| {}, None),
            (|r| r.node.name = "".into(), Some("Must provide node")),
            (
                |r| r.node.address = "".into(),
                Some("Must provide address if SkipNodeUpdate is not set"),
            ),
            (
                |r| {
                    r.node.address = "".into();
                    r.skip_node_update = true;
                },
                None,
            ),
            (
                |r| r.services[0].name = "".into(),
                Some("Must provide service name (Service.Service) when service ID is provided"),
            ),
            (|r| r.services[0].address = "0.0.0.0".into(), Some("Invalid service address")),
            (|r| r.services[0].address = "[::]".into(), Some("Invalid service address")),
            (
                |r| {
                    r.services[0].kind = "connect-proxy".into();
                    r.services[0].port = 0;
                },
                Some("Port or SocketPath must be set for a connect-proxy"),
            ),
            (|r| r.checks[0].node = "N1".into(), None),
            (|r| r.checks[0].node = "".into(), None),
            (
                |r| r.checks[0].node = "n2".into(),
                Some("Node 'n2' for check 'alive' doesn't match register request node 'n1'"),
            ),
            (|r| r.checks[0].service_id = "web".into(), None),
            (
                |r| r.checks[0].service_id = "db".into(),
                Some("Unknown service ID 'db' for check ID 'alive'"),
            ),
            (
                |r| r.services[0].meta = Some([("consul-x".into(), "1".into())].into()),
                Some(
                    "failed inserting service: Invalid Service Meta for node n1 and serviceID web: \
                     Couldn't load metadata pair ('consul-x', '1'): Key prefix 'consul-' is \
                     reserved for internal use",
                ),
            ),
        ];
        for (number, (spoil, text)) in cases.iter().enumerate() {
            let mut asked = asked();
            spoil(&mut asked);
            assert_eq!(refusal(&asked).as_deref(), *text, "case {number}");
        }
    }

    #[test]
    fn defaults_are_filled_in() {
        let mut asked = asked();
        asked.services[0].id = "".into();
        asked.services[0].weights = WeightsV1 { passing: 0, warning: 2 };
        asked.checks[0].name = "By Name".into();
        asked.checks[0].id = "".into();
        let checked = check(&asked, &State::default(), "default").expect("valid");
        assert_eq!(&*checked.services[0].id, "web");
        assert_eq!(checked.services[0].weights, WeightsV1::default());
        assert_eq!(&*checked.checks[0].id, "By Name");
    }
}
