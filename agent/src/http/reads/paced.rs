//! Paces blocking queries for the instances of a service, each of which gets the whole list.

use model::LogIndex;
use model::rpc::Meta;

use crate::http::call::Call;
use crate::http::request::options::Options;
use crate::http::response::ApiResponse;

impl Call {
    /// Lets a blocking query wait for the end of the service's round, and takes that from its time.
    pub(crate) async fn await_round(&self, options: &mut Options, service: &str) {
        let (pacer, clock) = (&self.context.pacer, &self.context.clock);
        let is_blocking = options.min_index > LogIndex::ZERO;
        let Some(round) = is_blocking.then(|| pacer.current(&options.namespace, service)).flatten()
        else {
            return;
        };
        let began = clock.now();
        _ = Box::pin(tokio::time::timeout(options.wait, pacer.until_end(&round))).await;
        options.wait = options.wait.saturating_sub(clock.now() - began);
    }

    /// Counts a response in the service's round, if it brings a change to a blocking query.
    pub(crate) fn count_in_round(
        &self,
        options: &Options,
        service: &str,
        meta: &Meta,
        answer: &ApiResponse,
    ) {
        if options.min_index > LogIndex::ZERO && meta.index != options.min_index {
            self.context.pacer.on_sent(&options.namespace, service, answer.body.len());
        }
    }
}
