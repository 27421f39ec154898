//! Tests of the removal of expired rows in a cluster without writes.

use std::sync::atomic::Ordering;

use model::instance::{InstanceChangeV1, InstanceCommandV2, InstanceStatementV1};
use model::row::ClientKindV1;

use super::*;

impl Stage {
    /// Lets time pass, and returns how often the leader has proposed to remove expired rows so far.
    async fn removals_after(&self, seconds: u64) -> usize {
        for _ in 0..seconds {
            self.consensus.elapsed_ms.fetch_add(1_000, Ordering::Relaxed);
            sleep(Duration::from_secs(1)).await;
        }

        let proposals = rt::lock(&self.consensus.proposals);
        proposals.iter().filter(|it| it.command == Command::RemoveExpiredV1).count()
    }
}

#[tokio::test(start_paused = true)]
async fn ended_lease_is_forgotten_with_one_entry() {
    let stage = stage();
    stage.apply(Command::StateVersionV1(model::command::STATE_VERSION));
    stage.consensus.lead(Some(1));

    let statements = vec![InstanceStatementV1::new("web".into(), InstanceChangeV1::EndLease(1))];
    let end = InstanceCommandV2 { kind: Some(ClientKindV1::Nacos), accessor: None, statements };
    stage.apply(Command::InstancesV2(Box::new(end)));

    assert_eq!(stage.removals_after(600).await, 0, "the end counts for ten minutes");
    assert_eq!(stage.removals_after(300).await, 1);
    assert_eq!(stage.consensus.state().next_expiry_ms(NAMESPACE), None);
}
