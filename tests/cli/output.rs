//! Tests the output of commands to full disks, closed pipes, named pipes and symbolic links, and
//! the output of key trees from Consul.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::os::unix::fs::FileTypeExt as _;
use std::process::{Command, Stdio};
use std::thread::JoinHandle;

use serde_json::{Value, json};
use support::process::program;
use support::thread;

use crate::{cli, dev, run};

/// Runs a command with this stdout. Returns the exit code and stderr.
fn into(stdout: impl Into<Stdio>, args: &[&str]) -> (i32, String) {
    let output = Command::new(program())
        .args(args)
        .env_remove("CONSUL_HTTP_ADDR")
        .env_remove("MUSTER_HTTP_ADDR")
        .stdin(Stdio::null())
        .stdout(stdout)
        .stderr(Stdio::piped())
        .output()
        .expect("the program runs");
    (output.status.code().unwrap_or(-1), String::from_utf8_lossy(&output.stderr).into_owned())
}

#[test]
fn failed_write_to_stdout_is_reported_and_a_closed_pipe_is_not() {
    let (_dir, dev) = dev();
    dev.put("/v1/kv/a", "1");
    let address = format!("-http-addr={}", dev.address());
    let commands: [&[&str]; 10] = [
        &["version"],
        &["-help"],
        &["members", "-help"],
        &["keygen"],
        &["members", &address],
        &["kv", "get", &address, "a"],
        &["kv", "get", &address, "-recurse"],
        &["kv", "export", &address],
        &["watch", &address, "-type=key", "-key=a"],
        &["snapshot", "save", &address, "-"],
    ];
    for args in commands {
        let full = File::options().write(true).open("/dev/full").expect("the device");
        let said = "error: cannot write to standard output: No space left on device";
        let (code, err) = into(full, args);
        assert!(code == 1 && err.starts_with(said), "{args:?}: {code} {err}");
        let (reader, writer) = std::io::pipe().expect("a pipe");
        drop(reader);
        assert_eq!(into(writer, args), (141, String::new()), "{args:?}");
    }
}

#[test]
fn archive_goes_into_pipes_and_through_links() {
    let (dir, dev) = dev();
    let address = format!("-http-addr={}", dev.address());
    let path = |name: &str| dir.path().join(name).display().to_string();
    let inspect = |name: &str| cli(&["snapshot", "inspect", &path(name)]);

    let archive = File::create(path("stdout.snap")).expect("a file");
    let (code, err) = into(archive, &["snapshot", "save", &address, "-"]);
    assert!(code == 0 && err.starts_with("Saved and verified snapshot to index "), "{err}");
    assert_eq!(inspect("stdout.snap").0, 0);

    let fifo = path("fifo");
    assert!(Command::new("mkfifo").arg(&fifo).status().expect("mkfifo runs").success());
    // Open the named pipe for reading and writing. Otherwise, opening the pipe would wait for
    // another process to open its other end.
    let pipe = File::options().read(true).write(true).open(&fifo).expect("the pipe");
    let (code, out, err) = run(&dev, &["snapshot", "save"], &[&fifo]);
    assert_eq!((code, out.as_str()), (0, ""), "{err}");
    let kind = std::fs::symlink_metadata(&fifo).expect("it is there").file_type();
    assert!(kind.is_fifo(), "it is not replaced by a file");
    let mut begin = [0; 2];
    (&pipe).read_exact(&mut begin).expect("the archive");
    assert_eq!(begin, [0x1f, 0x8b], "gzip");

    std::fs::write(path("old.snap"), "old").expect("written");
    std::os::unix::fs::symlink("old.snap", path("link")).expect("a link");
    assert_eq!(run(&dev, &["snapshot", "save"], &[&path("link")]).0, 0);
    assert!(dir.path().join("link").is_symlink());
    assert_eq!(inspect("old.snap").0, 0);

    let (code, _, err) = run(&dev, &["snapshot", "save"], &[&path("")]);
    assert!(code == 1 && err.contains("Is a directory"), "{err}");
}

/// Starts a fake Consul, which answers one request with a list. `cut` bytes are missing at its end. Returns
/// the flag for its address, and the thread that returns the request's first line.
fn consul(cut: usize) -> (String, JoinHandle<String>) {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = format!("-http-addr={}", listener.local_addr().expect("its address"));
    let entry = |n: u8| {
        json!({"Key": format!("t/{n:03}"), "Value": "eA==", "Flags": 0, "LockIndex": 0,
            "CreateIndex": 1, "ModifyIndex": 1})
    };
    let body = Value::from_iter((0..200).map(entry)).to_string();

    let answering = thread(move || {
        let mut stream = listener.accept().expect("a connection").0;
        let lines = BufReader::new(&stream).lines().map_while(Result::ok);
        let request: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
        let head = format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n", body.len());
        let response = head + &body[..body.len() - cut];
        stream.write_all(response.as_bytes()).expect("sent");
        request[0].clone()
    });
    (address, answering)
}

#[test]
fn a_tree_is_read_from_consul_with_one_request() {
    let (address, answering) = consul(0);
    let (code, out, err) = cli(&["kv", "export", &address, "-token=t", "t"]);
    assert_eq!((code, err.as_str()), (0, ""));
    assert_eq!(serde_json::from_str::<Vec<Value>>(&out).expect("JSON").len(), 200);
    assert!(answering.join().expect("no panic").starts_with("GET /v1/kv/t?recurse&"));
}

#[test]
fn nothing_is_printed_of_a_tree_that_was_cut_off() {
    let (code, out, err) = cli(&["kv", "export", &consul(1).0, "-token=t", "t"]);
    assert_eq!((code, out.as_str()), (1, ""));
    assert!(err.contains("cut off"), "{err}");
}

#[test]
fn snapshot_that_was_packed_again_can_be_restored() {
    let (dir, dev) = crate::dev();
    let archive = dir.path().join("x.snap").display().to_string();
    dev.put("/v1/kv/a", "saved");
    assert_eq!(run(&dev, &["snapshot", "save"], &[&archive]).0, 0);
    dev.put("/v1/kv/a", "later");

    let script = "mkdir x && cd x && tar xzf ../x.snap && LC_ALL=C tar czf ../x.snap *";
    let packed =
        std::process::Command::new("sh").args(["-c", script]).current_dir(dir.path()).status();
    assert!(packed.expect("a shell").success());

    let (code, _, err) = run(&dev, &["snapshot", "restore"], &[&archive]);
    assert_eq!((code, dev.get("/v1/kv/a?raw").text()), (0, "saved".to_owned()), "{err}");
}
