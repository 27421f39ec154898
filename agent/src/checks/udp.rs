//! Runs UDP checks.

use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use model::row::Status;
use tokio::net::UdpSocket;
use tokio::time::{Instant, timeout, timeout_at};

use super::dial::{Dialer, text_of};
use super::{ProbeResult, late};

/// Maximum time to wait for an answer from this machine. If no program listens on the port, the
/// kernel reports an error immediately, so a longer wait shows nothing more. It would only delay
/// the first passing result of a new service.
const LOCAL_WAIT: Duration = Duration::from_millis(500);

/// Sends an empty datagram. The result is critical if the host reports that nothing receives it.
/// It is passing if an answer arrives, and also if none arrives in time, because most servers
/// ignore an empty datagram.
pub(super) async fn probe(
    dialer: &Dialer,
    address: &str,
    timeout: Duration,
    limit: usize,
) -> ProbeResult {
    let end = Instant::now() + timeout;
    let resolved = timeout_at(end, dialer.resolve(address)).await;
    let found = match resolved.unwrap_or_else(late) {
        Ok(addresses) => timeout_at(end, reach(&addresses)).await.unwrap_or(Ok(())),
        Err(text) => Err(text),
    };
    let (status, text) = match found {
        Ok(()) => (Status::Passing, "Success".to_owned()),
        Err(text) => (Status::Critical, text),
    };
    ProbeResult::cut(status, &format!("UDP connect {address}: {text}"), limit)
}

/// Tries the addresses one after the other until one of them does not refuse the datagram.
async fn reach(addresses: &[SocketAddr]) -> Result<(), String> {
    let mut first_failure = None;
    for address in addresses {
        match ask(*address).await {
            Ok(()) => return Ok(()),
            Err(cause) => _ = first_failure.get_or_insert(cause),
        }
    }
    Err(first_failure.map_or_else(|| "no such host".to_owned(), |cause| text_of(&cause)))
}

/// Sends an empty datagram and waits for an answer. If the address belongs to this machine, silence
/// counts as an answer.
async fn ask(address: SocketAddr) -> io::Result<()> {
    let any: IpAddr = match address {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(address).await?;
    // If nothing listens on a local port, the kernel may choose that port for our socket, which
    // would then receive its own datagram.
    let own = socket.local_addr()?;
    if own == address {
        return Err(io::ErrorKind::ConnectionRefused.into());
    }
    socket.send(&[]).await?;
    // The content does not matter, and the kernel drops what does not fit.
    let mut content = [0];
    let answer = async { rt::os::answer_or_refusal(socket.recv(&mut content).await) };
    if address.ip().is_loopback() || address.ip() == own.ip() {
        return timeout(LOCAL_WAIT, answer).await.unwrap_or(Ok(()));
    }
    answer.await
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn run(address: &str, timeout: Duration) -> ProbeResult {
        probe(&Dialer::default(), address, timeout, 4096).await
    }

    #[tokio::test]
    async fn answer_and_silence_pass_and_a_closed_port_is_critical() {
        let long = Duration::from_secs(20);
        let server = UdpSocket::bind("127.0.0.1:0").await.expect("free port");
        let address = server.local_addr().expect("bound").to_string();
        let passing = ProbeResult::new(Status::Passing, format!("UDP connect {address}: Success"));
        let answer = async {
            let (length, client) = server.recv_from(&mut [0; 9]).await.expect("a datagram");
            assert_eq!(length, 0);
            server.send_to(b"a long answer", client).await.expect("sent");
        };
        let (found, ()) = tokio::join!(run(&address, long), answer);
        assert_eq!(found, passing);
        assert_eq!(run(&address, Duration::from_millis(50)).await, passing);
        let started = Instant::now();
        assert_eq!(run(&address, long).await, passing);
        assert!(started.elapsed() < long, "this machine would have reported a closed port");
        drop(server);
        let text = format!("UDP connect {address}: connect: connection refused");
        assert_eq!(run(&address, long).await, ProbeResult::new(Status::Critical, text));
    }

    #[tokio::test]
    async fn an_address_without_port_is_critical() {
        let found = run("localhost", Duration::from_secs(5)).await;
        assert_eq!(found.status, Status::Critical, "{found:?}");
    }
}
