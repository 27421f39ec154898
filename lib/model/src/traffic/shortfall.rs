//! Decides how many datacenters a failover adds. Traffic rules and prepared queries share this.

use crate::row::{TrafficRulesV1, UsableMinimumV1};

/// The local instances of a service, or of a part of it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LocalSupply {
    /// Number of instances that are registered, and that no operator has taken out.
    pub registered: usize,
    /// Number of those that can take calls.
    pub usable: usize,
    /// Whether the whole datacenter is drained.
    pub is_drained: bool,
}

/// Counts the usable instances that a caller still lacks, while datacenters are added in their order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shortfall {
    missing: usize,
    is_drained: bool,
}

impl Shortfall {
    /// Begins with the local instances. Those of a drained datacenter do not count.
    pub fn new(minimum: UsableMinimumV1, local: LocalSupply) -> Self {
        let millionths = (local.registered as u64).saturating_mul(minimum.share.into());
        let by_share = millionths.div_ceil(TrafficRulesV1::WHOLE.into());
        let needed =
            usize::try_from(by_share.max(minimum.count.into()).max(1)).unwrap_or(usize::MAX);

        let counted = if local.is_drained { 0 } else { local.usable };
        Self { missing: needed.saturating_sub(counted), is_drained: local.is_drained }
    }

    /// Whether a further datacenter must be added.
    pub fn is_open(self) -> bool {
        self.missing > 0
    }

    /// Counts the usable instances of an added datacenter.
    pub fn add(&mut self, usable: usize) {
        self.missing = self.missing.saturating_sub(usable);
    }

    /// Whether the local instances get calls. Drained ones do unless the others are enough.
    pub fn keeps_local(self) -> bool {
        !self.is_drained || self.is_open()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_datacenters_are_added_until_there_are_enough() {
        for (share, count, [registered, usable], is_drained, targets, expected) in [
            (0, 0, [4, 1], false, &[4, 4][..], (0, true)),
            (0, 0, [4, 0], false, &[0, 4, 4], (2, true)),
            (0, 0, [0, 0], false, &[4], (1, true)),
            (500_000, 0, [4, 2], false, &[4], (0, true)),
            (500_000, 0, [5, 2], false, &[4], (1, true)),
            (500_000, 0, [1, 1], false, &[4], (0, true)),
            (500_000, 2, [1, 1], false, &[4], (1, true)),
            (1_000_000, 0, [8, 1], false, &[4, 4, 4], (2, true)),
            (500_000, 0, [4, 4], true, &[1, 1, 1], (2, false)),
            (500_000, 0, [4, 4], true, &[1], (1, true)),
        ] {
            let local = LocalSupply { registered, usable, is_drained };
            let mut shortfall = Shortfall::new(UsableMinimumV1 { share, count }, local);
            let mut added = 0;
            while shortfall.is_open() && added < targets.len() {
                shortfall.add(targets[added]);
                added += 1;
            }
            assert_eq!((added, shortfall.keeps_local()), expected, "{share} {count} {local:?}");
        }
    }
}
