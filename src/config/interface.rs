//! Lists the addresses of this machine.

pub(super) use template::InterfaceAddress;

/// Returns the addresses of this machine.
pub(crate) fn interfaces() -> Result<Vec<InterfaceAddress>, String> {
    let found = if_addrs::get_if_addrs()
        .map_err(|error| format!("cannot list this machine's network interfaces: {error}"))?;
    let table = rt::os::InterfaceTable::read();
    Ok(found
        .into_iter()
        .map(|one| {
            let bits = match &one.addr {
                if_addrs::IfAddr::V4(v4) => v4.prefixlen,
                if_addrs::IfAddr::V6(v6) => v6.prefixlen,
            };
            InterfaceAddress {
                ip: one.ip(),
                bits,
                // If the flags cannot be read, assume that the interface is up.
                flags: table.flags(&one.name).unwrap_or(InterfaceAddress::UP),
                default: table.is_default(&one.name),
                name: one.name,
            }
        })
        .collect())
}
