//! An HTTP server on a loopback address that stands for EC2 or for its metadata service.

use std::collections::BTreeMap;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

/// A request that the server has received.
#[derive(Debug, Clone)]
pub(super) struct MockRequest {
    /// The method and the path, such as `POST /`.
    pub(super) line: String,
    headers: BTreeMap<String, String>,
    pub(super) body: String,
}

impl MockRequest {
    /// Returns the value of a header, or an empty text.
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }
}

/// A running server. Its thread ends with the test process.
pub(super) struct MockServer {
    pub(super) url: String,
    requests: Arc<Mutex<Vec<MockRequest>>>,
}

impl MockServer {
    /// Starts a server. `respond` gets each request and the number of earlier ones, and returns a
    /// status and a body. Each response names `/moved` as its location, which matters for redirects.
    pub(super) fn start(
        ip: &str,
        respond: impl Fn(&MockRequest, usize) -> (u16, String) + Send + 'static,
    ) -> Self {
        let listener = TcpListener::bind((ip, 0)).expect("a free port");
        let url = format!("http://{}", listener.local_addr().expect("an address"));
        let requests = Arc::new(Mutex::new(Vec::new()));

        let received = Arc::clone(&requests);
        support::thread(move || {
            for (earlier, mut stream) in listener.incoming().flatten().enumerate() {
                let Some(request) = read_request(&mut stream) else { continue };
                let (status, body) = respond(&request, earlier);
                received.lock().expect("not poisoned").push(request);

                let head =
                    format!("HTTP/1.1 {status} Mock\r\nLocation: /moved\r\nConnection: close");
                let _ = write!(stream, "{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len());
            }
        });
        Self { url, requests }
    }

    pub(super) fn requests(&self) -> Vec<MockRequest> {
        self.requests.lock().expect("not poisoned").clone()
    }
}

fn read_request(stream: &mut TcpStream) -> Option<MockRequest> {
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        let mut byte = [0];
        stream.read_exact(&mut byte).ok()?;
        head.extend(byte);
    }

    let mut fields = [httparse::EMPTY_HEADER; 32];
    let mut parsed = httparse::Request::new(&mut fields);
    parsed.parse(&head).ok()?;
    let headers: BTreeMap<_, _> = (parsed.headers.iter())
        .map(|field| (field.name.to_lowercase(), String::from_utf8_lossy(field.value).into_owned()))
        .collect();

    let length = headers.get("content-length").map_or(Ok(0), |length| length.parse()).ok()?;
    let mut body = String::new();
    stream.take(length).read_to_string(&mut body).ok()?;
    Some(MockRequest { line: format!("{} {}", parsed.method?, parsed.path?), headers, body })
}

/// Returns a page of EC2 with instances at these private addresses. `next_token` may be empty.
pub(super) fn page(addresses: &[&str], next_token: &str) -> (u16, String) {
    let instance = |ip: &&str| format!("<item><privateIpAddress>{ip}</privateIpAddress></item>");
    let instances = addresses.iter().map(instance).collect::<Vec<_>>().concat();
    let body = format!(
        "<DescribeInstancesResponse>\
           <reservationSet><item><instancesSet>{instances}</instancesSet></item></reservationSet>\
           <nextToken>{next_token}</nextToken>\
         </DescribeInstancesResponse>"
    );
    (200, body)
}

/// Returns an error of EC2.
pub(super) fn refusal(status: u16, code: &str, message: &str) -> (u16, String) {
    let error = format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>");
    (status, format!("<Response><Errors>{error}</Errors></Response>"))
}
