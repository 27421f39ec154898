//! Creates responses.

use axum::body::Body;
use http::{HeaderValue, StatusCode, header};

/// A response. For a stream, use [`Body::from_stream`].
pub type HttpResponse = http::Response<Body>;

/// Creates a response without a body.
pub fn empty(status: StatusCode) -> HttpResponse {
    let mut response = HttpResponse::new(Body::empty());
    *response.status_mut() = status;
    response
}

/// Creates a response with a body of this content type.
pub fn response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Body>,
) -> HttpResponse {
    let mut response = empty(status);
    *response.body_mut() = body.into();
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// Creates a response with plain text.
pub fn text(status: StatusCode, text: impl Into<Body>) -> HttpResponse {
    response(status, "text/plain;charset=UTF-8", text)
}

/// Creates a response with JSON.
pub fn json(status: StatusCode, value: &serde_json::Value) -> HttpResponse {
    response(status, "application/json", value.to_string())
}
