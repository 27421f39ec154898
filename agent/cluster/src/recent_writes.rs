//! The configuration files that the clients of this agent have just changed.
//!
//! The view learns of a change a little later than its writer. With this list, a file that is
//! published through one protocol can be read through any other at once.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use model::appconfig::{AppChangeV1, AppOp, AppRead, AppReply};
use model::rpc::{Body, Op, Reply, Request};
use model::{LogIndex, Name};
use tokio::time::Instant;

use crate::view::ViewQuery;

/// Time after which the view has certainly seen a write.
const VIEW_DELAY: Duration = Duration::from_secs(1);

/// Maximum number of changes that are remembered. The oldest are forgotten first.
const CHANGES_MAX: usize = 256;

/// A file or a whole app that a request changes.
pub(crate) struct WriteTarget {
    namespace: Name,
    app: Name,
    file: Option<Name>,
}

impl WriteTarget {
    /// Returns what a request changes in our datacenter; `None` for all other requests.
    #[inline]
    pub(crate) fn of(request: &Request) -> Option<Vec<Self>> {
        let Op::AppConfig(op) = &request.op else { return None };
        let AppOp::Write(write) = &**op else { return None };
        let target = |change: &AppChangeV1<_>| {
            let (app, file) = match change {
                AppChangeV1::File(id, _) => (&id.app, Some(Name::clone(&id.name))),
                AppChangeV1::App(app, _) => (app, None),
                _ => return None,
            };
            Some(Self { namespace: Name::clone(&request.namespace), app: Name::clone(app), file })
        };
        request.dc.is_empty().then(|| write.changes.iter().filter_map(target).collect())
    }
}

/// The recent changes of configuration files, each with its index and its time, oldest first.
#[derive(Default)]
pub struct RecentWrites(Mutex<VecDeque<(WriteTarget, LogIndex, Instant)>>);

impl RecentWrites {
    /// Records a write after its reply has arrived, unless it has changed nothing.
    pub(crate) fn record(&self, targets: Vec<WriteTarget>, reply: &Reply, now: Instant) {
        let Body::AppConfig(body) = &reply.body else { return };
        if matches!(&**body, AppReply::Written { outcome, .. } if outcome.changed) {
            let mut changes = rt::lock(&self.0);
            changes.extend(targets.into_iter().map(|target| (target, reply.meta.index, now)));
            let excess = changes.len().saturating_sub(CHANGES_MAX);
            changes.drain(..excess);
        }
    }

    /// Returns the index of the last recent write that can concern a question; 0 if there is none.
    pub(crate) fn index_for(&self, question: &ViewQuery, now: Instant) -> LogIndex {
        let Op::AppConfig(op) = &question.op else { return LogIndex::ZERO };
        let AppOp::Read { read, .. } = &**op else { return LogIndex::ZERO };
        let (app, name) = match read {
            AppRead::File(id) => (&id.app, Some(&id.name)),
            AppRead::Layers { app, name, .. } => (app, Some(name)),
            AppRead::Files { app, .. }
            | AppRead::Tag { app, .. }
            | AppRead::Withheld { app, .. } => (app, None),
            _ => return LogIndex::ZERO,
        };
        let mut changes = rt::lock(&self.0);
        while changes.front().is_some_and(|(.., time)| now > *time + VIEW_DELAY) {
            changes.pop_front();
        }
        let found = changes.iter().rfind(|(target, ..)| {
            (&target.app, &target.namespace) == (app, &question.namespace)
                && target.file.as_ref().zip(name).is_none_or(|(a, b)| a.eq_ignore_ascii_case(b))
        });
        found.map_or(LogIndex::ZERO, |(_, index, _)| *index)
    }
}
