//! Named ports of a service instance: the field `Ports` of Consul 1.22.
//!
//! [`ServiceV1`] has no field for them. So each port is stored as a tagged address without an
//! address, with a tag such as `muster-port:00:default:http` or `muster-port:01::metrics`. The
//! number keeps their order. The row's own port is the default port, so that the clients of other
//! protocols reach the instance.

use crate::id::Name;
use crate::row::{ServiceAddressV1, ServiceV1};
use crate::text::duration::quote;

const TAG_PREFIX: &str = "muster-port:";
const DEFAULT_MARK: &str = "default";
/// Maximum number of ports of an instance. A tag has two digits for the position.
const PORTS_MAX: usize = 100;
/// Maximum length of the name of a port, in bytes.
const NAME_BYTES_MAX: usize = 256;

/// A named port of an instance.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NamedPort<'a> {
    /// Name, unique within the instance.
    pub name: &'a str,
    /// Number of the port.
    pub port: u16,
    /// Whether clients that name no port get this one.
    pub is_default: bool,
}

impl<'a> NamedPort<'a> {
    /// Returns the port that a tagged address stores; `None` for a real address.
    pub(crate) fn decode(tag: &'a str, tagged: &ServiceAddressV1) -> Option<Self> {
        let (_position, rest) = tag.strip_prefix(TAG_PREFIX)?.split_once(':')?;
        let (mark, name) = rest.split_once(':')?;
        Some(Self { name, port: tagged.port, is_default: mark == DEFAULT_MARK })
    }

    fn encode(self, position: usize) -> (Name, ServiceAddressV1) {
        let mark = if self.is_default { DEFAULT_MARK } else { "" };
        let tag = format!("{TAG_PREFIX}{position:02}:{mark}:{}", self.name);
        (tag.into(), ServiceAddressV1 { address: "".into(), port: self.port })
    }
}

impl ServiceV1 {
    /// Returns the named ports, in the order in which they were given.
    pub fn ports(&self) -> impl Iterator<Item = NamedPort<'_>> {
        self.tagged_addresses.iter().filter_map(|(tag, tagged)| NamedPort::decode(tag, tagged))
    }

    /// Returns the tagged addresses that clients see, which are those that store no port.
    pub fn addresses(&self) -> impl Iterator<Item = (&Name, &ServiceAddressV1)> {
        let all = self.tagged_addresses.iter();
        all.filter(|(tag, tagged)| NamedPort::decode(tag, tagged).is_none())
    }
}

/// Checks the ports of a registration, adds them to its tagged addresses, and sets its `port` to
/// the default port. `port` may have that value already, because clients send back what they have
/// read. Changes nothing if `ports` is empty.
pub fn store(
    ports: &[NamedPort<'_>],
    port: &mut u16,
    tagged_addresses: &mut impl Extend<(Name, ServiceAddressV1)>,
) -> Result<(), String> {
    if ports.is_empty() {
        return Ok(());
    }
    let default = checked_default(ports)?;
    if *port != 0 && *port != default {
        return Err(format!("Port is {port}, but the default of Ports is {default}; remove Port"));
    }
    *port = default;
    tagged_addresses.extend(ports.iter().enumerate().map(|(at, named)| named.encode(at)));
    Ok(())
}

/// Returns the number of the default port. Except for the limits, errors are in Consul's words.
fn checked_default(ports: &[NamedPort<'_>]) -> Result<u16, String> {
    if ports.len() > PORTS_MAX {
        return Err(format!("too many ports ({}, limit: {PORTS_MAX})", ports.len()));
    }
    if ports.iter().any(|named| named.name.len() > NAME_BYTES_MAX) {
        return Err(format!("name of a port is too long (limit: {NAME_BYTES_MAX} bytes)"));
    }
    let mut default = None;
    for (at, named) in ports.iter().enumerate() {
        if named.name.trim().is_empty() {
            return Err("Ports.Name cannot be empty".to_owned());
        }
        if named.port == 0 {
            return Err("Ports.Port must be non-zero".to_owned());
        }
        // DNS could not tell names apart that differ only in case.
        if ports.iter().take(at).any(|earlier| earlier.name.eq_ignore_ascii_case(named.name)) {
            return Err(format!("Ports.Name {} has to be unique", quote(named.name)));
        }
        if named.is_default && default.replace(named.port).is_some() {
            return Err("only one port can be marked as default".to_owned());
        }
    }
    default.ok_or_else(|| "one of the Ports must be marked as Default".to_owned())
}

#[cfg(test)]
mod tests {
    use proptest::collection::btree_map;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn stored_ports_come_back_in_their_order(
            given in btree_map("[a-z:é0-9]{1,6}|default", 1..4u16, 1..=PORTS_MAX),
            default in 0..PORTS_MAX,
        ) {
            let default = default % given.len();
            let ports = given.iter().rev().enumerate();
            let ports: Vec<_> = ports
                .map(|(at, (name, &port))| NamedPort { name, port, is_default: at == default })
                .collect();
            let mut row = ServiceV1::default();
            store(&ports, &mut row.port, &mut row.tagged_addresses).expect("valid");
            prop_assert_eq!(row.port, ports[default].port);
            prop_assert_eq!(row.ports().collect::<Vec<_>>(), ports);
            prop_assert_eq!(row.addresses().count(), 0);
        }
    }
}
