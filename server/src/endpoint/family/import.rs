//! Writes the keys of a migration, and lets the indexes continue above those of its source.

use futures_util::future::join_all;
use model::LogIndex;
use model::command::{Command, KvCommandV1, KvPutV1};
use model::history::{HistoryCommandV1, TopicV1};
use model::range::KeyImport;
use model::rpc::{Body, RpcError};

use crate::endpoint::write::WriteScope;
use crate::endpoint::{Endpoint, WriteResult};

impl Endpoint {
    pub(in crate::endpoint) async fn import_keys(
        &self,
        frame: &WriteScope<'_>,
        import: &KeyImport,
    ) -> WriteResult {
        import.validate()?;
        // Repeating an import leaves the same keys in the same order.
        let frame = &frame.without_retry();
        let highest = import.keys.iter().map(|it| it.create_index).fold(import.revision, Ord::max);
        self.continue_above(frame, TopicV1::Kv, highest).await?;
        let proposals = import.keys.iter().cloned().map(|new| {
            let command = match new.create_index {
                LogIndex::ZERO => {
                    KvCommandV1::Set(KvPutV1 { key: new.key, value: new.value, flags: new.flags })
                }
                _ => KvCommandV1::Import(Box::new(new)),
            };
            self.propose(frame, Command::KvV1(command))
        });
        // Each proposal enters the log's queue when it is first polled, which happens in order.
        join_all(proposals).await.into_iter().try_for_each(|result| result.map(drop))?;
        Ok((self.parts.consensus.state().applied(), Body::Done))
    }

    /// Makes all further indexes higher than a revision of another system.
    pub(super) async fn continue_above(
        &self,
        frame: &WriteScope<'_>,
        topic: TopicV1,
        revision: LogIndex,
    ) -> Result<(), RpcError> {
        if revision > LogIndex::ZERO {
            let command = Command::HistoryV1(HistoryCommandV1::ContinueAbove(topic, revision));
            self.propose(&frame.without_retry(), command).await?;
        }
        Ok(())
    }
}
