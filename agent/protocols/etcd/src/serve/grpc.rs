//! Runs a method for a call of gRPC.

use std::sync::Arc;

use adapter::grpc::{self, GrpcCode, GrpcStatus, MessageReader};
use adapter::http::{HttpRequest, HttpResponse};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};

use super::dispatch::Dispatcher;
use crate::error::{EtcdError, EtcdResult};
use crate::method::MethodHandler;
use crate::methods;

pub(super) async fn serve(dispatcher: Arc<Dispatcher>, request: HttpRequest) -> HttpResponse {
    run(&dispatcher, request).await.unwrap_or_else(|error| grpc::unary(Err(error.into())))
}

async fn run(dispatcher: &Dispatcher, mut request: HttpRequest) -> EtcdResult<HttpResponse> {
    let found = methods::all().iter().find(|method| method.path == request.path());
    let method = found.ok_or_else(|| unknown(request.path()))?;
    let bytes_max = dispatcher.receive_bytes_max();
    match &method.handler {
        MethodHandler::Unary(run) => {
            let message = grpc::read_message(&mut request, bytes_max).await?;
            let call = dispatcher.begin(method, &request, message.len()).await?;
            Ok(grpc::unary(Ok(run(call, message).await?)))
        }
        MethodHandler::Stream(run) => {
            let call = dispatcher.begin(method, &request, 0).await?;
            let reader = MessageReader::new(&mut request, bytes_max);
            let requests = stream::try_unfold(reader, |mut reader| async move {
                let message = reader.next_message().await?;
                EtcdResult::Ok(message.map(|message| (message, reader)))
            });
            let responses = dispatcher.supervise(&request, run(call, requests.fuse().boxed()));
            Ok(grpc::streaming(request.connection, responses.map_err(GrpcStatus::from)))
        }
        MethodHandler::Refused(error) => Err(error.clone()),
    }
}

/// Returns the error that Go's servers send for a path without a method.
fn unknown(path: &str) -> EtcdError {
    let (service, name) = path.trim_start_matches('/').split_once('/').unwrap_or((path, ""));
    let prefix = format!("/{service}/");
    let text = match methods::all().iter().any(|method| method.path.starts_with(&prefix)) {
        true => format!("unknown method {name} for service {service}"),
        false => format!("unknown service {service}"),
    };
    EtcdError::new(GrpcCode::Unimplemented, text)
}
