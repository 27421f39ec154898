//! A deliberately simple model of files, drafts, rules, tags, retention and bindings, without
//! secrets and without a budget. It has no indexes and scans everything.

use std::collections::BTreeMap;

use model::appconfig::{AppChangeV1, AppEditV1, FileEditV1, OldReleasesV1, RuleUpdateV1};
use model::row::{AppContentV1, AppFileIdV1, AppRetentionV1};

type Id = AppFileIdV1;

#[derive(Debug, Clone)]
pub(super) struct Release {
    pub(super) number: u64,
    /// `None` for a deletion.
    pub(super) text: Option<String>,
    previous: u64,
    time_ms: u64,
    is_from_binding: bool,
}

#[derive(Debug, Clone, Default)]
pub(super) struct File {
    pub(super) releases: Vec<Release>,
    pub(super) current: u64,
    /// Id and release of each rule.
    pub(super) rules: Vec<(String, u64)>,
    last_release: u64,
    last_rule: u64,
}

impl File {
    fn release(&self, number: u64) -> Option<&Release> {
        self.releases.iter().find(|release| release.number == number)
    }
}

#[derive(Debug, Clone, Default)]
pub(super) struct Draft {
    /// `None` if the draft has ended.
    pub(super) text: Option<String>,
    pub(super) base: u64,
    pub(super) revision: u64,
}

/// The functions that return an `Option<()>` return `None` if the change is rejected.
#[derive(Debug, Clone, Default)]
pub(super) struct NaiveCentre {
    pub(super) now_ms: u64,
    pub(super) files: BTreeMap<Id, File>,
    pub(super) drafts: BTreeMap<Id, Draft>,
    pub(super) keys: BTreeMap<String, String>,
    tags: BTreeMap<(String, String), Vec<(Id, u64)>>,
    retentions: BTreeMap<String, AppRetentionV1>,
    prefixes: BTreeMap<String, String>,
}

fn text_of(content: &AppContentV1) -> String {
    String::from_utf8_lossy(&content.bytes).into_owned()
}

fn require(condition: bool) -> Option<()> {
    condition.then_some(())
}

impl NaiveCentre {
    /// Returns whether the changes were accepted.
    pub(super) fn run(&mut self, changes: &[AppChangeV1]) -> bool {
        let mut next = self.clone();
        let is_accepted = changes.iter().all(|change| next.change(change).is_some());
        if is_accepted {
            *self = next;
        }
        is_accepted
    }

    /// Takes over the keys after a command that has changed only them.
    pub(super) fn follow(&mut self, keys: BTreeMap<String, String>) {
        self.keys = keys;
        for app in self.prefixes.clone().keys() {
            self.import(app, false);
        }
        for id in self.files.clone().keys() {
            if self.key(id).is_some_and(|key| !self.keys.contains_key(&key)) {
                self.publish(id, None, false);
            }
        }
    }

    fn change(&mut self, change: &AppChangeV1) -> Option<()> {
        match change {
            AppChangeV1::File(id, edit) => self.edit_file(id, edit),
            AppChangeV1::App(app, edit) => self.edit_app(app, edit),
            AppChangeV1::Trim => {
                for id in self.files.clone().keys() {
                    while self.expire_one(id).is_some() {}
                }
                Some(())
            }
            other => panic!("{other:?}"),
        }
    }

    fn edit_file(&mut self, id: &Id, edit: &FileEditV1) -> Option<()> {
        let file = self.files.get(id).cloned().unwrap_or_default();
        let live = if self.text(id).is_some() { file.current } else { 0 };
        let expect =
            |cas: &Option<u64>| require(cas.is_none_or(|n| n == live || n == file.current));
        let draft = self.drafts.get(id).cloned().unwrap_or_default();
        let revision = if draft.text.is_some() { draft.revision } else { 0 };
        match edit {
            FileEditV1::SaveDraft { content, cas, .. } => {
                require(cas.is_none_or(|cas| cas == revision))?;
                let base = if revision > 0 { draft.base } else { live };
                let (text, revision) = (Some(text_of(content)), draft.revision + 1);
                self.drafts.insert(id.clone(), Draft { text, base, revision });
            }
            FileEditV1::DropDraft { cas } => {
                require(cas.is_none_or(|cas| cas == revision))?;
                self.drafts.entry(id.clone()).or_default().text = None;
            }
            FileEditV1::Publish { content, force, cas, .. } => {
                expect(cas)?;
                self.publish(id, Some(text_of(content)), *force);
            }
            FileEditV1::PublishDraft { revision: wanted, cas, .. } => {
                require(*wanted == revision && (cas.is_some() || draft.base == live))?;
                expect(cas)?;
                self.publish(id, draft.text, false);
                self.drafts.get_mut(id)?.text = None;
            }
            FileEditV1::Delete { cas } => {
                expect(cas)?;
                self.publish(id, None, false);
            }
            FileEditV1::Rollback { to, cas } => {
                expect(cas)?;
                self.publish(id, file.release(*to)?.text.clone(), false);
            }
            FileEditV1::SetRule(update) => {
                require(live > 0)?;
                self.set_rule(id, update)?;
            }
            FileEditV1::EndRule { id: ended } => {
                if let Some(file) = self.files.get_mut(id) {
                    file.rules.retain(|rule| ended.as_deref().is_some_and(|it| rule.0 != it));
                }
            }
            FileEditV1::Promote { id: rule, .. } => {
                let place = file.rules.iter().position(|it| it.0 == **rule)?;
                let (_, number) = self.files.get_mut(id)?.rules.remove(place);
                self.publish(id, file.release(number)?.text.clone(), false);
            }
            FileEditV1::RemoveReleases(old) => {
                let OldReleasesV1::Before(before) = *old else { panic!("{old:?}") };
                let mut kept = file.releases.clone();
                kept.retain(|it| it.number >= before || self.is_needed(id, it.number));
                let is_gone = live == 0 && kept.len() == 1;
                self.files.get_mut(id)?.releases = kept;
                if is_gone {
                    self.files.remove(id);
                }
            }
        }
        self.drafts.retain(|id, draft| draft.text.is_some() || self.files.contains_key(id));
        Some(())
    }

    fn set_rule(&mut self, id: &Id, update: &RuleUpdateV1) -> Option<()> {
        let file = self.files.get_mut(id)?;
        let known = file.rules.iter().position(|rule| update.id.as_deref() == Some(&*rule.0));
        let Some(content) = &update.content else { return known.map(drop) };
        let (text, number) = (Some(text_of(content)), file.last_release + 1);
        if let Some(place) = known {
            if file.release(file.rules[place].1)?.text == text {
                return Some(());
            }
            file.rules[place].1 = number;
        } else {
            require(file.rules.len() < 10)?;
            let mut name = update.id.as_deref().map(str::to_owned);
            while name.as_ref().is_none_or(|name| file.rules.iter().any(|rule| rule.0 == *name)) {
                file.last_rule += 1;
                name = Some(format!("r{}", file.last_rule));
            }
            file.rules.push((name?, number));
        }
        self.add_release(id, text, false);
        Some(())
    }

    fn edit_app(&mut self, app: &str, edit: &AppEditV1) -> Option<()> {
        let mut files = self.files.clone();
        files.retain(|id, _| &*id.app == app);
        let tag_key = |tag: &str| (app.to_owned(), tag.to_owned());
        match edit {
            AppEditV1::Rollback { time_ms, name_prefix, .. } => {
                files.retain(|id, _| id.name.starts_with(&**name_prefix));
                require(!files.is_empty())?;
                for (id, file) in &files {
                    let mut then = file.release(file.current)?;
                    while then.time_ms > *time_ms && then.previous > 0 {
                        then = file.release(then.previous)?;
                    }
                    let existed = then.time_ms <= *time_ms;
                    require(existed || !then.is_from_binding)?;
                    self.publish(id, then.text.clone().filter(|_| existed), false);
                }
            }
            AppEditV1::SetTag(tag) => {
                files.retain(|id, _| self.text(id).is_some());
                require(!files.is_empty())?;
                let releases = files.into_iter().map(|(id, file)| (id, file.current));
                self.tags.insert(tag_key(tag), releases.collect());
            }
            AppEditV1::DeleteTag(tag) => _ = self.tags.remove(&tag_key(tag)),
            AppEditV1::ApplyTag(tag) => {
                for (id, number) in self.tags.get(&tag_key(tag))?.clone() {
                    self.publish(&id, files[&id].release(number)?.text.clone(), false);
                }
            }
            AppEditV1::SetPolicy(update) => match update.key_prefix.as_deref() {
                Some("") => _ = self.prefixes.remove(app),
                Some(prefix) => self.bind(app, prefix)?,
                None => {
                    let (releases_min, releases_max) = (update.releases_min?, update.releases_max?);
                    require(releases_min <= releases_max)?;
                    let kept =
                        AppRetentionV1 { releases_min, age_ms: update.age_ms?, releases_max };
                    self.retentions.insert(app.to_owned(), kept);
                }
            },
            AppEditV1::DeletePolicy => {
                self.retentions.remove(app);
                self.prefixes.remove(app);
            }
        }
        Some(())
    }

    fn bind(&mut self, app: &str, prefix: &str) -> Option<()> {
        self.prefixes.remove(app);
        let overlaps = |other: &String| other.starts_with(prefix) || prefix.starts_with(&**other);
        require(!self.prefixes.values().any(overlaps))?;
        self.prefixes.insert(app.to_owned(), prefix.to_owned());
        self.import(app, true);
        for id in self.files.clone().keys() {
            if let (Some(key), Some(text)) = (self.key(id), self.text(id)) {
                self.keys.insert(key, text);
            }
        }
        Some(())
    }

    fn import(&mut self, app: &str, is_binding: bool) {
        let prefix = self.prefixes[app].clone();
        for (key, value) in self.keys.clone() {
            let Some(name) = key.strip_prefix(&prefix).filter(|name| !name.is_empty()) else {
                continue;
            };
            let id = Id::new(app, name);
            if self.publish(&id, Some(value), false) {
                let newest = self.files.get_mut(&id).and_then(|file| file.releases.last_mut());
                newest.expect("just published").is_from_binding = is_binding;
            }
        }
    }

    fn text(&self, id: &Id) -> Option<String> {
        let file = self.files.get(id)?;
        file.release(file.current)?.text.clone()
    }

    fn key(&self, id: &Id) -> Option<String> {
        let prefix = self.prefixes.get(&*id.app).filter(|_| id.variant.is_empty())?;
        Some(format!("{prefix}{}", id.name))
    }

    /// Publishes a text, or deletes the file. Returns whether there is a new release.
    fn publish(&mut self, id: &Id, text: Option<String>, force: bool) -> bool {
        if !force && self.text(id) == text {
            return false;
        }
        match (self.key(id), &text) {
            (Some(key), Some(text)) => self.keys.insert(key, text.clone()),
            (Some(key), None) => self.keys.remove(&key),
            (None, _) => None,
        };
        self.add_release(id, text, true);
        true
    }

    fn add_release(&mut self, id: &Id, text: Option<String>, is_current: bool) {
        let file = self.files.entry(id.clone()).or_default();
        file.last_release += 1;
        if text.is_none() {
            file.rules.clear();
        }
        let (number, previous, time_ms) = (file.last_release, file.current, self.now_ms);
        file.releases.push(Release { number, text, previous, time_ms, is_from_binding: false });
        if is_current {
            file.current = number;
        }
        for _ in 0..4 {
            self.expire_one(id);
        }
    }

    fn is_needed(&self, id: &Id, number: u64) -> bool {
        let file = &self.files[id];
        number == file.current
            || file.rules.iter().any(|rule| rule.1 == number)
            || self.tags.values().flatten().any(|tagged| tagged.0 == *id && tagged.1 == number)
    }

    fn expire_one(&mut self, id: &Id) -> Option<()> {
        let kept = self.retentions.get(&*id.app).copied().unwrap_or_default();
        let releases = &self.files[id].releases;
        let place = releases.iter().position(|release| !self.is_needed(id, release.number))?;
        let newer = (releases.len() - 1 - place) as u32;
        let is_old = releases[place].time_ms + kept.age_ms <= self.now_ms;
        require(newer >= kept.releases_max || (newer >= kept.releases_min && is_old))?;
        self.files.get_mut(id)?.releases.remove(place);
        Some(())
    }
}
