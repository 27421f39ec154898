//! The kinds of problems that an agent can report. Reports have only their tasks, so the reader needs
//! this list for the texts. `tests/tidy/problems.rs` checks that it is complete.

use rt::ProblemKind;

use super::process;

static KINDS: &[&ProblemKind] = &[
    &super::CATALOG_SYNC,
    &super::TEMPLATE,
    &super::REGISTRATION_FILE,
    &super::REAPING,
    &super::SHARED_CHECK_ID,
    &super::ALIAS_CHECK,
    &super::SERVICE_CERTIFICATE,
    &super::GRANTS,
    &super::VAULT_TOKEN,
    &super::VAULT_SECRET,
    &super::CONTAINERS,
    &super::RECURSORS,
    &super::METRICS,
    &super::DNS_TOKEN,
    &super::DATA_DIR,
    &super::CERTIFICATE_LIFETIME,
    &super::FILE_RESERVE,
    &super::DIRECT_CONNECTION,
    &super::TOKEN_REFUSED,
    &super::SERVERS_UNREACHABLE,
    &process::RELOAD,
    &process::AUDIT_LOG,
    &process::LOG_OUTPUT,
    &process::LOG_QUEUE,
    &process::LOG_ROTATION,
    &process::WATCH,
    &process::WATCH_HANDLER,
    &process::RESTART,
    &process::CERTIFICATE,
    &process::OWN_ADDRESS,
    &process::FORMER_ADDRESS,
    &cluster::problems::SERVER_REQUESTS,
    &cluster::problems::OUTAGE_FILES,
    &cluster::problems::FAILOVER_REFUSED,
    &cluster::problems::SUBSCRIBERS,
    &cluster::problems::SUBSCRIBER_LIMIT,
    &cluster::problems::XDS_STREAM,
    &cluster::problems::PROVISIONAL_INSTANCES,
    &gossip::problems::JOIN,
    &gossip::problems::JOIN_WAN,
    &gossip::problems::MEMBER_FILE,
    &gossip::problems::COORDINATE,
    &gossip::problems::DATAGRAMS,
    &gossip::problems::DUPLICATE_MEMBER,
    &gossip::problems::KEY_ROTATION,
    &gossip::problems::OUTDATED_KEY,
    &gossip::problems::KEY_FILES,
    &listener::OPEN_FILES,
    &net::HANDSHAKE,
    &net::OLD_MEMBERS,
    &net::REPLACED_LINEAGE,
    &rt::problems::ACCEPT,
];

/// Returns the kind with this task; `None` for the work of servers, and for that of later releases.
pub(crate) fn kind_of(task: &str) -> Option<&'static ProblemKind> {
    KINDS.iter().copied().find(|kind| kind.task == task)
}

#[cfg(test)]
mod tests {
    use model::problem_report::{
        ADDRESS_LOST, REPORTED_MAX, ReportedProblem, SERVERS_UNREACHABLE, TOKEN_REFUSED,
    };

    use super::*;

    #[test]
    fn all_kinds_fit_into_one_report_and_the_tags_have_kinds() {
        assert!(KINDS.len() <= REPORTED_MAX);
        for kind in KINDS {
            assert!(
                ReportedProblem { task: kind.task.into(), is_severe: false }.is_valid(),
                "{kind:?}"
            );
        }
        for task in [TOKEN_REFUSED, SERVERS_UNREACHABLE, ADDRESS_LOST] {
            assert!(kind_of(task).is_some(), "{task}");
        }
    }
}
