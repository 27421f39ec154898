//! The file with the tokens that were set over HTTP, in Consul's format: a JSON object whose keys
//! are the names of the tokens and whose values are their secrets. Muster adds a key such as
//! `dns_replaces`, with the SHA-256 of the token that was configured when this one was set.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;

use model::acl::secret_hash;
use model::row::SecretV1;

use super::TokenKind;

/// Maximum size of the file, in bytes.
const BYTES_MAX: u64 = 1 << 20;

/// A token that was set over HTTP.
#[derive(Debug)]
pub(super) struct SetToken {
    pub(super) secret: SecretV1,
    /// The [`fingerprint`] of the token that was configured then, if it is known.
    pub(super) replaces: Option<String>,
}

/// Returns a text that identifies a secret without revealing it.
pub(super) fn fingerprint(secret: &SecretV1) -> String {
    secret_hash(&secret.0).map(|byte| format!("{byte:02x}")).concat()
}

fn fingerprint_key(kind: TokenKind) -> String {
    format!("{}_replaces", kind.name())
}

/// Reads the tokens. Returns an empty map if there is no file. Blocks the thread.
pub(super) fn read(path: &Path) -> io::Result<BTreeMap<TokenKind, SetToken>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(BTreeMap::new()),
        file => file?,
    };
    let mut bytes = Vec::new();
    file.take(BYTES_MAX).read_to_end(&mut bytes)?;
    // The text of `error` can quote the file, and the log must not contain secrets.
    let invalid = |error: serde_json::Error| {
        let place = format!("invalid JSON in line {}, column {}", error.line(), error.column());
        io::Error::new(io::ErrorKind::InvalidData, place)
    };
    let stored: BTreeMap<String, String> = serde_json::from_slice(&bytes).map_err(invalid)?;
    let known = stored.iter().filter(|(_, secret)| !secret.is_empty());
    let known = known.filter_map(|(name, secret)| {
        let kind = TokenKind::parse(name)?;
        let replaces = stored.get(&fingerprint_key(kind)).cloned();
        Some((kind, SetToken { secret: SecretV1(secret.as_str().into()), replaces }))
    });
    Ok(known.collect())
}

/// Replaces the file. Blocks the thread.
pub(super) fn write(path: &Path, tokens: &BTreeMap<TokenKind, SetToken>) -> io::Result<()> {
    let mut stored: BTreeMap<String, &str> = BTreeMap::new();
    for (kind, token) in tokens.iter().filter(|(_, token)| !token.secret.0.is_empty()) {
        stored.insert(kind.name().to_owned(), &token.secret.0);
        stored.extend(token.replaces.as_deref().map(|hash| (fingerprint_key(*kind), hash)));
    }
    rt::disk::replace(path, &serde_json::to_vec(&stored)?)
}
