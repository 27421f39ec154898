//! Tokens and passwords that can change while a command runs.

use std::sync::{Arc, Mutex, Once};

use cmdline::flags::ParsedArgs;
use cmdline::{input, out};
use model::text::encoding::decode;
use reqwest::header::HeaderValue;

use super::VariableLookup;

/// Maximum size of a file with a token, in bytes.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// A token or a password, which may be absent. Its clones see each other's reloads.
#[derive(Clone, Default)]
pub struct Credential {
    value: Arc<Mutex<String>>,
    /// The file from which the value was read.
    file: Option<String>,
}

impl Credential {
    /// Creates a credential that never changes. An empty text stands for none.
    pub fn fixed(value: &str) -> Self {
        Self { value: Arc::new(Mutex::new(value.to_owned())), file: None }
    }

    /// Returns the token from the flags or the environment.
    pub fn token(given: &ParsedArgs, environment: VariableLookup) -> Result<Self, String> {
        let (file, secret, why) = match (given.get("token-file"), given.get("token")) {
            (None, None) => (
                environment("HTTP_TOKEN_FILE"),
                environment("HTTP_TOKEN"),
                "MUSTER_HTTP_TOKEN_FILE overrides MUSTER_HTTP_TOKEN; unset it, or use -token",
            ),
            (file, secret) => {
                (file.map(str::to_owned), secret.map(str::to_owned), "-token-file overrides -token")
            }
        };
        let secret = secret.unwrap_or_default();
        let Some(file) = file else { return Ok(Self::fixed(checked(&secret)?)) };
        let token = read(&file)?;
        if !secret.is_empty() && secret != token {
            // A command can create several clients.
            static WARNED: Once = Once::new();
            WARNED.call_once(|| {
                out::error(format!("warning: using the token in {file}, because {why}"));
            });
        }
        Ok(Self { file: Some(file), ..Self::fixed(&token) })
    }

    /// Returns the current value, unless it is empty.
    pub fn value(&self) -> Option<String> {
        Some(rt::lock(&self.value).clone()).filter(|value| !value.is_empty())
    }

    /// Reads the file again. The old value stays if the file is empty or cannot be read, as happens
    /// while it is replaced. A pipe is not read again, because that could wait for ever.
    pub fn reload(&self) {
        let file = self.file.as_deref().filter(|file| std::path::Path::new(file).is_file());
        if let Some(Ok(value)) = file.map(read)
            && !value.is_empty()
        {
            *rt::lock(&self.value) = value;
        }
    }
}

fn read(path: &str) -> Result<String, String> {
    let fail = |why: String| format!("cannot read token file {path}: {why}");
    let bytes = input::file(path, FILE_BYTES_MAX).map_err(|error| fail(error.to_string()))?;
    checked(decode(&bytes).map_err(fail)?.trim()).map(str::to_owned)
}

fn checked(token: &str) -> Result<&str, String> {
    match HeaderValue::from_str(token) {
        Ok(_) => Ok(token),
        Err(_) => Err("the token contains a line break or another control character".to_owned()),
    }
}
