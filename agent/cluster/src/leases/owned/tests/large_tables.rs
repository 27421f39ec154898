//! Tests of a table that has taken over the clients of other servers.

use super::*;

/// Returns an owner without servers that has accepted this many leases, each with 64 KiB of metadata.
fn with_large_leases(count: u64) -> OwnerFixture {
    let mut owner = OwnerFixture::new();
    owner.enter(LOST);

    let metadata = Name::from("x".repeat(64 << 10));
    for lease in 1..=count {
        let mut new = registration(&format!("i{lease}"), lease);
        new.instances[0].metadata = [("large".into(), Name::clone(&metadata))].into();
        owner.accept(&InstanceChangeV1::Register(new));
    }
    owner
}

#[tokio::test]
async fn agent_without_servers_accepts_all_that_it_could_own() {
    let owner = with_large_leases(1_000);
    assert!(owner.table.bytes() > 60 << 20);
    assert_eq!(owner.table.unwritten(), 1_000);
}

#[tokio::test]
async fn awaited_file_stays_small_and_both_files_restore_a_large_table() {
    let mut owner = with_large_leases(300);
    owner.accept(&add("persistent", 0));
    let [first, second] = [OwnedTable::to_save, OwnedTable::to_save_second]
        .map(|content| record::encode(&content(&owner.table, owner.now.wall_ms)));
    assert!(first.len() < 1_000 && second.len() > record::RECORD_BYTES_MAX);

    let folder = tempfile::tempdir().expect("a folder");
    let mut next = OwnerFixture { now: owner.now, ..OwnerFixture::new() };
    for content in [second, first] {
        let path = folder.path().join("file");
        assert!(record::save(path.clone(), content).await);
        let saved = record::load_up_to(path, saved::FILE_BYTES_MAX).await.expect("readable");
        next.table.restore(saved, None, next.now);
    }
    assert_eq!(next.table.services.values().map(|entries| entries.len()).sum::<usize>(), 301);
}
