//! Namespaces: their names and limits.

mod life;
pub mod nacos;

pub use self::life::{NamespaceDeletion, NamespaceLife, NamespaceState, WATCHED_NAMES_MAX};
use crate::api::metadata::{self, ReservedKeys};
use crate::command::{NamespaceCommandV1, NamespaceSettingsV1};
use crate::hash::md5_text;
use crate::id::Name;
use crate::row::NamespaceLimitsV1;

/// Name of the namespace that always exists. Requests that name no namespace belong to it.
pub const DEFAULT_NAMESPACE: &str = "default";

/// Maximum length of a name in bytes, which is that of a DNS label (RFC 1035 §2.3.4).
pub const NAME_BYTES_MAX: usize = 63;

/// Maximum number of namespaces, including `default`. Applying commands depends on this number.
pub const NAMESPACES_MAX: usize = 1_024;

/// Maximum size of a description in bytes.
const DESCRIPTION_BYTES_MAX: usize = 4 << 10;

/// Highest value of [`NamespaceLimitsV1::appconfig_bytes_max`]. A larger state cannot be restored.
const APPCONFIG_BYTES_CEILING: u64 = 16 << 30;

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
    let shown = crate::text::shortened(name);
    Err(format!(
        "Invalid namespace name {shown:?}: use 1 to {NAME_BYTES_MAX} letters, digits and hyphens, \
         with a letter or digit at both ends"
    ))
}

impl NamespaceCommandV1 {
    /// Returns the name of the namespace that the command changes.
    pub fn name(&self) -> &crate::Name {
        match self {
            Self::Create(settings) | Self::Put(settings) => &settings.name,
            Self::Delete(name) | Self::DeleteTeam(name, _) => name,
        }
    }

    /// Whether the command leaves no namespace with its name.
    pub fn deletes(&self) -> bool {
        matches!(self, Self::Delete(_) | Self::DeleteTeam(..))
    }

    /// Fails if a client must not send the command. The error is for the client.
    pub fn check(&self) -> Result<(), String> {
        check_name(self.name())?;
        match self {
            Self::Create(settings) | Self::Put(settings) => settings.check(),
            Self::Delete(name) if &**name == DEFAULT_NAMESPACE => {
                Err("The namespace \"default\" cannot be deleted".to_owned())
            }
            Self::Delete(_) => Ok(()),
            Self::DeleteTeam(..) => Err("Deleting a team is a change of access control".to_owned()),
        }
    }
}

impl NamespaceSettingsV1 {
    fn check(&self) -> Result<(), String> {
        let bytes = self.description.len();
        if bytes > DESCRIPTION_BYTES_MAX {
            return Err(format!("Description of {bytes} bytes exceeds {DESCRIPTION_BYTES_MAX}"));
        }
        if self.meta.len() > metadata::PAIRS_MAX {
            return Err(format!("Meta cannot have more than {} keys", metadata::PAIRS_MAX));
        }
        let pairs = self.meta.iter().map(|(key, value)| (&**key, &**value));
        metadata::validate(pairs, ReservedKeys::Allowed)?;
        let file_ceiling = NamespaceLimitsV1::FILE_BYTES_CEILING;
        for (field, given, ceiling) in [
            ("AppConfigBytes", self.appconfig_bytes_max, APPCONFIG_BYTES_CEILING),
            ("AppConfigFileBytes", self.appconfig_file_bytes_max, file_ceiling),
        ] {
            if given.is_some_and(|bytes| !(1..=ceiling).contains(&bytes)) {
                return Err(format!("Limits.{field} must be between 1 and {ceiling}"));
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::Rejection;
    use crate::rpc::RpcError;

    #[test]
    fn names_are_dns_labels_in_lower_case() {
        for name in ["a", "dev", "team-1", "0", &"a".repeat(63)] {
            assert_eq!(check_name(name), Ok(()));
        }
        for name in ["", "Dev", "-a", "a-", "a.b", "a_b", "*", "\u{e9}", &"a".repeat(1 << 20)] {
            assert!(check_name(name).is_err_and(|text| text.len() < 1_000), "{name}");
        }
    }

    #[test]
    fn commands_are_checked() {
        let dev = || NamespaceSettingsV1 { name: "dev".into(), ..NamespaceSettingsV1::default() };
        let most = NamespaceSettingsV1 { appconfig_file_bytes_max: Some(8 << 20), ..dev() };
        assert_eq!(NamespaceCommandV1::Put(most).check(), Ok(()));
        for (settings, said) in [
            (NamespaceSettingsV1::default(), "Invalid namespace name"),
            (NamespaceSettingsV1 { description: "x".repeat(5_000).into(), ..dev() }, "Description"),
            (NamespaceSettingsV1 { meta: [("a.b".into(), "".into())].into(), ..dev() }, "Couldn't"),
            (NamespaceSettingsV1 { appconfig_bytes_max: Some(0), ..dev() }, "Limits"),
            (NamespaceSettingsV1 { appconfig_file_bytes_max: Some(9 << 20), ..dev() }, "Limits"),
        ] {
            let text = NamespaceCommandV1::Create(settings).check().expect_err(said);
            assert!(text.starts_with(said), "{text}");
        }
        assert!(NamespaceCommandV1::Delete("default".into()).check().is_err());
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
