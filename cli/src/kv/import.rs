//! The requests of `kv import`: writes keys, and finds out beforehand whether they can be written.
//!
//! An import can be far larger than a transaction, so it writes one key after the other. Only the
//! agent and the servers know their limits and the token's permissions. So the import first sends
//! trial writes. These are checked like real ones, but depend on an index that no key has.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use client::{ApiResult, BlockingClient, OperationError};
use cmdline::{CommandResult, Failure};
use model::api::json::is_printable;
use model::range::KeyImport;
use reqwest::StatusCode;
use serde_json::{Value, json};

use super::{consul_error, path};

/// A `ModifyIndex` that no key has.
const IMPOSSIBLE_INDEX: u64 = u64::MAX;
/// Maximum length in bytes of a key's path. A URL can have 65,534 bytes with its parameters.
const PATH_BYTES_MAX: usize = 65_000;
/// Maximum number of keys in a trial transaction, which has one more operation. Every release of
/// Consul accepts 64.
const TRIAL_KEYS_MAX: usize = 63;
/// Total length of keys, in bytes, at which a trial transaction is sent although it has fewer keys.
const TRIAL_BYTES: usize = 16 << 10;

/// A key to import.
pub(crate) struct KeyWrite {
    pub(crate) key: Vec<u8>,
    pub(crate) flags: u64,
    pub(crate) value: Vec<u8>,
    /// Whether `kv_max_value_size` does not apply, if the token has `acl:write`.
    pub(crate) is_large: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum WriteMode {
    Real,
    Trial,
}

impl KeyWrite {
    /// Writes the key.
    pub(crate) fn write(&self, agent: &BlockingClient) -> Result<(), String> {
        self.send(agent, WriteMode::Real)
    }

    /// Returns the key for messages.
    pub(crate) fn name(&self) -> String {
        key_name(&self.key)
    }

    /// Returns whether every agent accepts the key in a URL.
    fn fits_url(&self) -> bool {
        str::from_utf8(&self.key)
            .is_ok_and(|key| key.chars().all(is_printable) && path(key).len() <= PATH_BYTES_MAX)
    }

    fn send(&self, agent: &BlockingClient, mode: WriteMode) -> Result<(), String> {
        match self.send_plain(agent, mode) {
            Err(error) if self.is_large => self
                .send_large(agent, mode)
                .map_err(|why| format!("{error}; as a value above kv_max_value_size: {why}")),
            result => result,
        }
    }

    /// Sends the key as a migration does. A trial has no key, and only shows that the token may do so.
    fn send_large(&self, agent: &BlockingClient, mode: WriteMode) -> Result<(), String> {
        KeyImport::validate_key(&self.key, &self.value).map_err(|error| error.to_string())?;
        let key = (mode == WriteMode::Real).then(|| {
            let [key, value] = [&self.key, &self.value].map(|bytes| STANDARD.encode(bytes));
            json!({"KeyBase64": key, "Value": value, "Flags": self.flags})
        });
        let body = json!({"Keys": Vec::from_iter(key)}).to_string().into_bytes();
        agent.put("/v1/operator/keys", &[], Some(body)).map(drop).map_err(String::from)
    }

    /// Sends the key in the URL. If the agent does not accept it there, uses a transaction, which
    /// allows any key, but only a smaller value.
    fn send_plain(&self, agent: &BlockingClient, mode: WriteMode) -> Result<(), String> {
        if let Ok(path) = str::from_utf8(&self.key).map(path)
            && path.len() <= PATH_BYTES_MAX
        {
            let (flags, index) = (self.flags.to_string(), IMPOSSIBLE_INDEX.to_string());
            let mut query = vec![("flags", flags.as_str())];
            query.extend((mode == WriteMode::Trial).then_some(("cas", index.as_str())));
            match agent.put(&path, &query, Some(self.value.clone())) {
                Ok(_) => return Ok(()),
                Err(error) if error.is_refusal(StatusCode::BAD_REQUEST) && !self.fits_url() => {}
                Err(error) => return Err(error.into()),
            }
        }
        let operation = operation(&self.key, self.flags, &self.value, mode);
        transaction(agent, vec![operation], mode)?.map_or(Ok(()), |error| Err(error.what))
    }
}

/// Finds out whether the agent would refuse any key of an import. Changes no key.
pub(crate) struct ImportTrial<'a> {
    agent: &'a BlockingClient,
    /// Keys whose permissions have not been tried yet.
    keys: Vec<String>,
    /// The largest value so far. If the agent accepts it, it accepts all others.
    largest: Option<KeyWrite>,
}

impl<'a> ImportTrial<'a> {
    pub(crate) fn new(agent: &'a BlockingClient) -> Self {
        Self { agent, keys: Vec::new(), largest: None }
    }

    /// Adds a key. Fails if this key or an earlier one would be refused.
    pub(crate) fn add(&mut self, write: KeyWrite) -> CommandResult {
        if !write.fits_url() || write.is_large {
            return self.try_write(&write);
        }
        self.keys.push(write.name());
        if self.largest.as_ref().is_none_or(|largest| largest.value.len() < write.value.len()) {
            self.largest = Some(write);
        }
        let bytes: usize = self.keys.iter().map(String::len).sum();
        if self.keys.len() >= TRIAL_KEYS_MAX || bytes >= TRIAL_BYTES {
            self.try_permissions()?;
        }
        Ok(())
    }

    /// Tries everything that has not been tried yet.
    pub(crate) fn finish(mut self) -> CommandResult {
        self.try_permissions()?;
        self.largest.iter().try_for_each(|largest| self.try_write(largest))
    }

    fn try_write(&self, write: &KeyWrite) -> CommandResult {
        write.send(self.agent, WriteMode::Trial).map_err(|error| refused(&write.name(), &error))
    }

    fn try_permissions(&mut self) -> CommandResult {
        let keys = std::mem::take(&mut self.keys);
        let Some(first) = keys.first() else { return Ok(()) };
        let operations = keys.iter().map(|key| operation(key.as_bytes(), 0, b"", WriteMode::Trial));
        match transaction(self.agent, operations.collect(), WriteMode::Trial) {
            Ok(None) => Ok(()),
            Ok(Some(error)) => Err(refused(keys.get(error.op_index).unwrap_or(first), &error.what)),
            // An agent that allows only tiny transactions can still accept each key by itself.
            Err(error) if error.is_refusal(StatusCode::PAYLOAD_TOO_LARGE) => Ok(()),
            Err(error) => Err(refused(first, &error.to_string())),
        }
    }
}

/// Returns a key as text. A key that is not UTF-8 gets escapes such as `\xff`.
pub(super) fn key_name(key: &[u8]) -> String {
    str::from_utf8(key).map_or_else(|_| key.escape_ascii().to_string(), str::to_owned)
}

fn refused(key: &str, error: &str) -> Failure {
    consul_error(format!("Failed writing data for key {key}: {error}; nothing was imported"))
}

fn operation(key: &[u8], flags: u64, value: &[u8], mode: WriteMode) -> Value {
    let (verb, index) = match mode {
        WriteMode::Real => ("set", 0),
        WriteMode::Trial => ("cas", IMPOSSIBLE_INDEX),
    };
    let value = STANDARD.encode(value);
    let (field, key) = match str::from_utf8(key) {
        Ok(text) => ("Key", text.to_owned()),
        Err(_) => ("KeyBase64", STANDARD.encode(key)),
    };
    json!({"KV": {"Verb": verb, field: key, "Flags": flags, "Value": value, "Index": index}})
}

/// Sends a transaction, and returns the first of these operations that has failed.
///
/// A trial ends with an invalid operation. The server then reports which operations it refuses,
/// without comparing indexes and without writing to its log.
fn transaction(
    agent: &BlockingClient,
    mut operations: Vec<Value>,
    mode: WriteMode,
) -> ApiResult<Option<OperationError>> {
    let count = operations.len();
    operations.extend((mode == WriteMode::Trial).then(|| operation(b"", 0, b"", mode)));
    let errors = agent.run(agent.transaction(operations))?;
    Ok(errors.into_iter().find(|error| error.op_index < count))
}
