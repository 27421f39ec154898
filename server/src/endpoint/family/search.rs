//! Runs a search on another thread; see [`crate::search`].

use std::time::Duration;

use model::Name;
use model::appconfig::{AppRejectionV1, AppReply, SearchQuery};
use model::rpc::{Reply, Request, RpcResult};

use super::namespace;
use crate::endpoint::{Endpoint, rejected};
use crate::search::Search;

/// Time after which a search ends with the results that it has.
const TIME_MAX: Duration = Duration::from_secs(2);

impl Endpoint {
    pub(in crate::endpoint) async fn search(
        &self,
        request: &Request,
        query: &SearchQuery,
    ) -> RpcResult {
        query.validate().map_err(AppRejectionV1::Invalid)?;
        let subject = self.authorize(request).await?;
        let turn = self.searches.turn(request.client).await?;
        let state = self.parts.consensus.state();
        namespace::require(&state, &request.namespace)?;
        let meta = self.meta(state.applied(), request.consistency);
        let (namespace, query) = (Name::clone(&request.namespace), query.clone());
        let search = Search { state, namespace, subject, query };
        let (clock, end) = (self.parts.clock.clone(), self.now() + TIME_MAX);
        // The thread keeps the turn, because it goes on even if the client hangs up.
        let running = tokio::task::spawn_blocking(move || {
            let _turn = turn;
            search.run(&|| clock.now() >= end)
        });
        let results = running.await.map_err(|_| rejected("the search was aborted"))??;
        Ok(Reply { meta, body: AppReply::Search(results).into() })
    }
}
