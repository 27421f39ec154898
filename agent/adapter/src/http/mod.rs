//! HTTP/1 and HTTP/2 on one port. An adapter implements [`HttpHandler`], finds its route with a
//! `match` on [`HttpRequest::segments`], and returns a response.
//!
//! | module | contents |
//! |---|---|
//! | `server` | serves a connection, with its limits and metrics |
//! | `request` | a request: its path, headers, credentials and body |
//! | `counted_body` | counts a response in the memory budget until it has been sent |
//! | `params` | the parameters of a query string or a form |
//! | `values` | measures JSON before it is parsed |
//! | `response` | creates responses |

mod counted_body;
mod params;
mod request;
mod response;
mod server;
mod values;

pub use axum::body::Body;
pub use http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, header};

pub use self::params::Params;
pub(crate) use self::request::{BODY_PAUSE_MAX, BODY_TIME_MAX, gunzip};
pub use self::request::{BodyError, HttpRequest};
pub use self::response::{HttpResponse, empty, gzip, json, response, text};
pub use self::server::{HttpHandler, server};
pub use self::values::count_values;
