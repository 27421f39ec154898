//! Takes services out of use while the machine lacks the address with which they are registered. Another
//! machine may have it by now, and would even pass their checks.
//!
//! Such a service has a maintenance check of its own, which names the address. The check is stored, so it
//! outlasts a move and a restart of the agent.

use std::net::IpAddr;

use model::Name;
use model::row::{SERVICE_MAINTENANCE, ServiceV1};
use model::text::network::ip_address;

use super::state::LocalState;
use super::{DefinitionSource, LocalRegistry};
use crate::definition::maintenance_check;

/// What is known about the addresses of the machine.
#[derive(Debug, Clone, Copy)]
pub struct MachineAddresses<'a> {
    /// Those that it has now.
    pub present: &'a [IpAddr],
    /// Those that it has lost while this process ran.
    pub lost: &'a [IpAddr],
}

impl LocalRegistry {
    /// Takes the services at lost addresses out of use, and returns the others into use. Returns the ids
    /// and addresses of the former.
    pub(crate) fn follow_addresses(&self, machine: MachineAddresses<'_>) -> Vec<(Name, IpAddr)> {
        let now = self.clock().now();
        let mut stranded = Vec::new();

        let changed = self.change(|state| {
            let services: Vec<_> = state.services.values().map(|it| it.row.clone()).collect();
            let mut edits = Vec::new();

            for service in services {
                let id = check_id(&service);
                let Some(address) = state.lost_address(&service, machine) else {
                    edits.extend(state.remove_check(&id).unwrap_or_default());
                    continue;
                };
                stranded.push((Name::clone(&service.id), address));
                if !state.is_marked(&service, address) {
                    let check = maintenance_check(&id, Some(&service.id), &reason(address));
                    // A namespace at its limit of checks must not keep the other edits from the disk.
                    edits.extend(
                        state.add_check(check, DefinitionSource::Api, now).unwrap_or_default(),
                    );
                }
            }
            Ok(edits)
        });
        changed.map_or(Vec::new(), |_| stranded)
    }
}

impl LocalState {
    fn lost_address(&self, service: &ServiceV1, machine: MachineAddresses<'_>) -> Option<IpAddr> {
        let address = ip_address(&service.address)?.to_canonical();
        let was_lost = machine.lost.contains(&address) || self.is_marked(service, address);
        (was_lost && !machine.present.contains(&address)).then_some(address)
    }

    fn is_marked(&self, service: &ServiceV1, address: IpAddr) -> bool {
        let check = self.checks.get(check_id(service).as_str());
        check.is_some_and(|check| *check.row.notes == reason(address))
    }
}

/// Differs from the id of an operator's maintenance, so that neither ends the other.
fn check_id(service: &ServiceV1) -> String {
    format!("{SERVICE_MAINTENANCE}{}:lost-address", service.id)
}

fn reason(address: IpAddr) -> String {
    format!("The machine no longer has the address {address}.")
}
