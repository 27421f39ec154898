//! Reports the grey rules of rollouts whose commands no longer run, for example after SIGKILL. Some
//! clients then keep a release that nothing watches.

use model::appconfig::rollout;
use rt::ProblemKind;
use state::State;

/// Maximum number of rules that a search reports.
const REPORTED_MAX: usize = 20;

/// The leader's upkeep searches every 30 s. A report lapses unless the next search repeats it.
static ABANDONED_ROLLOUT: ProblemKind = ProblemKind::new(
    "abandoned-rollout",
    "finish a rollout of a configuration file",
    "End its rule with `muster appconfig grey end`, or publish it with `muster appconfig grey promote`.",
)
.at_once()
.lapsing(40);

/// Reports the rules that are past the deadlines in their comments.
pub(crate) fn report_abandoned_rollouts(state: &State, now_ms: u64) {
    let rules = state.namespaces().flat_map(|namespace| {
        let files = state.appconfig(namespace).current_releases().map(|(file, _)| file);
        files.flat_map(move |file| file.rules.iter().map(move |rule| (namespace, file, rule)))
    });
    let abandoned = rules.filter(|(.., rule)| rollout::is_abandoned(rule, now_ms));

    for (namespace, file, rule) in abandoned.take(REPORTED_MAX) {
        ABANDONED_ROLLOUT.fail(
            format_args!("{} in the namespace {namespace}", file.id),
            format_args!("rule {} still exists, but its command no longer runs", rule.id),
        );
    }
}
