//! Namespaces: their names, and the errors of requests that name one.

use crate::command::Rejection;
use crate::rpc::RpcError;

/// Name of the namespace that always exists. Requests that name no namespace belong to it.
pub const DEFAULT_NAMESPACE: &str = "default";

/// Maximum length of a name in bytes, which is that of a DNS label (RFC 1035 §2.3.4).
pub const NAME_BYTES_MAX: usize = 63;

/// Fails unless a namespace can have this name. It must be a DNS label in lower case.
pub fn check_name(name: &str) -> Result<(), String> {
    let is_allowed = |c: u8| c.is_ascii_lowercase() || c.is_ascii_digit() || c == b'-';
    let is_valid = (1..=NAME_BYTES_MAX).contains(&name.len())
        && name.bytes().all(is_allowed)
        && !name.starts_with('-')
        && !name.ends_with('-');
    if is_valid {
        return Ok(());
    }
    let shown: String = name.chars().take(NAME_BYTES_MAX + 1).collect();
    Err(format!(
        "Invalid namespace name {shown:?}: use 1 to {NAME_BYTES_MAX} letters, digits and hyphens, \
         with a letter or digit at both ends"
    ))
}

/// The text of [`Rejection::missing_namespace`] before and after the name.
const MISSING: (&str, &str) = ("Namespace \"", "\" does not exist");
/// The text of [`RpcError::without_namespaces`] before the name.
const WITHOUT: &str = "unknown namespace \"";

impl Rejection {
    /// Creates the error for a request or command in a namespace that does not exist. The text is
    /// part of the replicated outcome, and agents recognise it, so it must not change.
    pub fn missing_namespace(name: &str) -> Self {
        Self::Other(format!("{}{name}{}", MISSING.0, MISSING.1))
    }
}

impl RpcError {
    /// Creates the error for a request that names a namespace, in a cluster that has never had one
    /// except `default`. Releases without namespaces send the same text.
    pub fn without_namespaces(name: &str) -> Self {
        Self::Rejected(Rejection::Other(format!("{WITHOUT}{name}\"")))
    }

    /// Whether this is the error [`RpcError::without_namespaces`].
    pub fn is_without_namespaces(&self) -> bool {
        matches!(self, Self::Rejected(Rejection::Other(text)) if text.starts_with(WITHOUT))
    }

    /// Whether the namespace of the request does not exist.
    pub fn is_missing_namespace(&self) -> bool {
        let Self::Rejected(Rejection::Other(text)) = self else { return false };
        self.is_without_namespaces() || (text.starts_with(MISSING.0) && text.ends_with(MISSING.1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_dns_labels_in_lower_case() {
        for name in ["a", "dev", "team-1", "0", &"a".repeat(63)] {
            assert_eq!(check_name(name), Ok(()));
        }
        for name in ["", "Dev", "-a", "a-", "a.b", "a_b", "*", "\u{e9}", &"a".repeat(1 << 20)] {
            assert!(check_name(name).is_err_and(|text| text.len() < 200), "{name}");
        }
    }

    #[test]
    fn errors_are_recognised_by_their_texts() {
        let other = RpcError::Rejected(Rejection::Other("lease does not exist".into()));
        for (error, without, missing) in [
            (RpcError::without_namespaces("dev"), true, true),
            (RpcError::Rejected(Rejection::missing_namespace("dev")), false, true),
            (other, false, false),
        ] {
            assert_eq!(error.is_without_namespaces(), without, "{error}");
            assert_eq!(error.is_missing_namespace(), missing, "{error}");
        }
    }
}
