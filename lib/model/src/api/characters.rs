//! The characters that new names, ids and addresses must not have. Consul accepts all.
//!
//! Templates copy addresses into the files of load balancers, where these characters would end a
//! word, a string or a block. A text that is stored already always passes, so that its client can
//! repeat its registration. Errors name the field, and are for the client.

use std::sync::Arc;

use crate::instance::InstanceRegistrationV1;
use crate::row::{CheckV1, InstanceKeyV1, NodeV1, ServiceV1};

/// Checks a node. `stored` is the one that it replaces.
pub fn check_node(node: &NodeV1, stored: Option<&NodeV1>) -> Result<(), String> {
    check_name("node name", &node.name, stored.map(|it| &*it.name))?;
    check_address("node address", &node.address, stored.map(|it| &*it.address))?;

    for (tag, address) in node.tagged_addresses.iter().flatten() {
        let old = stored.and_then(|it| it.tagged_addresses.as_ref()?.get(tag));
        check_tagged_address(tag, address, old.map(|it| &**it))?;
    }
    Ok(())
}

/// Checks a service. `stored` is the one that it replaces.
pub fn check_service(service: &ServiceV1, stored: Option<&ServiceV1>) -> Result<(), String> {
    check_name("service name", &service.name, stored.map(|it| &*it.name))?;
    check_name("service ID", &service.id, stored.map(|it| &*it.id))?;
    check_name("service kind", &service.kind, stored.map(|it| &*it.kind))?;
    check_name("socket path", &service.socket_path, stored.map(|it| &*it.socket_path))?;
    check_address("service address", &service.address, stored.map(|it| &*it.address))?;

    for (tag, tagged) in service.tagged_addresses.iter() {
        let old = stored.and_then(|it| it.tagged_addresses.get(&**tag));
        check_tagged_address(tag, &tagged.address, old.map(|it| &*it.address))?;
    }
    Ok(())
}

/// Checks a health check. `stored` is the one that it replaces.
pub fn check_health_check(check: &CheckV1, stored: Option<&CheckV1>) -> Result<(), String> {
    // Default ids contain that of the service, also the one with which a stored service is drained.
    let has_stored_id = stored.is_some_and(|it| it.id == check.id);
    if !has_stored_id {
        check_name("check ID", &check.id.replacen(&*check.service_id, "", 1), None)?;
    }

    check_name("check name", &check.name, stored.map(|it| &*it.name))
}

/// Checks the instances of a protocol adapter. `stored` returns the instance that has a key now.
pub fn check_instances(
    registration: &InstanceRegistrationV1,
    stored: impl Fn(&InstanceKeyV1) -> Option<Arc<ServiceV1>>,
) -> Result<(), String> {
    for new in &registration.instances {
        let check = |old: Option<&ServiceV1>| {
            check_name("service name", &registration.service, old.map(|it| &*it.name))?;
            check_address("instance address", &new.address, old.map(|it| &*it.address))?;
            check_name("instance ID", &new.key.id, old.map(|it| &*it.id))
        };
        // Nearly all instances pass without the lookup.
        check(None).or_else(|_| check(stored(&new.key).as_deref()))?;
    }
    Ok(())
}

/// Fails if a name or an id has a control character, and differs from the stored one.
pub fn check_name(field: &str, name: &str, stored: Option<&str>) -> Result<(), String> {
    match name.chars().find(|c| c.is_control()) {
        Some(found) if stored != Some(name) => Err(refusal(field, found)),
        _ => Ok(()),
    }
}

fn check_address(field: &str, address: &str, stored: Option<&str>) -> Result<(), String> {
    let is_refused = |c: &char| c.is_control() || c.is_whitespace() || "\"'`;{}\\".contains(*c);
    match address.chars().find(is_refused) {
        Some(found) if stored != Some(address) => Err(refusal(field, found)),
        _ => Ok(()),
    }
}

fn check_tagged_address(tag: &str, address: &str, stored: Option<&str>) -> Result<(), String> {
    check_name("tag of an address", tag, stored.map(|_| tag))?;
    check_address("tagged address", address, stored)
}

fn refusal(field: &str, found: char) -> String {
    let advice = if found == '\r' { "; does the script have Windows line ends?" } else { "" };
    format!("{field} must not contain the character {found:?}{advice}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(address: &str) -> ServiceV1 {
        ServiceV1 { address: address.into(), ..ServiceV1::default() }
    }

    #[test]
    fn addresses_may_have_any_usual_spelling() {
        for address in
            ["", "10.0.0.5", "[2001:db8::8]", "fe80::1%eth0", "db_1.example.", "unix:///a", "商店"]
        {
            assert_eq!(check_service(&at(address), None), Ok(()), "{address}");
        }
    }

    #[test]
    fn addresses_cannot_end_a_word_or_a_block() {
        for refused in " \t\n\0\u{85}\u{a0}\u{3000}\"'`;{}\\".chars() {
            let text = format!("service address must not contain the character {refused:?}");
            assert_eq!(check_service(&at(&format!("a{refused}b")), None), Err(text));
        }
    }

    #[test]
    fn only_the_stored_text_itself_passes() {
        let stored = ServiceV1 { id: "web\r".into(), ..at("a b") };
        let other_port = ServiceV1 { port: 81, ..stored.clone() };
        assert_eq!(check_service(&other_port, Some(&stored)), Ok(()));

        let moved = ServiceV1 { address: "a c".into(), ..stored.clone() };
        assert!(check_service(&moved, Some(&stored)).is_err());
    }

    #[test]
    fn id_of_a_check_may_contain_that_of_its_service() {
        let check = |id: &str| {
            let row = CheckV1 { id: id.into(), service_id: "web\r".into(), ..CheckV1::default() };
            check_health_check(&row, None)
        };
        assert_eq!(check("_service_maintenance:web\r"), Ok(()));
        assert!(check("service:web\r\n").is_err());
    }
}
