//! The namespaces of systems whose clients use one without creating it first.

use model::rpc::RpcError;

/// Turns the error for a missing namespace into `None`.
pub fn if_namespace_exists<T>(result: Result<T, RpcError>) -> Result<Option<T>, RpcError> {
    match result {
        Err(error) if error.is_missing_namespace() => Ok(None),
        result => result.map(Some),
    }
}
