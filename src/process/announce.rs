//! The table that an agent prints when it has started.

use adapter::EnabledAdapter;
use agent::config::{Config, HttpListen};
use cmdline::escape::quoted;
use cmdline::out;
use model::{CONSUL_VERSION, MUSTER_VERSION};

/// Prints the agent's name and addresses, and in `-dev` mode also examples of requests.
pub(super) fn announce(config: &Config, adapters: &[EnabledAdapter]) {
    let list_or_off = |list: Vec<String>| {
        if list.is_empty() { "off".to_owned() } else { list.join(", ") }
    };
    let urls = |scheme: &str, listeners: &[HttpListen]| -> Vec<String> {
        let url = |listen: &HttpListen| match listen {
            HttpListen::Tcp(address) => format!("{scheme}://{address}"),
            HttpListen::Unix(path) => format!("unix://{}", path.display()),
        };
        listeners.iter().map(url).collect()
    };
    let http = urls("http", &config.http);
    let https = urls("https", &config.tls.https);
    let dns: Vec<String> = config.dns.iter().map(|address| format!("{address}")).collect();
    let mut lines = vec![
        ("Version".to_owned(), format!("{MUSTER_VERSION} (interface of Consul {CONSUL_VERSION})")),
        ("Node name".to_owned(), config.node_name.clone()),
        ("Node ID".to_owned(), config.node_id.to_string()),
        ("Datacenter".to_owned(), config.datacenter.clone()),
        ("Server".to_owned(), if config.server { "yes" } else { "no" }.to_owned()),
        ("HTTP".to_owned(), list_or_off(http.clone())),
        ("HTTPS".to_owned(), list_or_off(https.clone())),
        ("DNS".to_owned(), list_or_off(dns.clone())),
        ("Gossip".to_owned(), config.serf_lan_advertise.to_string()),
    ];
    if config.server {
        lines.push(("RPC".to_owned(), format!("{}:{}", config.advertise, config.server_port)));
    }
    for enabled in adapters {
        let (scheme, namespace) = (enabled.listener.scheme(), &enabled.listener.namespace);
        let url = |address| match (enabled.adapter.has_url(), enabled.listener.tls) {
            (true, _) => format!("{scheme}://{address}"),
            (false, true) => format!("{address} with TLS"),
            (false, false) => format!("{address}"),
        };
        let urls = enabled.sockets().into_iter().map(url).collect::<Vec<_>>().join(", ");
        lines.push((enabled.adapter.title().to_owned(), format!("{urls} (namespace {namespace})")));
    }
    if let Some(ui) = &config.ui {
        let reachable = https.iter().chain(&http).filter(|url| url.starts_with("http"));
        let pages: Vec<String> = reachable.map(|url| format!("{url}{}", ui.path)).collect();
        lines.extend((!pages.is_empty()).then(|| ("Web UI".to_owned(), pages.join(", "))));
    }
    let mut hints = Vec::new();
    if config.dev {
        if let Some(http) = http.first().filter(|http| http.starts_with("http")) {
            let url = |path: &str| quoted(&format!("{http}{path}"));
            hints.push(format!("curl -X PUT -d hello {}", url("/v1/kv/greeting")));
            hints.push(format!("curl {}", url("/v1/health/service/consul?pretty")));
        }
        if let Some(dns) = config.dns.first() {
            let (ip, port) = (dns.ip(), dns.port());
            let name = quoted(&format!("consul.service.{}", config.domain));
            hints.push(format!("dig @{ip} -p {port} {name}"));
        }
    }
    banner(&lines, &hints);
}

/// Prints the addresses of a started agent, and commands to try.
fn banner(lines: &[(String, String)], hints: &[String]) {
    let mut text = vec!["==> Muster agent running!".to_owned()];
    let width = lines.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    text.extend(lines.iter().map(|(name, value)| format!("    {name:>width$}: {value}")));
    if !hints.is_empty() {
        text.extend(["", "==> Try:"].map(str::to_owned));
        text.extend(hints.iter().map(|hint| format!("    {hint}")));
    }
    text.extend(["", "==> Log data will now stream in as it occurs:", ""].map(str::to_owned));
    out::notice(text);
}
