//! Repositories behind a server.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::PathBuf;
use std::sync::Arc;
use std::{fs, io};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ServerConnection, StreamOwned};
use support::PATIENCE;
use support::certificates::{Authority, Issued};

use super::{Repository, Site, assert_has};

const LOGIN: &str = "us3r:s3cr@t";

/// Serves the files of a repository over HTTPS, which git calls its dumb protocol. The thread ends
/// with the test process.
fn serve(listener: TcpListener, issued: &Issued, folder: PathBuf) {
    let certificate = CertificateDer::from_pem_file(&issued.certificate).expect("a certificate");
    let key = PrivateKeyDer::from_pem_file(&issued.key).expect("a key");
    let config = crate::tls_server::config(certificate, key);
    let respond = move |socket: TcpStream| -> io::Result<()> {
        let connection = ServerConnection::new(Arc::clone(&config)).map_err(io::Error::other)?;
        let mut stream = StreamOwned::new(connection, socket);
        let lines = BufReader::new(&mut stream).lines().map_while(Result::ok);
        let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
        let path = head.first().and_then(|line| line.split([' ', '?']).nth(1)).unwrap_or_default();
        let is_known = head.iter().any(|line| line.ends_with(&STANDARD.encode(LOGIN)));
        let (status, body) = match fs::read(folder.join(path.trim_start_matches('/'))) {
            _ if !is_known => ("401 No\r\nWWW-Authenticate: Basic realm=\"git\"", Vec::new()),
            Ok(body) => ("200 OK", body),
            Err(_) => ("404 No", Vec::new()),
        };
        write!(
            stream,
            "HTTP/1.1 {status}\r\nConnection: close\r\nContent-Length: {}\r\n\r\n",
            body.len()
        )?;
        stream.write_all(&body)
    };
    support::thread(move || {
        std::thread::scope(|scope| {
            for socket in listener.incoming().flatten() {
                scope.spawn(|| respond(socket));
            }
        });
    });
}

#[test]
fn a_login_for_https_works_and_reaches_no_output() {
    let (site, git) = (Site::start(), Repository::new());
    git.commit("Begin", &[("shop/a.txt", "1")]);
    git.git(&["update-server-info"]);
    let listener = TcpListener::bind((&*site.agent.ip, 0)).expect("a free port");
    let host = listener.local_addr().expect("an address");
    let authority = Authority::new(site.dir.path(), "ca");
    serve(listener, &authority.issue(&site.agent.ip), git.0.path().into());
    let trust = format!("-from-ca-file={}", authority.file.display());
    let url = |login: &str| format!("git+https://{login}{host}/.git");

    let mut output = site.once(&[&url("us3r:s3cr%40t@")], 1);
    output += &site.once(&[&trust, &url("us3r:s3cr-wrong@")], 1);
    output += &site.once(&[&trust, &url("us3r@")], 1);
    assert_has(&output, &["certificate", "Authentication failed", "terminal prompts disabled"]);
    output += &site.once(&[&trust, "-from-token=s3cr@t", &url("us3r@")], 0);
    assert_eq!(site.read("shop/a.txt"), "1");
    let sync = site.follow(&[&trust, &url("us3r:s3cr%40t@")]);
    site.wait_for_status("files: 1");
    output += &(sync.output() + &site.read("/v1/health/service/muster-sync"));
    output += &site.newest_release("shop/a.txt").to_string();
    assert!(!output.contains("s3cr") && !output.contains("us3r"), "{output}");
    drop(sync);

    // The user's own settings of git work too.
    let home = site.dir.path();
    fs::write(home.join(".gitconfig"), "[credential]\nhelper = store\n").expect("written");
    fs::write(home.join(".git-credentials"), format!("https://us3r:s3cr%40t@{host}\n"))
        .expect("written");
    site.once(&[&trust, "-dry-run", &url("")], 0);
}

#[test]
fn a_silent_server_is_left_after_the_time_limit() {
    let site = Site::start();
    let listener = TcpListener::bind((&*site.agent.ip, 0)).expect("a free port");
    let url = format!("git+https://{}/conf.git", listener.local_addr().expect("an address"));
    let _sync = site.follow(&["-timeout=1s", &url]);
    let (mut socket, _) = listener.accept().expect("git connects");
    socket.set_read_timeout(Some(PATIENCE)).expect("a limit");
    socket.read_to_end(&mut Vec::new()).expect("git's helper for HTTPS has ended too");
    site.wait_for_status("git ls-remote has not ended within 1s");
}
