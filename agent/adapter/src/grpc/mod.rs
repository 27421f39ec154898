//! gRPC on top of [`crate::http`], as "gRPC over HTTP2" in the gRPC repository describes it.
//!
//! The handler of an adapter asks [`is_grpc`], and finds the method by the path. Metadata are the
//! headers of the request. A unary call is [`read_message`] followed by [`unary`]. A streaming call
//! has a [`MessageReader`], and responds with [`streaming`]. A client enforces its
//! deadline itself by resetting the stream, which drops the handler's future or stream.
//!
//! This module does not use tonic, which allocates two buffers of 8 KiB for each call and copies
//! each message into them. Here, a [`EncodedMessage`] is encoded once, however many clients get it.
//!
//! | module | contents |
//! |---|---|
//! | `reader` | reads the messages of a request |
//! | `response` | encodes messages, and creates responses |
//! | `status` | the result of a call |

mod reader;
mod response;
mod status;

pub use self::reader::{MessageReader, read_message};
pub(crate) use self::response::is_server_error;
pub use self::response::{EncodedMessage, streaming, streaming_lists, unary};
pub use self::status::{GrpcCode, GrpcStatus};
use crate::http::HttpRequest;

/// Whether a request is a gRPC call.
pub fn is_grpc(request: &HttpRequest) -> bool {
    let content_type = request.headers.get(http::header::CONTENT_TYPE);
    let rest = content_type.and_then(|own| own.as_bytes().strip_prefix(b"application/grpc"));
    matches!(rest, Some([] | [b'+' | b';', ..]))
}
