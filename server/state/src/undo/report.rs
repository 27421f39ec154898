//! Collects what a command of undo changes and skips, and previews the restore of a whole state.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use model::undo::{EffectV1, ItemKindV1, UndoCountV1, UndoItemV1, UndoReportV1};
use model::{DEFAULT_NAMESPACE, Name};

use crate::state::{Space, State};
use crate::table::{FileHistory, is_built_in};

// Reports are outcomes, which servers compare. So these limits must never change.

/// Number of changed objects that a report names.
const CHANGED_MAX: usize = 20;
/// Number of skipped objects that a report names.
const SKIPPED_MAX: usize = 10_000;
/// Size in bytes from which a report takes no further names.
const NAMES_BYTES: usize = 1 << 20;

/// Builds an [`UndoReportV1`].
#[derive(Debug, Default)]
pub(crate) struct ReportBuilder {
    counts: BTreeMap<(ItemKindV1, EffectV1), u64>,
    changed: Vec<UndoItemV1>,
    skipped: Vec<UndoItemV1>,
    bytes: usize,
}

impl ReportBuilder {
    pub(crate) fn add(&mut self, kind: ItemKindV1, effect: EffectV1, name: impl AsRef<[u8]>) {
        self.add_within(CHANGED_MAX, kind, effect, name.as_ref());
    }

    /// Adds an object that a reader must see by its name, also if many others change.
    pub(crate) fn add_by_name(&mut self, kind: ItemKindV1, effect: EffectV1, name: &str) {
        self.add_within(SKIPPED_MAX, kind, effect, name.as_bytes());
    }

    fn add_within(&mut self, changed_max: usize, kind: ItemKindV1, effect: EffectV1, name: &[u8]) {
        *self.counts.entry((kind, effect)).or_default() += 1;

        let (list, most) = match effect {
            EffectV1::Unchanged => return,
            _ if effect.is_skipped() => (&mut self.skipped, SKIPPED_MAX),
            _ => (&mut self.changed, changed_max),
        };
        if list.len() < most && self.bytes < NAMES_BYTES {
            self.bytes += name.len();
            list.push(UndoItemV1 { kind, effect, name: Bytes::copy_from_slice(name) });
        }
    }

    /// Adds an object that exists already, and therefore stays.
    pub(crate) fn add_existing(&mut self, kind: ItemKindV1, is_same: bool, name: impl AsRef<[u8]>) {
        self.add(kind, if is_same { EffectV1::Unchanged } else { EffectV1::ChangedSince }, name);
    }

    pub(crate) fn finish(self) -> UndoReportV1 {
        let counts = self.counts.into_iter();
        let counts = counts.map(|((kind, effect), count)| UndoCountV1 { kind, effect, count });
        UndoReportV1 { counts: counts.collect(), changed: self.changed, skipped: self.skipped }
    }

    /// Adds how the objects of one kind differ. `rows` lists the names and contents in a namespace.
    fn compare<'a, T: PartialEq>(
        &mut self,
        kind: ItemKindV1,
        namespace: &str,
        spaces: [&'a Space; 2],
        rows: impl Fn(&'a Space) -> BTreeMap<Vec<u8>, T>,
    ) {
        let [now, then] = spaces.map(rows);
        let place =
            if namespace == DEFAULT_NAMESPACE { String::new() } else { format!("{namespace}:") };

        let gone = now.keys().filter(|name| !then.contains_key(*name));
        let effects = then.iter().map(|(name, content)| match now.get(name) {
            None => (name, EffectV1::Restored),
            Some(current) if current == content => (name, EffectV1::Unchanged),
            Some(_) => (name, EffectV1::Replaced),
        });
        for (name, effect) in effects.chain(gone.map(|name| (name, EffectV1::Deleted))) {
            self.add(kind, effect, [place.as_bytes(), name].concat());
        }
    }
}

/// Continues a report. Further names get a limit in bytes of their own.
impl From<UndoReportV1> for ReportBuilder {
    fn from(UndoReportV1 { counts, changed, skipped }: UndoReportV1) -> Self {
        let counts = counts.into_iter().map(|it| ((it.kind, it.effect), it.count)).collect();
        Self { counts, changed, skipped, bytes: 0 }
    }
}

impl State {
    /// Returns how a restore of `restored` would change the namespaces, keys, files, znodes and tokens.
    pub fn preview_restore(&self, restored: &State) -> UndoReportV1 {
        let mut report = ReportBuilder::default();
        let names: BTreeSet<&Name> = self.namespaces().chain(restored.namespaces()).collect();

        for name in &names {
            match (self.has_namespace(name), restored.has_namespace(name)) {
                (false, _) => report.add(ItemKindV1::Namespace, EffectV1::Restored, &***name),
                (_, false) => report.add(ItemKindV1::Namespace, EffectV1::Deleted, &***name),
                (true, true) => {}
            }
        }
        for name in names {
            compare_spaces(&mut report, name, [self.space(name), restored.space(name)]);
        }
        report.finish()
    }
}

fn compare_spaces(report: &mut ReportBuilder, namespace: &str, spaces: [&Space; 2]) {
    report.compare(ItemKindV1::Key, namespace, spaces, |space| {
        space.kv.iter().map(|row| (row.key().to_vec(), row.value())).collect()
    });
    report.compare(ItemKindV1::File, namespace, spaces, |space| {
        let files = space.appconfig.apps().values().flat_map(|app| app.live());
        let content = |file: &FileHistory| file.current().map(|it| it.content.hash);
        files.map(|file| (file.row.id.to_string().into_bytes(), content(file))).collect()
    });
    report.compare(ItemKindV1::Znode, namespace, spaces, |space| {
        let rows = space.znodes.after("").filter(|row| !is_built_in(&row.path()));
        rows.map(|row| (row.path().as_bytes().to_vec(), row.data())).collect()
    });
    report.compare(ItemKindV1::Token, namespace, spaces, |space| {
        let tokens = space.acl.tokens.iter();
        tokens.map(|row| (row.accessor.to_string().into_bytes(), &row.secret)).collect()
    });
}
