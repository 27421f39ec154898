//! `kv history`, `kv diff` and `kv rollback` for keys outside of bound prefixes. Their versions are numbered by
//! their indexes.

use client::{BlockingClient, parse};
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, Failure, out, wants_json};
use formats::ComparedContent;
use model::row::AppFormatV1;
use model::text::date::rfc3339;
use reqwest::Method;
use serde::Deserialize;
use serde_json::json;

use super::{decode_base64, value_argument};
use crate::session::or_hyphen;
use crate::undo;

/// The history of one key.
pub(crate) struct KeyHistory<'a> {
    given: &'a ParsedArgs,
    agent: BlockingClient,
    key: &'a str,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct VersionPage {
    versions: Vec<Version>,
    more: bool,
    since: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Version {
    index: u64,
    time: Option<String>,
    deleted: bool,
    value: Option<String>,
}

impl Version {
    fn bytes(&self) -> Result<Vec<u8>, String> {
        decode_base64(self.value.as_deref().unwrap_or_default())
    }
}

impl<'a> KeyHistory<'a> {
    pub(crate) fn new(given: &'a ParsedArgs, key: &'a str) -> Result<Self, Failure> {
        let key = key.strip_prefix('/').unwrap_or(key);
        Ok(Self { given, agent: BlockingClient::new(given)?, key })
    }

    fn path(&self) -> String {
        client::path("/v1/kv-history", self.key)
    }

    fn read(&self, query: &[(&str, &str)]) -> Result<Vec<u8>, Failure> {
        Ok(self.agent.ok(Method::GET, &self.path(), query, None)?)
    }

    fn page(&self, query: &[(&str, &str)]) -> Result<VersionPage, Failure> {
        Ok(parse(&self.read(query)?)?)
    }

    /// Returns the newest versions. There is at least one.
    fn newest(&self, body: &[u8]) -> Result<VersionPage, Failure> {
        let page: VersionPage = parse(body)?;
        if !page.versions.is_empty() {
            return Ok(page);
        }

        let place = format!("{}{}", self.key, self.agent.namespace_note());
        Err(Failure::from(match page.since {
            Some(since) => format!("there is no key {place}, and none was deleted since {since}"),
            None => format!("there is no key {place}, and undo is off"),
        }))
    }

    pub(crate) fn list(&self) -> CommandResult {
        let body = self.read(&[])?;
        let page = self.newest(&body)?;
        if wants_json(self.given)? {
            out::value(&parse(&body)?);
            return Ok(());
        }

        let mut rows = Vec::new();
        for version in &page.versions {
            let size =
                if version.deleted { String::new() } else { version.bytes()?.len().to_string() };
            let kind = if version.deleted { "delete" } else { "put" };
            let time = or_hyphen(version.time.clone().unwrap_or_default());
            rows.push(vec![version.index.to_string(), time, kind.to_owned(), or_hyphen(size)]);
        }
        out::print_table(&["Index", "Time", "Kind", "Size"], rows);
        if page.more {
            out::error("There are older versions. kv diff and kv rollback take any index or time.");
        } else if let Some(since) =
            page.since.filter(|_| page.versions.iter().any(|it| it.time.is_none()))
        {
            out::error(format!("The changes of this key are kept since {since}."));
        }
        Ok(())
    }

    /// Returns the version that a flag names: the one that the key had at an index.
    fn named(&self, flag: &str) -> Result<Option<Version>, Failure> {
        let Some(text) = self.given.get(flag) else { return Ok(None) };
        let index =
            if text == "current" { u64::MAX } else { self.given.number(flag)?.unwrap_or(0) };

        let page = self.page(&[("up-to", &index.to_string()), ("limit", "1")])?;
        let missing = || format!("the history has no version of {} at index {text}", self.key);
        Ok(Some(page.versions.into_iter().next().ok_or_else(missing)?))
    }

    /// Returns the last version before an index that has a value.
    fn before(&self, index: u64) -> Result<Version, Failure> {
        // A deletion never follows another one.
        let page = self.page(&[("up-to", &index.saturating_sub(1).to_string()), ("limit", "2")])?;
        let found = page.versions.into_iter().find(|version| !version.deleted);
        Ok(found.ok_or_else(|| format!("the history has no earlier value of {}", self.key))?)
    }

    fn current(&self) -> Result<Version, Failure> {
        Ok(self.newest(&self.read(&[("limit", "1")])?)?.versions.remove(0))
    }

    /// Shows a change. `value` is the argument for a new value to compare with.
    pub(crate) fn diff(&self, value: Option<&str>) -> CommandResult {
        let to = match (self.named("to")?, value) {
            (Some(_), Some(_)) => return Err("the value is the new side; leave out -to".into()),
            (Some(version), None) => version,
            (None, _) => self.current()?,
        };
        let new = match value {
            Some(_) => (format!("{} (new)", self.key), value_argument(value)?),
            None => self.side(&to)?,
        };
        let from = match self.named("from")? {
            Some(version) => version,
            None if value.is_some() => to,
            None => self.before(to.index)?,
        };

        let old = self.side(&from)?;
        let [old_side, new_side] =
            [&old, &new].map(|(label, content)| ComparedContent { label, content });
        let difference = formats::compare(AppFormatV1::of_file_name(self.key), old_side, new_side);
        if wants_json(self.given)? {
            out::value(
                &json!({"Changed": old.1 != new.1, "Diff": difference.unified, "Notes": difference.notes}),
            );
        } else {
            out::lines(difference.notes.iter().map(|note| format!("# {note}")));
            out::lines(difference.unified.lines());
        }
        Ok(())
    }

    fn side(&self, version: &Version) -> Result<(String, Vec<u8>), String> {
        let state = if version.deleted { "deleted at " } else { "" };
        Ok((format!("{} ({state}index {})", self.key, version.index), version.bytes()?))
    }

    /// `at_ms` is the time of the flag `-at`.
    pub(crate) fn roll_back(&self, at_ms: Option<u64>) -> CommandResult {
        if self.given.get("comment").is_some() {
            return Err(
                "-comment is only stored for keys below a prefix of muster appconfig bind".into()
            );
        }

        let is_prefix = self.key.is_empty() || self.key.ends_with('/');
        let mut query = match (at_ms, self.given.number("to")?) {
            (Some(at_ms), _) => vec![("at", rfc3339(at_ms))],
            (None, Some(index)) => vec![("to", index.to_string())],
            (None, None) if is_prefix => {
                return Err(
                    "to roll back many keys at once, give a time with -at, or an index with -to"
                        .into(),
                );
            }
            (None, None) => {
                let current = self.current()?;
                let expected = if current.deleted { 0 } else { current.index };
                vec![
                    ("to", self.before(current.index)?.index.to_string()),
                    ("cas", expected.to_string()),
                ]
            }
        };
        query.extend(is_prefix.then(|| ("recurse", String::new())));

        let query: Vec<_> = query.iter().map(|(name, value)| (*name, value.as_str())).collect();
        undo::change(self.given, &self.agent, &self.path(), &query, "Roll back?")
    }
}
