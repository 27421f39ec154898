//! Tests the output of commands to full disks, closed pipes, named pipes and symbolic links, and
//! the output of key trees of any size.

use std::fs::File;
use std::io::{Read as _, Write as _};
use std::os::unix::fs::FileTypeExt as _;
use std::process::{Command, Stdio};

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

/// Starts a fake agent with `keys` keys: `t/000`, `t/001` and so on. Returns the agent's address.
/// The whole key tree is too large for one response, and `t/007` is deleted before the command
/// reads its value. The agent closes the connection after each request.
///
/// A request for the whole tree is rejected if `announced` is `None`. Otherwise the response
/// announces a body of this many bytes, but does not contain it.
fn large(keys: usize, announced: Option<usize>) -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let address = listener.local_addr().expect("its address").to_string();
    thread(move || {
        for stream in listener.incoming() {
            let mut stream = stream.expect("a connection");
            let mut request = Vec::new();
            let mut part = [0; 1024];
            while !request.ends_with(b"\r\n\r\n") {
                match stream.read(&mut part) {
                    Ok(length) if length > 0 => request.extend_from_slice(&part[..length]),
                    _ => break,
                }
            }
            let request = String::from_utf8_lossy(&request).into_owned();
            let target = request.split(' ').nth(1).unwrap_or_default();
            let (status, body) = match target.strip_prefix("/v1/kv/") {
                Some("t?keys") => {
                    let keys: Vec<String> = (0..keys).map(|n| format!("t/{n:03}")).collect();
                    ("200 OK", json!(keys).to_string())
                }
                Some("t/007") => ("404 Not Found", String::new()),
                Some(key) if !key.contains('?') => {
                    let entry = json!({"Key": key, "Value": "eA==", "Flags": 0, "LockIndex": 0,
                        "CreateIndex": 1, "ModifyIndex": 1});
                    ("200 OK", json!([entry]).to_string())
                }
                _ if announced.is_some() => ("200 OK", String::new()),
                _ => ("500 Internal Server Error", "the answer is too large".to_owned()),
            };
            let length = announced.filter(|_| status == "200 OK" && body.is_empty());
            let length = length.unwrap_or(body.len());
            let head = format!("HTTP/1.1 {status}\r\nContent-Length: {length}\r\n");
            let _ = stream.write_all(format!("{head}Connection: close\r\n\r\n{body}").as_bytes());
        }
    });
    address
}

#[test]
fn large_trees_are_read_in_parts() {
    let address = format!("-http-addr={}", large(200, None));
    let (code, out, err) = cli(&["kv", "export", &address, "t"]);
    assert_eq!((code, err.as_str()), (0, ""));
    let exported: Vec<Value> = serde_json::from_str(&out).expect("JSON");
    let keys: Vec<&str> = exported.iter().filter_map(|entry| entry["key"].as_str()).collect();
    let wanted: Vec<String> = (0..200).filter(|n| *n != 7).map(|n| format!("t/{n:03}")).collect();
    assert_eq!(keys, wanted, "all but the deleted one, in their order");
    let (code, out, err) = cli(&["kv", "get", &address, "-recurse", "t"]);
    assert_eq!((code, out.lines().count(), err.as_str()), (0, 199, ""));
}

#[test]
fn a_few_keys_with_large_values_are_read_one_by_one() {
    for announced in [None, Some(1 << 30)] {
        let address = format!("-http-addr={}", large(20, announced));
        let (code, out, err) = cli(&["kv", "get", &address, "-recurse", "t"]);
        assert_eq!((code, out.lines().count(), err.as_str()), (0, 19, ""));
    }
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
