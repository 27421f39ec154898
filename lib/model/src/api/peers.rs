//! Parses `peers.json`, the file with which an operator replaces the Raft configuration.

use std::collections::BTreeSet;
use std::net::SocketAddr;

use serde_json::Value;

use super::input::{self, ObjectReader};
use crate::NodeId;
use crate::text::encoding::decode;

/// A server in the file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeersFileEntry {
    /// Id of the server. `None` in the old format, which is a list of addresses.
    pub id: Option<NodeId>,
    /// Address of the server's RPC listener.
    pub address: SocketAddr,
    /// Whether the server is a non-voter.
    pub non_voter: bool,
}

/// Returns the addresses of `host:port`, or why there are none.
pub type HostResolver<'a> = &'a dyn Fn(&str) -> Result<Vec<SocketAddr>, String>;

/// Parses the file: `[{"id": "…", "address": "host:port", "non_voter": false}, …]`, or the old
/// format `["host:port", …]`. The error describes what is wrong.
pub fn parse(text: &[u8], resolve: HostResolver<'_>) -> Result<Vec<PeersFileEntry>, String> {
    let text = decode(text)?;
    let value =
        input::first_value(text.as_bytes()).map_err(|error| format!("it is not JSON: {error}"))?;
    let Value::Array(items) = value else { return Err("it is not a list of servers".to_owned()) };
    let peers = items
        .iter()
        .map(|item| peer(item, resolve))
        .collect::<Result<Vec<PeersFileEntry>, String>>()?;
    if peers.iter().all(|peer| peer.non_voter) {
        return Err("it names no server that votes".to_owned());
    }
    let (mut ids, mut addresses) = (BTreeSet::new(), BTreeSet::new());
    for peer in &peers {
        if !addresses.insert(peer.address) || peer.id.is_some_and(|id| !ids.insert(id)) {
            return Err(format!("it names {} twice", peer.address));
        }
    }
    Ok(peers)
}

fn peer(item: &Value, resolve: HostResolver<'_>) -> Result<PeersFileEntry, String> {
    if let Value::String(text) = item {
        return Ok(PeersFileEntry { id: None, address: address(text, resolve)?, non_voter: false });
    }
    let read = || {
        let mut fields = ObjectReader::new(item, "peer")?;
        let found =
            (fields.text(&["id"])?, fields.text(&["address"])?, fields.bool(&["non_voter"])?);
        fields.finish()?;
        Ok(found)
    };
    let (id, at, non_voter) = read().map_err(|error: input::InputError| error.to_string())?;
    let id = id.parse().map_err(|error| format!("id \"{id}\" is {error}"))?;
    Ok(PeersFileEntry { id: Some(id), address: address(at, resolve)?, non_voter })
}

/// Returns the one address that a text stands for. As in Consul, IPv4 takes precedence.
fn address(text: &str, resolve: HostResolver<'_>) -> Result<SocketAddr, String> {
    if let Ok(address) = text.parse() {
        return Ok(address);
    }
    if text.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_err()) {
        return Err(format!("address \"{text}\" is not of the form host:port"));
    }

    let found = resolve(text).map_err(|cause| format!("cannot resolve \"{text}\": {cause}"))?;
    let has_ipv4 = found.iter().any(SocketAddr::is_ipv4);
    let found: BTreeSet<_> = found.into_iter().filter(|it| it.is_ipv4() == has_ipv4).collect();
    match found.first() {
        Some(address) if found.len() == 1 => Ok(*address),
        _ => Err(format!("\"{text}\" has the addresses {found:?}; write the one of the server")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: &str = "40e4a748-2192-161a-0510-9bf59fe950b5";

    fn parse(text: &[u8]) -> Result<Vec<PeersFileEntry>, String> {
        super::parse(text, &|name| {
            let addresses = match name {
                "one:8300" => ["[::7]:8300", "10.0.0.7:8300"],
                "two:8300" => ["10.0.0.7:8300", "10.0.0.8:8300"],
                _ => return Err("no such host".to_owned()),
            };
            Ok(addresses.map(|address| address.parse().expect("an address")).into())
        })
    }

    #[test]
    fn host_name_stands_for_its_ipv4_address() {
        let peers = parse(br#"["one:8300"]"#).expect("resolved");
        assert_eq!(peers[0].address, SocketAddr::from(([10, 0, 0, 7], 8300)));
    }

    #[test]
    fn both_forms_are_read() {
        let text = format!(
            r#"[{{"id": "{ID}", "address": "10.0.0.1:8300", "non_voter": false}},
                {{"id": "50e4a748-2192-161a-0510-9bf59fe950b5", "address": "[::1]:8300",
                  "non_voter": true}}]"#
        );
        let peers = parse(text.as_bytes()).expect("the new form");
        assert_eq!(peers[0].id, ID.parse().ok());
        assert_eq!(peers[0].address, SocketAddr::from(([10, 0, 0, 1], 8300)));
        assert_eq!((peers[0].non_voter, peers[1].non_voter), (false, true));
        let peers = parse(br#"["10.0.0.1:8300", "10.0.0.2:8300"]"#).expect("the old form");
        assert_eq!((peers.len(), peers[1].id), (2, None));
        let saved_by_windows: Vec<u8> =
            "\u{feff}[\"10.0.0.1:8300\"]".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parse(&saved_by_windows).expect("UTF-16").len(), 1);
    }

    #[test]
    fn mistakes_are_named() {
        let object = |fields: &str| format!(r#"[{{"id": "{ID}", {fields}}}]"#);
        for (text, said) in [
            (String::new(), "not JSON"),
            ("{".to_owned(), "not JSON"),
            ("{}".to_owned(), "not a list"),
            ("[]".to_owned(), "no server that votes"),
            (r#"["10.0.0.1"]"#.to_owned(), "address \"10.0.0.1\""),
            (r#"["10.0.0.1:1", "10.0.0.1:1"]"#.to_owned(), "10.0.0.1:1 twice"),
            (r#"[{"id": "x", "address": "10.0.0.1:1"}]"#.to_owned(), "id \"x\""),
            (object(r#""address": "10.0.0.1:1", "non_voter": true"#), "no server that votes"),
            (object(r#""address": "10.0.0.1:1", "voter": true"#), "voter"),
            (object(r#""address": 1"#), "peer.address"),
            ("[1]".to_owned(), "peer"),
            (r#"["none:8300"]"#.to_owned(), "cannot resolve \"none:8300\": no such host"),
            (r#"["two:8300"]"#.to_owned(), "has the addresses {10.0.0.7:8300, 10.0.0.8:8300}"),
            (r#"["one:8300", "10.0.0.7:8300"]"#.to_owned(), "10.0.0.7:8300 twice"),
        ] {
            let error = parse(text.as_bytes()).expect_err(&text);
            assert!(error.contains(said), "{error}");
        }
    }
}
