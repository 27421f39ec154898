//! Requests for undo, see [`model::undo`].
//!
//! | module | purpose |
//! |---|---|
//! | `list` | what can be taken back, whether a deletion could be, and the scheduled snapshots |
//! | `files` | finds and loads files, on this server or on another |
//! | `run` | takes a change back, or previews that |

mod files;
mod list;
mod run;

use futures_util::stream;
use model::LogIndex;
use model::backend::ByteStream;
use model::rpc::{Body, Consistency, Request, RpcError, RpcResult};
use model::undo::{SavedFile, UndoOp, UndoReply, VERSIONS_MAX};

use super::diagnosis::on_thread;
use crate::acl::{RequiredPermission, UndoCaller};
use crate::datacenters::ReplyWithBody;
use crate::endpoint::route::ReadConfirmation;
use crate::endpoint::table::need;
use crate::endpoint::{Endpoint, rejected};
use crate::undo::UndoFolder;

impl Endpoint {
    /// Answers the operations without a body.
    pub(in crate::endpoint) async fn read_undo(&self, request: &Request, op: &UndoOp) -> RpcResult {
        if matches!(op, UndoOp::List(_) | UndoOp::Versions { .. } | UndoOp::Room(_) | UndoOp::Gaps)
        {
            self.confirm(ReadConfirmation::Lease).await?;
        }
        let caller = self.undo_caller(request).await?;
        let state = self.parts.consensus.state();
        let applied = state.applied();

        let reply = match op {
            UndoOp::List(index) => {
                UndoReply::Overview(self.overview(request, caller, *index).await?)
            }
            UndoOp::Versions { key, up_to, limit } => {
                super::namespace::require(&state, &request.namespace)?;
                let namespace = request.namespace.clone();
                let key = key.clone();
                let limit = VERSIONS_MAX.min(*limit) as usize;
                let up_to = up_to.unwrap_or(LogIndex(u64::MAX));
                let read = move || state.undo().versions(&namespace, &key, up_to, limit);
                UndoReply::Versions(on_thread(read).await?)
            }
            UndoOp::Snapshots => UndoReply::Snapshots(self.list_snapshots(request, &caller).await?),
            UndoOp::OwnFiles => UndoReply::Files(self.own_files(&caller).await?),
            UndoOp::Room(prefix) => {
                UndoReply::Room(self.room(&request.namespace, prefix.clone()).await?)
            }
            UndoOp::Gaps => UndoReply::Gaps(on_thread(move || list::gaps(&state, &caller)).await?),
            UndoOp::Erasures(check) => UndoReply::Erasures(match check.values.len() {
                0 => state.check_erasures(check),
                1..=model::erasure::CHECKED_VALUES_MAX => {
                    let check = check.clone();
                    on_thread(move || state.check_erasures(&check)).await?
                }
                _ => return Err(rejected("too many values")),
            }),
            UndoOp::Download(_) | UndoOp::CopyForServer(_) | UndoOp::Run { .. } => {
                return Err(rejected("this operation requires a body"));
            }
        };
        self.reply(applied, reply.into())
    }

    /// Answers the operations that have a body, or may take long.
    pub(in crate::endpoint) async fn exchange_undo(
        &self,
        request: &Request,
        op: &UndoOp,
        body: ByteStream,
    ) -> ReplyWithBody {
        if request.consistency != Consistency::Stale {
            self.confirm(ReadConfirmation::Lease).await?;
        }
        let caller = self.undo_caller(request).await?;

        match op {
            UndoOp::Download(file) => {
                let archive = self.download(&caller, file).await?;
                Ok((self.reply(LogIndex::ZERO, Body::Done)?, archive))
            }
            UndoOp::CopyForServer(index) => {
                let archive = self.content_of(&SavedFile::Undo(*index)).await?;
                Ok((self.reply(LogIndex::ZERO, Body::Done)?, archive))
            }
            UndoOp::Run { action, is_preview } => {
                let run = run::UndoRun { endpoint: self, request, caller, is_preview: *is_preview };
                let (index, report) = run.action(action, body).await?;
                Ok((
                    self.reply(index, UndoReply::Report(report).into())?,
                    Box::pin(stream::empty()),
                ))
            }
            _ => Err(rejected("this operation does not support a body")),
        }
    }

    /// Authorises a request. A token that a restore has removed passes, but has no permissions.
    async fn undo_caller(&self, request: &Request) -> Result<UndoCaller, RpcError> {
        let state = self.parts.consensus.state();
        let own_restore = state.undo().restore_of_token(&request.token, self.parts.clock.wall_ms());
        let is_checked_later = need(&request.op) == RequiredPermission::ValidToken;

        match self.authorize(request).await {
            Err(error) if own_restore.is_none() || !is_checked_later => Err(error),
            subject => Ok(UndoCaller { subject: subject.map(|it| it.in_default()), own_restore }),
        }
    }

    fn undo_folder(&self) -> UndoFolder {
        UndoFolder::new(&self.parts.config, self.parts.consensus.lineage_id())
    }
}
