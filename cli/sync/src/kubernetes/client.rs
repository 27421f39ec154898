//! Creates clients, and explains their errors without showing secrets.

use std::error::Error;

use k8s_openapi::api::core::v1::Service;
use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::api::ListParams;
use kube::client::AuthError;
use kube::runtime::watcher;
use kube::{Api, Client, Config};

/// Creates a client. This reads files, and runs the program that gives credentials, if there is one.
pub(super) async fn create(config: Config) -> Result<Client, String> {
    match tokio::task::spawn_blocking(|| Client::try_from(config)).await {
        Ok(result) => result.map_err(|error| explain(&error)),
        Err(error) => Err(explain(&error)),
    }
}

/// Returns the reason if the account may not read a namespace, as after its deletion.
pub(super) async fn refusal(client: &Client, namespace: &str) -> Result<Option<String>, String> {
    let one = ListParams::default().limit(1);
    let lists = async {
        Api::<Service>::namespaced(client.clone(), namespace).list(&one).await?;
        Api::<EndpointSlice>::namespaced(client.clone(), namespace).list(&one).await
    };
    match lists.await {
        Ok(_) => Ok(None),
        Err(kube::Error::Api(status)) if status.code == 403 => Ok(Some(status.message)),
        Err(error) => Err(explain(&error)),
    }
}

/// Returns the message of the API server, or else the innermost cause.
pub(super) fn explain(mut error: &(dyn Error + 'static)) -> String {
    let why = loop {
        if let Some(kube::Error::Api(status)) = error.downcast_ref() {
            break status.message.clone();
        }
        if let Some(watcher::Error::WatchError(status)) = error.downcast_ref() {
            break status.message.clone();
        }
        match (error.downcast_ref(), error.source()) {
            // The library's texts contain the program's variables and output.
            (Some(AuthError::AuthExecRun { out, .. }), _) => {
                break format!("the program that gives credentials has failed ({})", out.status);
            }
            (Some(AuthError::AuthExecParse(_)), _) => {
                break "the program that gives credentials has printed none".to_owned();
            }
            (Some(error), _) => break error.to_string(),
            (None, Some(cause)) => error = cause,
            (None, None) => break error.to_string(),
        }
    };
    format!("Kubernetes: {why}")
}
