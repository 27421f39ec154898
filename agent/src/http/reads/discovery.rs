//! Reads that are also answered during an outage. The view chooses their source; this module gives it the
//! demands of the request, and turns the source into headers.

use std::time::Duration;

use cluster::view::{
    BlockingWait, ClientRead, ReadPolicy, RequestSender, ServerAttempt, ViewAnswer, ViewQuery,
};
use model::LogIndex;
use model::acl::may_be_sign_in;
use model::backend::BoxFuture;
use model::rpc::{Consistency, Op, RpcResult};

use super::cached::{CacheStatus, ReplyFuture};
use crate::http::call::Call;
use crate::http::request::options::{JITTER_FRACTION, Options};

impl Call {
    /// Like [`Call::ask`], for services, nodes, prepared queries and configuration files. Without a
    /// leader, any server may answer, or the last known answer is used. Peers correct both.
    pub(crate) fn discover<'a>(&'a self, options: &'a Options, op: Op) -> ReplyFuture<'a> {
        if !may_be_sign_in(&options.token) {
            return self.discover_with_token(options, op);
        }

        // The stored answers belong to the user, so that they serve the next sign-in too.
        Box::pin(async move {
            let authorizer = &self.context.authorizer;
            let token = authorizer.lasting_secret(&options.token).await?;
            let found = self.discover_with_token(&Options { token, ..options.clone() }, op).await?;
            if options.min_index > LogIndex::ZERO {
                // The sign-in may have ended during the wait.
                authorizer.lasting_secret(&options.token).await?;
            }
            Ok(found)
        })
    }

    fn discover_with_token<'a>(&'a self, options: &'a Options, op: Op) -> ReplyFuture<'a> {
        let view = &self.context.view;
        let is_correctable =
            options.dc.is_empty() && options.consistency != Consistency::Consistent;
        if let Some(peers) = view.peers().filter(|_| is_correctable) {
            peers.note_read(&op, &options.namespace);
        }

        let read = self.client_read(options, op);
        Box::pin(async move {
            let found = view.read(&read, &CallSender { call: self, options }).await?;
            let is_substitute = found.is_substitute();
            let ViewAnswer { reply, is_from_peers } = found.answer;

            let status = if is_substitute {
                self.outage_status(Duration::from_millis(reply.meta.last_contact_ms), is_from_peers)
            } else {
                CacheStatus::Servers
            };
            Ok((self.completed(options, reply), status))
        })
    }

    /// Describes a read of this request for the view.
    pub(super) fn client_read(&self, options: &Options, op: Op) -> ClientRead {
        ClientRead {
            question: ViewQuery {
                op,
                dc: options.dc.clone(),
                token: options.token.clone(),
                namespace: options.namespace.clone(),
                client: self.client,
                consistency: options.consistency,
            },
            policy: if options.mode_named { ReadPolicy::AsNamed } else { ReadPolicy::PreferLeader },
            deadline: self.deadline(options),
            blocking: BlockingWait {
                after: options.min_index,
                time: options.wait,
                jitter_max: options.wait / JITTER_FRACTION,
            },
            max_stale: options.max_stale,
        }
    }
}

/// Sends requests with the trace id of a call, and shares those that wait for the same change.
struct CallSender<'a> {
    call: &'a Call,
    options: &'a Options,
}

impl RequestSender for CallSender<'_> {
    fn send(&self, read: &ClientRead, attempt: ServerAttempt) -> BoxFuture<'_, RpcResult> {
        let op = read.question.op.clone();
        let ServerAttempt::AnyServer { hold, waited } = attempt else {
            return self.call.ask_servers(self.options, op);
        };

        let stale = Options {
            consistency: Consistency::Stale,
            max_stale: None,
            wait: self.options.wait.saturating_sub(waited),
            hold,
            ..self.options.clone()
        };
        self.call.ask_servers(&stale, op)
    }
}
