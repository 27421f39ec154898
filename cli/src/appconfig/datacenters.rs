//! `appconfig publish -datacenters`: publishes one content in one datacenter after the other.

use archives::FileName;
use client::BlockingClient;
use cmdline::escape::quoted;
use cmdline::flags::{self, Flag, Kind, ParsedArgs, flag};
use cmdline::signals::Signals;
use cmdline::{CommandResult, Failure, out};

use super::api::AppConfigApi;
use super::arguments::ContentArgument;
use super::confirm;
use super::publication::{Publication, PublicationEffect};
use super::rollout::{self, PlannedRollout, RolloutOptions};
use super::subscribers::{self, Subscribers};
use super::wait::ALLOW_NO_CLIENTS;
use crate::unmatched;

pub(super) const FLAG: Flag = flag(
    "datacenters",
    Kind::Value,
    "Publish in these datacenters, in this order. Separate them with commas.",
);

/// Returns the names in [`FLAG`], or `None` without it.
pub(super) fn names(given: &ParsedArgs) -> Result<Option<Vec<String>>, Failure> {
    let Some(list) = given.get(FLAG.name) else { return Ok(None) };
    if given.get("datacenter").is_some() {
        return Err("give either -datacenter or -datacenters".into());
    }
    if given.number("cas")?.is_some_and(|release| release > 0) {
        return Err(
            "each datacenter numbers its own releases, so -datacenters allows only -cas=0".into()
        );
    }

    Ok(Some(parse_names(list).map_err(|why| flags::invalid(list, FLAG.name, &why))?))
}

fn parse_names(list: &str) -> Result<Vec<String>, String> {
    let mut names = Vec::new();
    for name in list.split(',').map(|name| name.trim().to_lowercase()) {
        // An unset variable in a script must not skip the datacenter that should fail first.
        if name.is_empty() {
            return Err("a name is empty".to_owned());
        }
        if names.contains(&name) {
            return Err(format!("it has {name} twice"));
        }
        names.push(name);
    }
    Ok(names)
}

/// Checks all datacenters, and then publishes in each, until one fails.
pub(super) fn publish(
    given: &ParsedArgs,
    names: &[String],
    file: &FileName,
    content: &ContentArgument,
    rollout: Option<&RolloutOptions>,
) -> CommandResult {
    subscribers::timeout(given)?;
    let agent = BlockingClient::new(given)?;
    require_known(&agent, names)?;

    let given = given.with(ALLOW_NO_CLIENTS.name, "true");
    let sequence = PublicationSequence { given: &given, agent, names, file, content, rollout };
    sequence.check_all()?;
    if given.is("dry-run") {
        return Ok(());
    }
    if rollout.is_some() {
        confirm(&given, "Start the rollouts?")?;
    }
    sequence.publish_all()
}

fn require_known(agent: &BlockingClient, names: &[String]) -> CommandResult {
    let known = agent.read(agent.datacenters())?;
    let is_known = |name: &&String| known.iter().any(|it| it.eq_ignore_ascii_case(name));
    let Some(name) = names.iter().find(|name| !is_known(name)) else { return Ok(()) };

    let advice = match client::means_all_datacenters(name) {
        true => {
            format!("; the order matters, so name each: -datacenters={}", quoted(&known.join(",")))
        }
        false => unmatched::suggestion(name, known.iter().map(String::as_str)),
    };
    Err(format!("nothing was published, because there is no datacenter {name:?}{advice}").into())
}

/// One content on its way through the datacenters.
struct PublicationSequence<'a> {
    given: &'a ParsedArgs,
    agent: BlockingClient,
    names: &'a [String],
    file: &'a FileName,
    content: &'a ContentArgument,
    rollout: Option<&'a RolloutOptions>,
}

impl PublicationSequence<'_> {
    /// Reports the objections of all datacenters, so that the user can remove them in one go.
    fn check_all(&self) -> CommandResult {
        let mut refusing = Vec::new();
        for name in self.names {
            out::line(format!("Checking {name}"));
            if let Err(failure) = self.in_datacenter(name, |api| self.check(api)) {
                out::error(format!("{name}: {}", failure.into_text()));
                refusing.push(name.as_str());
            }
        }

        if refusing.is_empty() {
            return Ok(());
        }
        Err(format!("nothing was published, because of {}", refusing.join(", ")).into())
    }

    fn check(&self, api: &mut AppConfigApi) -> CommandResult {
        api.agent.run(api.agent.require_live_datacenter())?;
        let would_change = Publication::Content(self.content).would_change(api, self.file)?;

        if self.given.is("wait") {
            Subscribers::read(api, self.file)?;
        }
        if would_change && let Some(options) = self.rollout_in(api)? {
            PlannedRollout::of_content(api, self.file, self.content, options)?;
        }
        Ok(())
    }

    fn publish_all(&self) -> CommandResult {
        // The handlers of a rollout last until the process ends, so one listener must serve all of them.
        let listen = |_| self.agent.run(async { Signals::listen() });
        let mut signals = self.rollout.map(listen).transpose()?;

        let mut effects = vec![PublicationEffect::Unchanged; self.names.len()];
        let result = self.names.iter().zip(&mut effects).try_for_each(|(name, effect)| {
            out::line(format!("Publishing in {name}"));
            let result =
                self.in_datacenter(name, |api| self.publish(api, signals.as_mut(), effect));
            result.map_err(|failure| format!("stopped in {name}: {}", failure.into_text()))
        });

        out::lines(summary(self.names, &effects));
        Ok(result?)
    }

    fn publish(
        &self,
        api: &mut AppConfigApi,
        signals: Option<&mut Signals>,
        effect: &mut PublicationEffect,
    ) -> CommandResult {
        if let Some(signals) = signals {
            let options = self.rollout_in(api)?;
            rollout::require_no_stop(api, signals)?;

            if let Some(options) = options {
                let planned = PlannedRollout::of_content(api, self.file, self.content, options)?;
                return planned.map_or(Ok(()), |planned| planned.start(signals, effect));
            }
        }
        Publication::Content(self.content).send(api, self.file, effect)
    }

    /// Returns the options if a datacenter gets a rollout. Without clients, it has nothing to watch.
    fn rollout_in(&self, api: &AppConfigApi) -> Result<Option<&RolloutOptions>, Failure> {
        let Some(options) = self.rollout else { return Ok(None) };
        if Subscribers::read_complete(api, self.file)?.clients.is_empty() {
            out::line(format!("No client follows {} here, so it needs no rollout", self.file));
            return Ok(None);
        }
        Ok(Some(options))
    }

    /// Calls `work` as if the command had `-datacenter`, so that its advice names the datacenter.
    fn in_datacenter(
        &self,
        name: &str,
        work: impl FnOnce(&mut AppConfigApi) -> CommandResult,
    ) -> CommandResult {
        let given = self.given.with("datacenter", name);
        work(&mut AppConfigApi::with_agent(&given, self.agent.in_datacenter(name)))
    }
}

/// Returns the lines that say which datacenters have changed.
fn summary(names: &[String], effects: &[PublicationEffect]) -> Vec<String> {
    let line = |(title, wanted): (&str, PublicationEffect)| {
        let found = names.iter().zip(effects).filter(|(_, effect)| **effect == wanted);
        let found = Vec::from_iter(found.map(|(name, _)| name.as_str()));
        (!found.is_empty()).then(|| format!("{title}: {}", found.join(", ")))
    };

    let groups = [
        ("Changed", PublicationEffect::Changed),
        ("May have changed", PublicationEffect::Uncertain),
        ("Not changed", PublicationEffect::Unchanged),
    ];
    groups.into_iter().filter_map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_keep_their_order_and_must_differ() {
        assert_eq!(parse_names("dc3, DC1\r").expect("valid"), ["dc3", "dc1"]);
        for list in ["", ",dc1", "dc1,", "dc1,dc2,DC1"] {
            assert!(parse_names(list).is_err(), "{list}");
        }
    }
}
