//! Waits until one of a client's configuration files changes.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::Duration;

use cluster::appconfig::{FileAnswer, FileClient, FileWatch};
use model::row::AppFileIdV1;
use model::rpc::RpcError;

use crate::AdapterContext;

/// Returns the state of all `files` as soon as `is_changed` is true for one of them, when `wait` is
/// over, or when the agent stops. `is_changed` gets the first state of each file, and each later one.
///
/// Meanwhile, the client is listed as a subscriber of the files. The caller limits their number. An
/// error for one file ends the poll.
pub async fn long_poll(
    context: &AdapterContext,
    client: FileClient,
    files: &[AppFileIdV1],
    wait: Duration,
    is_changed: &(dyn Fn(&AppFileIdV1, &FileAnswer) -> bool + Sync),
) -> Result<BTreeMap<AppFileIdV1, FileAnswer>, RpcError> {
    let mut watch = FileWatch::new(&context.agent.cluster.files, client);
    for file in files {
        watch.add(file.clone());
    }
    let mut end = pin!(tokio::time::timeout(wait, context.tasks.stopping()));
    let (mut answers, mut is_due) = (BTreeMap::new(), false);
    while !is_due || answers.len() < watch.len() {
        tokio::select! {
            biased;
            (file, answer) = watch.next_answer() => {
                let answer = answer?;
                is_due |= is_changed(&file, &answer);
                answers.insert(file, answer);
            }
            _ = &mut end, if !is_due => is_due = true,
        }
    }
    Ok(answers)
}
