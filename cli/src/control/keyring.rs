//! `keygen` and `keyring`: generate and manage the gossip encryption keys.

use std::collections::BTreeMap;
use std::path::Path;

use client::{ApiResult, BlockingClient};
use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, FORMAT, Failure, no_arguments, out, wants_json};
use model::gossip::keyring::GossipKey;
use reqwest::Method;
use rt::Rng;
use serde::Deserialize;

use crate::offline::certificates::write_new;

pub(crate) const PATH: &str = "/v1/operator/keyring";

static KEYRING: &[Flag] = &[
    flag(
        "install",
        Kind::Value,
        "Install this key on all members, without encrypting with it yet.",
    ),
    flag("use", Kind::Value, "Encrypt with this key on all members. It must be installed on all."),
    flag(
        "remove",
        Kind::Value,
        "Remove this key from all members. None of them may encrypt with it.",
    ),
    flag(
        "force",
        Kind::Bool,
        "With -use or -remove: go on without a leader, and cut off members that cannot be reached.",
    ),
    flag("list", Kind::Bool, "List all keys, and how many members have each."),
    flag("list-primary", Kind::Bool, "List the keys that members encrypt with."),
    flag(
        "relay-factor",
        Kind::Value,
        "0 to 5. Has no effect, because members that do not respond are always asked again.",
    ),
    flag("local-only", Kind::Bool, "With -list: leave out the WAN pool."),
];

pub(crate) const COMMANDS: [Command; 2] = [
    Command {
        name: "keygen",
        summary: "Generates a gossip encryption key, for -encrypt-file or -encrypt.",
        arguments: "",
        flags: || {
            vec![flag(
                "out",
                Kind::Value,
                "Write the key to this new file, which only you can read.",
            )]
        },
        client: false,
        run: keygen,
    },
    Command {
        name: "keyring",
        summary: "Lists or changes the gossip encryption keys of all members.\n\nTo replace a key: \
                  -install the new one, -use it, -remove the old one.",
        arguments: "",
        flags: || [KEYRING, &[FORMAT]].concat(),
        client: true,
        run: keyring,
    },
];

fn keygen(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let key = new_key()?;
    match given.get("out") {
        Some(path) => write_new(Path::new(path), &format!("{key}\n"), rt::os::PRIVATE)?,
        None => out::line(key),
    }
    Ok(())
}

/// Returns a random gossip key of 32 bytes, in base64.
pub fn new_key() -> Result<String, String> {
    let rng = Rng::from_os();
    let key = GossipKey::new(&[rng.bytes16(), rng.bytes16()].concat());
    Ok(key.map_err(|error| error.to_string())?.to_base64())
}

/// Keys of one gossip pool, as `/v1/operator/keyring` returns them.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Pool {
    #[serde(rename = "WAN")]
    wan: bool,
    datacenter: String,
    #[serde(default)]
    messages: BTreeMap<String, String>,
    keys: BTreeMap<String, usize>,
    primary_keys: BTreeMap<String, usize>,
    num_nodes: usize,
    /// Error message that says why there are no keys, or how many members have failed to respond.
    #[serde(default)]
    error: String,
}

fn keyring(given: &ParsedArgs) -> CommandResult {
    no_arguments(given)?;
    let changes = [
        ("install", Method::POST, "Installing new gossip encryption key..."),
        ("use", Method::PUT, "Changing primary gossip encryption key..."),
        ("remove", Method::DELETE, "Removing gossip encryption key..."),
    ];
    let lists = [
        ("list", "Gathering installed encryption keys..."),
        ("list-primary", "Gathering installed primary encryption keys..."),
    ];
    let wanted = changes.iter().filter(|(flag, ..)| given.get(flag).is_some()).count()
        + lists.iter().filter(|(flag, _)| given.is(flag)).count();
    match wanted {
        0 => return Err("give -install, -use, -remove, -list or -list-primary".into()),
        1 => {}
        _ => return Err(Failure::Verbatim("Only a single action is allowed".to_owned())),
    }
    let mut query = Vec::new();
    if let Some(factor) = given.get("relay-factor") {
        query.push(("relay-factor", factor));
    }
    if given.is("local-only") {
        query.push(("local-only", "true"));
    }
    if given.is("force") {
        if given.get("use").or(given.get("remove")).is_none() {
            return Err("-force needs -use or -remove".into());
        }
        query.push(("force", "true"));
    }
    let agent = BlockingClient::new(given)?;
    if wants_json(given)? {
        if !lists.iter().any(|(flag, _)| given.is(flag)) {
            return Err("-format=json needs -list or -list-primary".into());
        }
        out::value(&agent.get::<serde_json::Value>(PATH, &query)?);
        return Ok(());
    }
    if let Some((flag, doing)) = lists.iter().find(|(flag, _)| given.is(flag)) {
        out::line(format!("==> {doing}"));
        let pools: Vec<Pool> = agent.get(PATH, &query)?;
        pools.iter().for_each(|pool| show(pool, *flag == "list-primary"));
    }
    for (flag, method, doing) in changes {
        let Some(key) = given.get(flag) else { continue };
        out::line(format!("==> {doing}"));
        if flag == "remove" && is_unknown(&agent, key) {
            out::error(
                "warning: no member has this key, so all keys stay valid; see muster keyring -list",
            );
        }
        change_key(&agent, method, key, &query)?;
    }
    Ok(())
}

/// Whether it is certain that no member has a key.
fn is_unknown(agent: &BlockingClient, key: &str) -> bool {
    let lacks = |pool: &Pool| pool.error.is_empty() && !pool.keys.contains_key(key.trim());
    agent.get::<Vec<Pool>>(PATH, &[]).is_ok_and(|pools| pools.iter().all(lacks))
}

/// Makes all members install (`POST`), use (`PUT`) or remove (`DELETE`) a key.
pub(crate) fn change_key(
    agent: &BlockingClient,
    method: Method,
    key: &str,
    query: &[(&str, &str)],
) -> ApiResult<()> {
    let body = serde_json::json!({ "Key": key }).to_string().into_bytes();
    let response = agent.call(method, PATH, query, Some(body))?.accepted()?;
    if let Some(members) = response.header("X-Muster-Unreached") {
        out::error(format!(
            "warning: these members were not reached, and keep their keys: {members}"
        ));
    }
    Ok(())
}

fn show(pool: &Pool, primary: bool) {
    out::line("");
    let name = if pool.wan { "WAN".to_owned() } else { format!("{} (LAN)", pool.datacenter) };
    out::line(format!("{name}:"));
    if pool.num_nodes == 0 {
        out::line(format!("  ===> {}", pool.error));
    }
    for (node, text) in &pool.messages {
        out::line(format!("  ===> {node}: {text}"));
    }
    for (key, count) in if primary { &pool.primary_keys } else { &pool.keys } {
        out::line(format!("  {key} [{count}/{}]", pool.num_nodes));
    }
}
