//! A client of the configuration centre.

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpStream;

use serde_json::Value;

use super::http::{Answer, request};
use super::{Muster, PATIENCE, eventually};

/// Sends requests below `/v1/appconfig/`, all with the same headers.
#[derive(Debug, Clone)]
pub struct AppClient {
    address: String,
    headers: Vec<(String, String)>,
}

impl AppClient {
    pub fn of(agent: &Muster) -> Self {
        Self { address: agent.address(), headers: Vec::new() }
    }

    /// Returns a client that also sends this header.
    pub fn with(&self, name: &str, value: &str) -> Self {
        let mut client = self.clone();
        client.headers.push((name.to_owned(), value.to_owned()));
        client
    }

    /// Sends a request. A path that begins with a slash is not below `/v1/appconfig/`.
    #[track_caller]
    pub fn send(&self, method: &str, path: &str, body: impl AsRef<[u8]>) -> Answer {
        let folder = if path.starts_with('/') { "" } else { "/v1/appconfig/" };
        let headers: Vec<_> =
            self.headers.iter().map(|(name, value)| (&**name, &**value)).collect();
        request(
            &self.address,
            method,
            &format!("{folder}{path}"),
            &headers,
            body.as_ref(),
            PATIENCE,
        )
        .unwrap_or_else(|error| panic!("{method} {path}: {error}"))
    }

    #[track_caller]
    pub fn get(&self, path: &str) -> Answer {
        self.send("GET", path, "")
    }

    /// Sends a request that must succeed, and returns its JSON.
    #[track_caller]
    pub fn ok(&self, method: &str, path: &str, body: impl AsRef<[u8]>) -> Value {
        let answer = self.send(method, path, body);
        assert_eq!(answer.status, 200, "{method} {path}: {}", answer.text());
        answer.json()
    }

    #[track_caller]
    pub fn put(&self, path: &str, body: impl AsRef<[u8]>) -> Value {
        self.ok("PUT", path, body)
    }

    /// Waits until the cluster accepts files, which it does soon after it has a leader.
    #[track_caller]
    pub fn wait_until_ready(&self) {
        eventually("files can be published", || match self.send("DELETE", "file/none/none", "") {
            answer if answer.status == 200 => Ok(()),
            answer => Err(answer.text()),
        });
    }

    /// Waits until a file has this many subscribers, and returns them.
    #[track_caller]
    pub fn subscribers(&self, file: &str, count: usize) -> Vec<Value> {
        eventually("the subscribers", || match self.ok("GET", &format!("subscribers/{file}"), "") {
            Value::Array(list) if list.len() == count => Ok(list),
            other => Err(other.to_string()),
        })
    }

    /// Waits until the only subscriber of a file has these fields.
    #[track_caller]
    pub fn wait_for_subscriber(&self, file: &str, fields: &Value) {
        let wanted = fields.as_object().expect("an object");
        eventually(&fields.to_string(), || match self.subscribers(file, 1).remove(0) {
            found if wanted.iter().all(|(name, value)| found[name] == *value) => Ok(()),
            found => Err(found.to_string()),
        });
    }

    /// Opens a stream, which must succeed.
    #[track_caller]
    pub fn watch(&self, wanted: &Value) -> Lines {
        self.stream("POST", "/v1/appconfig/watch", &wanted.to_string())
    }

    /// Sends a request whose response has lines of JSON. It must succeed.
    #[track_caller]
    pub fn stream(&self, method: &str, path: &str, body: &str) -> Lines {
        let mut socket = TcpStream::connect(&self.address).expect("listening");
        socket.set_read_timeout(Some(PATIENCE)).expect("a limit");
        let mut head = format!("{method} {path} HTTP/1.1\r\nHost: x\r\nConnection: close\r\n");
        for (name, value) in &self.headers {
            head.push_str(&format!("{name}: {value}\r\n"));
        }
        write!(socket, "{head}Content-Length: {}\r\n\r\n{body}", body.len()).expect("sent");
        let mut lines = BufReader::new(socket).lines();
        assert_eq!(lines.next().expect("a response").expect("in time"), "HTTP/1.1 200 OK");
        Lines(lines)
    }
}

/// The lines of a stream.
pub struct Lines(std::io::Lines<BufReader<TcpStream>>);

impl Lines {
    /// Returns the next line, or `None` at the end. Skips headers and the sizes of chunks.
    #[track_caller]
    pub fn line(&mut self) -> Option<Value> {
        let mut lines = self.0.by_ref().map(|line| line.expect("a line in time"));
        let line = lines.find(|line| line.starts_with('{'))?;
        Some(serde_json::from_str(&line).expect("JSON"))
    }

    /// Returns the next line that is no heartbeat, or `None` at the end or after eight heartbeats.
    #[track_caller]
    pub fn news(&mut self) -> Option<Value> {
        std::iter::from_fn(|| self.line()).take(8).find(|line| line["Checksum"].is_null())
    }

    /// Returns the next changes, each as name, release and content, such as `db.yml 2 url: b`.
    #[track_caller]
    pub fn changes(&mut self) -> Vec<String> {
        let line = self.news().expect("a change");
        let files = line["Files"].as_array().unwrap_or_else(|| panic!("no files: {line}"));
        let text = |file: &Value| {
            let absent = if file["Deleted"] == true { "deleted" } else { "left out" };
            let content = file["Content"].as_str().or(file["ContentBase64"].as_str());
            let name = file["Name"].as_str().expect("a name");
            format!("{name} {} {}", file["Release"], content.unwrap_or(absent))
        };
        files.iter().map(text).collect()
    }
}
