//! Formats log lines the same way as Consul:
//! `2026-01-02T15:04:05.000Z [INFO]  gossip.join: join completed: members=3`.
//!
//! The lines go to stdout. They can also go to a file ([`file`](mod@file)) and to syslog
//! ([`syslog`]), through queues ([`queue`]) and threads ([`outputs`]), so that logging never waits for
//! a disk. Each event is one line: the formatters escape control characters for all outputs.
//! The audit log ([`audit`]) is a further file with lines of its own.

mod audit;
mod file;
mod monitor;
mod outputs;
mod queue;
mod subjects;
mod syslog;

use std::fmt::{self, Write as _};
use std::sync::Arc;

use cmdline::escape;
use rt::Clock;
use serde_json::{Map, Value};
use server::AuditSink;
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::format::Writer;
use tracing_subscriber::fmt::{FmtContext, FormatEvent, FormatFields};
use tracing_subscriber::layer::SubscriberExt as _;
use tracing_subscriber::registry::LookupSpan;
use tracing_subscriber::util::SubscriberInitExt as _;
use tracing_subscriber::{EnvFilter, Layer, Registry, reload};

use self::audit::AuditFile;
pub(crate) use self::file::FileSettings;
pub(crate) use self::monitor::LogMonitor;
pub(crate) use self::outputs::OutputSettings;
use self::outputs::{LogOutputs, LogWriter};
pub(crate) use self::syslog::SyslogFacility;

/// Our own crates that log. Their events are logged in more detail than those of libraries.
/// `tests/tidy` compares this list with the manifests.
const CRATES: [&str; 19] = [
    "adapter",
    "agent",
    "apollo",
    "cluster",
    "eureka",
    "gossip",
    "listener",
    "muster",
    "nacos",
    "net",
    "node",
    "peers",
    "proxy",
    "rt",
    "server",
    "spring",
    "tls",
    "xds",
    "zookeeper",
];

/// The log of the running process. Dropping it writes the lines that are still in the queues.
pub(crate) struct LogHandle {
    level: reload::Handle<EnvFilter, Registry>,
    outputs: Arc<LogOutputs>,
    audit: Option<Arc<AuditFile>>,
}

impl LogHandle {
    /// Logs only events of this level and above from now on.
    pub(crate) fn set_level(&self, level: &str) {
        if let Err(error) = self.level.reload(filter(level)) {
            tracing::warn!(%error, "cannot change the log level; keeping the old one");
        }
    }

    /// Starts to write the audit log to this file. Returns where the server sends its lines.
    pub(crate) fn start_audit(&mut self, file: FileSettings) -> Result<Arc<dyn AuditSink>, String> {
        let audit = AuditFile::start(file).map(Arc::new).map_err(|error| {
            format!("cannot start the thread that writes the audit log: {error}")
        })?;
        self.audit = Some(Arc::clone(&audit));
        Ok(audit)
    }

    /// Changes all outputs except stdout. Also reopens the log file and the audit log, because a
    /// program such as logrotate may have renamed them.
    pub(crate) fn set_outputs(&self, settings: &OutputSettings) {
        if let Some(audit) = &self.audit {
            audit.reopen();
        }
        if let Err(error) = self.outputs.set(settings) {
            tracing::warn!(%error,
                "cannot start the thread that writes the log to log_file or syslog; run \
                 `muster reload` to try again");
        }
    }
}

impl Drop for LogHandle {
    fn drop(&mut self) {
        if let Some(audit) = &self.audit {
            audit.finish();
        }
        self.outputs.finish();
    }
}

/// Starts logging to stdout, to these outputs, and to clients that follow the log.
pub(crate) fn start(level: &str, json: bool, settings: &OutputSettings) -> LogHandle {
    let (filter, handle) = reload::Layer::new(filter(level));
    let outputs = Arc::new(LogOutputs::default());
    let writer = LogWriter { outputs: Arc::clone(&outputs), json };
    let layer = tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(false);
    // Each layer has a filter of its own, because a client may follow a more detailed level.
    let mut layers = monitor::layers();
    layers.push(layer.event_format(LineFormat { json }).with_filter(filter).boxed());
    tracing_subscriber::registry().with(layers).init();
    let log = LogHandle { level: handle, outputs, audit: None };
    log.set_outputs(settings);
    log
}

/// Returns the level that a setting or a flag names, in the spelling that [`start`] needs.
pub(crate) fn parse_level(text: &str) -> Result<String, String> {
    let level = text.to_lowercase();
    match level.as_str() {
        "err" => Ok("error".to_owned()),
        "trace" | "debug" | "info" | "warn" | "error" => Ok(level),
        other => Err(format!("\"{other}\" is not one of trace, debug, info, warn, error")),
    }
}

/// Returns a filter with this level for our own crates, and a less detailed one for libraries.
fn filter(level: &str) -> EnvFilter {
    let quiet = match level {
        "trace" => "debug",
        "debug" => "info",
        _ => "warn",
    };
    let mut directives = quiet.to_owned();
    for name in CRATES {
        let _ = write!(directives, ",{name}={level}");
    }
    // openraft logs each lost vote and each unreachable peer as an error. Disable openraft's log,
    // because our own code logs these events once.
    let _ = write!(directives, ",openraft={}", if level == "trace" { "debug" } else { "off" });
    // hickory logs a warning for each mistake of a client of DNS. Hide these warnings.
    if quiet == "warn" {
        directives.push_str(",hickory_=error");
    }
    EnvFilter::builder().with_default_directive(LevelFilter::INFO.into()).parse_lossy(directives)
}

fn timestamp() -> String {
    model::text::date::rfc3339_millis(Clock::system().wall_ms())
}

/// Shortens a log target to its crate and first module: `gossip::io::driver` becomes
/// `gossip.io`. Crates that are parts of the agent appear under its name, because users search and
/// filter the log by these names.
fn module_of(target: &str) -> String {
    let parts: Vec<_> = target.split("::").take(2).collect();
    match parts[..] {
        ["cluster", module] => format!("agent.{module}"),
        ["listener", ..] => "agent.http".to_owned(),
        _ => parts.join("."),
    }
}

/// Fields of a log line: the message, then `key=value`.
#[derive(Default)]
struct LogFields {
    message: String,
    rest: String,
}

impl Visit for LogFields {
    fn record_bytes(&mut self, field: &Field, value: &[u8]) {
        self.record_str(field, &String::from_utf8_lossy(value));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if subjects::resource_of(field).is_some() {
            return;
        }

        if field.name() == "message" {
            self.message.push_str(value);
        } else if value.is_empty() || value.contains([' ', '"', '=', '\n']) {
            let _ = write!(self.rest, " {}={value:?}", field.name());
        } else {
            let _ = write!(self.rest, " {}={value}", field.name());
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let text = format!("{value:?}");
        if field.name() == "message" {
            self.message.push_str(&text);
        } else if text.contains(' ') && !text.starts_with(['"', '[', '{', '(']) {
            let _ = write!(self.rest, " {}=\"{}\"", field.name(), text.replace('"', "'"));
        } else {
            let _ = write!(self.rest, " {}={text}", field.name());
        }
    }
}

/// Length in bytes of the time and the level, with which a line of text begins.
const HEAD_BYTES: usize = "2026-01-02T15:04:05.000Z [INFO]  ".len();

/// Returns a log line without time and level. JSON stays as it is.
fn without_head(line: &str) -> &str {
    if line.starts_with('{') { line } else { line.get(HEAD_BYTES..).unwrap_or(line) }
}

/// Formats a warning about the log, such as dropped lines, as a line of the log.
fn warning(text: &str, json: bool) -> String {
    match json {
        true => format!("{}\n", object("warn", text, "muster.log", Map::new())),
        false => format!("{} [WARN]  muster.log: {text}\n", timestamp()),
    }
}

/// Formats events as lines of text, or of JSON.
struct LineFormat {
    json: bool,
}

impl<S, N> FormatEvent<S, N> for LineFormat
where
    S: Subscriber + for<'a> LookupSpan<'a>,
    N: for<'a> FormatFields<'a> + 'static,
{
    fn format_event(
        &self,
        _: &FmtContext<'_, S, N>,
        mut writer: Writer<'_>,
        event: &Event<'_>,
    ) -> fmt::Result {
        self.write(&mut writer, event)
    }
}

impl LineFormat {
    fn write(&self, writer: &mut impl fmt::Write, event: &Event<'_>) -> fmt::Result {
        let module = module_of(event.metadata().target());
        if self.json {
            let mut fields = JsonFields::default();
            event.record(&mut fields);
            let level = event.metadata().level().as_str().to_lowercase();
            return writeln!(writer, "{}", object(&level, &fields.message, &module, fields.rest));
        }
        let mut fields = LogFields::default();
        event.record(&mut fields);
        let level = match *event.metadata().level() {
            Level::ERROR => "[ERROR]",
            Level::WARN => "[WARN] ",
            Level::INFO => "[INFO] ",
            Level::DEBUG => "[DEBUG]",
            Level::TRACE => "[TRACE]",
        };
        let colon = if fields.rest.is_empty() { "" } else { ":" };
        let (message, rest) = (escape::text(&fields.message), escape::text(&fields.rest));
        writeln!(writer, "{} {level} {module}: {message}{colon}{rest}", timestamp())
    }
}

/// Formats an error as a line of the JSON log. Used for the error with which the process ends.
pub(crate) fn json_error(text: &str) -> String {
    object("error", text, "agent", Map::new())
}

/// Formats a log entry as JSON: the four keys that every entry has, then one for each field.
fn object(level: &str, message: &str, module: &str, fields: Map<String, Value>) -> String {
    let mut entry = Map::new();
    let head = [("@level", level), ("@message", message), ("@module", module)];
    entry.extend(head.map(|(name, text)| (name.to_owned(), text.into())));
    entry.insert("@timestamp".to_owned(), timestamp().into());
    entry.extend(fields);
    escape::json(&Value::Object(entry).to_string()).into_owned()
}

/// The fields of an event as members of a JSON object. Numbers and booleans keep their type.
#[derive(Default)]
struct JsonFields {
    message: String,
    rest: Map<String, Value>,
}

impl JsonFields {
    fn put(&mut self, field: &Field, value: Value) {
        if subjects::resource_of(field).is_some() {
            return;
        }

        // A field written as `r#type` in the code appears as `type` in the log.
        let name = field.name().trim_start_matches("r#").to_owned();
        self.rest.insert(name, value);
    }
}

impl Visit for JsonFields {
    fn record_bool(&mut self, field: &Field, value: bool) {
        self.put(field, value.into());
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.put(field, value.into());
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        self.put(field, value.into());
    }

    fn record_f64(&mut self, field: &Field, value: f64) {
        self.put(field, value.into());
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() == "message" {
            self.message.push_str(value);
        } else {
            self.put(field, value.into());
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

#[cfg(test)]
mod tests {
    use std::io::{self, Write};
    use std::sync::{Arc, Mutex};

    use tracing_subscriber::fmt::MakeWriter;

    use super::*;

    #[test]
    fn parts_of_the_agent_are_logged_under_its_name() {
        for (target, module) in [
            ("gossip::io::driver", "gossip.io"),
            ("cluster::last_known::file", "agent.last_known"),
            ("listener::accept", "agent.http"),
        ] {
            assert_eq!(module_of(target), module);
        }
    }

    /// A writer that keeps the log output in memory.
    #[derive(Clone, Default)]
    struct Kept(Arc<Mutex<Vec<u8>>>);

    impl Write for Kept {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().expect("not poisoned").write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    impl<'a> MakeWriter<'a> for Kept {
        type Writer = Self;

        fn make_writer(&'a self) -> Self {
            self.clone()
        }
    }

    #[test]
    fn names_cannot_forge_lines_or_control_the_terminal() {
        let (text, json) = (Kept::default(), Kept::default());
        let layers = tracing_subscriber::registry()
            .with(
                tracing_subscriber::fmt::layer()
                    .with_writer(text.clone())
                    .event_format(LineFormat { json: false }),
            )
            .with(
                tracing_subscriber::fmt::layer()
                    .with_writer(json.clone())
                    .event_format(LineFormat { json: true }),
            );
        let name = "a\x1b\r\u{9b}\u{202e}";
        tracing::subscriber::with_default(layers, || {
            tracing::warn!(plain = name, shown = %name, "{name}\nb");
        });
        let [text, json] =
            [text, json].map(|kept| String::from_utf8(rt::lock(&kept.0).clone()).expect("UTF-8"));
        let shown = r"a\u{1b}\r\u{9b}\u{202e}";
        let wanted = format!("muster.log: {shown}\\nb: plain={shown} shown={shown}\n");
        assert_eq!(without_head(&text), wanted);
        assert!(json.is_ascii(), "{json}");
        assert_eq!(serde_json::from_str::<Value>(&json).expect("JSON")["shown"], name);
    }

    #[test]
    fn json_log_has_one_key_for_each_field() {
        let kept = Kept::default();
        let layer = tracing_subscriber::fmt::layer()
            .with_writer(kept.clone())
            .event_format(LineFormat { json: true });
        tracing::subscriber::with_default(tracing_subscriber::registry().with(layer), || {
            let limit = std::time::Duration::from_secs(2);
            tracing::warn!(members = 3, name = "a \"b\"", done = false, ?limit, "joined\nus");
        });
        let text = kept.0.lock().expect("not poisoned").clone();
        let mut line: Value = serde_json::from_slice(&text).expect("one line of JSON");
        let time = line.as_object_mut().and_then(|line| line.remove("@timestamp"));
        assert!(time.is_some_and(|time| time.as_str().is_some_and(|time| time.ends_with('Z'))));
        let wanted = serde_json::json!({
            "@level": "warn", "@message": "joined\nus", "@module": "muster.log",
            "members": 3, "name": "a \"b\"", "done": false, "limit": "2s",
        });
        assert_eq!(line, wanted);
    }
}
