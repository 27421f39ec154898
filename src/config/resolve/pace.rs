//! `gossip_lan` and `gossip_wan`: the timings of the two gossip pools.

use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::time::Duration;

use gossip::{SuspicionTime, Timing, TimingProfile};

use crate::config::tree::SettingsTree;

const fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

/// Reads the timings of a gossip pool from a block, `gossip_lan` or `gossip_wan`. The block can
/// name a profile, and can override single values of the profile. The default profile is `usual`.
///
/// A value that is out of range is replaced by the nearest valid one, with a warning. It does not
/// prevent the start, because Consul accepts almost any value.
pub(super) fn read(
    tree: &SettingsTree,
    block: &str,
    usual: TimingProfile,
    warnings: &mut Vec<String>,
) -> Result<Timing, String> {
    let profile = match tree.filled(&format!("{block}.profile")) {
        None => usual,
        Some(name) => TimingProfile::by_name(&name.to_lowercase()).ok_or_else(|| {
            let names = TimingProfile::NAMES.map(|(name, _)| name).join(", ");
            format!("{block}.profile \"{name}\" is not one of {names}")
        })?,
    };
    let mut timing = Timing::of(profile);
    let mut duration = |key: &str, range: RangeInclusive<Duration>| {
        let path = format!("{block}.{key}");
        let value = tree.duration(&path)?;
        Some(nearest(&path, value, range, warnings))
    };
    if let Some(period) = duration("probe_interval", ms(100)..=ms(60_000)) {
        timing = timing.with_probe_period(period);
    }
    let timeout = duration("probe_timeout", ms(10)..=ms(30_000));
    if let Some(period) = duration("gossip_interval", ms(10)..=ms(10_000)) {
        timing.gossip_period = period;
    }
    let mut count = |key: &str, most: u32| {
        let path = format!("{block}.{key}");
        let value = tree.int(&path)?;
        u32::try_from(nearest(&path, value, 1..=most.into(), warnings)).ok()
    };
    if let Some(nodes) = count("gossip_nodes", 64) {
        timing.gossip_fanout = usize::try_from(nodes).unwrap_or(usize::MAX);
    }
    if let Some(multiple) = count("retransmit_mult", 32) {
        timing.retransmit_mult = multiple;
    }
    if let Some(multiple) = count("suspicion_mult", 100) {
        timing.suspicion = SuspicionTime::Multiple(multiple);
    }
    match timeout {
        Some(timeout) if timeout >= timing.probe_period => {
            timing.probe_timeout = timing.probe_period / 2;
            warnings.push(format!(
                "{block}.probe_timeout {timeout:?} is changed to {:?}: it must be below \
                 {block}.probe_interval {:?}, to leave time for indirect probes",
                timing.probe_timeout, timing.probe_period
            ));
        }
        Some(timeout) => timing.probe_timeout = timeout,
        None => {}
    }
    Ok(timing)
}

/// Returns the value of the setting `path`. If it is out of range, returns the nearest valid value
/// and adds a warning.
fn nearest<T: Ord + Copy + Debug>(
    path: &str,
    value: T,
    range: RangeInclusive<T>,
    warnings: &mut Vec<String>,
) -> T {
    let taken = value.clamp(*range.start(), *range.end());
    if taken != value {
        warnings.push(format!(
            "{path} {value:?} is changed to {taken:?}: it must be between {:?} and {:?}",
            range.start(),
            range.end()
        ));
    }
    taken
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns the timing that results from a `gossip_lan` block, and the warnings about the block.
    fn given(block: Value) -> Result<(Timing, Vec<String>), String> {
        let (mut tree, mut warnings) = (SettingsTree::default(), Vec::new());
        tree.merge_object("a.json", &json!({"gossip_lan": block}))?;
        Ok((read(&tree, "gossip_lan", TimingProfile::Lan, &mut warnings)?, warnings))
    }

    #[test]
    fn single_values_override_the_profile() {
        assert_eq!(given(json!({})), Ok((Timing::lan(), vec![])));
        let consul = given(json!({"profile": "consul"}));
        assert_eq!(consul, Ok((Timing::of(TimingProfile::Consul), vec![])));
        let timing = given(json!({"profile": "fast", "probe_interval": "2s", "gossip_nodes": 5,
            "probe_timeout": "150ms", "suspicion_mult": 6, "retransmit_mult": 3,
            "gossip_interval": "50ms"}));
        let wanted = Timing {
            probe_timeout: ms(150),
            gossip_period: ms(50),
            gossip_fanout: 5,
            retransmit_mult: 3,
            suspicion: SuspicionTime::Multiple(6),
            ..Timing::of(TimingProfile::Fast).with_probe_period(ms(2_000))
        };
        assert_eq!(timing, Ok((wanted, vec![])));
    }

    #[test]
    fn values_out_of_range_are_changed_with_a_warning() {
        for (block, timeout, said) in [
            (json!({"probe_interval": "200ms"}), 100, None),
            (
                json!({"probe_timeout": "1s"}),
                500,
                Some("probe_timeout 1s is changed to 500ms: it must"),
            ),
            // The values that Consul uses in its `-dev` mode.
            (
                json!({"probe_interval": "100ms", "probe_timeout": "100ms"}),
                50,
                Some("must be below gossip_lan.probe_interval 100ms"),
            ),
            (json!({"gossip_nodes": 20}), 300, None),
            (
                json!({"gossip_nodes": 0}),
                300,
                Some("gossip_nodes 0 is changed to 1: it must be between"),
            ),
            (json!({"probe_interval": "1ms"}), 50, Some("probe_interval 1ms is changed to 100ms")),
            (json!({"suspicion_mult": -4}), 300, Some("suspicion_mult -4 is changed to 1")),
            (json!({"retransmit_mult": 99}), 300, Some("between 1 and 32")),
            (json!({"gossip_interval": "1m"}), 300, Some("gossip_interval 60s is changed to 10s")),
        ] {
            let (timing, warnings) = given(block.clone()).expect("it starts");
            assert_eq!(timing.probe_timeout, ms(timeout), "{block}");
            assert_eq!(warnings.len(), usize::from(said.is_some()), "{block}: {warnings:?}");
            assert!(said.is_none_or(|said| warnings[0].contains(said)), "{warnings:?}");
        }
        let error = given(json!({"profile": "warp"})).expect_err("no such profile");
        assert!(error.contains("\"warp\" is not one of lan, wan, local, fast, consul"), "{error}");
    }

    #[test]
    fn each_pool_has_its_own_block_and_profile() {
        let (mut tree, mut warnings) = (SettingsTree::default(), Vec::new());
        let blocks = json!({"gossip_lan": {"gossip_nodes": 9}, "gossip_wan": {"gossip_nodes": 99}});
        tree.merge_object("a.json", &blocks).expect("known settings");
        let timing = read(&tree, "gossip_wan", TimingProfile::Wan, &mut warnings);
        assert_eq!(timing, Ok(Timing { gossip_fanout: 64, ..Timing::of(TimingProfile::Wan) }));
        assert!(
            warnings[0].starts_with("gossip_wan.gossip_nodes 99 is changed to 64"),
            "{warnings:?}"
        );
    }
}
