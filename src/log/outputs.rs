//! The log is written to stdout, and optionally to a file and to syslog. These two outputs have a
//! queue and a thread each, because a disk or the syslog daemon can hang.

use std::io::{self, Write};
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use agent::problems::process as problems;
use rt::{Clock, ProblemHandle, ProblemKind};
use tracing::{Level, Metadata};
use tracing_subscriber::fmt::MakeWriter;

use super::file::{FileSettings, LogFile};
use super::queue::LogQueue;
use super::syslog::{Syslog, SyslogFacility};

/// Maximum time that the process waits at its end until an output has written all lines.
pub(super) const FINISH_MAX: Duration = Duration::from_secs(2);

/// Maximum time that the process waits after a fatal error until an output has written all lines.
const FATAL_MAX: Duration = Duration::from_millis(500);

/// Tracing target of the events that report fatal errors. The process ends immediately after such
/// an event.
const FATAL: &str = "rt::fatal";

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OutputSettings {
    /// The log file.
    pub(crate) file: Option<FileSettings>,
    /// The facility of messages to syslog. `None` if the log is not sent there.
    pub(crate) syslog: Option<SyslogFacility>,
}

/// Writes log lines to a file or to another program. May block the thread.
pub(super) trait LogOutput: Send + 'static {
    /// Writes one line. If this fails, the line is lost. The next call then opens the file or
    /// socket again.
    fn write(&mut self, level: Level, line: &str) -> io::Result<()>;

    /// Closes the file or socket. The next call of [`LogOutput::write`] opens it again.
    fn reopen(&mut self);

    /// Returns the path of the file or socket, for messages.
    fn place(&self) -> String;
}

/// The running outputs.
#[derive(Default)]
pub(super) struct LogOutputs(RwLock<ActiveOutputs>);

#[derive(Default)]
struct ActiveOutputs {
    settings: OutputSettings,
    file: Option<Arc<LogQueue>>,
    syslog: Option<Arc<LogQueue>>,
}

impl ActiveOutputs {
    fn queues(&self) -> impl Iterator<Item = &Arc<LogQueue>> {
        self.file.iter().chain(&self.syslog)
    }
}

impl LogOutputs {
    /// Starts and stops outputs as configured. An output that is still configured reopens its file
    /// or socket, because another program may have renamed the log file.
    pub(super) fn set(&self, settings: &OutputSettings) -> io::Result<()> {
        let mut running = self.0.write().unwrap_or_else(PoisonError::into_inner);
        running.queues().for_each(|queue| queue.reopen());
        if running.settings.file != settings.file {
            let new = settings.file.clone().map(|file| LogFile::new(file, Clock::system()));
            replace(
                &mut running.file,
                new.map(|file| start("file", &problems::LOG_OUTPUT, file)).transpose()?,
            );
        }
        if running.settings.syslog != settings.syslog {
            let new = settings
                .syslog
                .map(|facility| start("syslog", &problems::LOG_OUTPUT, Syslog::new(facility)));
            replace(&mut running.syslog, new.transpose()?);
        }
        running.settings = settings.clone();
        Ok(())
    }

    /// Waits for a limited time until all lines are written, and ends the outputs.
    pub(super) fn finish(&self) {
        let running = std::mem::take(&mut *self.0.write().unwrap_or_else(PoisonError::into_inner));
        for queue in running.queues() {
            queue.close();
            queue.wait_until_written(FINISH_MAX);
        }
    }
}

fn replace(old: &mut Option<Arc<LogQueue>>, new: Option<Arc<LogQueue>>) {
    if let Some(old) = std::mem::replace(old, new) {
        old.close();
    }
}

/// Starts the thread of an output. The thread ends after the queue is closed.
pub(super) fn start(
    name: &'static str,
    kind: &'static ProblemKind,
    output: impl LogOutput,
) -> io::Result<Arc<LogQueue>> {
    let queue = Arc::new(LogQueue::new(name));
    let lines = Arc::clone(&queue);
    std::thread::Builder::new()
        .name(format!("log {name}"))
        .spawn(move || run(&lines, output, kind.handle()))?;
    Ok(queue)
}

fn run(queue: &LogQueue, mut output: impl LogOutput, mut problem: ProblemHandle) {
    while let Some(batch) = queue.take() {
        if batch.reopen {
            output.reopen();
        }
        for line in batch.lines {
            let written = output.write(line.level, &line.text);
            problem.set(written.as_ref().err().map(|error| format!("{}: {error}", output.place())));
            match written {
                Ok(()) => {
                    if let Some(lost) = queue.recovered() {
                        let (output, place) = (queue.name, output.place());
                        tracing::info!(
                            output,
                            place,
                            lost,
                            "the agent can write to this log output again; some lines are missing \
                             there"
                        );
                    }
                }
                Err(error) => {
                    if queue.lose(1) {
                        let (output, place) = (queue.name, output.place());
                        tracing::warn!(output, place, %error,
                            "cannot write to this log output; the agent keeps trying, and counts \
                             the lines that are lost");
                    }
                }
            }
        }
    }
}

/// Creates writers that pass a log line to stdout and to all outputs.
pub(super) struct LogWriter {
    pub(super) outputs: Arc<LogOutputs>,
    pub(super) json: bool,
}

/// Writes the line of one event.
pub(super) struct EventWriter<'a> {
    writer: &'a LogWriter,
    level: Level,
    is_fatal: bool,
}

impl<'a> MakeWriter<'a> for LogWriter {
    type Writer = EventWriter<'a>;

    fn make_writer(&'a self) -> Self::Writer {
        EventWriter { writer: self, level: Level::INFO, is_fatal: false }
    }

    fn make_writer_for(&'a self, about: &Metadata<'_>) -> Self::Writer {
        let is_fatal = about.target() == FATAL;
        EventWriter { writer: self, level: *about.level(), is_fatal }
    }
}

impl Write for EventWriter<'_> {
    /// Writes a complete line, because the formatter passes each event in a single call.
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        let written = io::stdout().write_all(line);
        let running = self.writer.outputs.0.read().unwrap_or_else(PoisonError::into_inner);
        for queue in running.queues() {
            if queue.push(self.level, &String::from_utf8_lossy(line)) {
                // Do not log an event here, because this code runs for every logged event.
                let text = format!(
                    "the log output \"{}\" is too slow, so lines are missing there; the metric \
                     `muster_log_lost` counts them",
                    queue.name
                );
                let _ = io::stdout().write_all(super::warning(&text, self.writer.json).as_bytes());
            }
            if self.is_fatal {
                queue.wait_until_written(FATAL_MAX);
            }
        }
        written.map(|()| line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stdout().flush()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    /// An output that fails for certain lines.
    #[derive(Clone, Default)]
    struct Fragile(Arc<Mutex<Vec<String>>>);

    impl LogOutput for Fragile {
        fn write(&mut self, _: Level, line: &str) -> io::Result<()> {
            if line.contains("bad") {
                return Err(io::ErrorKind::StorageFull.into());
            }
            rt::lock(&self.0).push(line.to_owned());
            Ok(())
        }

        fn reopen(&mut self) {
            rt::lock(&self.0).push("reopened".to_owned());
        }

        fn place(&self) -> String {
            "here".to_owned()
        }
    }

    #[test]
    fn output_continues_after_errors() {
        let output = Fragile::default();
        let written = Arc::clone(&output.0);
        let queue = start("file", &problems::LOG_OUTPUT, output).expect("a thread");
        for line in ["a", "bad", "b"] {
            queue.push(Level::INFO, line);
        }
        queue.wait_until_written(Duration::from_secs(20));
        assert_eq!(*rt::lock(&written), ["a", "b"]);
        assert!(!queue.lose(1), "the first loss was already reported");
        queue.reopen();
        queue.push(Level::INFO, "c");
        queue.close();
        queue.wait_until_written(Duration::from_secs(20));
        assert_eq!(rt::lock(&written)[2..], ["reopened", "c"]);
    }

    #[test]
    fn lines_reach_the_file_after_each_change_of_the_settings() {
        let dir = tempfile::tempdir().expect("a directory");
        let file = |name: &str| FileSettings {
            path: dir.path().join(name).display().to_string(),
            mode: 0o640,
            bytes_max: None,
            age_max: Duration::from_secs(3_600),
            keep: None,
        };
        let writer = LogWriter { outputs: Arc::default(), json: false };
        let wanted = [("a.log", "1\n"), ("a.log", "1\n2\n"), ("b.log", "3\n")];
        for (number, (name, text)) in (1..).zip(wanted) {
            let settings = OutputSettings { file: Some(file(name)), syslog: None };
            writer.outputs.set(&settings).expect("a thread");
            writer.make_writer().write_all(format!("{number}\n").as_bytes()).expect("written");
            let running = writer.outputs.0.read().expect("not poisoned");
            running.queues().for_each(|queue| queue.wait_until_written(Duration::from_secs(20)));
            let found = std::fs::read_to_string(dir.path().join(name)).expect("a file");
            assert_eq!(found, text);
        }
        writer.outputs.finish();
    }
}
