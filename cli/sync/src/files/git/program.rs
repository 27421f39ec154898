//! Runs the user's `git` for one remote repository, with limits on its time and output.

use std::io;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use client::Credential;
use cmdline::flags::ParsedArgs;
use model::text::duration::GoDuration;
use percent_encoding::percent_decode_str;
use rt::ProcessGroup;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::process::Command;

use crate::address::source_token;

/// Most bytes of git's error output that are shown.
const ERROR_BYTES_MAX: u64 = 1 << 10;
/// The shell gets the login in variables, so no process has it in its arguments.
const CREDENTIAL_HELPER: &str =
    r#"!f() { printf 'username=%s\npassword=%s\n' "$MUSTER_GIT_USER" "$MUSTER_GIT_PASSWORD"; }; f"#;
/// A hook of git has these variables, which would lead to the hook's repository.
const REPOSITORY_VARIABLES: [&str; 6] = [
    "GIT_WORK_TREE",
    "GIT_COMMON_DIR",
    "GIT_OBJECT_DIRECTORY",
    "GIT_ALTERNATE_OBJECT_DIRECTORIES",
    "GIT_QUARANTINE_PATH",
    "GIT_NAMESPACE",
];
const TLS_VARIABLES: [(&str, &str); 4] = [
    ("from-ca-file", "GIT_SSL_CAINFO"),
    ("from-ca-path", "GIT_SSL_CAPATH"),
    ("from-client-cert", "GIT_SSL_CERT"),
    ("from-client-key", "GIT_SSL_KEY"),
];

/// The failure of one run of git, with the text for users.
pub(super) enum GitError {
    /// It was killed at its time limit.
    Timeout(String),
    Failed(String),
}

impl From<String> for GitError {
    fn from(text: String) -> Self {
        Self::Failed(text)
    }
}

impl From<GitError> for String {
    fn from(error: GitError) -> Self {
        let (GitError::Timeout(text) | GitError::Failed(text)) = error;
        text
    }
}

pub(super) struct GitProgram {
    /// The address for git. It has no password, and a user only for SSH.
    pub(super) url: String,
    options: Vec<String>,
    variables: Vec<(&'static str, String)>,
    password: Credential,
    /// The user of HTTP as it is written, which is often a token.
    hidden_user: Option<String>,
    time_max: Duration,
}

impl GitProgram {
    /// `address` begins with `git+`.
    pub(super) fn new(
        given: &ParsedArgs,
        address: &str,
        time_max: Duration,
    ) -> Result<Self, String> {
        let address = address.strip_prefix("git+").unwrap_or(address);
        let (scheme, rest) = address.split_once("://").unwrap_or_default();
        let (login, rest) = match rest.rsplit_once('@').filter(|_| scheme != "file") {
            Some((login, rest)) => (login, rest),
            None => ("", rest),
        };
        if rest.contains(['?', '#']) || rest.contains(char::is_control) {
            return Err("the address cannot have ? or #; use -branch and -folder".into());
        }
        if given.get("from-tls-server-name").is_some() {
            return Err("-from-tls-server-name cannot be used with git".into());
        }
        let (user, password) = login.split_once(':').map_or((login, None), |(a, b)| (a, Some(b)));
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let token = source_token(given)?;
        let has_password = password.is_some() || token.value().is_some();
        let password = password.map_or(token, |text| Credential::fixed(&decoded(text)));
        let tls =
            TLS_VARIABLES.iter().filter_map(|(flag, name)| Some((*name, given.get(flag)?.into())));
        let (url, variables) = (format!("{scheme}://{rest}"), tls.collect());
        let mut git =
            Self { url, options: Vec::new(), variables, password, hidden_user: None, time_max };
        if !scheme.starts_with("http") {
            if has_password {
                return Err("a password or token can only be used with git+https".into());
            }
            if !user.is_empty() {
                git.url = format!("{scheme}://{user}@{rest}");
            }
            return Ok(git);
        }
        // The login is only for this server, and not for one to which it redirects.
        let section =
            format!("credential.{scheme}://{}", rest.split('/').next().unwrap_or_default());
        if !user.is_empty() {
            git.options.push(format!("--config-env={section}.username=MUSTER_GIT_USER"));
            git.hidden_user = Some(user.to_owned());
        }
        git.variables
            .push(("MUSTER_GIT_USER", decoded(if user.is_empty() { "git" } else { user })));
        if has_password {
            // The empty helper keeps those of the user from storing the password.
            for helper in ["", CREDENTIAL_HELPER] {
                git.options.extend(["-c".to_owned(), format!("{section}.helper={helper}")]);
            }
        }
        Ok(git)
    }

    /// Runs a subcommand in a bare repository, and returns its output.
    pub(super) async fn run(
        &self,
        repository: &Path,
        args: &[&str],
        input: &[u8],
        output_bytes_max: u64,
    ) -> Result<Vec<u8>, GitError> {
        let name = args.first().copied().unwrap_or_default();
        let mut command = self.command(repository);
        command.args(args);
        // Dropping the group kills git together with its helpers, such as `ssh`.
        let mut group = ProcessGroup::start(command)
            .map_err(|error| format!("cannot run git: {error}; is it installed?"))?;
        let child = &mut group.0;
        let pipes = (child.stdin.take(), child.stdout.take(), child.stderr.take());
        let (Some(mut stdin), Some(stdout), Some(mut stderr)) = pipes else {
            return Err("cannot run git: it has no pipes".to_owned().into());
        };
        let (mut output, mut errors) = (Vec::new(), Vec::new());
        let write = async move {
            // If git has ended early, its status says why.
            let _ = stdin.write_all(input).await;
            Ok(())
        };
        let read = async {
            match stdout.take(output_bytes_max + 1).read_to_end(&mut output).await? as u64 {
                length if length <= output_bytes_max => Ok(()),
                _ => Err(io::Error::other(format!("its output is over {output_bytes_max} bytes"))),
            }
        };
        let read_errors = async {
            (&mut stderr).take(ERROR_BYTES_MAX).read_to_end(&mut errors).await?;
            tokio::io::copy(&mut stderr, &mut tokio::io::sink()).await
        };
        let finish = async {
            tokio::try_join!(write, read, read_errors)?;
            child.wait().await
        };
        let limit = GoDuration::from_millis(rt::millis(self.time_max));
        let status = tokio::time::timeout(self.time_max, finish)
            .await
            .map_err(|_| {
                GitError::Timeout(format!("git {name} has not ended within {limit}; see -timeout"))
            })?
            .map_err(|error| format!("git {name}: {error}"))?;
        if status.success() {
            return Ok(output);
        }
        // The cause may be a token that has been replaced.
        self.password.reload();
        Err(format!("git {name} has failed ({status}): {}", self.shown(&errors)).into())
    }

    #[expect(clippy::disallowed_methods, reason = "git inherits the user's environment")]
    fn command(&self, repository: &Path) -> Command {
        let mut command = Command::new("git");
        // A collection in the background would escape the time limit.
        command.args(["--literal-pathspecs", "-c", "gc.autoDetach=false"]).args(&self.options);
        command.args(["-c", "maintenance.autoDetach=false"]);
        for name in REPOSITORY_VARIABLES {
            command.env_remove(name);
        }
        command.envs(self.variables.iter().cloned()).env("GIT_DIR", repository);
        command.env("MUSTER_GIT_PASSWORD", self.password.value().unwrap_or_default());
        // Questions for a password or a host's key fail at once.
        command.env("GIT_TERMINAL_PROMPT", "0").env("SSH_ASKPASS_REQUIRE", "force");
        if std::env::var_os("SSH_ASKPASS").is_none() {
            command.env("SSH_ASKPASS", "false");
        }
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command
    }

    /// Returns git's error output as one line, without the user.
    fn shown(&self, errors: &[u8]) -> String {
        let text = String::from_utf8_lossy(errors);
        let text = text.split_whitespace().collect::<Vec<_>>().join(" ");
        match &self.hidden_user {
            Some(user) => text.replace(&format!("{user}@"), ""),
            None => text,
        }
    }
}
