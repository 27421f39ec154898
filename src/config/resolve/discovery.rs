//! `discovery`: decides which instances of a service are part of a response.

use model::catalog::protection::HealthyThreshold;

use crate::config::tree::SettingsTree;

/// Reads the default of the protection threshold, for services that do not set their own.
pub(super) fn protection_threshold(tree: &SettingsTree) -> Result<HealthyThreshold, String> {
    const SETTING: &str = "discovery.protection_threshold";
    let Some(share) = tree.number(SETTING) else { return Ok(HealthyThreshold::OFF) };
    HealthyThreshold::new(share).ok_or_else(|| format!("{SETTING} {share} must be between 0 and 1"))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn threshold_is_a_number_from_0_to_1() {
        let read = |value: Value| {
            let mut tree = SettingsTree::default();
            tree.merge_object("a.json", &json!({"discovery": {"protection_threshold": value}}))?;
            protection_threshold(&tree)
        };
        assert_eq!(protection_threshold(&SettingsTree::default()), Ok(HealthyThreshold::OFF));
        for (value, share) in [(json!(0), 0.0), (json!(0.4), 0.4), (json!(1), 1.0)] {
            assert_eq!(read(value).ok(), HealthyThreshold::new(share));
        }
        for value in [json!(1.5), json!(-1), json!("0.4")] {
            let error = read(value).expect_err("refused");
            assert!(error.contains("protection_threshold"), "{error}");
        }
    }
}
