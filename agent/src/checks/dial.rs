//! Resolves host names and opens TCP connections.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, ToSocketAddrs as _};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use futures_util::future::{BoxFuture, Shared};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use model::instance::checker::PortState;
use model::text::network::HostPort;
use rt::net::TcpStream;
use tokio::sync::Semaphore;

/// Maximum number of concurrent lookups of host names. Hardly any node checks so many different
/// hosts. Each lookup occupies a thread until it ends. Lookups take long only if no DNS server
/// answers.
const LOOKUPS_MAX: usize = 1_024;
/// Maximum number of addresses that are tried for one name.
const ADDRESSES_MAX: usize = 16;
/// If a connection attempt takes longer than this, the next address is tried in parallel (RFC 8305
/// §5).
const NEXT_ADDRESS: Duration = Duration::from_millis(250);

/// Result of a lookup: the addresses of a name, with port 0, or the text of the error.
type Addresses = Result<Arc<[SocketAddr]>, Arc<str>>;
type SharedLookup = Shared<BoxFuture<'static, Addresses>>;
type ResolveFn = fn(&str) -> io::Result<Vec<SocketAddr>>;

/// Resolves names and connects, for all checks of the node.
#[derive(Debug)]
pub(super) struct Dialer {
    resolver: ResolveFn,
    permits: Arc<Semaphore>,
    /// Lookups in progress, by name. Checks of the same host share one lookup.
    in_progress: Arc<Mutex<BTreeMap<String, SharedLookup>>>,
}

impl Default for Dialer {
    fn default() -> Self {
        Self::with(|host| (host, 0).to_socket_addrs().map(Iterator::collect))
    }
}

impl Dialer {
    fn with(resolver: ResolveFn) -> Self {
        let permits = Arc::new(Semaphore::new(LOOKUPS_MAX));
        Self { resolver, permits, in_progress: Arc::default() }
    }

    /// Connects to the first address of the host that accepts a connection. An empty host means
    /// this machine. If no address accepts, returns the first error, in the wording of Go's errors.
    pub(super) async fn connect(&self, host: &str, port: u16) -> Result<TcpStream, String> {
        let found =
            self.addresses(host).await.map_err(|cause| format!("lookup {host}: {cause}"))?;
        connect_to_any(&found, port, TcpStream::connect).await.map_err(|cause| text_of(&cause))
    }

    /// Like [`Dialer::connect`], but only says how the port has answered. A firewall's rejection by
    /// ICMP says nothing about the port, so it counts as silence.
    pub(super) async fn port_state(&self, host: &str, port: u16) -> PortState {
        let Ok(found) = self.addresses(host).await else { return PortState::Silent };
        match connect_to_any(&found, port, rt::net::connect_for_probe).await {
            Ok(_) => PortState::Accepting,
            Err(cause) if cause.kind() == io::ErrorKind::ConnectionRefused => PortState::Refusing,
            Err(_) => PortState::Silent,
        }
    }

    /// Returns the addresses that `host:port` stands for.
    pub(super) async fn resolve(&self, address: &str) -> Result<Vec<SocketAddr>, String> {
        let (host, port) = split(address)?;
        let found =
            self.addresses(host).await.map_err(|cause| format!("lookup {host}: {cause}"))?;
        let mut addresses: Vec<SocketAddr> = found.iter().take(ADDRESSES_MAX).copied().collect();
        for address in &mut addresses {
            address.set_port(port);
        }
        Ok(addresses)
    }

    async fn addresses(&self, host: &str) -> Addresses {
        if let Ok(address) = host.parse::<IpAddr>() {
            // As in Go, `::` also reaches a service of this machine that listens only on IPv4.
            if address.is_ipv6() && address.is_unspecified() {
                let this: [IpAddr; 2] = [Ipv6Addr::LOCALHOST.into(), Ipv4Addr::LOCALHOST.into()];
                return Ok(Arc::new(this.map(|address| SocketAddr::new(address, 0))));
            }
            // Linux takes `0.0.0.0` for this machine, but Windows cannot connect to it.
            let address =
                if address.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { address };
            return Ok(Arc::new([SocketAddr::new(address, 0)]));
        }
        // This name always means loopback (RFC 6761 §6.3), so it needs no thread for a lookup.
        if host.is_empty() || host.eq_ignore_ascii_case("localhost") {
            let this: [IpAddr; 2] = [Ipv4Addr::LOCALHOST.into(), Ipv6Addr::LOCALHOST.into()];
            return Ok(Arc::new(this.map(|address| SocketAddr::new(address, 0))));
        }
        if let Some(lookup) = self.joined(host) {
            return lookup.await;
        }
        let Ok(permit) = Arc::clone(&self.permits).acquire_owned().await else {
            return Err("the agent is stopping".into());
        };
        let lookup = {
            let mut in_progress = rt::lock(&self.in_progress);
            // Another check may have started the lookup while we waited for the permit.
            let begin = || self.begin(host.to_owned(), permit);
            in_progress.entry(host.to_owned()).or_insert_with(begin).clone()
        };
        lookup.await
    }

    fn joined(&self, host: &str) -> Option<SharedLookup> {
        rt::lock(&self.in_progress).get(host).cloned()
    }

    /// Starts a lookup. The lookup runs to its end even if all callers have given up.
    fn begin(&self, host: String, permit: tokio::sync::OwnedSemaphorePermit) -> SharedLookup {
        let (resolver, in_progress) = (self.resolver, Arc::clone(&self.in_progress));
        let (name, lookups) = (host.clone(), Arc::clone(&self.in_progress));
        let found = rt::on_thread("lookup", move || {
            let found = resolver(&host);
            // Remove the finished lookup. Later callers start a new lookup, so that no caller gets
            // a result that is older than its call.
            rt::lock(&in_progress).remove(&host);
            drop(permit);
            found
        });
        let found = async move {
            match found.await.and_then(|found| found) {
                Ok(addresses) => Ok(addresses.into()),
                Err(cause) => {
                    // If the lookup thread could not be started, the code above has not removed the
                    // lookup.
                    rt::lock(&lookups).remove(&name);
                    Err(cause.to_string().into())
                }
            }
        };
        found.boxed().shared()
    }
}

async fn connect_to_any<F: Future<Output = io::Result<TcpStream>>>(
    addresses: &[SocketAddr],
    port: u16,
    connect: fn(SocketAddr) -> F,
) -> io::Result<TcpStream> {
    let mut rest = addresses.iter().take(ADDRESSES_MAX).peekable();
    let mut attempts = FuturesUnordered::new();
    let mut first_failure = None;
    loop {
        if let Some(address) = rest.next() {
            let mut address = *address;
            address.set_port(port);
            attempts
                .push(connect(address).map(move |stream| reject_self_connection(stream?, address)));
        }
        tokio::select! {
            biased;
            ended = attempts.next() => match ended {
                Some(Ok(stream)) => return Ok(stream),
                Some(Err(cause)) => _ = first_failure.get_or_insert(cause),
                None => break,
            },
            () = tokio::time::sleep(NEXT_ADDRESS), if rest.peek().is_some() => {}
        }
    }
    Err(first_failure.unwrap_or_else(|| io::Error::other("no such host")))
}

/// Rejects a TCP self-connection. If nothing listens on a local port, the kernel may choose that port as
/// the source port, and the socket is then connected to itself.
fn reject_self_connection(stream: TcpStream, address: SocketAddr) -> io::Result<TcpStream> {
    if stream.local_addr()? == address {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    Ok(stream)
}

/// Splits `host:port` as Go does, where an IPv6 address must be in brackets. Also accepts an IPv6
/// address without brackets, which stored checks may have.
pub(super) fn split(address: &str) -> Result<(&str, u16), String> {
    let HostPort { host, port, lacks_brackets } = HostPort::split(address)
        .ok_or_else(|| format!("address {address}: missing port in address"))?;
    if lacks_brackets && host.parse::<Ipv6Addr>().is_err() {
        return Err(format!("address {address}: too many colons in address"));
    }
    let port = port.parse().map_err(|_| format!("address {port}: invalid port"))?;
    Ok((host, port))
}

/// Describes an error. Common errors have Go's wording, which users know.
pub(super) fn text_of(cause: &io::Error) -> String {
    match cause.kind() {
        io::ErrorKind::ConnectionRefused => "connect: connection refused".to_owned(),
        io::ErrorKind::NetworkUnreachable => "connect: network is unreachable".to_owned(),
        io::ErrorKind::HostUnreachable => "connect: no route to host".to_owned(),
        io::ErrorKind::TimedOut => "i/o timeout".to_owned(),
        _ => cause.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::sync::mpsc;

    use super::*;

    #[test]
    fn addresses_are_split_as_go_does() {
        assert_eq!(split("h:80"), Ok(("h", 80)));
        assert_eq!(split(":80"), Ok(("", 80)));
        assert_eq!(split("[::1]:80"), Ok(("::1", 80)));
        assert_eq!(split("::1:80"), Ok(("::1", 80)));
        for (address, text) in [
            ("h", "address h: missing port in address"),
            ("h:1:80", "address h:1:80: too many colons in address"),
            ("h:http", "address http: invalid port"),
        ] {
            assert_eq!(split(address), Err(text.to_owned()));
        }
    }

    #[tokio::test]
    async fn empty_host_means_this_machine() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("free port");
        let port = listener.local_addr().expect("bound").port();
        Dialer::default().connect("", port).await.expect("connected");
    }

    #[tokio::test]
    async fn unspecified_ipv6_address_reaches_a_service_on_ipv4() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("free port");
        let port = listener.local_addr().expect("bound").port();
        Dialer::default().connect("::", port).await.expect("connected");
    }

    #[tokio::test]
    async fn unspecified_ipv4_address_means_loopback_on_each_system() {
        let found = Dialer::default().resolve("0.0.0.0:80").await;
        assert_eq!(found, Ok(vec![([127, 0, 0, 1], 80).into()]));
    }

    #[tokio::test]
    async fn localhost_needs_no_lookup() {
        let dialer = Dialer::with(|_| Err(io::Error::other("a lookup was started")));
        let wanted = ["127.0.0.1:80", "[::1]:80"].map(|it| it.parse().expect("an address"));
        assert_eq!(dialer.resolve("LocalHost:80").await, Ok(wanted.to_vec()));
        assert!(dialer.resolve("localhost.example:80").await.is_err());
    }

    /// Lookups of names that begin with `hangs` block until the sender of this channel is dropped.
    static HANGS: Mutex<Option<mpsc::Receiver<()>>> = Mutex::new(None);
    static HANGING: AtomicUsize = AtomicUsize::new(0);

    fn resolver(host: &str) -> io::Result<Vec<SocketAddr>> {
        if host.starts_with("hangs") {
            HANGING.fetch_add(1, Ordering::SeqCst);
            if let Some(until) = &*rt::lock(&HANGS) {
                let _ = until.recv();
            }
        }
        Ok(vec![([127, 0, 0, 1], 0).into()])
    }

    #[tokio::test]
    async fn hanging_lookups_delay_neither_others_nor_file_operations() {
        // This is more than the number of threads that the runtime has for blocking work.
        const NAMES: usize = 600;
        let (release, until) = mpsc::channel::<()>();
        *HANGS.lock().expect("free") = Some(until);
        let dialer = Dialer::with(resolver);
        // Each name is looked up twice.
        let names: Vec<String> = (0..2 * NAMES).map(|n| format!("hangs{}", n / 2)).collect();
        let mut hanging: FuturesUnordered<_> =
            names.iter().map(|name| dialer.addresses(name)).collect();
        while HANGING.load(Ordering::SeqCst) < NAMES {
            assert!(hanging.next().now_or_never().is_none(), "none has ended");
            tokio::task::yield_now().await;
        }
        dialer.addresses("answers").await.expect("not held up");
        tokio::task::spawn_blocking(|| ()).await.expect("not held up");
        drop(release);
        while let Some(found) = hanging.next().await {
            found.expect("resolved in the end");
        }
        assert_eq!(HANGING.load(Ordering::SeqCst), NAMES, "one look-up for each name");
    }
}
