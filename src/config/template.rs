//! Expands templates of go-sockaddr to addresses of this machine. An example of a template is
//! `{{ GetPrivateInterfaces | include "network" "10.0.0.0/8" | attr "address" }}`.
//!
//! Supports pipelines of all go-sockaddr functions that are useful in settings. Does not support
//! the other actions of Go's text/template (`with`, `range`, variables).

use std::cmp::Ordering;
use std::net::IpAddr;

use model::text::network::Network;
use model::text::regexp;

use super::interface::{Interface, flag};

/// Maximum memory for a compiled regular expression, in bytes.
const REGEX_BYTES_MAX: usize = 1 << 20;

/// Maximum length of a template, in bytes.
const LENGTH_MAX: usize = 4_096;

/// Replaces each `{{ … }}` with its result for these interfaces.
pub(super) fn expand(text: &str, interfaces: &[Interface]) -> Result<String, String> {
    if !text.contains("{{") {
        return Ok(text.to_owned());
    }
    if text.len() > LENGTH_MAX {
        return Err(format!("a template may have at most {LENGTH_MAX} bytes"));
    }
    let mut out = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once("{{") {
        let Some((action, after)) = after.split_once("}}") else {
            return Err(format!("\"{text}\" has {{{{ without }}}}"));
        };
        // `{{-` and `-}}` remove the whitespace next to them.
        let (action, trim_before) = match action.strip_prefix("- ") {
            Some(action) => (action, true),
            None => (action, false),
        };
        let (action, trim_after) = match action.strip_suffix(" -") {
            Some(action) => (action, true),
            None => (action, false),
        };
        out.push_str(if trim_before { before.trim_end() } else { before });
        let fail = |why: String| format!("{{{{{action}}}}}: {why}");
        out.push_str(&evaluate(action, interfaces).map_err(fail)?);
        rest = if trim_after { after.trim_start() } else { after };
    }
    out.push_str(rest);
    Ok(out)
}

/// Value that one function of a pipeline passes to the next.
#[derive(Debug, Clone)]
enum Value {
    Text(String),
    List(Vec<Interface>),
}

fn evaluate(action: &str, all: &[Interface]) -> Result<String, String> {
    let mut piped = None;
    for command in commands(action)? {
        let Some((name, arguments)) = command.split_first() else {
            return Err("there is no function".to_owned());
        };
        let arguments = arguments.iter().cloned().map(Value::Text);
        let arguments: Vec<Value> = arguments.chain(piped.take()).collect();
        piped = Some(call(name, &arguments, all)?);
    }
    match piped {
        Some(Value::Text(text)) => Ok(text),
        Some(Value::List(_)) => {
            Err("the result is a list of interfaces, not text: end it with | attr \"address\""
                .to_owned())
        }
        None => Err("there is no function".to_owned()),
    }
}

/// Splits an action into commands. Each has a function name and its arguments, without quotes.
fn commands(action: &str) -> Result<Vec<Vec<String>>, String> {
    let mut commands = vec![Vec::new()];
    let mut rest = action.trim_start();
    while let Some(first) = rest.chars().next() {
        let word;
        (word, rest) = match first {
            '|' => {
                commands.push(Vec::new());
                rest = rest[1..].trim_start();
                continue;
            }
            '"' | '`' => {
                let (word, rest) =
                    rest[1..].split_once(first).ok_or("a string has no closing quote")?;
                if word.contains('\\') && first == '"' {
                    return Err("a string with \\ must be between ` and `".to_owned());
                }
                (word, rest)
            }
            _ => rest.split_at(rest.find([' ', '\t', '\n', '|', '"', '`']).unwrap_or(rest.len())),
        };
        if let Some(command) = commands.last_mut() {
            command.push(word.to_owned());
        }
        rest = rest.trim_start();
    }
    Ok(commands)
}

fn call(name: &str, arguments: &[Value], all: &[Interface]) -> Result<Value, String> {
    use Value::{List, Text};
    let address =
        |list: Vec<Interface>| list.first().map_or(String::new(), |one| one.ip.to_string());
    let addresses = |list: Vec<Interface>| join(&list, "address", " ");
    Ok(match (name, arguments) {
        ("GetAllInterfaces", []) => List(all.to_vec()),
        ("GetDefaultInterfaces", []) => List(only(all, |one| one.default)),
        ("GetPrivateInterfaces", []) => List(usable(all, true)),
        ("GetPublicInterfaces", []) => List(usable(all, false)),
        ("GetPrivateIP", []) => Text(address(usable(all, true))),
        ("GetPublicIP", []) => Text(address(usable(all, false))),
        ("GetPrivateIPs", []) => Text(addresses(usable(all, true))?),
        ("GetPublicIPs", []) => Text(addresses(usable(all, false))?),
        ("GetInterfaceIP", [Text(name)]) => Text(address(of_interface(all, name)?)),
        ("GetInterfaceIPs", [Text(name)]) => Text(addresses(of_interface(all, name)?)?),
        ("include", [Text(by), Text(wanted), List(list)]) => List(select(list, by, wanted, true)?),
        ("exclude", [Text(by), Text(wanted), List(list)]) => List(select(list, by, wanted, false)?),
        ("sort", [Text(by), List(list)]) => List(sort(list, by)?),
        ("unique", [Text(by), List(list)]) => {
            let mut list = list.clone();
            attribute_of_all(&list, by)?;
            list.dedup_by_key(|one| attribute(one, by));
            List(list)
        }
        ("limit", [Text(count), List(list)]) => {
            let count = count.parse().map_err(|_| format!("limit {count:?} is not a number"))?;
            List(list.iter().take(count).cloned().collect())
        }
        ("offset", [Text(count), List(list)]) => {
            let count: isize =
                count.parse().map_err(|_| format!("offset {count:?} is not a number"))?;
            let from_end = list.len().saturating_sub(count.unsigned_abs());
            let from = if count < 0 { from_end } else { count.unsigned_abs() };
            List(list.iter().skip(from).cloned().collect())
        }
        ("attr" | "Attr", [Text(what), List(list)]) => {
            attribute_of_all(list, what)?;
            Text(list.first().and_then(|one| attribute(one, what)).unwrap_or_default())
        }
        ("join", [Text(what), Text(between), List(list)]) => Text(join(list, what, between)?),
        ("math", [Text(what), Text(value), List(list)]) => {
            let moved = list.iter().map(|one| math(one, what, value));
            List(moved.collect::<Result<_, _>>()?)
        }
        _ => {
            return Err(format!(
                "{name} is not a go-sockaddr function with these arguments; Go's other template \
                 actions are not supported"
            ));
        }
    })
}

fn only(list: &[Interface], wanted: impl Fn(&Interface) -> bool) -> Vec<Interface> {
    list.iter().filter(|one| wanted(one)).cloned().collect()
}

/// Returns the private or public addresses at which other machines can reach this one. The address
/// that most likely works comes first.
fn usable(all: &[Interface], private: bool) -> Vec<Interface> {
    let mut found = only(all, |one| {
        one.is_forwardable() && one.is_up() && one.is_in_rfc(6890) == Some(private)
    });
    found.sort_by(|a, b| by_default(a, b).then(by_type(a, b)).then(by_size(a, b)));
    found
}

fn of_interface(all: &[Interface], name: &str) -> Result<Vec<Interface>, String> {
    let mut found = select(all, "name", name, true)?;
    found.retain(Interface::is_forwardable);
    found.sort_by(|a, b| by_type(a, b).then(by_size(a, b)));
    Ok(found)
}

fn by_default(a: &Interface, b: &Interface) -> Ordering {
    b.default.cmp(&a.default)
}

fn by_type(a: &Interface, b: &Interface) -> Ordering {
    a.ip.is_ipv6().cmp(&b.ip.is_ipv6())
}

/// Orders interfaces by the size of their network, the largest first. An IPv4 and an IPv6 network
/// compare as equal.
fn by_size(a: &Interface, b: &Interface) -> Ordering {
    if a.ip.is_ipv4() == b.ip.is_ipv4() { a.bits.cmp(&b.bits) } else { Ordering::Equal }
}

fn sort(list: &[Interface], keys: &str) -> Result<Vec<Interface>, String> {
    let mut list = list.to_vec();
    // Sort by the last key first, because each sort keeps the order of equal elements.
    for key in keys.split(',').map(str::trim).rev() {
        let (name, down) = match key.strip_prefix('-') {
            Some(name) => (name, true),
            None => (key.strip_prefix('+').unwrap_or(key), false),
        };
        let compare: fn(&Interface, &Interface) -> Ordering = match name {
            "address" => |a, b| a.ip.cmp(&b.ip),
            "default" => by_default,
            "name" => |a, b| a.name.cmp(&b.name),
            "private" => |a, b| b.is_in_rfc(6890).cmp(&a.is_in_rfc(6890)),
            "size" => by_size,
            "type" => by_type,
            _ => return Err(format!("cannot sort by {name:?}")),
        };
        list.sort_by(|a, b| if down { compare(b, a) } else { compare(a, b) });
    }
    Ok(list)
}

fn select(
    list: &[Interface],
    by: &str,
    wanted: &str,
    included: bool,
) -> Result<Vec<Interface>, String> {
    let mut kept = Vec::new();
    for one in list {
        if matches(one, by, wanted)? == included {
            kept.push(one.clone());
        }
    }
    Ok(kept)
}

fn matches(one: &Interface, by: &str, wanted: &str) -> Result<bool, String> {
    let regex = || regexp::compile(wanted, REGEX_BYTES_MAX);
    let mut any = false;
    match by.to_ascii_lowercase().as_str() {
        "address" => return Ok(regex()?.is_match(&one.ip.to_string())),
        "name" => return Ok(regex()?.is_match(&one.name)),
        "network" => {
            for network in wanted.split('|') {
                let network: Network =
                    network.trim().parse().map_err(|error| format!("{error}"))?;
                any |= network.contains(one.ip);
            }
        }
        "rfc" | "rfcs" => {
            for rfc in wanted.split('|') {
                let known = rfc.trim().parse().ok().and_then(|rfc| one.is_in_rfc(rfc));
                any |= known.ok_or_else(|| format!("RFC {rfc:?} names no special addresses"))?;
            }
        }
        "size" => {
            let bits = wanted.strip_prefix('/').unwrap_or(wanted);
            any = bits.parse() == Ok(one.bits);
        }
        "type" => {
            for kind in wanted.split('|') {
                any |= match kind.trim().to_ascii_lowercase().as_str() {
                    "ip" => true,
                    "ipv4" => one.ip.is_ipv4(),
                    "ipv6" => one.ip.is_ipv6(),
                    "unix" => false,
                    _ => return Err(format!("there is no type {kind:?}")),
                };
            }
        }
        // If there are several flags, all must be set.
        "flag" | "flags" => {
            any = true;
            for name in wanted.split('|') {
                any &= has_flag(one, name.trim())?;
            }
        }
        // The address of an interface has no port, which go-sockaddr shows as 0.
        "port" => return Ok(regex()?.is_match("0")),
        _ => return Err(format!("cannot choose by {by:?}")),
    }
    Ok(any)
}

fn has_flag(one: &Interface, name: &str) -> Result<bool, String> {
    let link_local = match one.ip {
        IpAddr::V4(ip) => ip.is_link_local(),
        IpAddr::V6(ip) => ip.is_unicast_link_local(),
    };
    let unicast = !one.ip.is_multicast() && !one.ip.is_unspecified() && !one.ip.is_loopback();
    Ok(match name.to_ascii_lowercase().as_str() {
        "up" => one.is_up(),
        "down" => !one.is_up(),
        "forwardable" => one.is_forwardable(),
        "broadcast" => one.flags & flag::BROADCAST != 0,
        "loopback" => one.flags & flag::LOOPBACK != 0 || one.ip.is_loopback(),
        "point-to-point" => one.flags & flag::POINT_TO_POINT != 0,
        "multicast" => one.flags & flag::MULTICAST != 0,
        "global unicast" => unicast && !link_local,
        "link-local unicast" => link_local,
        "unspecified" => one.ip.is_unspecified(),
        _ => return Err(format!("there is no flag {name:?}")),
    })
}

/// Returns an address as a number, with its width in bits.
fn number(ip: IpAddr) -> (u128, u32) {
    match ip {
        IpAddr::V4(ip) => (u32::from(ip).into(), 32),
        IpAddr::V6(ip) => (ip.into(), 128),
    }
}

/// Converts the lowest `width` bits of a number to an address.
fn address(number: u128, width: u32) -> IpAddr {
    if width == 32 { IpAddr::V4((number as u32).into()) } else { IpAddr::V6(number.into()) }
}

/// Returns the first and last address of the interface's network as numbers, with their width in
/// bits.
fn range(one: &Interface) -> (u128, u128, u32) {
    let (ip, width) = number(one.ip);
    let hosts = 1_u128.checked_shl(width - u32::from(one.bits).min(width)).unwrap_or(0);
    let mask = hosts.wrapping_sub(1);
    (ip & !mask, ip | mask, width)
}

fn attribute(one: &Interface, what: &str) -> Option<String> {
    let (first, last, width) = range(one);
    let single = first == last;
    Some(match what.to_ascii_lowercase().as_str() {
        "address" | "host" => one.ip.to_string(),
        "name" => one.name.clone(),
        "type" => if one.ip.is_ipv4() { "IPv4" } else { "IPv6" }.to_owned(),
        "mask_bits" => one.bits.to_string(),
        "netmask" => address(!(first ^ last), width).to_string(),
        "network" => address(first, width).to_string(),
        "broadcast" => address(last, width).to_string(),
        "first_usable" => address(if single { first } else { first + 1 }, width).to_string(),
        "last_usable" => address(if single { last } else { last - 1 }, width).to_string(),
        "size" => (last - first).saturating_add(1).to_string(),
        "string" => format!("{}/{}", one.ip, one.bits),
        _ => return None,
    })
}

/// Fails if the interfaces have no attribute with this name. If the list is empty, any name is
/// accepted.
fn attribute_of_all(list: &[Interface], what: &str) -> Result<(), String> {
    match list.first() {
        Some(one) if attribute(one, what).is_none() => {
            Err(format!("there is no attribute {what:?}"))
        }
        _ => Ok(()),
    }
}

fn join(list: &[Interface], what: &str, between: &str) -> Result<String, String> {
    attribute_of_all(list, what)?;
    let texts: Vec<String> = list.iter().filter_map(|one| attribute(one, what)).collect();
    Ok(texts.join(between))
}

fn math(one: &Interface, what: &str, value: &str) -> Result<Interface, String> {
    let fail = || format!("math {what:?} does not take {value:?}");
    let (ip, width) = number(one.ip);
    let (first, last, _) = range(one);
    if what == "mask" {
        let bits: u8 = value.parse().map_err(|_| fail())?;
        if u32::from(bits) > width {
            return Err(fail());
        }
        let (first, ..) = range(&Interface { bits, ..one.clone() });
        return Ok(Interface {
            ip: address(first, width),
            bits: bits.min(one.bits),
            ..one.clone()
        });
    }
    let (sign, digits) = value.split_at_checked(1).ok_or_else(fail)?;
    let step: u128 = digits.parse().map_err(|_| fail())?;
    let moved = match (what, sign) {
        ("address", "+") => ip.wrapping_add(step),
        ("address", "-") => ip.wrapping_sub(step),
        // Count from the start of the network, and wrap around at its end: -1 is the last address
        // of the network.
        ("network", "+") => first | (step & (first ^ last)),
        ("network", "-") => first | (0_u128.wrapping_sub(step) & (first ^ last)),
        _ => return Err(fail()),
    };
    Ok(Interface { ip: address(moved, width), ..one.clone() })
}

#[cfg(test)]
mod tests;
