//! Runs a method for a request with JSON (etcd's documentation, "Why gRPC gateway").

use adapter::grpc::{EncodedMessage, GrpcCode};
use adapter::http::{self, Body, BodyError, HttpRequest, HttpResponse, StatusCode};
use futures_util::{StreamExt as _, stream};
use serde_json::json;

use super::dispatch::{Dispatcher, EtcdState};
use super::json;
use crate::error::{EtcdError, EtcdResult};
use crate::method::{Method, MethodHandler};

const JSON: &str = "application/json";

pub(super) async fn serve(api: EtcdState, method: &Method, request: HttpRequest) -> HttpResponse {
    run(&api, method, request).await.unwrap_or_else(refusal)
}

pub(super) async fn not_found() -> HttpResponse {
    refusal(EtcdError::fixed(GrpcCode::NotFound, "Not Found"))
}

fn refusal(error: EtcdError) -> HttpResponse {
    let body = json!({"error": error.text, "code": error.code as u8, "message": error.text});
    http::json(status_of(error.code), &body)
}

async fn run(
    dispatcher: &Dispatcher,
    method: &Method,
    mut request: HttpRequest,
) -> EtcdResult<HttpResponse> {
    // Base64 makes values a third longer.
    let body = request.read_body(dispatcher.receive_bytes_max() * 3 / 2).await;
    let body = body.map_err(|error| match error {
        BodyError::TooLarge(_) => EtcdError::TOO_LARGE,
        BodyError::Busy => EtcdError::new(GrpcCode::ResourceExhausted, error.to_string()),
        _ => EtcdError::new(GrpcCode::InvalidArgument, error.to_string()),
    })?;
    let (request_type, response_type) = method.types;
    match &method.handler {
        MethodHandler::Unary(run) => {
            let message = json::decode(request_type, &body, 1)?.pop().unwrap_or_default();
            let call = dispatcher.begin(method, &request, message.len()).await?;
            let response = run(call, message).await?;
            let mut text = Vec::new();
            json::encode(response_type, response.payload(), &mut text)?;
            Ok(http::response(StatusCode::OK, JSON, text))
        }
        MethodHandler::Stream(run) => {
            let messages = json::decode(request_type, &body, json::STREAM_MESSAGES_MAX)?;
            let call = dispatcher.begin(method, &request, 0).await?;
            let responses = run(call, stream::iter(messages).map(Ok).boxed());
            // Each line is one chunk of HTTP, because etcd3gw parses each chunk by itself.
            let lines = dispatcher.supervise(&request, responses).map(move |response| {
                Ok::<_, !>(result_line(response_type, response).unwrap_or_else(error_line))
            });
            Ok(http::response(StatusCode::OK, JSON, Body::from_stream(lines)))
        }
        MethodHandler::Refused(error) => Err(error.clone()),
    }
}

fn result_line(type_name: &str, response: EtcdResult<EncodedMessage>) -> EtcdResult<Vec<u8>> {
    let mut line = br#"{"result":"#.to_vec();
    json::encode(type_name, response?.payload(), &mut line)?;
    line.extend_from_slice(b"}\n");
    Ok(line)
}

fn error_line(error: EtcdError) -> Vec<u8> {
    let status = status_of(error.code);
    let line = json!({"error": {
        "grpc_code": error.code as u8,
        "http_code": status.as_u16(),
        "message": error.text,
        "http_status": status.canonical_reason(),
    }});
    format!("{line}\n").into_bytes()
}

fn status_of(code: GrpcCode) -> StatusCode {
    match code {
        GrpcCode::Ok => StatusCode::OK,
        GrpcCode::InvalidArgument | GrpcCode::FailedPrecondition | GrpcCode::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        GrpcCode::Unauthenticated => StatusCode::UNAUTHORIZED,
        GrpcCode::PermissionDenied => StatusCode::FORBIDDEN,
        GrpcCode::NotFound => StatusCode::NOT_FOUND,
        GrpcCode::Cancelled => StatusCode::REQUEST_TIMEOUT,
        GrpcCode::AlreadyExists | GrpcCode::Aborted => StatusCode::CONFLICT,
        GrpcCode::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        GrpcCode::Unknown | GrpcCode::Internal | GrpcCode::DataLoss => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
        GrpcCode::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        GrpcCode::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        GrpcCode::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
    }
}
