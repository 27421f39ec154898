//! The root certificates that need an operator.

use model::diagnosis::{ExpiringCertificate, FIRST_ROOT, RENEWED_FIRST_ROOT, SERVICES_ROOT};
use model::row::{ConnectCaV1, ConnectRootV1, ServiceCaV1};

/// Returns the active roots that end soon, and the previous certificate of the first root. `first` is
/// `None` if no agent depends on it.
pub(super) fn ending_roots(
    first: Option<&ConnectCaV1>,
    services: Option<&ServiceCaV1>,
    now_ms: u64,
) -> Vec<ExpiringCertificate> {
    let at = |place: &str, root: &ConnectRootV1| ExpiringCertificate {
        place: place.into(),
        begins_ms: root.not_before_ms,
        ends_ms: root.not_after_ms,
    };
    let of_agents = first.map_or(&[][..], |first| &first.roots);
    let of_services = services.and_then(ServiceCaV1::active_root);

    let mut found = Vec::from_iter(of_agents.last().map(|root| at(FIRST_ROOT, root)));
    found.extend(of_services.map(|root| at(SERVICES_ROOT, root)));
    found.retain(|root| root.is_near_end_for_root(now_ms));

    let previous = of_agents.iter().filter(|root| !root.active && now_ms < root.not_after_ms);
    found.extend(previous.map(|root| at(RENEWED_FIRST_ROOT, root)));
    found
}

#[cfg(test)]
mod tests {
    use model::LogIndex;
    use model::connect::CaConfig;
    use tls::authority::{first_root, renew_first_root};

    use super::*;

    fn day(number: u64) -> u64 {
        1_800_000_000_000 + number * 24 * 3_600_000
    }

    fn places(first: &ConnectCaV1, number: u64) -> Vec<String> {
        let services = ServiceCaV1::of_first_root(first, CaConfig::default().settings);
        let found = ending_roots(Some(first), Some(&services), day(number));
        found.iter().map(|root| root.place.to_string()).collect()
    }

    #[test]
    fn a_root_is_reported_in_its_last_days_or_after_its_renewal() {
        let mut first = ConnectCaV1 {
            cluster_id: "id".into(),
            roots: vec![first_root("id", &CaConfig::default(), day(0)).expect("a root")],
            create_index: LogIndex::ZERO,
            modify_index: LogIndex::ZERO,
        };
        assert_eq!(places(&first, 3_559), [""; 0]);
        assert_eq!(places(&first, 3_560), [FIRST_ROOT, SERVICES_ROOT]);

        first.roots = renew_first_root(&first, None, day(2_500)).expect("signed").expect("due");
        assert_eq!(places(&first, 2_500), [RENEWED_FIRST_ROOT]);
        assert_eq!(places(&first, 3_650), [""; 0]);
    }
}
