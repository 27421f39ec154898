//! The flags of a rollout.

use std::time::Duration;

use cmdline::Failure;
use cmdline::flags::{self, Flag, Kind, ParsedArgs, flag};

use crate::appconfig::subscribers;

/// Maximum number of steps.
const STEPS_MAX: usize = 20;

/// Maximum size of the path of a probe, in bytes.
const PROBE_BYTES_MAX: usize = 2_048;

/// The flags of `publish` that set something which a grey rule cannot carry.
const ATTRIBUTES: [&str; 5] = ["type", "description", "labels", "public", "secret"];

/// The first flag starts a rollout, and the others need it.
pub(in crate::appconfig) static FLAGS: &[Flag] = &[
    flag(
        "rollout",
        Kind::Value,
        "Publish in steps: numbers or shares of addresses, such as 1,25%,100%.",
    ),
    flag("hold", Kind::Value, "Time for which each step of a rollout is watched. Default: 2m."),
    flag("service", Kind::Value, "The service whose instances show whether a rollout does harm."),
    flag(
        "probe",
        Kind::Value,
        "Path at which these instances must answer a GET with a status of 2xx.",
    ),
    flag(
        "check",
        Kind::Value,
        "Shell command that must succeed during a rollout. It gets MUSTER_ROLLOUT_ADDRESSES.",
    ),
    flag("dry-run", Kind::Bool, "Only print the plan of a rollout."),
];

/// The addresses that have the release after a step, including those of earlier steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StepSize {
    Addresses(usize),
    Percent(usize),
}

/// What the user has asked for.
#[derive(Debug, Clone)]
pub(in crate::appconfig) struct RolloutOptions {
    /// The steps before the last one, which is always for all clients. Never empty.
    pub(super) steps: Vec<StepSize>,
    pub(super) hold: Duration,
    /// Time in which the clients of a step must receive the release.
    pub(super) timeout: Duration,
    pub(super) service: Option<String>,
    pub(super) probe: Option<String>,
    pub(super) check: Option<String>,
}

impl StepSize {
    /// Returns the number of addresses among `total`. A share is rounded up, so it is never none.
    pub(super) fn of(self, total: usize) -> usize {
        match self {
            Self::Addresses(count) => count,
            Self::Percent(percent) => (total * percent).div_ceil(100),
        }
    }
}

impl RolloutOptions {
    /// Returns `None` if the flags ask for no rollout.
    pub(in crate::appconfig) fn read(given: &ParsedArgs) -> Result<Option<Self>, Failure> {
        let is_given = |name: &&str| given.get(name).is_some();
        let Some(steps) = given.get("rollout") else {
            return match FLAGS.iter().map(|flag| flag.name).find(is_given) {
                Some(name) => Err(format!("-{name} needs -rollout; nothing was published").into()),
                None if is_given(&"timeout") && !given.is("wait") => {
                    Err("-timeout needs -wait or -rollout; nothing was published".into())
                }
                None => Ok(None),
            };
        };
        if let Some(name) = ATTRIBUTES.into_iter().find(is_given) {
            return Err(
                format!("a rollout changes only the content; set -{name} separately").into()
            );
        }

        // An empty value, as from a variable that is not set, must not count as a judge.
        let text = |name| given.get(name).filter(|it| !it.trim().is_empty()).map(str::to_owned);
        let options = Self {
            steps: parse_steps(steps).map_err(|why| flags::invalid(steps, "rollout", why))?,
            hold: given.duration("hold")?.unwrap_or(Duration::from_secs(120)),
            timeout: subscribers::timeout(given)?,
            service: text("service"),
            probe: text("probe"),
            check: text("check"),
        };

        match &options.probe {
            Some(path) if !path.starts_with('/') || path.len() > PROBE_BYTES_MAX => {
                Err(flags::invalid(path, "probe", "write a path such as /cart/ping").into())
            }
            Some(_) if options.service.is_none() => {
                Err("-probe needs -service, whose instances it asks".into())
            }
            _ if options.service.is_none() && options.check.is_none() => {
                Err("nothing can judge this rollout; give -service with -probe, or -check".into())
            }
            _ => Ok(Some(options)),
        }
    }
}

/// Parses a list such as `1,25%,100%`. Leaves out the last step, which the user may omit too.
fn parse_steps(text: &str) -> Result<Vec<StepSize>, &'static str> {
    let parse = |step: &str| match step.trim().strip_suffix('%') {
        Some(share) => {
            share.parse().ok().filter(|it| (1..=100).contains(it)).map(StepSize::Percent)
        }
        None => step.trim().parse().ok().filter(|count| *count > 0).map(StepSize::Addresses),
    };
    let steps: Option<Vec<_>> = text.split(',').map(parse).collect();
    let mut steps = steps.ok_or("write numbers of addresses and shares, such as 1,25%,100%")?;
    steps.pop_if(|last| *last == StepSize::Percent(100));

    let shrinks = |(at, earlier): (usize, &StepSize)| {
        steps[at + 1..].iter().any(|later| match (earlier, later) {
            (StepSize::Addresses(earlier), StepSize::Addresses(later))
            | (StepSize::Percent(earlier), StepSize::Percent(later)) => later <= earlier,
            _ => false,
        })
    };
    if steps.len() >= STEPS_MAX {
        Err("there are more than 20 steps")
    } else if steps.is_empty() || steps.contains(&StepSize::Percent(100)) {
        Err("100% must be the last step, and not the only one")
    } else if steps.iter().enumerate().any(shrinks) {
        Err("each step includes the earlier ones, so it must be larger")
    } else {
        Ok(steps)
    }
}

#[cfg(test)]
mod tests {
    use super::StepSize::{Addresses, Percent};
    use super::*;

    #[test]
    fn steps_grow_and_end_with_all_clients() {
        for text in ["1,25%,100%", "1, 25%"] {
            assert_eq!(parse_steps(text), Ok(vec![Addresses(1), Percent(25)]));
        }
        let many = Vec::from_iter((1..=STEPS_MAX).map(|count| count.to_string())).join(",");
        for text in ["", "0", "0%", "101%", "-1", "1,,2", "é%", "100%", "100%,1", "2,5%,2", &many]
        {
            assert!(parse_steps(text).is_err(), "{text}");
        }
    }
}
