//! Tells sessions from four-letter words, and ends connections.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use adapter::{ClientConnection, ClientStream, ConnectionHandler, error_text};
use model::backend::BoxFuture;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;
use zookeeper_core::CloseReason;

use crate::driver::ConnectionDriver;
use crate::port::ListenerState;
use crate::words;

/// Time in which a client must send its first four bytes.
const START_TIME_MAX: Duration = Duration::from_secs(10);

/// Time in which a client must read the last bytes, and close its side.
const CLOSE_TIME_MAX: Duration = Duration::from_secs(2);

impl ConnectionHandler for ListenerState {
    fn uses_http(&self) -> bool {
        false
    }

    fn serve(
        self: Arc<Self>,
        mut stream: Box<dyn ClientStream>,
        connection: Arc<ClientConnection>,
    ) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            let mut first = [0; 4];
            let has_started = tokio::select! {
                () = connection.closing() => false,
                read = timeout(START_TIME_MAX, stream.read_exact(&mut first)) => {
                    matches!(read, Ok(Ok(_)))
                }
            };
            if !has_started {
                return;
            }

            let is_word = first.iter().all(u8::is_ascii_lowercase);
            let is_probe = || matches!(&first, b"ruok" | b"isro");
            let last = match str::from_utf8(&first) {
                // The protocol of sessions has no place for a text.
                _ if let Err(why) = connection.admit(&self.context, is_probe) => {
                    if is_word {
                        (why + "\n").into_bytes()
                    } else {
                        Vec::new()
                    }
                }
                Ok(word) if is_word => Box::pin(words::answer(&self, word)).await.into_bytes(),
                _ if rt::wrong_port::is_http(&first) => {
                    rt::wrong_port::response("ZooKeeper's clients").into_bytes()
                }
                _ => serve_session(&self, &mut *stream, &connection, &first).await,
            };
            let _ = timeout(CLOSE_TIME_MAX, async {
                stream.write_all(&last).await?;
                stream.shutdown().await?;
                // Closing with unread bytes would reset the connection before the client has read.
                tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
            })
            .await;
        })
    }
}

/// Serves a session until its connection must be closed. Returns the last bytes for the client.
async fn serve_session(
    port: &ListenerState,
    stream: &mut dyn ClientStream,
    connection: &Arc<ClientConnection>,
    first: &[u8],
) -> Vec<u8> {
    let client = port.clients.add(Arc::clone(connection));
    let mut driver = ConnectionDriver::new(port, &client, stream, first);
    let closing = pin!(connection.closing());
    let reason = tokio::select! {
        biased;
        () = rt::only_when_woken(closing) => CloseReason::Moved,
        reason = poll_fn(|context| driver.poll(context)) => reason,
    };
    if let Some(request) = driver.revocation(&reason) {
        // The connection stays open meanwhile, so that the client cannot move its session first.
        let _ = timeout(CLOSE_TIME_MAX, port.context.send(request)).await;
    }
    port.clients.remove(&client);
    if !port.context.tasks.is_stopping() {
        report(port, connection, &reason);
    }
    driver.finish()
}

fn report(port: &ListenerState, connection: &ClientConnection, reason: &CloseReason) {
    let (client, label) = (connection.peer, reason.label());
    metrics::counter!("muster.zookeeper.connections_closed", "reason" => label).increment(1);
    let reason = match reason {
        CloseReason::Unavailable(error) => error_text(error),
        reason => reason.to_string(),
    };
    if matches!(label, "unavailable" | "refused" | "limit") && port.may_warn(label) {
        tracing::warn!(%client, %reason, "connection of a ZooKeeper client closed");
    } else {
        tracing::debug!(%client, %reason, "connection of a ZooKeeper client closed");
    }
}
