//! HTTP/1 and HTTP/2 on one port. An adapter implements [`HttpProtocol`], which has its router.
//!
//! | module | contents |
//! |---|---|
//! | `server` | serves a connection |
//! | `connection_task` | runs an HTTP/2 connection and its streams in one task |
//! | `gathered_writes` | joins the writes of such a connection |
//! | `malformed_request` | explains in the log why its first request was refused |
//! | `layers` | the tower layers around each router: metrics, limits and errors |
//! | `router` | passes a request to an adapter's router |
//! | `error` | a refusal or failure with its status |
//! | `request` | a request: its path, headers, credentials and body |
//! | `counted_body` | counts a response in the memory budget until it has been sent |
//! | `params` | the parameters of a query string or a form |
//! | `values` | measures JSON before it is parsed |
//! | `response` | creates responses |

mod connection_task;
mod counted_body;
mod error;
mod gathered_writes;
mod layers;
mod malformed_request;
mod params;
mod request;
mod response;
mod router;
mod server;
mod values;

pub use axum::body::Body;
pub use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};
pub use listener::gzip;

pub use self::connection_task::{ConnectionTask, NewStreams};
pub use self::error::{HttpError, HttpResult};
pub use self::gathered_writes::GatheredWrites;
pub use self::params::HttpParams;
pub(crate) use self::request::{BODY_PAUSE_MAX, BODY_TIME_MAX, gunzip};
pub use self::request::{BodyError, HttpRequest};
pub use self::response::{HttpResponse, empty, json, response, text};
pub use self::router::{HttpProtocol, router_of};
pub use self::server::{GrpcHandler, server};
pub use self::values::count_values;
