//! Service segmentation (Consul's Connect): the identities of services, and the intentions that say
//! which service may call which.
//!
//! | module | contents |
//! |---|---|
//! | `spiffe` | the names in certificates |
//! | `certificates` | roots and leaves as clients of the HTTP API get them |
//! | `intention` | intentions, their JSON, and the decision about a connection |
//! | `input` | reads and checks the intentions that clients send |
//! | `authority` | rotation and removal of roots |
//! | `settings` | the settings of the certificate authority |
//! | `request` | operations and replies |

mod authority;
mod certificates;
mod input;
mod intention;
mod request;
mod settings;
mod spiffe;
#[cfg(test)]
mod tests;

pub use self::authority::CaRoots;
pub use self::certificates::{LeafCertificate, TrustedRoots};
pub use self::intention::{
    DEFAULT_POLICY_HEADER, Intention, IntentionAction, IntentionDecision, WILDCARD, decide,
    precedence,
};
pub use self::request::{
    ConnectOp, ConnectReply, DefaultIntentionPolicy, IntentionRead, IntentionWrite,
    SignedCertificate,
};
pub use self::settings::CaConfig;
pub use self::spiffe::{IdentityError, ServiceIdentity, path_segment};

/// Returns a text field of a JSON object; empty if it is missing.
fn text<'a>(object: &'a serde_json::Value, name: &str) -> &'a str {
    object[name].as_str().unwrap_or_default()
}
