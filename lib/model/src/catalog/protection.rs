//! Keeps unhealthy instances in answers if too few instances of a service are healthy.
//!
//! It is rare that most instances of a service fail at the same time. More often, the health checks
//! are wrong, or the network between the agents is disturbed, and the instances still work. So if
//! the share of healthy instances is below a threshold, answers that normally contain only healthy
//! instances contain the unhealthy ones too.

use crate::row::{NODE_MAINTENANCE, SERVICE_MAINTENANCE, Status};
use crate::rpc::Instance;

/// Key in the metadata of a service. Its value is the protection threshold of the service.
pub const METADATA_KEY: &str = "muster-protection-threshold";

/// The share 1 (all instances) in the unit of [`HealthyThreshold`], which is millionths.
const ONE: u32 = 1_000_000;

/// The share of a service's instances that must be healthy, in millionths. If fewer are healthy,
/// answers also contain the unhealthy instances. 0 turns the protection off.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct HealthyThreshold(u32);

impl HealthyThreshold {
    /// Answers never contain instances that are not healthy.
    pub const OFF: Self = Self(0);

    /// Converts a number from 0 to 1. `None` if the number is not in this range.
    pub fn new(share: f64) -> Option<Self> {
        (0.0..=1.0).contains(&share).then(|| Self((share * f64::from(ONE)).round() as u32))
    }

    /// Returns the share in millionths.
    pub fn millionths(self) -> u64 {
        self.0.into()
    }

    /// Converts a share in millionths. A share above 1 counts as 1.
    pub fn from_millionths(millionths: u64) -> Self {
        Self(u32::try_from(millionths).unwrap_or(ONE).min(ONE))
    }

    /// Parses a number from 0 to 1. `None` if the text is not such a number.
    pub fn parse(text: &str) -> Option<Self> {
        Self::new(text.trim().parse().ok()?)
    }

    /// Returns the threshold of a service: the highest one in the metadata of its instances, or
    /// `default` if no instance has a valid threshold.
    pub fn of<'a>(instances: impl IntoIterator<Item = &'a Instance>, default: Self) -> Self {
        let of_instance = |instance: &Instance| -> Option<Self> {
            Self::parse(instance.service.meta.as_ref()?.get(METADATA_KEY)?)
        };
        instances.into_iter().filter_map(of_instance).max().unwrap_or(default)
    }

    /// Returns whether fewer than this share of `all` instances are healthy.
    fn exceeds(self, healthy: usize, all: usize) -> bool {
        (healthy as u128) * u128::from(ONE) < (all as u128) * u128::from(self.0)
    }
}

/// Whether answers about a service also contain instances that are not healthy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ProtectionDecision {
    /// Whether answers contain unhealthy instances.
    pub active: bool,
}

impl ProtectionDecision {
    /// Returns whether [`ProtectionDecision::decide`] can activate the protection: an instance is not
    /// healthy, and there is a threshold. If this returns false, a caller that has only some of the
    /// service's instances need not load the rest.
    pub fn is_possible(
        instances: &[Instance],
        default: HealthyThreshold,
        is_healthy: impl Fn(&Instance) -> bool,
    ) -> bool {
        !instances.iter().all(is_healthy)
            && HealthyThreshold::of(instances, default) != HealthyThreshold::OFF
    }

    /// Decides whether the protection of a service is active. `instances` are all of its instances,
    /// and `is_healthy` says which of them an answer normally contains.
    ///
    /// Instances in maintenance mode do not count. Neither do those of nodes that left the cluster,
    /// because the catalog does not contain them.
    pub fn decide(
        instances: &[Instance],
        default: HealthyThreshold,
        is_healthy: impl Fn(&Instance) -> bool,
    ) -> Self {
        if !Self::is_possible(instances, default, &is_healthy) {
            return Self::default();
        }
        let threshold = HealthyThreshold::of(instances, default);
        let (mut healthy, mut all) = (0, 0);
        for instance in instances.iter().filter(|instance| !in_maintenance(instance)) {
            all += 1;
            healthy += usize::from(is_healthy(instance));
        }
        Self { active: threshold.exceeds(healthy, all) }
    }

    /// Returns whether an answer contains this instance.
    pub fn admits(self, instance: &Instance, is_healthy: bool) -> bool {
        is_healthy || (self.active && !in_maintenance(instance))
    }
}

/// Returns whether the instance or its node is in maintenance mode. A maintenance check that is
/// passing does not count, because it asks the agent to end the maintenance.
pub fn in_maintenance(instance: &Instance) -> bool {
    instance.checks.iter().any(|it| is_maintenance_check(&it.id) && it.status != Status::Passing)
}

/// Returns whether the check with this id marks maintenance mode.
pub fn is_maintenance_check(id: &str) -> bool {
    id == NODE_MAINTENANCE || id.starts_with(SERVICE_MAINTENANCE)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::row::{CheckV1, NodeV1, ServiceV1, Status};

    /// Returns an instance with these checks: `+` is passing, `-` is critical, and `m` marks
    /// maintenance mode.
    fn instance(checks: &str, threshold: &str) -> Instance {
        let check = |kind: char| {
            let status = if kind == '+' { Status::Passing } else { Status::Critical };
            let id = if kind == 'm' { "_service_maintenance:web" } else { "c" };
            Arc::new(CheckV1 { id: id.into(), status, ..CheckV1::default() })
        };
        let meta = [(METADATA_KEY.into(), threshold.into())].into();
        let meta = (!threshold.is_empty()).then_some(meta);
        Instance {
            node: Arc::new(NodeV1::default()),
            service: Arc::new(ServiceV1 { meta, ..ServiceV1::default() }),
            checks: checks.chars().map(check).collect(),
        }
    }

    fn is_healthy(instance: &Instance) -> bool {
        instance.checks.iter().all(|check| check.status == Status::Passing)
    }

    #[test]
    fn thresholds_are_numbers_from_0_to_1() {
        for (text, wanted) in [
            ("0", Some(0)),
            ("0.5", Some(500_000)),
            (" 1 ", Some(1_000_000)),
            ("1.1", None),
            ("-0.1", None),
            ("NaN", None),
            ("50%", None),
            ("", None),
        ] {
            assert_eq!(HealthyThreshold::parse(text), wanted.map(HealthyThreshold), "{text:?}");
        }
        for (millionths, wanted) in [(0, 0), (500_000, 500_000), (u64::MAX, 1_000_000)] {
            assert_eq!(HealthyThreshold::from_millionths(millionths).millionths(), wanted);
        }
    }

    #[test]
    fn others_are_in_the_answer_if_too_few_are_healthy() {
        // Columns: the checks of each instance; the threshold in the metadata of the first
        // instance; the default threshold; and for each instance, `y` if the answer contains it.
        for (checks, own, default, wanted) in [
            (&["+", "+", "-", "-"][..], "", 0.0, "yynn"),
            (&["+", "+", "-", "-"], "", 0.5, "yynn"),
            (&["+", "+", "-", "-"], "", 0.51, "yyyy"),
            (&["+", "+", "-", "-"], "0.51", 0.0, "yyyy"),
            (&["+", "+", "-", "-"], "0", 1.0, "yynn"),
            (&["+", "+", "-", "-"], "all", 1.0, "yyyy"),
            (&["-", "-"], "", 0.01, "yy"),
            (&["+-", "+"], "", 1.0, "yy"),
            // Instances in maintenance mode do not count, and answers never contain them.
            (&["+", "m", "+m"], "", 1.0, "ynn"),
            (&["-", "m", "-m"], "", 0.1, "ynn"),
            (&["m"], "", 1.0, "n"),
            (&[], "", 1.0, ""),
        ] {
            let instances: Vec<Instance> = checks
                .iter()
                .enumerate()
                .map(|(at, checks)| instance(checks, if at == 0 { own } else { "" }))
                .collect();
            let default = HealthyThreshold::new(default).expect("valid");
            let protection = ProtectionDecision::decide(&instances, default, is_healthy);
            let admitted = instances.iter().map(|instance| {
                if protection.admits(instance, is_healthy(instance)) { 'y' } else { 'n' }
            });
            assert_eq!(admitted.collect::<String>(), wanted, "{checks:?} {own} {default:?}");
        }
    }

    #[test]
    fn the_highest_threshold_of_the_instances_counts() {
        let instances = [instance("+", "0.2"), instance("+", ""), instance("+", "0.7")];
        assert_eq!(
            HealthyThreshold::of(&instances, HealthyThreshold::OFF),
            HealthyThreshold(700_000)
        );
    }
}
