//! The watches of one connection.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::Waker;

use model::znode::{ZnodeCallerV1, ZnodeEventKindV1, ZnodeEventV1, permission};
use model::{LogIndex, Name};

use super::table::{WatchRoute, WatchTable, WatchedPath, ZnodeChanges, size_of_entry};
use crate::CloseReason;
use crate::codec::WatchEvent;
use crate::output::OutputBuffer;

/// Maximum size of the watches of one connection, in bytes.
const BYTES_MAX: usize = 64 << 20;

/// The kinds of watches that clients can set.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum WatchKind {
    Data,
    Children,
    Persistent,
    Recursive,
}

impl WatchKind {
    /// Returns the kinds that a number in a request stands for.
    pub(crate) fn all_of(number: i32) -> Option<&'static [Self]> {
        Some(match number {
            1 => &[Self::Children],
            2 => &[Self::Data],
            3 => &[Self::Data, Self::Children, Self::Persistent, Self::Recursive],
            4 => &[Self::Persistent],
            5 => &[Self::Recursive],
            _ => return None,
        })
    }

    fn subjects(self) -> &'static [WatchedPath] {
        match self {
            Self::Data => &[WatchedPath::Data],
            Self::Children => &[WatchedPath::Children],
            Self::Persistent => &[WatchedPath::Data, WatchedPath::Children],
            Self::Recursive => &[WatchedPath::Tree],
        }
    }
}

/// The watches for one subject and path. It has neither while the read that sets one is in flight.
#[derive(Default, Clone, Copy)]
struct Modes {
    once: bool,
    lasting: bool,
}

impl Modes {
    fn of(&mut self, kind: WatchKind) -> &mut bool {
        match kind {
            WatchKind::Data | WatchKind::Children => &mut self.once,
            WatchKind::Persistent | WatchKind::Recursive => &mut self.lasting,
        }
    }
}

/// The watches of one connection. Dropping it removes them from the table.
pub(crate) struct Watches {
    table: Arc<WatchTable>,
    id: u64,
    /// The watches for each [`WatchedPath`].
    paths: [BTreeMap<Name, Modes>; 3],
    /// Number of modes that are set.
    count: usize,
    bytes: usize,
    /// The entries of `paths` whose routes may be outdated.
    touched: Vec<(WatchedPath, Name)>,
    /// The changes that were taken from the inbox.
    changes: ZnodeChanges,
    /// The index of the last reply. Earlier changes fire no watch.
    covered: LogIndex,
    /// Reads must reflect this index: their client may have its events, or their watches lack them.
    not_before: LogIndex,
}

impl Watches {
    pub(crate) fn new(table: Arc<WatchTable>) -> Self {
        let id = table.lock().join();
        Self {
            table,
            id,
            paths: Default::default(),
            count: 0,
            bytes: 0,
            touched: Vec::new(),
            changes: ZnodeChanges::new(),
            covered: LogIndex::ZERO,
            not_before: LogIndex::ZERO,
        }
    }

    /// Returns the number of watches. A persistent one counts twice, as in ZooKeeper.
    pub(crate) fn count(&self) -> usize {
        self.count
    }

    pub(crate) fn not_before(&self) -> LogIndex {
        self.not_before
    }

    /// Fails if events were lost. Otherwise, `waker` is woken when that happens.
    pub(crate) fn check(&self, waker: &Waker) -> Result<(), CloseReason> {
        self.table.lock().listen(self.id, waker)
    }

    /// Collects the changes for a watch whose read is about to be sent, until [`Watches::settle`].
    /// Returns false if there are too many watches.
    pub(crate) fn prepare(&mut self, kind: WatchKind, path: &Name) -> bool {
        let mut routes = self.table.lock();
        self.not_before = self.not_before.max(routes.complete.unwrap_or_default());
        for &subject in kind.subjects() {
            let paths = &mut self.paths[subject as usize];
            if !paths.contains_key(path) {
                let bytes = size_of_entry(path);
                if self.bytes + bytes > BYTES_MAX || !routes.reserve(bytes) {
                    return false;
                }
                self.bytes += bytes;
                paths.insert(Name::clone(path), Modes::default());
            }
            routes.set(self.id, subject, path, Some(WatchRoute::Lasting));
            self.touched.push((subject, Name::clone(path)));
        }
        true
    }

    /// Whether this watch is set.
    pub(crate) fn has(&self, kind: WatchKind, path: &str) -> bool {
        let modes = |subject: &WatchedPath| self.paths[*subject as usize].get(path).copied();
        kind.subjects().iter().filter_map(modes).any(|mut modes| *modes.of(kind))
    }

    /// Sets a prepared watch, or removes a watch.
    pub(crate) fn set(&mut self, kind: WatchKind, path: &Name, is_set: bool) {
        for &subject in kind.subjects() {
            let Some(modes) = self.paths[subject as usize].get_mut(path) else { continue };
            let was_set = std::mem::replace(modes.of(kind), is_set);
            self.count = self.count + usize::from(is_set) - usize::from(was_set);
            if !is_set {
                self.touched.push((subject, Name::clone(path)));
            }
        }
    }

    /// Makes the routes fit the watches. No read may be in flight.
    pub(crate) fn settle(&mut self) {
        if self.touched.is_empty() {
            return;
        }
        let mut routes = self.table.lock();
        for (subject, path) in std::mem::take(&mut self.touched) {
            let paths = &mut self.paths[subject as usize];
            let route = match paths.get(&path) {
                Some(Modes { lasting: true, .. }) => Some(WatchRoute::Lasting),
                Some(Modes { once: true, .. }) => Some(WatchRoute::Once(self.covered)),
                Some(_) => {
                    paths.remove(&path);
                    self.bytes -= size_of_entry(&path);
                    routes.release(size_of_entry(&path));
                    None
                }
                None => continue,
            };
            routes.set(self.id, subject, &path, route);
        }
    }

    /// Sends the events that must come before a reply with this index. Returns false if the reply has
    /// to wait, for the table or for room in the output.
    pub(crate) fn catch_up(
        &mut self,
        index: LogIndex,
        caller: &ZnodeCallerV1,
        output: &mut OutputBuffer,
        waker: &Waker,
    ) -> Result<bool, CloseReason> {
        if self.count > 0
            && index > self.covered
            && !self.send_events(Some(index), caller, output, waker)?
        {
            return Ok(false);
        }
        self.covered = self.covered.max(index);
        Ok(true)
    }

    /// Sends the events up to an index, or all that have arrived. Returns whether it has done so,
    /// which is never before the table follows the changes.
    pub(crate) fn send_events(
        &mut self,
        until: Option<LogIndex>,
        caller: &ZnodeCallerV1,
        output: &mut OutputBuffer,
        waker: &Waker,
    ) -> Result<bool, CloseReason> {
        loop {
            let is_due = |index: LogIndex| until.is_none_or(|until| index <= until);
            while !output.is_full()
                && let Some((index, event)) = self.changes.pop_front_if(|it| is_due(it.0))
            {
                if index > self.covered
                    && self.fire(&event)
                    && event.acl.allows(caller, permission::READ)
                {
                    let path = Name::clone(&event.path);
                    output.event(&WatchEvent {
                        kind: event.kind as i32,
                        path,
                        zxid: index.0 as i64,
                    });
                }
            }
            if let Some((next, _)) = self.changes.front() {
                return Ok(!is_due(*next));
            }
            let mut routes = self.table.lock();
            routes.listen(self.id, waker)?;
            self.changes = routes.take(self.id);
            self.not_before = self.not_before.max(routes.complete.unwrap_or_default());
            if self.changes.is_empty() {
                let is_complete = routes.complete.is_some() && routes.complete >= until;
                if !is_complete {
                    routes.wait(self.id, until.unwrap_or_default());
                }
                return Ok(is_complete);
            }
        }
    }

    /// Whether each event that waits is about the children of a path for which `is_delayed` holds. `waker`
    /// is woken by the next one.
    pub(crate) fn has_only_delayed(
        &mut self,
        is_delayed: impl Fn(&Name) -> bool,
        waker: &Waker,
    ) -> Result<bool, CloseReason> {
        let mut routes = self.table.lock();
        routes.listen(self.id, waker)?;
        self.changes.append(&mut routes.take(self.id));
        let may_wait = |event: &ZnodeEventV1| {
            event.kind == ZnodeEventKindV1::ChildrenChanged && is_delayed(&event.path)
        };
        Ok(!self.changes.is_empty() && self.changes.iter().all(|(_, event)| may_wait(event)))
    }

    /// Returns whether an event fires a watch. Those that fire only once are removed.
    fn fire(&mut self, event: &ZnodeEventV1) -> bool {
        let (mut has_fired, has_trees) =
            (false, !self.paths[WatchedPath::Tree as usize].is_empty());
        for (subject, path) in WatchedPath::all_of(event, has_trees) {
            let Some(modes) = self.paths[subject as usize].get_mut(path) else { continue };
            has_fired |= modes.once || modes.lasting;
            if std::mem::take(&mut modes.once) {
                self.count -= 1;
                self.touched.push((subject, Name::clone(&event.path)));
            }
        }
        has_fired
    }
}

impl Drop for Watches {
    fn drop(&mut self) {
        let mut routes = self.table.lock();
        for subject in [WatchedPath::Data, WatchedPath::Children, WatchedPath::Tree] {
            for path in self.paths[subject as usize].keys() {
                routes.set(self.id, subject, path, None);
            }
        }
        routes.release(self.bytes);
        routes.leave(self.id);
    }
}
