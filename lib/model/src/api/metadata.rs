//! Rules for the metadata of nodes and services, as in Consul.

use crate::row::NameMap;

/// Maximum number of key-value pairs that one node or service can have.
pub const PAIRS_MAX: usize = 64;
/// Maximum length of a key, in characters.
pub const KEY_CHARS_MAX: usize = 128;
/// Maximum length of a value, in bytes.
pub const VALUE_BYTES_MAX: usize = 512;

const RESERVED: &str = "consul-";

/// Whether keys that begin with `consul-` are allowed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReservedKeys {
    /// Keys that begin with `consul-` are not allowed.
    Refused,
    /// Keys that begin with `consul-` are allowed, because the program itself sets the metadata.
    Allowed,
    /// Only the key `consul-wan-federation` is allowed, because mesh gateways use it.
    MeshGateway,
}

/// Checks the metadata of a service of this kind. Errors have Consul's text.
pub fn validate_service(meta: &NameMap, kind: &str) -> Result<(), String> {
    let reserved =
        if kind == "mesh-gateway" { ReservedKeys::MeshGateway } else { ReservedKeys::Refused };
    validate(meta.iter().map(|(key, value)| (&**key, &**value)), reserved)
}

/// Checks metadata. Errors have Consul's text.
pub fn validate<'a>(
    pairs: impl ExactSizeIterator<Item = (&'a str, &'a str)>,
    reserved: ReservedKeys,
) -> Result<(), String> {
    if pairs.len() > PAIRS_MAX {
        return Err(format!("Node metadata cannot contain more than {PAIRS_MAX} key/value pairs"));
    }
    for (key, value) in pairs {
        validate_pair(key, value, reserved)
            .map_err(|text| format!("Couldn't load metadata pair ('{key}', '{value}'): {text}"))?;
    }
    Ok(())
}

fn validate_pair(key: &str, value: &str, reserved: ReservedKeys) -> Result<(), String> {
    if key.is_empty() {
        return Err("Key cannot be blank".into());
    }
    if !key.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'-' | b'_')) {
        return Err("Key contains invalid characters".into());
    }
    if key.len() > KEY_CHARS_MAX {
        return Err(format!("Key is too long (limit: {KEY_CHARS_MAX} characters)"));
    }
    let allowed = match reserved {
        ReservedKeys::Refused => false,
        ReservedKeys::Allowed => true,
        ReservedKeys::MeshGateway => key == "consul-wan-federation",
    };
    if key.starts_with(RESERVED) && !allowed {
        return Err(format!("Key prefix '{RESERVED}' is reserved for internal use"));
    }
    if value.len() > VALUE_BYTES_MAX {
        return Err(format!("Value is too long (limit: {VALUE_BYTES_MAX} characters)"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals_have_consuls_texts() {
        let long_key = "k".repeat(129);
        let long_value = "v".repeat(513);
        for (key, value, text) in [
            ("", "v", "Key cannot be blank"),
            ("a.b", "v", "Key contains invalid characters"),
            (&long_key, "v", "Key is too long (limit: 128 characters)"),
            ("consul-x", "v", "Key prefix 'consul-' is reserved for internal use"),
            ("k", &long_value, "Value is too long (limit: 512 characters)"),
        ] {
            assert_eq!(
                validate([(key, value)].into_iter(), ReservedKeys::Refused),
                Err(format!("Couldn't load metadata pair ('{key}', '{value}'): {text}"))
            );
        }
        let many = vec![("k", "v"); 65];
        assert_eq!(
            validate(many.into_iter(), ReservedKeys::Refused),
            Err("Node metadata cannot contain more than 64 key/value pairs".into())
        );
        let federation = [("consul-wan-federation", "1")];
        assert_eq!(validate(federation.into_iter(), ReservedKeys::MeshGateway), Ok(()));
        assert_eq!(validate([("a-B_9", "")].into_iter(), ReservedKeys::Refused), Ok(()));
        assert_eq!(validate([("consul-x", "")].into_iter(), ReservedKeys::Allowed), Ok(()));
    }
}
