//! Outputs of the log: `log_file` with its rotation, and `enable_syslog`.

use std::time::Duration;

use crate::config::tree::SettingsTree;
use crate::log::{FileSettings, OutputSettings, SyslogFacility};

/// Age at which a log file is replaced if no setting names another.
pub(super) const AGE_MAX: Duration = Duration::from_secs(24 * 3600);

/// Reads the settings that say where the log is written besides stdout.
pub(super) fn outputs(tree: &SettingsTree) -> Result<OutputSettings, String> {
    let bytes_max = tree.int("log_rotate_bytes").and_then(|bytes| u64::try_from(bytes).ok());
    let file = tree.filled("log_file").map(|path| FileSettings {
        path: path.to_owned(),
        mode: 0o640,
        // As in Consul, 0 means no limit for the size, and the default for the age.
        bytes_max: bytes_max.filter(|bytes| *bytes > 0),
        age_max: tree.nonzero_duration("log_rotate_duration", AGE_MAX),
        keep: files_to_keep(tree.int("log_rotate_max_files").unwrap_or(0)),
    });
    let name = tree.filled("syslog_facility").unwrap_or("LOCAL0");
    let facility = SyslogFacility::by_name(name).ok_or_else(|| {
        tree.locate_at(&["syslog_facility"], format!("invalid syslog facility: {name}"))
    })?;
    let syslog = tree.is_on("enable_syslog").then_some(facility);
    if syslog.is_some() && rt::os::SYSLOG_SOCKETS.is_empty() {
        let text = "enable_syslog: syslog is not supported on Windows; use log_file".to_owned();
        return Err(tree.locate_at(&["enable_syslog"], text));
    }
    Ok(OutputSettings { file, syslog })
}

/// Returns how many replaced files are kept. As in Consul, 0 keeps all, and a negative number none.
pub(super) fn files_to_keep(setting: i64) -> Option<usize> {
    (setting != 0).then(|| usize::try_from(setting).unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn read(settings: &Value) -> Result<OutputSettings, String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", settings)?;
        outputs(&tree)
    }

    #[test]
    fn defaults_and_special_numbers_are_consuls() {
        assert_eq!(read(&json!({})), Ok(OutputSettings::default()));
        for (more, wanted) in [
            (json!({}), (None, 24 * 3_600, None)),
            (json!({"log_rotate_bytes": 0, "log_rotate_duration": "0s"}), (None, 86_400, None)),
            (
                json!({"log_rotate_bytes": 9, "log_rotate_duration": "1h", "log_rotate_max_files": 3}),
                (Some(9), 3_600, Some(3)),
            ),
            (json!({"log_rotate_max_files": -1}), (None, 86_400, Some(0))),
        ] {
            let mut settings = more;
            settings["log_file"] = "/a.log".into();
            let file = read(&settings).expect("valid").file.expect("a file");
            assert_eq!((file.bytes_max, file.age_max.as_secs(), file.keep), wanted, "{settings}");
        }
    }

    #[test]
    fn unknown_facility_is_refused() {
        let error = read(&json!({"syslog_facility": "LOCAL9"})).expect_err("a mistake");
        assert_eq!(error, "a.json: invalid syslog facility: LOCAL9");
    }
}
