//! Reads the answer, which is the first message of a stream.

use std::future::Future;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::StreamExt as _;
use model::backend::ByteStream;
use model::rpc::{Reply, RpcError};
use tokio::time::timeout;

use crate::NetError;
use crate::message::decode_answer;

/// Opens a stream to `address` and waits for its first message, which is the answer. Returns the
/// answer and the rest of the stream. `limit` is the time limit for opening the stream and
/// receiving the answer.
pub async fn exchange<E: Into<RpcError>>(
    address: SocketAddr,
    opening: impl Future<Output = Result<ByteStream, E>>,
    limit: Duration,
) -> Result<(Reply, ByteStream), RpcError> {
    let answering = async {
        let mut messages = opening.await.map_err(Into::into)?;
        match messages.next().await {
            Some(answer) => Ok((decode_answer(&answer?)?, messages)),
            None => Err(RpcError::Protocol("the stream ended without a response".to_owned())),
        }
    };
    timeout(limit, answering).await.unwrap_or_else(|_| Err(NetError::Timeout(address).into()))
}
