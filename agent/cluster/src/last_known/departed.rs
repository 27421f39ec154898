//! Keeps instances that have left the catalog out of the last known answers.

use std::sync::Arc;

use model::rpc::{Body, Reply};
use tokio::time::timeout;

use super::listings::services_in;
use super::read_key::DecodedRead;
use super::share::AnswerBudget;
use super::stored_answers::AnswerInfo;
use super::{FIND_MAX, LastKnown, has_index};

impl LastKnown {
    /// Removes the instances from the stored answer with this key that a later listing lacks.
    pub(super) async fn remove_departed(&self, key: &[u8], info: AnswerInfo, reply: &mut Reply) {
        let services = services_in(&mut reply.body);
        if services.is_empty() {
            return;
        }
        let Some(read) = DecodedRead::of(key) else { return };

        let index = if has_index(&reply.body) { info.index } else { Default::default() };
        let answers = || self.answers(AnswerBudget::Discovery);
        let listings = answers().later_listings(&read, services, AnswerInfo { index, ..info });

        let mut has_changed = false;
        let removing = async {
            for (kind, key) in listings {
                if let Some((listed, listing)) = self.listing(&key).await {
                    has_changed |= kind.remove_departed(&listing, listed.index, &mut reply.body);
                }
            }
        };
        // With a slow disk, an old answer is better than none.
        _ = timeout(FIND_MAX / 2, removing).await;

        // This wakes a blocking read that has the old rows. The real index is at least as high.
        reply.meta.index.0 = reply.meta.index.0.saturating_add(has_changed.into());
    }

    async fn listing(&self, key: &Arc<[u8]>) -> Option<(AnswerInfo, Arc<Body>)> {
        // When an outage begins, many reads need the same listing. Only the first reads the disk.
        let _turn = self.listing_turn.acquire().await;
        let (info, held) = self.answers(AnswerBudget::Discovery).of_any_age(key)?;
        Some((info, self.rows_in_memory(key, held).await?))
    }
}
