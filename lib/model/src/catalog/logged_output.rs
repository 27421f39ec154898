//! The part of a check's output that may be logged.
//!
//! Logs usually go to a store that all teams can read. The URL of a check, the body of its response, and
//! whatever a program prints or reports can have secrets, so only the check and the timeline keep those.

/// The kinds of checks whose output is the agent's own report about a connection.
const CONNECTION_KINDS: [&str; 7] =
    ["tcp", "udp", "grpc", "h2ping", "mysql", "postgresql", "redis"];

/// Begins the output of a TTL check that has had no report in time.
pub const TTL_EXPIRED: &str = "TTL expired";

/// Maximum length of a logged text, in bytes.
const BYTES_MAX: usize = 256;

/// Returns the HTTP status or the error in the output of a check. `kind` is its type, or empty if that is
/// unknown. Returns `None` if the output may be anything else.
pub fn logged_output<'a>(kind: &str, output: &'a str) -> Option<&'a str> {
    let part = match kind {
        "http" | "" => http_status(output).or_else(|| http_error(output))?,
        "ttl" => output.starts_with(TTL_EXPIRED).then_some(TTL_EXPIRED)?,
        _ => CONNECTION_KINDS.contains(&kind).then_some(output)?,
    };
    Some(part[..part.floor_char_boundary(BYTES_MAX)].trim()).filter(|part| !part.is_empty())
}

/// Returns the status in `HTTP GET URL: 503 Service Unavailable Output: BODY`.
fn http_status(output: &str) -> Option<&str> {
    let (head, _) = output.strip_prefix("HTTP ")?.split_once(" Output: ")?;
    let (_, status) = head.rsplit_once(": ")?;
    status.get(..3)?.parse::<u16>().is_ok().then_some(status)
}

/// Returns the error in `Get "URL": ERROR`, up to the first text that it quotes from the response.
fn http_error(output: &str) -> Option<&str> {
    let (method, rest) = output.split_once(" \"")?;
    if !method.bytes().all(|byte| byte.is_ascii_alphabetic()) || !rest.contains("://") {
        return None;
    }

    let mut ends = rest.match_indices("\": ").filter(|(at, _)| !rest[..*at].ends_with('\\'));
    let (at, end) = ends.next()?;
    rest[at + end.len()..].split('"').next()
}

#[cfg(test)]
mod tests {
    use super::logged_output;

    #[test]
    fn only_the_status_or_the_error_is_logged() {
        for (kind, output, logged) in [
            ("http", "HTTP GET http://a/?k=1: 503 Busy Output: a: 500 Output: b", Some("503 Busy")),
            ("", "HTTP GET http://a/?k=1: 404 Output: ", Some("404")),
            ("http", "HTTP GET http://a/?k=cut: off", None),
            ("http", r#"Get "http://a/?k=\": 1": connection refused"#, Some("connection refused")),
            ("http", r#"Get "http://a/": malformed response "k=1""#, Some("malformed response")),
            ("http", r#"Get "http://a/?k=cut"#, None),
            ("tcp", "dial tcp a:1: connection refused", Some("dial tcp a:1: connection refused")),
            ("ttl", "TTL expired (last output before timeout follows): k=1", Some("TTL expired")),
            ("ttl", "k=1", None),
            ("script", "k=1", None),
            ("alias", "Aliased check \"c\" failing: k=1", None),
            ("", "k=1", None),
        ] {
            assert_eq!(logged_output(kind, output), logged, "{output}");
        }
    }
}
