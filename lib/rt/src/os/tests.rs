//! Tests of what all systems have in common. They also run on Windows and macOS.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader};
use tokio::net::UdpSocket;

use super::*;

const ANY_PORT: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

async fn start(line: &str) -> (CapturedGroup, OutputPipe) {
    ProgramLaunch::new(shell_words(line)).start().await.expect("started")
}

#[test]
fn private_file_replaces_another_one_in_a_private_folder() {
    let root = tempfile::tempdir().expect("a folder");
    let folder = root.path().join("a").join("b");
    create_private_folders(&folder).expect("created");
    create_private_folders(&folder).expect("an existing folder is fine");
    let again = create_private_folder(&folder).expect_err("it exists");
    assert_eq!(again.kind(), ErrorKind::AlreadyExists);
    check_folder_is_writable(&folder).expect("ours");
    let (draft, target) = (folder.join("draft"), folder.join("target"));
    fs::write(&target, "old").expect("written");
    create_new(&draft, PRIVATE).expect("created").write_all(b"new").expect("written");
    let again = create_new(&draft, PRIVATE).expect_err("it exists");
    assert_eq!(again.kind(), ErrorKind::AlreadyExists);
    sync_file(&File::open(&draft).expect("there")).expect("a reader can sync");
    rename_durably(&draft, &target).expect("renamed");
    let mut file = open_or_create(File::options().write(true), &target, PRIVATE).expect("there");
    write_all_at(&file, b"o", 1).expect("written");
    position(&mut file).expect("a file has one");
    assert_eq!(fs::read(&target).expect("there"), b"now");
    let access = access_of(&file.metadata().expect("there"));
    assert!(access.is_none_or(|access| access.mode == PRIVATE));
}

#[test]
fn folder_has_one_lock() {
    let folder = tempfile::tempdir().expect("a folder");
    let _lock = lock_folder(folder.path()).expect("free");
    lock_folder(folder.path()).expect_err("taken");
}

#[test]
fn denied_access_is_no_error_of_the_device() {
    let denied = io::Error::from_raw_os_error(if cfg!(windows) { 5 } else { 13 });
    assert_eq!(denied.kind(), ErrorKind::PermissionDenied);
    assert!(!is_device_error(&denied));
    assert!(is_device_error(&io::Error::from_raw_os_error(if cfg!(windows) { 1117 } else { 5 })));
}

#[test]
fn machine_has_a_name_and_a_disk() {
    assert!(!host_name().is_empty());
    let space = disk_space(&std::env::temp_dir()).expect("a file system");
    assert!(space.total > 0 && space.free <= space.total, "{space:?}");
}

#[tokio::test]
async fn shell_gets_quotes_unchanged_and_both_outputs_arrive() {
    let (mut group, mut output) = start(r#"echo "a  b"&& echo c>&2&& exit 3"#).await;
    let mut text = String::new();
    output.read_to_string(&mut text).await.expect("readable");
    assert_eq!(text, if cfg!(windows) { "\"a  b\"\r\nc\r\n" } else { "a  b\nc\n" });
    assert_eq!(group.0.wait().await.expect("ended").code(), Some(3));
}

#[tokio::test]
async fn dropping_a_group_kills_the_children_of_its_leader() {
    let (group, output) = start(match cfg!(windows) {
        true => r#"cmd /C "echo started&& ping -n 1000 127.0.0.1""#,
        false => "sleep 1000 & echo started; wait",
    })
    .await;
    let mut lines = BufReader::new(output).lines();
    assert_eq!(lines.next_line().await.expect("readable").as_deref(), Some("started"));
    drop(group);
    // The output ends when the last process that has it is gone.
    let end = async { while let Ok(Some(_)) = lines.next_line().await {} };
    tokio::time::timeout(Duration::from_secs(60), end).await.expect("the child is killed");
}

#[test]
fn port_has_one_listener() {
    let first = bind_tcp(ANY_PORT).expect("a free port");
    bind_tcp(first.local_addr().expect("bound")).expect_err("taken");
}

#[tokio::test]
async fn long_datagram_is_cut_off() {
    let from = UdpSocket::bind(ANY_PORT).await.expect("a free port");
    let to = UdpSocket::bind(ANY_PORT).await.expect("a free port");
    let address = to.local_addr().expect("bound");
    from.send_to(b"too long", address).await.expect("sent");
    to.readable().await.expect("it arrives");
    let mut buffer = [0; 3];
    let received = try_receive(&to, &mut buffer).expect("received");
    assert_eq!((received.length, &buffer), (3, b"too"));
    assert_eq!(received.from, from.local_addr().expect("bound"));
    from.send_to(b"too long", address).await.expect("sent");
    answer_or_refusal(to.recv(&mut buffer).await).expect("an answer");
}
