//! The wait of `appconfig publish -wait`.

use std::collections::BTreeMap;
use std::time::Duration;

use archives::FileName;
use cmdline::flags::{Flag, Kind, flag};
use cmdline::{CommandResult, Failure, out};
use rt::Clock;

use super::api::AppConfigApi;
use super::display::count;
use super::subscribers::{
    self, ClientDoubt, ClientIdentity, ClientState, LOOK_PAUSE, Subscriber, Subscribers,
};

/// Exit code if the file is published, but has no client.
const NO_CLIENTS: u8 = 2;

pub(super) const ALLOW_NO_CLIENTS: Flag =
    flag("allow-no-clients", Kind::Bool, "Let -wait succeed if no client follows the file.");

/// The clients of a file from before a publication, which all must receive it.
pub(super) struct AwaitedClients {
    /// Those that have not confirmed it yet.
    noted: Vec<Subscriber>,
    /// The clients that have what they should, even if they have ended since.
    confirmed: BTreeMap<ClientIdentity, Vec<Subscriber>>,
    timeout: Duration,
}

impl AwaitedClients {
    pub(super) fn note(api: &AppConfigApi, file: &FileName) -> Result<Self, Failure> {
        let timeout = subscribers::timeout(api.given)?;
        let noted = Subscribers::read_complete(api, file)?.clients;
        Ok(Self { noted, confirmed: BTreeMap::new(), timeout })
    }

    /// Returns once no client lacks its release, or fails and names those that do.
    pub(super) fn wait(mut self, api: &AppConfigApi, file: &FileName) -> CommandResult {
        let clock = Clock::system();
        let deadline = clock.now() + self.timeout;
        let reasons = loop {
            let reasons = match Subscribers::read(api, file) {
                Ok(list) => self.on_list(&list),
                Err(error) => vec![format!("the clients cannot be listed: {}", error.into_text())],
            };
            if reasons.is_empty() {
                return self.report(file, api.given.is(ALLOW_NO_CLIENTS.name));
            }
            if clock.now() >= deadline {
                break reasons;
            }
            std::thread::sleep(LOOK_PAUSE);
        };

        out::errors(&reasons);
        Err(format!("{file} is published, but not all of its clients are known to have it").into())
    }

    /// Returns all that stands in the way of success. Forgets the noted clients that have their release.
    fn on_list(&mut self, list: &Subscribers) -> Vec<String> {
        // Clients can describe themselves alike, so they are counted.
        let mut groups: BTreeMap<_, ClientGroup<'_>> = BTreeMap::new();
        for client in &list.clients {
            groups.entry(client.identity()).or_default().listed.push(client);
        }

        let behind = list.clients.iter().filter(|client| client.state != ClientState::Current);
        let mut reasons: Vec<String> = behind.map(Subscriber::shortfall).collect();
        for client in &self.noted {
            let group = groups.entry(client.identity()).or_default();
            group.noted += 1;
            match group.hiding() {
                Some(hiding) => reasons.extend(hiding.uncertainty()),
                None if group.noted > group.listed.len() => {
                    reasons.push(format!("{client} has vanished without confirming the release"));
                }
                None => {}
            }
        }

        for (identity, group) in &groups {
            let current = group.listed.iter().filter(|it| it.state == ClientState::Current);
            let current = Vec::from_iter(current.copied().cloned());
            if current.len() >= group.noted.max(1) && group.hiding().is_none() {
                self.confirmed.insert(identity.clone(), current);
            }
        }
        self.noted.retain(|client| !self.confirmed.contains_key(&client.identity()));

        reasons
            .extend(list.gap.iter().map(|gap| format!("the list of clients is incomplete: {gap}")));
        reasons
    }

    fn report(&self, file: &FileName, allows_none: bool) -> CommandResult {
        if self.confirmed.is_empty() && !allows_none {
            out::error(format!(
                "error: {file} is published, but no client follows it; check its name and namespace, \
                 and whether the clients can log in, or give -allow-no-clients"
            ));
            return Err(Failure::Code(NO_CLIENTS));
        }

        let (plain, grey): (Vec<_>, Vec<_>) =
            self.confirmed.values().flatten().partition(|client| client.rule.is_empty());
        for client in grey {
            let Subscriber { release, rule, .. } = client;
            out::line(format!("The grey rule {rule} keeps {client} on release {release}"));
        }

        let verb = if plain.len() == 1 { "has" } else { "have" };
        let clients = count(plain.len(), "client");
        out::line(format!("No client of {file} is behind: {clients} {verb} the release"));
        Ok(())
    }
}

/// The clients with one identity.
#[derive(Default)]
struct ClientGroup<'a> {
    noted: usize,
    listed: Vec<&'a Subscriber>,
}

impl ClientGroup<'_> {
    /// Returns an entry that may hide a further program, which could be behind.
    fn hiding(&self) -> Option<&Subscriber> {
        self.listed.iter().copied().find(|client| client.doubt == Some(ClientDoubt::Several))
    }
}

#[cfg(test)]
mod tests {
    use super::ClientState::{Behind, Current};
    use super::*;

    fn list(clients: &[(&str, ClientState)], is_complete: bool) -> Subscribers {
        let client = |(id, state): &(&str, ClientState)| Subscriber {
            id: id.trim_end_matches('?').to_owned(),
            state: *state,
            release: 1,
            doubt: id.ends_with('?').then_some(ClientDoubt::Several),
            ..Subscriber::default()
        };
        let gap = (!is_complete).then(|| "an election".to_owned());
        Subscribers { clients: clients.iter().map(client).collect(), gap }
    }

    #[test]
    fn the_wait_ends_only_when_each_noted_client_was_seen_with_its_release() {
        let all = [("a", Current), ("b", Current), ("b", Current)];
        let doubtful = list(&[("a?", Current), all[1], all[2]], true);
        for (lists, expected) in [
            (vec![list(&all, true)], ""),
            (vec![list(&all, false)], "incomplete: an election"),
            (vec![list(&[("a", Behind), all[1], all[2]], true)], "has release 1"),
            (vec![list(&all[1..], true)], "vanished"),
            (vec![list(&all[..2], true), list(&all[..2], true)], "vanished"),
            (vec![list(&all[..1], false), list(&all[1..], true)], ""),
            (vec![list(&[all[0], all[1], all[2], ("new", Behind)], true)], "new at"),
            (vec![doubtful.clone()], "further program"),
            (vec![doubtful, list(&all, true)], ""),
        ] {
            let noted = list(&all, true).clients;
            let mut awaited =
                AwaitedClients { noted, confirmed: BTreeMap::new(), timeout: Duration::ZERO };
            let mut reasons = Vec::new();
            for list in &lists {
                reasons = awaited.on_list(list);
            }
            assert_eq!(reasons.len(), usize::from(!expected.is_empty()), "{lists:?}: {reasons:?}");
            assert!(reasons.concat().contains(expected), "{reasons:?}");
            assert!(!reasons.is_empty() || awaited.confirmed.values().flatten().count() == 3);
        }
    }
}
