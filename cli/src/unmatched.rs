//! Warns of names in rules that match nothing in the cluster. Such a rule is valid, because its
//! service or datacenter may be added later. A failed lookup causes no warning.

use client::BlockingClient;
use cmdline::out;
use model::text::{shortened, suggest};

/// Maximum number of warnings about names of one kind.
const WARNINGS_MAX: usize = 20;

/// Warns of each service that has no instance.
pub(crate) fn services(agent: &BlockingClient, names: &[&str]) {
    warn(unknown_services(agent, names).into_iter().map(|(name, meant)| no_service(name, meant)));
}

/// Like [`services`], for rules that usually exist before their services. Warns only of names that
/// are similar to a known one.
pub(crate) fn mistyped_services(agent: &BlockingClient, names: &[&str]) {
    let similar = unknown_services(agent, names).into_iter().filter(|(_, meant)| !meant.is_empty());
    warn(similar.map(|(name, meant)| no_service(name, meant)));
}

/// Warns of each datacenter that is not connected.
pub(crate) fn datacenters(agent: &BlockingClient, names: &[&str]) {
    if names.is_empty() {
        return;
    }
    let Ok(known) = agent.read(agent.datacenters()) else { return };
    warn(unknown(names, &known).into_iter().map(|(name, meant)| {
        let advice = if name.contains(',') { "; give each one separately" } else { &meant };
        format!("there is no datacenter {:?}{advice}", shortened(name))
    }));
}

/// Returns the end of a message that suggests a name, or an empty text if none is similar.
pub(crate) fn suggestion<'a>(typed: &str, known: impl Iterator<Item = &'a str>) -> String {
    let meant = suggest::nearest(typed, known);
    meant.map(|meant| format!("; did you mean {meant:?}?")).unwrap_or_default()
}

/// Prints warnings, up to a limit.
pub(crate) fn warn(texts: impl Iterator<Item = String>) {
    out::errors(texts.take(WARNINGS_MAX).map(|text| format!("warning: {text}")));
}

fn no_service(name: &str, meant: String) -> String {
    format!("the service {:?} has no instance that you may read{meant}", shortened(name))
}

fn unknown_services<'a>(agent: &BlockingClient, names: &[&'a str]) -> Vec<(&'a str, String)> {
    if names.is_empty() {
        return Vec::new();
    }
    let Ok(known) = agent.read(agent.services()) else { return Vec::new() };
    unknown(names, &known.keys().map(ToString::to_string).collect::<Vec<_>>())
}

/// Returns each unknown name once, with its [`suggestion`].
fn unknown<'a>(names: &[&'a str], known: &[String]) -> Vec<(&'a str, String)> {
    let mut missing = names.to_vec();
    missing.sort_unstable();
    missing.dedup();
    let is_known = |name: &str| known.iter().any(|other| model::text::case::same(other, name));
    let missing = missing.into_iter().filter(|name| !is_known(name)).take(WARNINGS_MAX);
    missing.map(|name| (name, suggestion(name, known.iter().map(String::as_str)))).collect()
}
