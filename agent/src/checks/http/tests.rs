use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::client::danger::ServerCertVerifier as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use tls::trusted_by_system;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::*;
use crate::checks::fake::LIMITS;

/// Runs the server of a test.
#[expect(clippy::disallowed_methods, reason = "a test's server, awaited by the test")]
fn serve<T: Send + 'static>(server: impl Future<Output = T> + Send + 'static) -> JoinHandle<T> {
    tokio::spawn(server)
}

async fn listen() -> (TcpListener, String) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("free port");
    let address = listener.local_addr().expect("bound").to_string();
    (listener, address)
}

async fn request(socket: &mut TcpStream) -> String {
    let mut head = vec![0; 4096];
    let length = socket.read(&mut head).await.expect("a request");
    String::from_utf8_lossy(&head[..length]).into_owned()
}

/// Starts a server that accepts one connection for each answer. Returns its address, and a task
/// that returns the requests that the server received.
async fn server<T>(answers: Vec<T>) -> (String, JoinHandle<Vec<String>>)
where
    T: AsRef<[u8]> + Send + 'static,
{
    let (listener, address) = listen().await;
    let asked = serve(async move {
        let mut asked = Vec::new();
        for answer in answers {
            let (mut socket, _) = listener.accept().await.expect("a client");
            asked.push(request(&mut socket).await);
            socket.write_all(answer.as_ref()).await.expect("written");
        }
        asked
    });
    (address, asked)
}

fn client(proxies: Matcher) -> HttpProber {
    HttpProber { dialer: Arc::default(), proxies, tls: Arc::default() }
}

fn direct() -> HttpProber {
    client(Matcher::builder().build_lossy())
}

fn template(url: &str) -> RequestTemplate<'_> {
    let tls = TlsVerification::default();
    RequestTemplate {
        url,
        method: "GET",
        headers: &[],
        body: "",
        disable_redirects: false,
        hides_page: false,
        tls,
    }
}

const TIMEOUT: Duration = Duration::from_secs(20);

async fn run(url: &str) -> ProbeResult {
    direct().probe(&template(url), TIMEOUT, 100).await
}

/// Returns the result of a check whose server sends this answer.
async fn found(answer: impl AsRef<[u8]> + Send + 'static) -> ProbeResult {
    let (address, _) = server(vec![answer]).await;
    run(&format!("http://{address}/")).await
}

#[tokio::test]
async fn status_code_decides_status_and_output() {
    for (head, status, line) in [
        ("200 OK", Status::Passing, "200 OK"),
        ("204 No Content", Status::Passing, "204 No Content"),
        ("429 Too Many Requests", Status::Warning, "429 Too Many Requests"),
        ("503 Service Unavailable", Status::Critical, "503 Service Unavailable"),
    ] {
        let body = if head.starts_with("204") { "" } else { "hello" };
        let answer = format!("HTTP/1.1 {head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
        let (address, _) = server(vec![answer]).await;
        let url = format!("http://{address}/h");
        let text = format!("HTTP GET {url}: {line} Output: {body}");
        assert_eq!(run(&url).await, ProbeResult::new(status, text));
    }
}

#[tokio::test]
async fn output_does_not_contain_the_password_of_the_url() {
    let (address, asked) = server(vec!["HTTP/1.1 200 OK\r\n\r\n"]).await;
    let found = run(&format!("http://me:s3cret@{address}/a@b:c")).await;
    assert_eq!(found.output, format!("HTTP GET http://me:***@{address}/a@b:c: 200 OK Output: "));
    let asked = asked.await.expect("served");
    assert!(asked[0].contains("Authorization: Basic bWU6czNjcmV0\r\n"), "{asked:?}");
    let found = run("http://me:s3cret@127.0.0.1:1/").await;
    assert!(found.output.starts_with("Get \"http://me:***@127.0.0.1:1/\": "), "{found:?}");
}

#[tokio::test]
async fn the_status_line_decides_whatever_follows() {
    let many: String = (0..300).map(|n| format!("X-{n}: 1\r\n")).collect();
    for (rest, output) in [
        (format!("{many}Content-Length: 2\r\n\r\nok"), "ok"),
        ("Content-Length : 2\r\n\r\nok".to_owned(), "ok"),
        ("X-Folded: a\r\n b\r\nContent-Length: 2\r\n\r\nok".to_owned(), "ok"),
        ("no colon\r\n\r\nok".to_owned(), "ok"),
        ("Content-Length: 20\r\n\r\nshort".to_owned(), "short"),
        ("Content-Length: x\r\n\r\nok".to_owned(), "ok"),
        ("Content-Length: 0\r\n\r\nmore".to_owned(), ""),
        (
            "Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\n3;x=y\r\n, o\r\n0\r\n\r\n".to_owned(),
            "ok, o",
        ),
        ("Transfer-Encoding: chunked\r\n\r\n2\r\nok\r\nzz\r\n".to_owned(), "ok"),
        ("Transfer-Encoding: chunked\r\n\r\n9\r\ncut".to_owned(), "cut"),
        ("Content-Len".to_owned(), ""),
    ] {
        let found = found(format!("HTTP/1.1 200 OK\r\n{rest}")).await;
        assert_eq!(found.status, Status::Passing, "{rest}");
        assert!(found.output.ends_with(&format!(": 200 OK Output: {output}")), "{found:?}");
    }
    for start in [
        "HTTP/1.0 200 OK\n\n",
        "HTTP/1.1 200\r\n\r\n",
        "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 200 OK\r\n\r\n",
    ] {
        assert_eq!(found(start).await.status, Status::Passing, "{start}");
    }
}

#[tokio::test]
async fn invalid_response_is_critical() {
    for (answer, text) in [
        ("", "EOF"),
        ("HTTP/1.1 20", "unexpected EOF"),
        ("+PONG\r\n", "malformed HTTP response \"+PONG\""),
        ("HTTP/1.1 2000 OK\r\n\r\n", "malformed HTTP response \"HTTP/1.1 2000 OK\""),
    ] {
        let found = found(answer).await;
        assert_eq!(found.status, Status::Critical, "{answer}");
        assert!(found.output.ends_with(text), "{found:?}");
    }
    let endless = format!("HTTP/1.1 200 OK\r\nX: {}", "x".repeat(2 << 20));
    let (listener, address) = listen().await;
    let server = serve(async move {
        let (mut socket, _) = listener.accept().await.expect("a client");
        request(&mut socket).await;
        let _ = socket.write_all(endless.as_bytes()).await;
    });
    let url = format!("http://{address}/");
    let found = direct().probe(&template(&url), TIMEOUT, 200).await;
    assert!(found.output.contains("headers exceeded 1048576 bytes"), "{found:?}");
    server.await.expect("served");
}

#[tokio::test]
async fn a_server_may_answer_before_it_has_read_the_request() {
    let (listener, address) = listen().await;
    let server = serve(async move {
        let (mut socket, _) = listener.accept().await.expect("a client");
        socket.write_all(b"HTTP/1.1 200 OK\r\n\r\nearly").await.expect("written");
    });
    let url = format!("http://{address}/");
    let body = "x".repeat(8 << 20);
    let template = RequestTemplate { method: "POST", body: &body, ..template(&url) };
    let found = direct().probe(&template, TIMEOUT, 100).await;
    assert_eq!(found.status, Status::Passing, "{found:?}");
    server.await.expect("served");
}

#[tokio::test]
async fn endless_body_is_truncated_by_size_or_time() {
    let answer = format!("HTTP/1.1 200 OK\r\n\r\n{}", "x".repeat(5_000));
    let cut = found(answer).await;
    assert_eq!((cut.status, cut.output.len()), (Status::Passing, 100));

    let mut output = String::new();
    for (limit, _) in LIMITS {
        let (listener, address) = listen().await;
        let server = serve(async move {
            let (mut socket, _) = listener.accept().await.expect("a client");
            request(&mut socket).await;
            socket.write_all(b"HTTP/1.1 200 OK\r\n\r\nevent").await.expect("written");
            // Wait until the check closes the connection.
            let _ = socket.read(&mut [0]).await;
        });
        let url = format!("http://{address}/");
        let late = direct().probe(&template(&url), limit, 100).await;
        output = late.output;
        if late.status == Status::Passing && output.ends_with("Output: event") {
            return server.await.expect("served");
        }
    }
    panic!("the body before the time limit is missing: {output}");
}

#[tokio::test]
async fn headers_are_sent_and_can_replace_host() {
    let (address, asked) = server(vec!["HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n"]).await;
    let pairs = [("Host", "shop.example"), ("X-A", "1"), ("Content-Length", "9")];
    let headers = pairs.map(|(name, value)| (name.to_owned(), value.to_owned()));
    let url = format!("http://me:a%20b@{address}/a?b#c");
    let template =
        RequestTemplate { method: "PUT", headers: &headers, body: "hello", ..template(&url) };
    direct().probe(&template, TIMEOUT, 100).await;
    assert_eq!(
        asked.await.expect("served"),
        [
            "PUT /a?b HTTP/1.1\r\nHost: shop.example\r\nX-A: 1\r\nUser-Agent: Consul Health Check\r\n\
          Accept: text/plain, text/*, */*\r\nConnection: close\r\n\
          Authorization: Basic bWU6YSBi\r\nContent-Length: 5\r\n\r\nhello"
        ]
    );
}

#[tokio::test]
async fn redirects_are_followed_unless_disabled() {
    let moved = "HTTP/1.1 302 Found\r\nLocation: /there\r\nContent-Length: 0\r\n\r\n";
    let ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
    let (address, asked) = server(vec![moved, ok]).await;
    let url = format!("http://{address}/");
    let post = RequestTemplate { method: "POST", body: "x", ..template(&url) };
    assert_eq!(direct().probe(&post, TIMEOUT, 100).await.status, Status::Passing);
    let asked = asked.await.expect("served");
    assert!(asked[1].starts_with("GET /there HTTP/1.1\r\n"), "{asked:?}");

    let (address, _) = server(vec![moved]).await;
    let url = format!("http://{address}/");
    let template = RequestTemplate { disable_redirects: true, ..template(&url) };
    let found = direct().probe(&template, TIMEOUT, 100).await;
    assert_eq!(found.status, Status::Critical);
    assert!(found.output.contains("302 Found"), "{}", found.output);

    let (address, _) = server(vec![moved; REDIRECTS_MAX + 1]).await;
    let found = run(&format!("http://{address}/")).await;
    assert!(found.output.ends_with("stopped after 10 redirects"), "{}", found.output);
}

#[tokio::test]
async fn secret_headers_are_not_sent_to_another_host_after_a_redirect() {
    let headers = ["Authorization", "X-A"].map(|name| (name.to_owned(), "1".to_owned()));
    let first =
        ProbeRequest::new(&RequestTemplate { headers: &headers, ..template("http://a.example/") });
    let moved: &[u8] = b"HTTP/1.1 307 Moved\r\nLocation: http://b.example/\r\n\r\n";
    let head = response::read_head(&mut { moved }).await.expect("a head");
    let next = first.expect("valid").redirected(&head).expect("valid").expect("a redirect");
    let text = String::from_utf8(next.bytes(None)).expect("text");
    assert!(text.contains("Host: b.example\r\n") && text.contains("X-A: 1"), "{text}");
    assert!(!text.contains("Authorization"), "{text}");
}

#[tokio::test]
async fn a_refused_connection_and_a_bad_url_are_critical() {
    let (listener, address) = listen().await;
    drop(listener);
    let url = format!("http://{address}/");
    let found = direct().probe(&template(&url), TIMEOUT, 4_096).await;
    let text = format!("Get \"{url}\": dial tcp {address}: connect: connection refused");
    assert_eq!(found, ProbeResult::new(Status::Critical, text));
    assert_eq!(run("no url").await.status, Status::Critical);
    assert!(run("ftp://a/").await.output.ends_with("unsupported protocol scheme \"ftp\""));
}

#[tokio::test]
async fn a_url_without_a_host_means_this_machine() {
    let (address, _) = server(vec!["HTTP/1.1 200 OK\r\n\r\n"]).await;
    let port = address.rsplit(':').next().expect("a port");
    assert_eq!(run(&format!("http://:{port}/")).await.status, Status::Passing);
}

#[tokio::test(start_paused = true)]
async fn a_silent_server_is_critical_after_the_timeout() {
    let (_listener, address) = listen().await;
    let url = format!("http://{address}/");
    let found = run(&url).await;
    assert_eq!(found.output, format!("Get \"{url}\": context deadline exceeded"));
}

#[tokio::test]
async fn proxy_is_not_used_for_this_machine() {
    let ok = "HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok";
    let (proxy, asked) = server(vec![ok]).await;
    let proxies = || Matcher::builder().all(format!("http://me:secret@{proxy}"));
    let there = template("http://shop.example/up");
    assert_eq!(
        client(proxies().build_lossy()).probe(&there, TIMEOUT, 100).await.status,
        Status::Passing
    );
    let asked = asked.await.expect("served").concat();
    assert!(asked.starts_with("GET http://shop.example/up HTTP/1.1\r\nHost: shop.example\r\n"));
    assert!(asked.contains("Proxy-Authorization: Basic bWU6c2VjcmV0\r\n"), "{asked}");

    // The proxy has stopped, so these checks pass only if they do not use it.
    let (address, _) = server(vec![ok, ok]).await;
    for host in [address.clone(), address.replace("127.0.0.1", "localhost")] {
        let url = format!("http://{host}/");
        let found = client(proxies().build_lossy()).probe(&template(&url), TIMEOUT, 100).await;
        assert_eq!(found.status, Status::Passing, "{found:?}");
    }
}

#[tokio::test]
async fn https_goes_through_a_tunnel_of_the_proxy() {
    let (proxy, asked) = server(vec!["HTTP/1.1 407 Proxy Authentication Required\r\n\r\n"]).await;
    let proxies = Matcher::builder().https(format!("http://{proxy}")).build_lossy();
    let found = client(proxies).probe(&template("https://shop.example/"), TIMEOUT, 200).await;
    assert!(found.output.ends_with("407 Proxy Authentication Required"), "{found:?}");
    let asked = asked.await.expect("served").concat();
    assert_eq!(asked, "CONNECT shop.example:443 HTTP/1.1\r\nHost: shop.example:443\r\n\r\n");
}

#[tokio::test]
async fn a_socks_proxy_connects_by_name() {
    let (listener, address) = listen().await;
    let server = serve(async move {
        let (mut socket, _) = listener.accept().await.expect("a client");
        let mut greeting = [0; 3];
        socket.read_exact(&mut greeting).await.expect("a greeting");
        socket.write_all(&[5, 0]).await.expect("written");
        let mut wanted = [0; 19];
        socket.read_exact(&mut wanted).await.expect("a request");
        socket.write_all(&[5, 0, 0, 1, 127, 0, 0, 1, 0, 80]).await.expect("written");
        let asked = request(&mut socket).await;
        socket.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await.expect("written");
        (wanted, asked)
    });
    let proxies = Matcher::builder().all(format!("socks5://{address}")).build_lossy();
    let found = client(proxies).probe(&template("http://shop.example/"), TIMEOUT, 200).await;
    assert_eq!(found.status, Status::Passing, "{found:?}");
    let (wanted, asked) = server.await.expect("served");
    assert_eq!(wanted, *b"\x05\x01\x00\x03\x0cshop.example\x00\x50");
    assert!(asked.starts_with("GET / HTTP/1.1\r\n"), "{asked}");
}

/// Creates a certificate as `openssl req -x509` does: self-signed, and marked as a CA.
fn self_signed(years: std::ops::Range<i32>) -> CertificateDer<'static> {
    let mut params = CertificateParams::new(vec!["shop.example".to_owned()]).expect("a name");
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_before = rcgen::date_time_ymd(years.start, 1, 1);
    params.not_after = rcgen::date_time_ymd(years.end, 1, 1);
    let key = KeyPair::generate().expect("a key");
    params.self_signed(&key).expect("signed").der().clone()
}

#[test]
fn trusted_self_signed_certificate_is_accepted() {
    let now = UnixTime::since_unix_epoch(rt::Clock::system().wall());
    let (good, old, other) =
        (self_signed(2000..4000), self_signed(2000..2001), self_signed(2000..4000));
    let trust = trusted_by_system(vec![good.clone(), old.clone()]).expect("certificates");
    let trust = tls::PeerVerifier::new(trust);
    let judge = |certificate: &CertificateDer<'_>, name: &'static str| {
        let name = ServerName::try_from(name).expect("a name");
        trust.verify_server_cert(certificate, &[], &name, &[], now)
    };
    judge(&good, "shop.example").expect("accepted");
    judge(&good, "bank.example").expect_err("another name");
    judge(&old, "shop.example").expect_err("expired");
    judge(&other, "shop.example").expect_err("not trusted");
}

#[test]
fn without_certificates_https_fails_and_says_why() {
    let error = trusted_by_system(Vec::new()).expect_err("nothing to trust");
    assert!(error.contains("no CA certificates"), "{error}");
}
