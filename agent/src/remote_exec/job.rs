//! Parses the event and the job of a remote execution.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use model::SessionId;
use serde::Deserialize;

/// Minimum of [`ExecJob::wait`].
const WAIT_MIN: Duration = Duration::from_millis(500);
/// Maximum of [`ExecJob::wait`]. When the session of a job has ended, writing the next part of the
/// output fails, and the agent kills the program. So a program runs at most this long after the end
/// of the session.
const WAIT_MAX: Duration = Duration::from_secs(60);

/// Beginning of all keys of jobs. So the permission to write these keys decides who can run
/// programs.
const PREFIX: &str = "_rexec";

/// Place of a job in the key-value store, from the payload of its event.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ExecJobPrefix {
    /// Folder of the job and its results, without a slash at its end.
    pub(super) folder: String,
    /// Session that owns the job.
    pub(super) session: SessionId,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Payload {
    prefix: String,
    session: String,
}

impl ExecJobPrefix {
    pub(super) fn parse(payload: &[u8]) -> Result<Self, String> {
        let Payload { prefix, session } =
            serde_json::from_slice(payload).map_err(|error| error.to_string())?;
        let session: SessionId = session.parse().map_err(|_| "the session has no valid id")?;
        let prefix = prefix.trim_matches('/');
        if !prefix.starts_with(PREFIX) {
            return Err(format!("the prefix of the job's keys does not begin with {PREFIX}"));
        }
        Ok(Self { folder: format!("{prefix}/{session}"), session })
    }
}

/// The program to run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ExecProgram {
    /// A line for the shell.
    Line(String),
    /// A program and its arguments.
    Arguments(Vec<String>),
    /// The content of a script.
    Script(Vec<u8>),
}

/// A job, as `muster exec` writes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ExecJob {
    pub(super) program: ExecProgram,
    /// How long a program may run without output before the agent writes an empty part. The empty
    /// part tells `muster exec` that the program still runs.
    pub(super) wait: Duration,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct Specification {
    command: String,
    #[serde(rename = "Args")]
    arguments: Option<Vec<String>>,
    /// In base64.
    script: Option<String>,
    /// In nanoseconds.
    wait: i64,
}

impl ExecJob {
    pub(super) fn parse(text: &[u8]) -> Result<Self, String> {
        let Specification { command, arguments, script, wait } =
            serde_json::from_slice(text).map_err(|error| format!("the job is invalid: {error}"))?;
        let program = match (script.filter(|script| !script.is_empty()), arguments) {
            (Some(script), _) => ExecProgram::Script(
                STANDARD
                    .decode(script)
                    .map_err(|error| format!("the script is invalid: {error}"))?,
            ),
            (None, Some(arguments)) if !arguments.is_empty() => ExecProgram::Arguments(arguments),
            (None, _) if command.is_empty() => return Err("the job has no program".to_owned()),
            (None, _) => ExecProgram::Line(command),
        };
        let wait = Duration::from_nanos(u64::try_from(wait).unwrap_or(0));
        Ok(Self { program, wait: wait.clamp(WAIT_MIN, WAIT_MAX) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn jobs_are_read_as_consul_writes_them() {
        let second = Duration::from_secs(1);
        for (text, program, wait) in [
            (
                r#"{"Command":"uptime","Args":null,"Script":null,"Wait":2000000000}"#,
                ExecProgram::Line("uptime".into()),
                second * 2,
            ),
            (
                r#"{"Command":"","Args":["echo","$HOME"],"Script":null,"Wait":1}"#,
                ExecProgram::Arguments(vec!["echo".into(), "$HOME".into()]),
                WAIT_MIN,
            ),
            (
                r#"{"Script":"aG9zdG5hbWU=","Wait":9000000000000}"#,
                ExecProgram::Script(b"hostname".to_vec()),
                WAIT_MAX,
            ),
        ] {
            assert_eq!(ExecJob::parse(text.as_bytes()), Ok(ExecJob { program, wait }), "{text}");
        }
        for text in ["", "{}", r#"{"Command":1}"#, r#"{"Script":"!"}"#, r#"{"Args":[]}"#] {
            assert!(ExecJob::parse(text.as_bytes()).is_err(), "{text}");
        }
    }

    #[test]
    fn place_of_a_job_is_a_folder_with_the_id_of_its_session() {
        let id = "40e4a748-2192-161a-0510-9bf59fe950b5";
        let payload = format!(r#"{{"Prefix":"_rexec/","Session":"{id}"}}"#);
        let place = ExecJobPrefix::parse(payload.as_bytes()).expect("valid");
        assert_eq!(place.folder, format!("_rexec/{id}"));
        let elsewhere = payload.replace("_rexec", "app");
        for payload in ["", "{}", r#"{"Prefix":"_rexec","Session":"../b"}"#, &elsewhere] {
            assert!(ExecJobPrefix::parse(payload.as_bytes()).is_err(), "{payload}");
        }
    }
}
