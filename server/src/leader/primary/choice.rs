//! Learns of promotions. The leader has a blocking read at each other datacenter for the choice that is stored
//! there. Gossip only says where their servers are, so it cannot make a datacenter change its role.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use model::primary::{PrimaryCommandV1, PrimaryOp, PrimaryReply};
use model::row::PrimaryChoiceV1;
use model::rpc::{Request, RpcError};
use model::{LogIndex, Name};
use tokio::time::{MissedTickBehavior, interval, sleep};

use super::new_period;
use crate::leader::LeaderContext;
use crate::primary::status::is_upgraded;

/// Time between two looks for new datacenters, and between two requests to one that has failed.
const LOOK: Duration = Duration::from_secs(1);
/// Maximum wait of a blocking read. Also the pause for a datacenter of the previous release.
const WAIT: Duration = Duration::from_secs(60);

pub(in crate::leader) async fn run(context: LeaderContext) {
    let mut watched = BTreeSet::new();
    let mut watches = FuturesUnordered::new();
    let mut looks = interval(LOOK);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);

    loop {
        tokio::select! {
            biased;
            Some(gone) = watches.next() => drop(watched.take(&gone)),
            _ = looks.tick() => {
                let known = context.datacenters.nearest_first();
                for name in known.into_iter().filter(|_| is_upgraded(&context.consensus.state())) {
                    if watched.insert(Name::clone(&name)) {
                        watches.push(watch(&context, name));
                    }
                }
            }
        }
    }
}

/// Follows the choices of one datacenter. Returns its name after an error.
async fn watch(context: &LeaderContext, datacenter: Name) -> Name {
    let Err(error) = follow(context, &datacenter).await;
    if matches!(error, RpcError::Protocol(_)) {
        sleep(WAIT).await;
    }
    datacenter
}

async fn follow(context: &LeaderContext, datacenter: &Name) -> Result<!, RpcError> {
    let mut known = None;
    loop {
        let op = PrimaryOp::Choice(known).into();
        let request =
            Request { min_index: LogIndex(1), wait_ms: rt::millis(WAIT), ..Request::new(op) };
        let reply = context.datacenters.ask(datacenter, request).await?;
        let PrimaryReply::Choice(theirs) = reply.body.try_into()? else {
            return Err(RpcError::unexpected_reply());
        };

        if let Some(choice) = &theirs {
            adopt(context, choice, datacenter).await?;
        }
        known = theirs;
    }
}

/// Stores the choice that the datacenter `from` has confirmed, if it concerns us and is higher than ours.
async fn adopt(
    context: &LeaderContext,
    choice: &PrimaryChoiceV1,
    from: &Name,
) -> Result<(), RpcError> {
    if !context.role(&context.consensus.state()).accepts(choice) {
        return Ok(());
    }

    let is_primary = *choice.datacenter == *context.config.datacenter;
    let id = new_period(&context.rng);
    let choose = PrimaryCommandV1::Choose { choice: choice.clone(), id, is_primary };
    context.propose("primary", choose.into()).await?;

    let primary = &choice.datacenter;
    tracing::info!(%primary, number = choice.number, %from, "learned of a promotion");
    Ok(())
}
