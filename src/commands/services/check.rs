//! The flags of `services register` that describe a health check.

use std::net::SocketAddr;
use std::time::Duration;

use cmdline::flags::{ParsedArgs, invalid};
use model::text::network::HostPort;
use model::text::url::without_password;
use reqwest::Url;
use serde_json::{Value, json};

const FLAGS: [&str; 3] = ["check-http", "check-tcp", "check-interval"];
const INTERVAL_DEFAULT: &str = "10s";
/// Shortest interval at which an agent runs a check.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Returns the name of a flag for checks, if the command line has one.
pub(super) fn given_flag(given: &ParsedArgs) -> Option<&'static str> {
    FLAGS.into_iter().find(|name| given.get(name).is_some())
}

/// Returns the check that the flags describe, in the format of a definition file.
///
/// Flags describe at most one check. Its id is therefore always `service:ID`, and a corrected
/// command replaces the check instead of adding another one.
pub(super) fn from_flags(given: &ParsedArgs) -> Result<Option<Value>, String> {
    if given_flag(given).is_none() {
        return Ok(None);
    }

    match (given.get("check-http"), given.get("check-tcp")) {
        (Some(url), None) => {
            validate_url(url)?;
            let interval = interval(given)?;
            Ok(Some(json!({"http": url, "interval": interval})))
        }
        (None, Some(address)) => {
            validate_address(address)?;
            let interval = interval(given)?;
            Ok(Some(json!({"tcp": address, "interval": interval})))
        }
        (Some(_), Some(_)) => {
            Err("give either -check-http or -check-tcp; several checks need a file".to_owned())
        }
        (None, None) => Err("-check-interval needs -check-http or -check-tcp".to_owned()),
    }
}

fn interval(given: &ParsedArgs) -> Result<&str, String> {
    let text = given.get("check-interval").unwrap_or(INTERVAL_DEFAULT);
    if given.duration("check-interval")?.is_some_and(|interval| interval < INTERVAL_MIN) {
        return Err(invalid(text, "check-interval", &format!("the minimum is {INTERVAL_MIN:?}")));
    }
    Ok(text)
}

fn validate_url(url: &str) -> Result<(), String> {
    let refusal = |why: &str| invalid(&without_password(url), "check-http", why);

    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    if !scheme.eq_ignore_ascii_case("http") && !scheme.eq_ignore_ascii_case("https") {
        return Err(refusal("expected a URL that begins with http:// or https://"));
    }

    // The parser would take the first segment of the path as the host.
    if rest.starts_with('/') {
        return Err(refusal("empty host"));
    }
    Url::parse(url).map(drop).map_err(|error| refusal(&error.to_string()))
}

/// Accepts `host:port`. An empty host means the agent's machine, as in a definition file.
fn validate_address(address: &str) -> Result<(), String> {
    let parts = HostPort::split(address).filter(|it| it.valid_port().is_some());
    let is_name = |parts: HostPort<'_>| !parts.host.contains([':', '/', ' ']);

    if parts.is_some_and(|it| is_name(it) || address.parse::<SocketAddr>().is_ok()) {
        return Ok(());
    }
    Err(invalid(address, "check-tcp", "expected host:port, such as 127.0.0.1:8080 or [::1]:8080"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_both_versions_of_ip_are_accepted() {
        for address in ["127.0.0.1:80", "[::1]:80", "localhost:65535", ":80"] {
            assert_eq!(validate_address(address), Ok(()));
        }
        for url in ["http://localhost", "HTTPS://127.0.0.1/health?full", "http://[::1]:80/"] {
            assert_eq!(validate_url(url), Ok(()));
        }
    }
}
