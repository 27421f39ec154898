//! The settings of the certificate authority as operators write and read them (Consul docs,
//! "Built-in certificate authority for service mesh").

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::api::input;
use crate::row::{CaSettingsV1, SecretV1};
use crate::text::duration::{GoDuration, quote};
use crate::text::suggest::nearest_key;

const HOUR_MS: u64 = 3_600_000;
const YEAR_MS: u64 = 365 * 24 * HOUR_MS;

/// Maximum size of a key or a certificate in PEM format, in bytes.
const PEM_BYTES_MAX: usize = 64 << 10;

/// The keys of `Config`. The last three are accepted, and have no effect.
const KEYS: [&str; 11] = [
    "LeafCertTTL",
    "IntermediateCertTTL",
    "RootCertTTL",
    "PrivateKeyType",
    "PrivateKeyBits",
    "CSRMaxPerSecond",
    "PrivateKey",
    "RootCert",
    "CSRMaxConcurrent",
    "RotationPeriod",
    "SkipValidate",
];

/// The object `Config` of an authority, or the setting `connect.ca_config`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct CaConfig {
    /// The part that is stored, and shown to operators.
    pub settings: CaSettingsV1,
    /// The key for the root in PEM format; empty if the servers choose it.
    pub key_pem: SecretV1,
    /// The root in PEM format; empty if the servers create it. Operators may paste a key into it.
    pub root_pem: SecretV1,
}

impl Default for CaSettingsV1 {
    fn default() -> Self {
        Self {
            leaf_ttl_ms: 72 * HOUR_MS,
            intermediate_ttl_ms: YEAR_MS,
            root_ttl_ms: 10 * YEAR_MS,
            key: None,
            signatures_per_second: 50,
        }
    }
}

impl CaConfig {
    /// Whether `Config` can have this key. Neither case nor underscores matter.
    pub fn has_key(key: &str) -> bool {
        spelled(key).is_some()
    }

    /// Reads and checks the fields of `Config`. Errors never contain a private key.
    pub fn parse(fields: &[(&str, &Value)]) -> Result<Self, String> {
        let mut config = Self::default();
        let (mut key_type, mut key_bits) = ("", 0);
        for &(key, value) in fields.iter().filter(|(_, value)| !value.is_null()) {
            let name = spelled(key).ok_or_else(|| {
                let meant = nearest_key(key, KEYS);
                let advice = meant.map(|meant| format!("; did you mean \"{meant}\"?"));
                format!("invalid config key {}{}", quote(key), advice.unwrap_or_default())
            })?;
            let text = || {
                let text = value.as_str().filter(|text| text.len() <= PEM_BYTES_MAX);
                text.ok_or_else(|| {
                    format!("{name} must be a text of at most {PEM_BYTES_MAX} bytes")
                })
            };
            let millis = || match input::duration(value) {
                Ok(Some(time)) => Ok(u64::try_from(time.0 / 1_000_000).unwrap_or(0)),
                _ => Err(format!("{name} must be a duration, such as \"72h\"")),
            };
            let number = || {
                let number = value.as_f64().or_else(|| value.as_str()?.parse().ok());
                let number = number.filter(|number| *number >= 0.0).map(|it| it.ceil() as u32);
                number.ok_or_else(|| format!("{name} must be a number that is not negative"))
            };
            match name {
                "LeafCertTTL" => config.settings.leaf_ttl_ms = millis()?,
                "IntermediateCertTTL" => config.settings.intermediate_ttl_ms = millis()?,
                "RootCertTTL" => config.settings.root_ttl_ms = millis()?,
                "PrivateKeyType" => key_type = text()?,
                "PrivateKeyBits" => key_bits = number()?,
                "CSRMaxPerSecond" => config.settings.signatures_per_second = number()?,
                "PrivateKey" => config.key_pem = SecretV1(text()?.trim().into()),
                "RootCert" => config.root_pem = SecretV1(text()?.trim().into()),
                _ => {}
            }
        }
        config.settings.key = match (key_type, key_bits) {
            ("", 0) => None,
            ("ec", 0) => Some(("ec".into(), 256)),
            ("rsa", 0) => Some(("rsa".into(), 2_048)),
            ("", bits) => Some(("ec".into(), bits)),
            (kind, bits) => Some((kind.into(), bits)),
        };
        config.check().map(|()| config)
    }

    /// Checks the rules. If Consul has the same rule, the error text is Consul's.
    pub fn check(&self) -> Result<(), String> {
        let CaSettingsV1 { leaf_ttl_ms, intermediate_ttl_ms, root_ttl_ms, key, .. } =
            &self.settings;
        let key = key.as_ref().map(|(kind, bits)| (&**kind, *bits));
        let broken = match key {
            _ if self.key_pem.0.is_empty() && !self.root_pem.0.is_empty() => {
                "must provide a private key when providing a root cert"
            }
            _ if *leaf_ttl_ms < HOUR_MS => "leaf cert TTL must be greater or equal than 1h0m0s",
            _ if *leaf_ttl_ms > YEAR_MS => "leaf cert TTL must be less than 8760h0m0s",
            _ if *intermediate_ttl_ms < 3 * leaf_ttl_ms => {
                return Err(format!(
                    "Intermediate Cert TTL must be greater or equal than 3 * LeafCertTTL (>={}).",
                    GoDuration::from_millis(3 * leaf_ttl_ms)
                ));
            }
            _ if root_ttl_ms < intermediate_ttl_ms => {
                "root cert TTL is set and is not greater than intermediate cert ttl"
            }
            _ if *root_ttl_ms > 100 * YEAR_MS => "root cert TTL must be at most 876000h",
            None | Some(("ec", 256 | 384 | 521) | ("rsa", 2_048 | 4_096)) => return Ok(()),
            Some(("ec", _)) => "EC key length must be one of (256, 384, 521) bits",
            Some(("rsa", _)) => "RSA key length must be 2048 or 4096 bits",
            Some(_) => "private key type must be either 'ec' or 'rsa'",
        };
        Err(broken.to_owned())
    }
}

impl CaSettingsV1 {
    /// Returns the object `Config` for responses.
    pub fn to_json(&self) -> Value {
        let time = |ms: u64| match ms % HOUR_MS {
            0 => format!("{}h", ms / HOUR_MS),
            _ => GoDuration::from_millis(ms).to_string(),
        };
        let mut config = json!({
            "IntermediateCertTTL": time(self.intermediate_ttl_ms),
            "LeafCertTTL": time(self.leaf_ttl_ms),
            "RootCertTTL": time(self.root_ttl_ms),
        });
        if let Some((kind, bits)) = &self.key {
            config["PrivateKeyType"] = (&**kind).into();
            config["PrivateKeyBits"] = (*bits).into();
        }
        if self.signatures_per_second != Self::default().signatures_per_second {
            config["CSRMaxPerSecond"] = self.signatures_per_second.into();
        }
        config
    }
}

/// Returns the usual spelling of a key.
fn spelled(key: &str) -> Option<&'static str> {
    let letters = key.replace('_', "");
    KEYS.into_iter().find(|known| known.eq_ignore_ascii_case(&letters))
}
