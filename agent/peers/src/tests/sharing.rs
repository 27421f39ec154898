//! Rows that the subscriptions to one subject share.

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
    first.share_rows(LogIndex(900), &[client_instance("a", 80, 0)]);
    second.share_rows(LogIndex(800), &[client_instance("b", 80, 0)]);
    assert_eq!(first.shared_rows(LogIndex(900)).0, LogIndex(900));
    assert_eq!(second.shared_rows(LogIndex(800)).0, LogIndex(900));

    assert!(first.shared_rows(LogIndex(7)).1.is_empty());
    first.share_rows(LogIndex(8), &[client_instance("c", 80, 0)]);
    assert_eq!(first.shared_rows(LogIndex(8)).0, LogIndex(8));
}
