//! The namespaces of systems whose clients use one without creating it first.

use model::Name;
use model::hash::md5_text;
use model::namespace::check_name;
use model::rpc::RpcError;

/// Returns the name of the namespace that has this id in another system. The rule decides which rows
/// a client finds, so it must never change.
///
/// An id that is not a valid name gets a checksum, so that `dev_1`, `DEV-1` and `dev-1` stay apart.
pub fn namespace_for_id(id: &str) -> Name {
    if check_name(id).is_ok() {
        return id.into();
    }
    let allowed = |c: char| if c.is_ascii_alphanumeric() { c.to_ascii_lowercase() } else { '-' };
    let readable: String = id.chars().map(allowed).take(50).collect();
    let name = format!("{readable}-{:.8}", md5_text(id.as_bytes()));
    name.trim_start_matches('-').into()
}

/// Turns the error for a missing namespace into `None`.
pub fn if_namespace_exists<T>(result: Result<T, RpcError>) -> Result<Option<T>, RpcError> {
    match result {
        Err(error) if error.is_missing_namespace() => Ok(None),
        result => result.map(Some),
    }
}
