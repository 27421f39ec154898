//! `enable_syslog`: sends the log to the syslog daemon of this machine (RFC 3164, syslog(3)).

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use rt::Clock;
use rt::os::{SYSLOG_SOCKETS, SyslogSocket};
use tokio::time::Instant;
use tracing::Level;

use super::outputs::LogOutput;

/// Maximum length of a message in bytes. Most daemons cut off the rest of longer ones.
const MESSAGE_MAX: usize = 8 << 10;

/// Maximum time to wait for a daemon that does not read.
const SEND_MAX: Duration = Duration::from_secs(1);

/// Pause after a failed attempt to find the daemon, as in Consul.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The facility of all messages, which tells the daemon where they come from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SyslogFacility(u8);

impl SyslogFacility {
    /// Parses a name such as `LOCAL0`. Case does not matter.
    pub(crate) fn by_name(name: &str) -> Option<Self> {
        const NAMES: [&str; 12] = [
            "KERN", "USER", "MAIL", "DAEMON", "AUTH", "SYSLOG", "LPR", "NEWS", "UUCP", "CRON",
            "AUTHPRIV", "FTP",
        ];
        let name = name.to_ascii_uppercase();
        if let Some(number) = name.strip_prefix("LOCAL") {
            let number = number.parse::<u8>().ok().filter(|number| *number < 8)?;
            return Some(Self(16 + number));
        }
        let code = NAMES.iter().position(|known| *known == name)?;
        u8::try_from(code).ok().map(Self)
    }
}

/// The connection to the syslog daemon.
pub(super) struct Syslog {
    facility: SyslogFacility,
    sockets: Vec<PathBuf>,
    open: Option<SyslogSocket>,
    retry_at: Option<Instant>,
}

impl Syslog {
    pub(super) fn new(facility: SyslogFacility) -> Self {
        Self::at(facility, SYSLOG_SOCKETS.iter().map(PathBuf::from).collect())
    }

    fn at(facility: SyslogFacility, sockets: Vec<PathBuf>) -> Self {
        Self { facility, sockets, open: None, retry_at: None }
    }

    fn connect(&mut self) -> io::Result<SyslogSocket> {
        let now = Clock::system().now();
        if self.retry_at.is_some_and(|at| now < at) {
            return Err(io::ErrorKind::NotConnected.into());
        }
        let mut found = Err(io::ErrorKind::NotFound.into());
        for path in &self.sockets {
            found = SyslogSocket::connect(path, SEND_MAX);
            if found.is_ok() {
                break;
            }
        }
        self.retry_at = found.is_err().then(|| now + RETRY_AFTER);
        found
    }
}

impl LogOutput for Syslog {
    fn write(&mut self, level: Level, line: &str) -> io::Result<()> {
        let message = message(self.facility, level, std::process::id(), line);
        if let Some(mut open) = self.open.take()
            && open.send(&message).is_ok()
        {
            self.open = Some(open);
            return Ok(());
        }
        // Connect again, because the daemon may have been restarted.
        let mut open = self.connect()?;
        open.send(&message)?;
        self.open = Some(open);
        Ok(())
    }

    fn reopen(&mut self) {
        (self.open, self.retry_at) = (None, None);
    }

    fn place(&self) -> String {
        self.sockets.first().map(|path| path.display().to_string()).unwrap_or_default()
    }
}

/// Formats a log line as a message. Leaves out the time, because the daemon adds its own.
fn message(facility: SyslogFacility, level: Level, pid: u32, line: &str) -> String {
    let severity = match level {
        Level::ERROR => 3,
        Level::WARN => 4,
        Level::INFO => 6,
        Level::DEBUG | Level::TRACE => 7,
    };
    let priority = u32::from(facility.0) * 8 + severity;
    let text = super::without_head(line);
    let mut message = format!("<{priority}>muster[{pid}]: {}", text.trim_end());
    message.truncate(message.floor_char_boundary(MESSAGE_MAX));
    message
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixDatagram;

    use super::*;

    #[test]
    fn facilities_have_the_numbers_of_the_standard() {
        for (name, code) in
            [("LOCAL0", 16), ("local7", 23), ("kern", 0), ("Daemon", 3), ("FTP", 11)]
        {
            assert_eq!(SyslogFacility::by_name(name), Some(SyslogFacility(code)), "{name}");
        }
        for name in ["", "LOCAL8", "LOCAL", "local-1", "x"] {
            assert_eq!(SyslogFacility::by_name(name), None, "{name}");
        }
    }

    #[test]
    fn messages_have_the_priority_and_no_time() {
        let facility = SyslogFacility::by_name("LOCAL0").expect("known");
        let line = "2026-01-02T15:04:05.000Z [WARN]  agent.run: a: b=c\n";
        assert_eq!(message(facility, Level::WARN, 7, line), "<132>muster[7]: agent.run: a: b=c");
        let json = "{\"@level\":\"error\"}\n";
        let found = message(facility, Level::ERROR, 7, json);
        assert_eq!(found, "<131>muster[7]: {\"@level\":\"error\"}");
        let long = message(facility, Level::INFO, 7, &format!("{{{}", "ä".repeat(MESSAGE_MAX)));
        assert!((MESSAGE_MAX - 1..=MESSAGE_MAX).contains(&long.len()), "{}", long.len());
    }

    #[test]
    fn daemon_with_a_stream_socket_gets_lines() {
        use std::io::BufRead as _;
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("log");
        let daemon = std::os::unix::net::UnixListener::bind(&path).expect("a socket");
        let mut syslog = Syslog::at(SyslogFacility::by_name("USER").expect("known"), vec![path]);
        let pid = std::process::id();
        // The daemon closes the connection after each pair of lines.
        for texts in [["{1", "{2"], ["{3", "{4"]] {
            for text in texts {
                syslog.write(Level::INFO, &format!("{text}\n")).expect("sent");
            }
            let connection = daemon.accept().expect("a connection").0;
            let lines = io::BufReader::new(&connection).lines().take(2);
            let lines: Vec<String> = lines.map(|line| line.expect("a line")).collect();
            assert_eq!(lines, texts.map(|text| format!("<14>muster[{pid}]: {text}")));
            connection.shutdown(std::net::Shutdown::Both).expect("closed");
        }
    }

    #[test]
    fn messages_reach_the_daemon_also_after_its_restart() {
        let dir = tempfile::tempdir().expect("a directory");
        let (none, path) = (dir.path().join("none"), dir.path().join("log"));
        let facility = SyslogFacility::by_name("USER").expect("known");
        let mut syslog = Syslog::at(facility, vec![none, path.clone()]);
        assert!(syslog.write(Level::INFO, "{1").is_err(), "nothing listens");
        assert!(syslog.write(Level::INFO, "{2").is_err());
        for number in [3, 4] {
            let daemon = UnixDatagram::bind(&path).expect("a socket");
            syslog.retry_at = None;
            syslog.write(Level::INFO, &format!("{{{number}")).expect("sent");
            let mut buffer = [0; 64];
            let length = daemon.recv(&mut buffer).expect("received");
            let text = String::from_utf8_lossy(&buffer[..length]);
            assert!(text.starts_with("<14>muster[") && text.ends_with(&format!("{{{number}")));
            drop(daemon);
            std::fs::remove_file(&path).expect("removed");
        }
    }
}
