//! The marks by which servers recognise the grey rule of a rollout. The command that runs the rollout
//! writes them.

use crate::row::AppRuleV1;
use crate::text::date::{parse_rfc3339, rfc3339};

/// Beginning of the id of such a rule. A random part follows.
pub const RULE_PREFIX: &str = "rollout-";

/// Beginning of its comment. A time follows.
const COMMENT_PREFIX: &str = "rollout until ";

/// Returns the comment of a rule that its command will change or end before `deadline_ms`.
pub fn comment(deadline_ms: u64, reason: &str) -> String {
    let separator = if reason.is_empty() { "" } else { ": " };
    format!("{COMMENT_PREFIX}{}{separator}{reason}", rfc3339(deadline_ms))
}

/// Returns the deadline of a rollout's rule in Unix milliseconds; `None` for the rule of a person.
/// Applying commands depends on this.
pub fn deadline_ms(rule: &AppRuleV1) -> Option<u64> {
    let rest = rule.comment.strip_prefix(COMMENT_PREFIX)?;
    let time = parse_rfc3339(rest.split(": ").next()?)?;
    u64::try_from(time).ok().filter(|_| rule.id.starts_with(RULE_PREFIX))
}

/// Whether a rule belongs to a rollout whose command no longer runs. Times are Unix milliseconds.
pub fn is_abandoned(rule: &AppRuleV1, now_ms: u64) -> bool {
    deadline_ms(rule).is_some_and(|deadline| deadline < now_ms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_rule_of_a_rollout_is_abandoned_after_its_deadline() {
        for (id, comment, now_ms, expected) in [
            ("rollout-1", comment(5_000, ""), 5_000, false),
            ("rollout-1", comment(5_000, ""), 6_000, true),
            ("rollout-1", comment(5_000, "pool: larger"), 6_000, true),
            ("rollout-1", "rollout until Friday".to_owned(), 6_000, false),
            ("r1", comment(5_000, ""), 6_000, false),
        ] {
            let (id, comment) = (id.into(), comment.into());
            let rule =
                AppRuleV1 { id, priority: 0, conditions: Vec::new(), release: 2, seed: 0, comment };
            assert_eq!(is_abandoned(&rule, now_ms), expected, "{rule:?}");
        }
    }
}
