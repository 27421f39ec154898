//! Rows that the subscriptions to one subject share.

use std::time::Duration;

use model::{LogIndex, NodeId};
use rt::{Clock, Rng};

use super::merging::client_instance;
use super::*;
use crate::{PeerHandle, PeerSettings};

#[test]
fn newest_rows_are_shared_until_the_servers_are_replaced() {
    let settings = PeerSettings { node: NodeId([1; 16]), needs_evidence: false };
    let peers = PeerHandle::new(settings, Clock::system(), Rng::from_seed(1));
    let [first, second] = [(); 2].map(|()| peers.subscribe(web()).expect("within the limit"));
    first.share_rows(LogIndex(900), &[client_instance("a", 80, 0)], None);
    second.share_rows(LogIndex(800), &[client_instance("b", 80, 0)], None);
    assert_eq!(first.shared_rows(LogIndex(900)).index, LogIndex(900));
    assert_eq!(second.shared_rows(LogIndex(800)).index, LogIndex(900));

    assert!(first.shared_rows(LogIndex(7)).instances.is_empty());
    first.share_rows(LogIndex(8), &[client_instance("c", 80, 0)], None);
    assert_eq!(first.shared_rows(LogIndex(8)).index, LogIndex(8));
}

#[test]
fn shared_rows_follow_removals_and_end_with_their_subscription() {
    let settings = PeerSettings { node: NodeId([1; 16]), needs_evidence: false };
    let peers = PeerHandle::new(settings, Clock::system(), Rng::from_seed(1));
    let [sharer, reader] = [(); 2].map(|()| peers.subscribe(web()).expect("within the limit"));
    let count = || reader.shared_rows(LogIndex::ZERO).instances.len();
    let rows = [client_instance("a", 80, 0)];

    sharer.share_rows(LogIndex(9), &rows, Some(Duration::from_secs(60)));
    assert!(reader.age_of(&reader.shared_rows(LogIndex::ZERO)) >= Duration::from_secs(60));
    sharer.share_rows(LogIndex(9), &[], None);
    assert_eq!(count(), 0);

    sharer.share_rows(LogIndex(10), &rows, None);
    assert_eq!(count(), 1);
    drop(sharer);
    assert_eq!(count(), 0);
}
