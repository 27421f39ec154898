//! Runs checks of systemd units, and of services of Windows.

use std::io;
use std::time::Duration;

use model::row::Status;
use rt::os::{self, ServiceState};

use super::{ProbeResult, command};

/// The program that reads the state of a unit.
const PROGRAM: &[&str] = &["systemctl"];
/// The argument that selects the properties of the unit.
const PROPERTIES: &str = "--property=LoadState,ActiveState,SubState,NRestarts";
/// Maximum size of the program's output, in bytes. Four short lines are expected.
const OUTPUT_BYTES_MAX: usize = 4_096;

/// Asks the system for the state of a unit. The result is passing if the unit is active, a warning
/// while it starts or stops, and else critical. A unit that systemd restarts by itself is critical
/// until it is active, because it may be crashing in a loop.
pub(super) async fn probe(unit: &str, timeout: Duration, limit: usize) -> ProbeResult {
    let state = tokio::time::timeout(timeout, os::service_state(unit)).await;
    match state.unwrap_or_else(|_| Some(Err(io::ErrorKind::TimedOut.into()))) {
        Some(state) => {
            let (status, text) = judge_windows_service(unit, state);
            ProbeResult::cut(status, &text, limit)
        }
        None => ask(PROGRAM, unit, timeout, limit).await,
    }
}

fn judge_windows_service(name: &str, state: io::Result<ServiceState>) -> (Status, String) {
    let unhealthy = |why: &str| format!("OS Service unhealthy: {name} {why}");
    match state {
        Ok(ServiceState::Running) => (Status::Passing, format!("Service \"{name}\" is healthy")),
        Ok(ServiceState::Between(word)) => (Status::Warning, unhealthy(&format!("is {word}"))),
        Ok(ServiceState::Stopped) => (Status::Critical, unhealthy("is stopped")),
        Err(error) => (Status::Critical, unhealthy(&format!("cannot be queried: {error}"))),
    }
}

async fn ask(program: &[&str], unit: &str, timeout: Duration, limit: usize) -> ProbeResult {
    // systemctl would take such a name as a pattern, and show several units.
    if unit.contains(['*', '?', '[']) {
        let text = format!("OS Service unhealthy: {unit} is not the name of a unit");
        return ProbeResult::cut(Status::Critical, &text, limit);
    }
    let argv = [program, &["show", PROPERTIES, "--", unit]].concat();
    let argv: Vec<String> = argv.into_iter().map(str::to_owned).collect();
    let shown = command::probe(&argv, timeout, OUTPUT_BYTES_MAX).await;
    if shown.status != Status::Passing {
        // The program has failed, for example because the machine does not use systemd.
        let found = ProbeResult::cut(Status::Critical, shown.output.trim_end(), limit);
        return ProbeResult { final_word: shown.final_word, ..found };
    }
    let (status, text) = judge(unit, &shown.output);
    ProbeResult::cut(status, &text, limit)
}

/// Judges a unit by its properties, one in each line (systemctl(1), "show").
fn judge(unit: &str, properties: &str) -> (Status, String) {
    let property = |name: &str| {
        let value = |line: &str| line.strip_prefix(name)?.strip_prefix('=').map(str::to_owned);
        properties.lines().find_map(value).unwrap_or_default()
    };
    let active = property("ActiveState");
    let status = match active.as_str() {
        "active" | "reloading" | "refreshing" => {
            return (Status::Passing, format!("Service \"{unit}\" is healthy"));
        }
        "activating" | "deactivating" => {
            // The unit is in `auto-restart` only during the pause before the next attempt. The
            // counter covers the attempts themselves.
            let restarts = property("NRestarts").parse::<u64>().unwrap_or(0);
            if restarts > 0 || property("SubState").starts_with("auto-restart") {
                let text = format!("OS Service unhealthy: {unit} is {active} (auto-restart)");
                return (Status::Critical, text);
            }
            Status::Warning
        }
        _ => Status::Critical,
    };
    let loaded = property("LoadState");
    let state = if loaded == "loaded" { active } else { loaded };
    (status, format!("OS Service unhealthy: {unit} is {state}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn state_of_the_unit_decides() {
        for (loaded, active, status, text) in [
            ("loaded", "active", Status::Passing, "Service \"web\" is healthy"),
            ("loaded", "reloading", Status::Passing, "Service \"web\" is healthy"),
            ("loaded", "activating", Status::Warning, "OS Service unhealthy: web is activating"),
            ("loaded", "failed", Status::Critical, "OS Service unhealthy: web is failed"),
            ("not-found", "inactive", Status::Critical, "OS Service unhealthy: web is not-found"),
        ] {
            let properties = format!("LoadState={loaded}\nActiveState={active}\n");
            assert_eq!(judge("web", &properties), (status, text.to_owned()));
        }
        assert_eq!(judge("web", "").0, Status::Critical);
    }

    #[test]
    fn unit_that_crashes_in_a_loop_is_critical() {
        for (active, sub, restarts, status) in [
            ("activating", "start", 0, Status::Warning),
            ("activating", "auto-restart", 0, Status::Critical),
            ("activating", "auto-restart-queued", 0, Status::Critical),
            ("activating", "start", 3, Status::Critical),
            ("deactivating", "stop-post", 3, Status::Critical),
            ("active", "running", 3, Status::Passing),
        ] {
            let properties = format!(
                "NRestarts={restarts}\nLoadState=loaded\nActiveState={active}\nSubState={sub}\n"
            );
            assert_eq!(judge("web", &properties).0, status, "{properties}");
        }
    }

    #[tokio::test]
    async fn systemctl_is_asked_for_one_unit() {
        // The unit is the last argument.
        let script = "[ \"$4\" = web.service ] || { echo no systemd here; exit 1; }\n\
                      echo LoadState=loaded; echo ActiveState=active";
        let program = ["/bin/sh", "-c", script, "systemctl"];
        let limit = Duration::from_secs(20);
        for (unit, status, text) in [
            ("web.service", Status::Passing, "Service \"web.service\" is healthy"),
            ("db", Status::Critical, "no systemd here"),
            ("web*", Status::Critical, "OS Service unhealthy: web* is not the name of a unit"),
        ] {
            let found = ask(&program, unit, limit, 4096).await;
            assert_eq!(found, ProbeResult::new(status, text.to_owned()));
        }
    }
}
