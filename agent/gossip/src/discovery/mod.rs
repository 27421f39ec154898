//! Resolves the entries of `retry_join` into addresses. Names are resolved again for each attempt
//! to join.

mod advice;
mod aws;
mod discover;
mod parameters;
mod program;
mod srv;

use std::net::{IpAddr, SocketAddr};
use std::process::Stdio;

use model::text::network::{HostPort, without_brackets};

use self::aws::AwsQuery;
use self::srv::SrvQuery;
pub use self::srv::srv_records;

/// Maximum number of addresses from one entry. An entry can be a DNS name with many records, or a
/// program that prints addresses.
pub(crate) const ADDRESSES_MAX: usize = 256;

/// The source of an entry in the list of addresses to join.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum JoinEntrySource {
    /// The entry comes from the configuration of this node. Such an entry may run programs and
    /// query DNS servers and clouds.
    Settings,
    /// The entry comes from a client of the HTTP API. Such an entry may contain only addresses and
    /// host names.
    Client,
}

/// A parsed entry from the list of addresses to join. It can contain secrets.
#[cfg_attr(test, derive(Debug, PartialEq))]
enum JoinEntry {
    Address(SocketAddr),
    Host(String, u16),
    /// A program that prints addresses and host names.
    Program(Vec<String>),
    Srv(SrvQuery),
    Aws(Box<AwsQuery>),
    /// An entry with a provider or a key that only the program `discover` has.
    Discover,
}

/// Checks that an entry of `retry_join` is an address, a host name, a program or a provider that
/// this machine can ask. Names are not resolved.
pub fn check_join_entry(text: &str) -> Result<(), String> {
    // The port does not matter here, because nothing is contacted.
    match parse(text, 1, JoinEntrySource::Settings)? {
        JoinEntry::Discover if !discover::is_installed() => {
            Err(format!("cannot join {}: {}", label(text), advice::unsupported(text)))
        }
        _ => Ok(()),
    }
}

/// Resolves an entry into addresses. Errors name the entry without its secrets.
pub(crate) async fn addresses(
    text: &str,
    default_port: u16,
    author: JoinEntrySource,
) -> Result<Vec<SocketAddr>, String> {
    let mut found = match parse(text, default_port, author)? {
        JoinEntry::Program(argv) => {
            let (mut found, mut hosts) = (Vec::new(), Vec::new());
            // The program's error messages go to the agent's own stderr.
            for word in program::words(&argv, Stdio::inherit()).await? {
                match parse(&word, default_port, JoinEntrySource::Client)? {
                    JoinEntry::Address(address) => found.push(address),
                    JoinEntry::Host(host, port) => hosts.push((host, port)),
                    JoinEntry::Program(_)
                    | JoinEntry::Srv(_)
                    | JoinEntry::Aws(_)
                    | JoinEntry::Discover => {}
                }
            }
            match lookup_all(hosts).await {
                Ok(more) => found.extend(more),
                Err(error) if found.is_empty() => return Err(error),
                Err(_) => {}
            }
            found
        }
        JoinEntry::Srv(question) => lookup_all(srv::lookup(&question).await?).await?,
        JoinEntry::Aws(query) => aws::lookup(&query, default_port).await?,
        JoinEntry::Discover => discover::lookup(text, default_port).await?,
        JoinEntry::Address(address) => vec![address],
        JoinEntry::Host(host, port) => lookup(&host, port).await?,
    };
    found.truncate(ADDRESSES_MAX);
    if found.is_empty() { Err(format!("no address found for {}", label(text))) } else { Ok(found) }
}

/// Resolves these hosts. Skips a host that cannot be resolved, perhaps because it no longer exists.
async fn lookup_all(hosts: Vec<(String, u16)>) -> Result<Vec<SocketAddr>, String> {
    let (mut found, mut last) = (Vec::new(), None);
    for (host, port) in hosts {
        match lookup(&host, port).await {
            Ok(addresses) => found.extend(addresses),
            Err(error) => {
                tracing::warn!(%error, "join address skipped: its host name cannot be resolved");
                last = Some(error);
            }
        }
    }
    last.filter(|_| found.is_empty()).map_or(Ok(found), Err)
}

/// Returns all addresses of a host, both A and AAAA.
async fn lookup(host: &str, port: u16) -> Result<Vec<SocketAddr>, String> {
    let found = tokio::net::lookup_host((host, port)).await;
    let found = found.map_err(|cause| format!("cannot resolve {host}: {cause}"))?;
    Ok(found.take(ADDRESSES_MAX).collect())
}

/// Returns the part of an entry that messages may show. Arguments of a program, parameters of a
/// provider and the login in a URL can be secrets, so they are left out.
fn label(text: &str) -> String {
    let text = text.trim();
    let first = text.split_whitespace().next().unwrap_or_default();
    match first.split_once('=') {
        Some(("exec", program)) if program.starts_with('/') => format!("exec={program}"),
        Some(("provider", name)) if is_plain(name) => format!("provider={name}"),
        Some((key, _)) if is_plain(key) => format!("{key}=\u{2026}"),
        None if first == text && !text.contains('@') => format!("{text:?}"),
        _ => "an entry that is not shown, because it may contain a secret".to_owned(),
    }
}

/// Returns whether a text consists of letters, digits, `-` and `_`.
fn is_plain(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_'))
}

fn parse(text: &str, default_port: u16, author: JoinEntrySource) -> Result<JoinEntry, String> {
    let text = text.trim();
    let fail = |why: &str| Err(format!("cannot join {}: {why}", label(text)));
    // The parameters of a provider may come in any order.
    let has_provider = text.split_whitespace().any(|word| word.starts_with("provider="));
    let powerful = if text.starts_with("exec=") || has_provider {
        Some(if text.starts_with("exec=") { "exec= works" } else { "provider= works" })
    } else {
        None
    };
    if let Some(what) = powerful
        && author == JoinEntrySource::Client
    {
        return fail(&format!("{what} only in the configuration (retry_join)"));
    }
    if let Some(line) = text.strip_prefix("exec=") {
        let argv: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        return match argv.first() {
            Some(program) if program.starts_with('/') => Ok(JoinEntry::Program(argv)),
            _ => fail("exec= needs the full path of a program"),
        };
    }
    if has_provider {
        return provider(text).or_else(|why| fail(&why));
    }
    // Accept the form `name/address`, in which Consul writes members.
    let address = text.rsplit_once('/').map_or(text, |(_, address)| address);
    if let Ok(ip) = without_brackets(address).parse::<IpAddr>() {
        return Ok(JoinEntry::Address(SocketAddr::new(ip, default_port)));
    }
    if let Ok(address) = address.parse::<SocketAddr>() {
        return Ok(JoinEntry::Address(address));
    }
    let parts = HostPort::split(address);
    let host = parts.map_or(address, |it| it.host);
    let Some(port) = parts.map_or(Some(default_port), |it| it.valid_port()) else {
        return fail("bad port");
    };
    if host.is_empty() || host.contains([':', '[', ']', ' ', '=', '@']) {
        return fail("neither an address nor a host name");
    }
    Ok(JoinEntry::Host(host.to_owned(), port))
}

/// Parses an entry with a provider. Errors leave out values that can be secrets.
fn provider(text: &str) -> Result<JoinEntry, String> {
    let name = parameters::provider(text);
    if name == "srv" {
        return srv_query(text).map(JoinEntry::Srv);
    }
    if !discover::has_provider(name) {
        return Err(advice::unsupported(text));
    }

    let parameters = parameters::parse(text)?;
    if name == "aws" && AwsQuery::supports(&parameters) {
        return AwsQuery::new(&parameters).map(Box::new).map(JoinEntry::Aws);
    }
    Ok(JoinEntry::Discover)
}

/// Parses an entry like `provider=srv name=_muster._tcp.example.com server=10.0.0.53`, or go-discover's
/// `provider=srv service=muster proto=tcp domain=example.com`.
fn srv_query(text: &str) -> Result<SrvQuery, String> {
    let mut parameters = parameters::parse(text)?;
    let [_, name, service, proto, domain, server] =
        ["provider", "name", "service", "proto", "domain", "server"]
            .map(|key| parameters.remove(key).filter(|value| !value.is_empty()));
    if !parameters.is_empty() {
        return Err(
            "provider srv takes only name=, service=, proto=, domain= and server=".to_owned()
        );
    }

    let name = match (name, service, proto, domain) {
        (Some(name), None, None, None) => name,
        (None, Some(service), proto, Some(domain)) => {
            format!("_{service}._{}.{domain}", proto.as_deref().unwrap_or("tcp"))
        }
        _ => {
            let example = "such as _muster._tcp.example.com";
            return Err(format!(
                "provider srv needs name=, {example}, or else service= and domain="
            ));
        }
    };

    let address = |text: String| {
        let ip = text.parse().map(|ip: IpAddr| SocketAddr::new(ip, srv::PORT));
        ip.or_else(|_| text.parse()).map_err(|_| "server= is neither IP nor IP:port")
    };
    Ok(SrvQuery { name, server: server.map(address).transpose()? })
}

/// Passes arbitrary bytes to the parsers of entries and of the replies of AWS. Contacts nothing.
#[cfg(any(test, fuzzing))]
pub fn fuzz(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    for entry in [text.to_string(), format!("provider=aws {text}"), format!("provider=srv {text}")]
    {
        let _ = parse(&entry, 1, JoinEntrySource::Settings);
        advice::unsupported(&entry);
    }
    aws::fuzz(bytes);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_text_panics(text in r#"(provider=|tag_key=|endpoint=|<item>|</item>|[ ="<>&;\\]|\PC){0,40}"#) {
            fuzz(text.as_bytes());
        }
    }

    fn read(text: &str) -> Result<JoinEntry, String> {
        parse(text, 8301, JoinEntrySource::Settings)
    }

    #[test]
    fn entries_are_understood_as_consul_does() {
        let address = |text: &str| Ok(JoinEntry::Address(text.parse().expect("an address")));
        let host = |name: &str, port| Ok(JoinEntry::Host(name.to_owned(), port));
        let srv = |server: Option<&str>| {
            let server = server.map(|text| text.parse().expect("an address"));
            Ok(JoinEntry::Srv(SrvQuery { name: "_m._tcp.example".to_owned(), server }))
        };
        let program = ["/bin/where", "-all"].map(str::to_owned).to_vec();
        for (text, wanted) in [
            ("10.0.0.1", address("10.0.0.1:8301")),
            ("10.0.0.1:99", address("10.0.0.1:99")),
            ("::1", address("[::1]:8301")),
            ("[::1]", address("[::1]:8301")),
            ("[::1]:99", address("[::1]:99")),
            ("s1/10.0.0.1:99", address("10.0.0.1:99")),
            (" consul.example ", host("consul.example", 8301)),
            ("consul.example:99", host("consul.example", 99)),
            ("exec=/bin/where -all", Ok(JoinEntry::Program(program))),
            ("provider=gce tag_value=a", Ok(JoinEntry::Discover)),
            ("provider=aws service=ecs tag_key=a tag_value=b", Ok(JoinEntry::Discover)),
            ("provider=aws tag_key=a tag_value=b ecs_family=c", Ok(JoinEntry::Discover)),
            ("provider=srv name=_m._tcp.example", srv(None)),
            ("name=_m._tcp.example provider=srv", srv(None)),
            (r#"provider=srv name="_m._tcp.example""#, srv(None)),
            ("provider=srv service=m proto=tcp domain=example", srv(None)),
            ("provider=srv service=m domain=example", srv(None)),
            ("provider=srv name=_m._tcp.example server=10.0.0.53", srv(Some("10.0.0.53:53"))),
            ("provider=srv server=[::1]:5353 name=_m._tcp.example", srv(Some("[::1]:5353"))),
        ] {
            assert_eq!(read(text), wanted, "{text}");
        }
    }

    #[test]
    fn invalid_entries_are_refused_with_the_reason() {
        for (text, why) in [
            ("", "neither"),
            (":99", "neither"),
            ("host:0", "bad port"),
            ("host:x", "bad port"),
            ("host:99999", "bad port"),
            ("[::1", "neither"),
            ("exec=where", "full path"),
            ("exec=", "full path"),
            ("provider=srv", "needs name="),
            ("provider=srv name=a server=b", "neither IP nor IP:port"),
            ("provider=srv name=a tag=b", "takes only name=, service="),
            ("provider=srv service=m", "service= and domain="),
            ("provider=srv name=a domain=b", "or else"),
            ("provider=aws tag_key=a", "needs tag_key= and tag_value="),
            ("provider=gce tag_value", "key=value"),
            ("provider=k8s label_selector=app=a", "headless service"),
            ("provider=other", "not supported"),
        ] {
            let error = read(text).expect_err(text);
            let shown = text.split(' ').next().expect("a word").replace("=where", "=");
            assert!(error.contains(&shown) && error.contains(why), "{error}");
        }
    }

    #[tokio::test]
    async fn errors_do_not_quote_secrets() {
        for text in [
            "provider=srv name=a token=s3cret",
            "provider=srv name=a s3cret",
            "provider=srv name=a server=s3cret",
            "provider=s3cret@x",
            "exec=TOKEN=s3cret /bin/where",
            "exec=/bin/false --token s3cret",
            "exec=/bin/true --token s3cret",
            "exec=/no/such/program s3cret",
            "exec=/bin/echo token=s3cret",
            "http://me:s3cret@10.0.0.1:8301",
            "me@10.0.0.1:s3cret",
            "a s3cret",
        ] {
            let error = addresses(text, 8301, JoinEntrySource::Settings).await.expect_err(text);
            assert!(!error.contains("s3cret"), "{text}: {error}");
        }
    }

    /// These entries are only parsed, so that no cloud can be asked.
    #[test]
    fn errors_about_clouds_do_not_quote_secrets() {
        for text in [
            "provider=aws tag_key=a access_key_id=s3cret secret_access_key=s3cret",
            "access_key=s3cret provider=other",
            "provider=azure secret_access_key s3cret",
        ] {
            let error = read(text).expect_err(text);
            assert!(!error.contains("s3cret"), "{text}: {error}");
        }
    }

    #[test]
    fn http_clients_can_neither_run_programs_nor_use_providers() {
        for text in ["exec=/bin/echo", "provider=srv name=a", "provider=gce", "a=b provider=aws"] {
            let error = parse(text, 8301, JoinEntrySource::Client).expect_err(text);
            assert!(error.contains("only in the configuration"), "{error}");
        }
    }

    #[tokio::test]
    async fn host_that_cannot_be_resolved_does_not_hide_the_others() {
        // This name is longer than DNS allows, so no DNS server is queried.
        let (bad, good) = ("x".repeat(300), "localhost".to_owned());
        let found = lookup_all(vec![(bad.clone(), 1), (good, 1)]).await.expect("one is left");
        assert!(found.iter().any(|address| address.ip().is_loopback()));
        assert!(lookup_all(vec![(bad, 1)]).await.is_err());
    }

    #[tokio::test]
    async fn a_program_may_print_addresses_and_hosts_one_or_many_to_a_line() {
        let found = |text: &'static str| addresses(text, 8301, JoinEntrySource::Settings);
        let two = found("exec=/usr/bin/printf 10.0.0.1\\n10.0.0.2:99\\n").await.expect("two");
        assert_eq!(two, ["10.0.0.1:8301", "10.0.0.2:99"].map(|text| text.parse().expect("one")));
        let local = found("exec=/bin/echo 10.0.0.1 localhost").await.expect("found");
        assert!(local.len() >= 2 && local.iter().any(|address| address.ip().is_loopback()));
        let error = found("exec=/bin/echo exec=/bin/true").await.expect_err("no address");
        assert!(error.contains("exec=/bin/true"), "{error}");
        let error = found("exec=/bin/true").await.expect_err("nothing");
        assert!(error.contains("no address found"), "{error}");
    }
}
