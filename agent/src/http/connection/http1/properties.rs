//! Sends random requests, and compares what the handler gets with what was sent.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use proptest::collection::vec;
use proptest::prelude::*;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::*;
use crate::http::request::path;

/// The meaning of a request: method, decoded target, values of the header `X-A`, and body.
type Meaning = (String, String, Vec<String>, String);

/// Generates a request as it is sent, and its meaning.
fn request() -> impl Strategy<Value = (String, Meaning)> {
    let line = (
        "(\r\n|\n)?",
        "GET|PUT|POST|DELETE|PATCH",
        "/([a-z/.;:=&+é\"#<>\\\\^`{|}]|%23|%41){0,8}(\\?(index=1|[a-z=#\"&]{1,6}))?",
    );
    let head = ("\r\n|\n", vec("[a-z#\"]{0,4}", 0..3), "(Connection: keep-alive\r\n)?");
    // The parts of a body may look like requests.
    let body = (vec("[a#\"\r\n0]{1,20}|DELETE /k#a HTTP/1\\.1\r\n\r\n", 0..3), "(|;a=1)", 0..4);
    (line, head, body).prop_map(|((gap, method, target), head, (parts, extension, framing))| {
        let ((end, values, other), body) = (head, parts.concat());
        let mut text = format!("{gap}{method} {target} HTTP/1.1{end}Host: x{end}{other}");
        text.extend(values.iter().map(|value| format!("x-A: {value}{end}")));
        if framing == 0 {
            text += &format!("Transfer-Encoding: chunked{end}{end}");
            text.extend(
                parts.iter().map(|part| format!("{:x}{extension}\r\n{part}\r\n", part.len())),
            );
            text += if extension.is_empty() { "0\r\n\r\n" } else { "0\r\nX-B: #\r\n\r\n" };
        } else if body.is_empty() && framing == 1 {
            text += &end;
        } else {
            text += &format!("Content-Length: {}{end}{end}{body}", body.len());
        }
        let target = target.replace("%23", "#").replace("%41", "A");
        (text, (method, target, values, body))
    })
}

async fn meaning(request: Request<Body>) -> Meaning {
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    let (head, body) = request.into_parts();
    let target = text(&path::decode(&head.uri.to_string()).expect("valid escapes"));
    let values = head.headers.get_all("x-a").iter().map(|value| text(value.as_bytes())).collect();
    let body = body.collect().await.expect("complete").to_bytes();
    (head.method.to_string(), target, values, text(&body))
}

/// Sends the bytes in pieces of this size, and closes the sending side. Returns the requests that
/// the handler has completed, and the number of responses.
async fn exchange(sent: &str, piece: usize) -> (Vec<Meaning>, usize) {
    let (server, client) = tokio::io::duplex(piece);
    let stream = Box::new(GuardedStream::new(server, Bytes::new(), Arc::default()));
    let (stopping, handled) = (AtomicBool::new(false), Mutex::new(Vec::new()));
    let (list, activity) = (&handled, stream.activity());
    let answer = move |request: Request<Body>| {
        let busy = activity.begin();
        Box::pin(async move {
            let meaning = meaning(request).await;
            // A write waits for the disk. A blocking query may already have its answer.
            let millis = if meaning.1.contains("index=") { 10 } else { 5_000 };
            tokio::time::sleep(Duration::from_millis(millis)).await;
            rt::lock(list).push(meaning);
            drop(busy);
            Response::new(Body::empty())
        })
    };
    let serving =
        async { serve_requests(stream, &answer, 8_192, &stopping).await.expect("no error") };
    let (mut reader, mut writer) = tokio::io::split(client);
    let sending = async {
        writer.write_all(sent.as_bytes()).await.expect("sent");
        writer.shutdown().await.expect("closed");
    };
    let mut responses = String::new();
    let ((), (), read) = tokio::join!(serving, sending, reader.read_to_string(&mut responses));
    read.expect("text");
    (handled.into_inner().expect("no panic"), responses.matches("HTTP/1.1 200 OK").count())
}

proptest! {
    #[test]
    fn all_requests_are_answered_and_arrive_as_they_were_sent(
        requests in vec(request(), 1..5),
        piece in prop_oneof![1_usize..80, Just(8_192)],
    ) {
        let (texts, meanings): (Vec<String>, Vec<Meaning>) = requests.into_iter().unzip();
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().expect("a runtime");
        let found = runtime.block_on(exchange(&texts.concat(), piece));
        prop_assert_eq!(found, (meanings, texts.len()));
    }
}
