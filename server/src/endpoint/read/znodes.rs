//! Reads of znodes. The token decides which znodes a reader sees, and their ACLs what it gets of them.

use std::time::Duration;

use model::catalog::delta::{ListDelta, ListOrder, ListRows, ListVersion, ROWS_MIN};
use model::command::Rejection;
use model::history::{ChangesRead, HistoryOp, TopicV1};
use model::range::{READ_BYTES_MAX, RangeRejectionV1};
use model::row::ZnodeV1;
use model::rpc::{Body, Op, Request, RpcError};
use model::znode::{
    ChildrenDelta, PAGE_CHILDREN_MAX, REPLY_BYTES, STEPS_MAX, TOGETHER_BYTES_MAX, ZnodeAnswer,
    ZnodeCallerV1, ZnodeErrorV1, ZnodePage, ZnodeRead, ZnodeReads, ZnodeReply, is_valid_path,
    permission,
};
use model::{LogIndex, Name, wire};
use state::{QueryResult, State, ZnodeRow, ZnodeTree};

use crate::acl::{AclSubject, ZnodePermissions};
use crate::endpoint::Endpoint;
use crate::lists::ListContext;
use crate::planted::{Bug, planted};

/// Time for which a server waits for a log entry before it asks the leader whether the entry exists.
const APPLY_WAIT: Duration = Duration::from_millis(50);

/// Size in bytes after which a page of an export gets no further znode.
const EXPORT_BYTES: usize = 128 << 10;

impl Endpoint {
    /// Waits until this server has applied an index, or all that the leader has. The index is usually
    /// that of the client's last write, which reaches a follower a moment after the client's reply.
    pub(super) async fn catch_up_with(&self, index: LogIndex) -> Result<(), RpcError> {
        if planted(Bug::NotBeforeIgnored) {
            return Ok(());
        }
        let position = self.parts.consensus.state().log_position(index);
        let applied =
            tokio::time::timeout(APPLY_WAIT, self.parts.consensus.applied(position)).await;
        if !matches!(applied, Ok(Ok(()))) {
            self.catch_up().await?;
        }
        match self.parts.consensus.state().applied() {
            newest if newest >= index => Ok(()),
            newest => {
                Err(RpcError::Rejected(Rejection::Range(RangeRejectionV1::Future { newest })))
            }
        }
    }
}

/// Whether an operation reads znodes, or the changes for which the replies of sessions wait.
pub(super) fn is_for_sessions(op: &Op) -> bool {
    match op {
        Op::History(op) => {
            matches!(**op, HistoryOp::Changes(ChangesRead { topic: TopicV1::Znodes, .. }))
        }
        op => matches!(op, Op::Znode(_)),
    }
}

/// Answers the reads of one operation.
pub(super) fn look(
    subject: &AclSubject,
    state: &State,
    namespace: &str,
    reads: &ZnodeReads,
) -> QueryResult {
    let token = ZnodePermissions::new(subject);
    let verified = reads.caller.is_super.then(|| token.verified(&reads.caller));
    let caller = verified.as_ref().unwrap_or(&reads.caller);
    let reader = ZnodeReader { tree: state.znodes(namespace), token, caller };
    let answers = match &reads.reads[..] {
        [ZnodeRead::Together(parts)] if parts.len() <= STEPS_MAX => reader.answer_all(parts),
        reads => reader.answer_first(reads),
    };
    let body = ZnodeReply::Answers(answers).into();
    QueryResult { index: state.znode_revision(namespace), body, missing: false }
}

/// Like [`look`], if the request lists many children and accepts a difference.
pub(super) fn look_at_changes(
    context: &ListContext<'_>,
    request: &Request,
    reads: &ZnodeReads,
) -> Option<QueryResult> {
    let (known, path) = (request.known?, ChildrenDelta::path_of(&request.op)?);
    let (state, namespace) = (context.state, &*request.namespace);
    let (tree, token) = (state.znodes(namespace), ZnodePermissions::new(context.subject));
    let caller = token.verified(&reads.caller);
    let reader = ZnodeReader { tree, token, caller: &caller };
    let stat = reader.permitted(path, permission::READ).ok()?.stat();
    if (stat.children as usize) < ROWS_MIN {
        return None;
    }
    let index = state.znode_revision(namespace);
    let version = ListVersion { index, context: context.hash(stat.create_index) };
    let paths = (known.context == version.context)
        .then(|| state::changed_children(state, namespace, path, known.index))
        .flatten();
    let mut children = ChildrenDelta { removed: Vec::new(), added: Vec::new(), stat };
    for child in paths.iter().flatten().filter(|child| reader.token.sees(child)) {
        let list =
            if tree.get(child).is_some() { &mut children.added } else { &mut children.removed };
        list.extend(child.rsplit('/').next().map(Name::from));
    }
    if paths.is_none() {
        let whole = ZnodeReply::Answers(reader.answer_first(&reads.reads)).into();
        children.added.clone_from(ChildrenDelta::names_of(&whole)?);
    }
    let (changed, rows) = (paths.map(|_| Vec::new()), ListRows::Children(children));
    let body =
        Body::ListDelta(Box::new(ListDelta { version, changed, rows, order: ListOrder::Sorted }));
    Some(QueryResult { index, body, missing: false })
}

/// Answers one read from this tree. `caller` must be verified.
pub(in crate::endpoint) fn answer(
    subject: &AclSubject,
    tree: &ZnodeTree,
    caller: &ZnodeCallerV1,
    read: &ZnodeRead,
) -> Result<ZnodeAnswer, ZnodeErrorV1> {
    ZnodeReader { tree, token: ZnodePermissions::new(subject), caller }.answer(read)
}

/// Reads the tree for one connection.
struct ZnodeReader<'a> {
    tree: &'a ZnodeTree,
    token: ZnodePermissions<'a>,
    caller: &'a ZnodeCallerV1,
}

impl<'a> ZnodeReader<'a> {
    /// Answers reads until the reply is full.
    fn answer_first(&self, reads: &[ZnodeRead]) -> Vec<Result<ZnodeAnswer, ZnodeErrorV1>> {
        let (mut answers, mut bytes) = (Vec::with_capacity(reads.len()), 0);
        for read in reads {
            if bytes >= REPLY_BYTES {
                break;
            }
            let answer = self.answer(read);
            let size = wire::encoded_length(&answer);
            answers.push(if size > READ_BYTES_MAX {
                Err(ZnodeErrorV1::QuotaExceeded)
            } else {
                answer
            });
            bytes += size;
        }
        answers
    }

    /// Answers [`ZnodeRead::Together`].
    fn answer_all(&self, parts: &[(Name, bool)]) -> Vec<Result<ZnodeAnswer, ZnodeErrorV1>> {
        let (mut answers, mut bytes) = (Vec::with_capacity(parts.len()), 0);
        for (path, lists_children) in parts {
            let read = if *lists_children { ZnodeRead::Children } else { ZnodeRead::Data };
            let answer = self.answer(&read(Name::clone(path)));
            bytes += wire::encoded_length(&answer);
            if bytes > TOGETHER_BYTES_MAX {
                break;
            }
            answers.push(answer);
        }
        answers.resize(parts.len(), Err(ZnodeErrorV1::QuotaExceeded));
        answers
    }

    fn answer(&self, read: &ZnodeRead) -> Result<ZnodeAnswer, ZnodeErrorV1> {
        Ok(match read {
            ZnodeRead::Exists(path) => ZnodeAnswer::Stat(self.find(path)?.stat()),
            ZnodeRead::Stat(path) => {
                ZnodeAnswer::Stat(self.permitted(path, permission::READ)?.stat())
            }
            ZnodeRead::Together(_) => return Err(ZnodeErrorV1::BadArguments),
            ZnodeRead::Data(path) | ZnodeRead::Acl(path) if !self.token.reads(path) => {
                return Err(ZnodeErrorV1::NoAuth);
            }
            ZnodeRead::Data(path) => {
                let row = self.permitted(path, permission::READ)?;
                ZnodeAnswer::Data(row.data(), row.stat())
            }
            ZnodeRead::Acl(path) => {
                let row = self.permitted(path, permission::READ | permission::ADMIN)?;
                let is_admin = row.acl().allows(self.caller, permission::ADMIN);
                let acl = if is_admin { row.acl().clone() } else { row.acl().without_hashes() };
                ZnodeAnswer::Acl(acl, row.stat())
            }
            ZnodeRead::Children(path) => {
                let stat = self.permitted(path, permission::READ)?.stat();
                let children = self.tree.children(path, "").filter(self.visible_below(path));
                ZnodeAnswer::Children(children.map(ZnodeRow::name).collect(), stat)
            }
            ZnodeRead::Descendants(path) => {
                self.permitted(path, permission::READ)?;
                let descendants = self.tree.descendants(path).filter(self.visible_below(path));
                ZnodeAnswer::Count(descendants.count() as u64)
            }
            ZnodeRead::Ephemerals(session, prefix) => {
                let paths = self.tree.ephemerals_of(*session).flat_map(|it| str::from_utf8(it));
                let paths = paths.filter(|it| it.starts_with(&**prefix) && self.token.sees(it));
                ZnodeAnswer::Paths(paths.map(Name::from).collect())
            }
            ZnodeRead::Totals if self.token.reads_some() => ZnodeAnswer::Totals(self.tree.totals()),
            ZnodeRead::Totals => return Err(ZnodeErrorV1::NoAuth),
            ZnodeRead::Export(after) if self.token.manages() => {
                let mut bytes = 0;
                let znodes = self.tree.after(after).map(ZnodeRow::unpack).take_while(|znode| {
                    let has_room = bytes < EXPORT_BYTES;
                    bytes += wire::encoded_length(znode);
                    has_room
                });
                ZnodeAnswer::Znodes(znodes.collect())
            }
            ZnodeRead::Export(_) => return Err(ZnodeErrorV1::NoAuth),
            ZnodeRead::Browse { path, after, limit } => {
                ZnodeAnswer::Page(Box::new(self.page(path, after, *limit)?))
            }
        })
    }

    fn page(&self, path: &Name, after: &str, limit: u32) -> Result<ZnodePage, ZnodeErrorV1> {
        let row = match self.token.manages() {
            true => self.find(path)?,
            false => self.permitted(path, permission::READ)?,
        };
        let mut rest = self.tree.children(path, after).filter(self.visible_below(path));
        let listed = rest.by_ref().take(limit.min(PAGE_CHILDREN_MAX) as usize);
        let children = listed.map(|child| (child.name(), child.stat())).collect();
        let is_data_hidden = !self.token.reads(path);
        let znode = ZnodeV1 {
            path: Name::clone(path),
            data: row.data().filter(|_| !is_data_hidden),
            acl: if is_data_hidden { Default::default() } else { row.acl().without_hashes() },
            stat: row.stat(),
        };
        Ok(ZnodePage { znode, is_data_hidden, children, has_more: rest.next().is_some() })
    }

    /// Returns a znode that the token may see.
    fn find(&self, path: &str) -> Result<&'a ZnodeRow, ZnodeErrorV1> {
        if !is_valid_path(path, false) {
            return Err(ZnodeErrorV1::BadArguments);
        }
        if !self.token.sees(path) {
            return Err(ZnodeErrorV1::NoAuth);
        }
        self.tree.get(path).ok_or(ZnodeErrorV1::NoNode)
    }

    /// Like [`ZnodeReader::find`], if the ACL of the znode grants one of these permissions.
    fn permitted(&self, path: &str, permissions: i32) -> Result<&'a ZnodeRow, ZnodeErrorV1> {
        let row = self.find(path)?;
        if row.acl().allows(self.caller, permissions) { Ok(row) } else { Err(ZnodeErrorV1::NoAuth) }
    }

    /// Returns the filter for the znodes below a path that the token may see.
    fn visible_below(&self, path: &str) -> impl Fn(&&ZnodeRow) -> bool {
        let sees_all = self.token.reads_all(path);
        move |row: &&ZnodeRow| sees_all || self.token.sees(&row.path())
    }
}
