//! Tests of the removal of expired rows in a cluster without writes, and of the room that undo takes.

use std::sync::atomic::Ordering;

use model::instance::{InstanceChangeV1, InstanceCommandV2, InstanceStatementV1};
use model::row::ClientKindV1;

use super::*;
use crate::consensus::{DiskStats, PeerStats, ServerReport, ServerStats};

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

#[tokio::test(start_paused = true)]
async fn history_of_keys_yields_to_a_short_disk_at_once_and_returns_later() {
    const MIB: u64 = 1 << 20;
    let stage = stage();
    stage.apply(Command::StateVersionV1(model::command::STATE_VERSION));
    stage.consensus.lead(Some(1));
    sleep(Duration::from_secs(1)).await;

    for (free, low, fresh, seconds, limit) in [
        (100 * MIB, false, true, 1, 16 * MIB),
        (10 * MIB, true, true, 1, 0),
        (1_000 * MIB, false, true, 1, 0),
        (10 * MIB, true, false, 30, 32 * MIB),
    ] {
        let stats = ServerStats {
            id: NodeId([1; 16]),
            state_version: model::command::STATE_VERSION,
            last_term: 1,
            last_index: 1,
            contact_ms: Some(0),
            disk: Some(DiskStats { free, reserve: 12 * MIB, low }),
            may_vote: true,
        };
        let reports = [(stats.id, ServerReport { stats, fresh })].into();
        stage.consensus.peer_stats.modify(|now| *now = Arc::new(PeerStats { round: 1, reports }));
        sleep(Duration::from_secs(seconds)).await;

        let settings = stage.consensus.state().undo().settings();
        assert_eq!(settings.map(|it| it.history_bytes_max), Some(limit), "{free} bytes are free");
    }
}
