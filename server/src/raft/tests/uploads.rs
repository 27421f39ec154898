//! Tests of restores whose archives arrive slowly.

use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use model::backend::ByteStream;
use tokio::time::{sleep, timeout};

use super::hub::{Hub, cluster, leader};
use crate::consensus::Consensus as _;

/// Sends the archive in parts of this size, and pauses after each.
fn paced(archive: &[u8], size: usize, pause: Duration) -> ByteStream {
    let parts: Vec<_> = archive.chunks(size).map(Bytes::copy_from_slice).collect();
    Box::pin(stream::iter(parts).enumerate().then(move |(number, part)| async move {
        sleep(if number == 0 { Duration::ZERO } else { pause }).await;
        Ok(part)
    }))
}

#[tokio::test(start_paused = true)]
async fn an_upload_that_hangs_or_trickles_does_not_block_other_restores() {
    let hub = Hub::default();
    let servers = cluster(&hub, 1).await;
    let leading = &servers[leader(&servers).await];
    // Random bytes, which the archive cannot compress below 400 KiB.
    let rng = rt::Rng::from_seed(1);
    for key in 0..8 {
        let value: String = (0..6_400).map(|_| format!("{:016x}", rng.u64())).collect();
        leading.set(&key.to_string(), &value).await.expect("written");
    }
    let (_, archive) = leading.raft.archive("dc1").expect("an archive");
    let parts: Vec<Bytes> = archive.map(|part| part.expect("a part")).collect().await;
    let archive = parts.concat();

    let second = Duration::from_secs(1);
    for (size, pause) in [(200 << 10, second * 3_600), (1, second * 5)] {
        let slow =
            timeout(second * 20, leading.raft.restore(paced(&archive, size, pause), "".into()))
                .await;
        let error = slow.expect("given up").expect_err("too slow");
        assert!(error.to_string().contains("has paused"), "{error}");
    }

    // This upload takes over 20 s, but is fast enough.
    leading.raft.restore(paced(&archive, 18 << 10, second), "".into()).await.expect("restored");
}
