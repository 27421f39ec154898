//! Explains failures of command checks that the limits of the agent's systemd unit cause. The same
//! program works in the operator's shell, so its own error is misleading.

use std::sync::LazyLock;

/// Texts of errors, each with the settings of the packaged unit that cause it.
const CAUSES: [(&str, &str); 4] = [
    ("Read-only file system", "ReadWritePaths"),
    ("no new privileges", "NoNewPrivileges"),
    ("Address family not supported", "RestrictAddressFamilies"),
    ("Operation not permitted", "CapabilityBoundingSet and AmbientCapabilities"),
];

/// Whether systemd has started this very process (systemd.exec(5), `$SYSTEMD_EXEC_PID`).
#[expect(clippy::disallowed_methods, reason = "systemd sets the variable")]
static IS_SERVICE: LazyLock<bool> = LazyLock::new(|| {
    std::env::var("SYSTEMD_EXEC_PID").is_ok_and(|pid| pid.parse() == Ok(std::process::id()))
});

/// Adds a line to the output of a failed program, if the unit may have caused the failure.
pub(super) fn explained(output: String) -> String {
    if !*IS_SERVICE {
        return output;
    }
    let lower = output.to_lowercase();
    match CAUSES.iter().find(|(error, _)| lower.contains(&error.to_lowercase())) {
        Some((_, settings)) => format!(
            "{}\nThe agent's systemd unit may forbid this. See {settings} in `muster docs systemd`.",
            output.trim_end()
        ),
        None => output,
    }
}
