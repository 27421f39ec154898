//! Reads of whole tables with `?filter=`. The servers evaluate the expression, so that the table does not
//! cross the network. Handlers still evaluate it too: they get all rows from some stored answers,
//! and further rows from peers.

use model::LogIndex;
use model::catalog::filtered::FilteredRead;
use model::rpc::{Op, RpcError};

use super::cached::ReplyFuture;
use crate::http::call::Call;
use crate::http::error::ApiError;
use crate::http::request::options::Options;

impl Call {
    /// Like [`Call::discover`], but the reply may lack the rows that do not match the request's filter.
    pub(crate) fn discover_filtered<'a>(&'a self, options: &'a Options, op: Op) -> ReplyFuture<'a> {
        self.discover_or(options, self.with_filter(options, &op), op)
    }

    /// Returns a read with the request's filter, unless only this agent shall evaluate it.
    pub(crate) fn with_filter(&self, options: &Options, op: &Op) -> Option<Op> {
        let config = &self.context.config;
        let expression = self.params.text("filter");
        let is_local = options.dc.is_empty();
        // A server has its own rows, and the expression is about the translated addresses.
        let stays_here =
            if is_local { config.server } else { config.federation.translate_wan_addrs };
        if expression.is_empty() || stays_here {
            return None;
        }

        let datacenter: &str = if is_local { &config.datacenter } else { &options.dc };
        let read = self.client_read(
            options,
            Op::Filtered(Box::new(FilteredRead::new(op, &expression, datacenter)?)),
        );
        let view = &self.context.view;
        // In an outage, the whole table may be stored although this part is not.
        (view.contact().has_leader() || view.may_be_stored(&read.question))
            .then_some(read.question.op)
    }

    /// Reads `filtered` if there is such a read, and `whole` if there is none or it gets no answer.
    pub(crate) fn discover_or<'a>(
        &'a self,
        options: &'a Options,
        filtered: Option<Op>,
        whole: Op,
    ) -> ReplyFuture<'a> {
        let Some(filtered) = filtered else { return self.discover(options, whole) };

        // A blocking read must not wait twice.
        let may_repeat =
            |error: &RpcError| error.kind().is_unanswered() && options.min_index == LogIndex::ZERO;
        Box::pin(async move {
            match self.discover(options, filtered).await {
                Err(ApiError::Rpc(error))
                    if may_repeat(&error) && self.is_stored(options, &whole) =>
                {
                    self.discover(options, whole).await
                }
                answered => answered,
            }
        })
    }

    fn is_stored(&self, options: &Options, op: &Op) -> bool {
        self.context.view.may_be_stored(&self.client_read(options, op.clone()).question)
    }
}
