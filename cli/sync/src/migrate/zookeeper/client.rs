//! Reads the tree of a ZooKeeper ensemble, as one of its clients.

use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Duration;

use client::https;
use model::row::{ZnodeStatV1, ZnodeV1};
use model::text::network::HostPort;
use model::znode::{ZnodeAclV1, ZnodeCallerV1, ZnodeErrorV1, parent_of};
use model::{LogIndex, Name};
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, StreamOwned};
use zookeeper_core::codec::{
    AclEntry, ConnectRequest, ConnectResponse, Reply, Request, Response, Stat,
};

use super::{Znodes, is_reserved, is_within};

const CONNECT_MAX: Duration = Duration::from_secs(10);
/// Timeout of the session, and of each read and write.
const TIMEOUT: Duration = Duration::from_secs(40);
/// Maximum size of a reply in bytes. It can list millions of children.
const REPLY_BYTES_MAX: u32 = 256 << 20;
/// Size of the requests that are sent together, in bytes. They must fit into the buffers of the
/// sockets, because no reply is read meanwhile.
const BATCH_BYTES: usize = 32 << 10;

const NO_LOGIN: &str = "ZooKeeper does not let this user read it with its ACL; name its owner or the \
                        superuser: -from=zookeeper://user:password@host";
const OTHER_SCHEME: &str = "Muster knows only the ACL schemes world, digest, ip, x509 and sasl";

trait Stream: Read + Write {}
impl<T: Read + Write> Stream for T {}

/// A session with one server.
pub(super) struct ZooKeeperClient {
    stream: io::BufReader<Box<dyn Stream>>,
    xid: i32,
}

/// The result of reading a tree.
#[derive(Default)]
pub(super) struct SourceTree {
    pub(super) persistent: Znodes,
    pub(super) ephemeral: Vec<Name>,
    /// The znodes that cannot be copied, each with the reason.
    pub(super) unreadable: Vec<(Name, &'static str)>,
}

impl ZooKeeperClient {
    /// Opens a session at `host:port`, and sends the login with the scheme `digest`.
    pub(super) fn connect(
        address: &str,
        tls: Option<&ClientConfig>,
        login: Option<&(String, String)>,
    ) -> Result<Self, String> {
        let mut client = Self::open(address, tls).map_err(|error| {
            let why = match https::explain(&error) {
                Some(why) => why.replace("an http:// address", "zookeeper:// without flags for TLS"),
                None if matches!(error.kind(), io::ErrorKind::UnexpectedEof | io::ErrorKind::InvalidData | io::ErrorKind::ConnectionReset) => {
                    let tls = match tls {
                        Some(_) => "accepts TLS, with -client-cert and -client-key if it needs them",
                        None => "does not require TLS, for which you write zookeeper+https://",
                    };
                    format!("no session was opened; check that this is the port for clients, that the ensemble has a leader, and that it {tls}")
                }
                None => error.to_string(),
            };
            format!("cannot reach {address}: {why}")
        })?;
        let login = login.map(|(user, password)| Request::Auth {
            scheme: "digest".into(),
            credentials: format!("{user}:{password}").into(),
        });
        // After the `sync`, the server has all changes that were made before.
        for request in login.into_iter().chain([Request::Sync { path: "/".into() }]) {
            if let Some(Err(code)) = client.exchange(&[request])?.pop() {
                return Err(format!("the session is refused with the error {code}"));
            }
        }
        Ok(client)
    }

    fn open(address: &str, tls: Option<&ClientConfig>) -> io::Result<Self> {
        let mut socket = Err(io::Error::other("the host has no address"));
        for address in address.to_socket_addrs()? {
            socket = socket.or_else(|_| TcpStream::connect_timeout(&address, CONNECT_MAX));
        }
        let socket = socket?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        let stream: Box<dyn Stream> = match tls {
            None => Box::new(socket),
            Some(tls) => {
                let host = HostPort::split(address).map_or(address, |it| it.host);
                let name = ServerName::try_from(host.to_owned());
                let mut tls = tls.clone();
                tls.alpn_protocols.clear();
                let tls = ClientConnection::new(Arc::new(tls), name.map_err(io::Error::other)?);
                Box::new(StreamOwned::new(tls.map_err(io::Error::other)?, socket))
            }
        };
        let mut client = Self { stream: io::BufReader::new(stream), xid: 0 };
        let (timeout_ms, password) = (TIMEOUT.as_millis() as i32, vec![0; 16].into());
        let mut packet = Vec::new();
        ConnectRequest { timeout_ms, password, read_only: Some(false), ..Default::default() }
            .encode(&mut packet);
        client.send(&packet)?;
        match ConnectResponse::decode(&client.receive()?) {
            Ok(response) if response.timeout_ms > 0 => Ok(client),
            _ => Err(io::ErrorKind::InvalidData.into()),
        }
    }

    /// Reads the znode `top`, its descendants and its ancestors, and closes the session.
    pub(super) fn read_tree(mut self, top: &str) -> Result<SourceTree, String> {
        // The children of an ancestor may be unreadable, so the way to `top` does not depend on them.
        let first = Some(if top.is_empty() { "/" } else { top });
        let way = std::iter::successors(first, |&path| (path != "/").then(|| parent_of(path)));
        let mut waiting: VecDeque<_> = way.filter(|it| !is_reserved(it)).map(Name::from).collect();
        let mut tree = SourceTree::default();
        while !waiting.is_empty() {
            let (mut bytes, mut paths) = (0, Vec::new());
            while let Some(path) = waiting.pop_front_if(|_| bytes < BATCH_BYTES) {
                bytes += 3 * (path.len() + 20);
                paths.push(path);
            }
            let requests = paths.iter().flat_map(|path| {
                let (path, watch) = (|| Name::clone(path), false);
                [
                    Request::GetData { path: path(), watch },
                    Request::GetAcl { path: path() },
                    Request::GetChildren { path: path(), watch, with_stat: false },
                ]
            });
            let mut replies = self.exchange(&requests.collect::<Vec<_>>())?.into_iter();
            for path in paths {
                let children = tree.add(&path, std::array::from_fn(|_| replies.next()));
                let parent = path.trim_end_matches('/');
                let children = children.iter().map(|name| Name::from(format!("{parent}/{name}")));
                waiting.extend(children.filter(|it| is_within(&path, top) && !is_reserved(it)));
            }
        }
        // If this fails, the session expires by itself.
        drop(self.exchange(&[Request::CloseSession]));
        Ok(tree)
    }

    /// Sends requests together, and returns for each the response or the code of an error.
    fn exchange(&mut self, requests: &[Request]) -> Result<Vec<Result<Response, i32>>, String> {
        let mut packets = Vec::new();
        for request in requests {
            self.xid = self.xid % i32::MAX + 1;
            request.encode(self.xid, &mut packets);
        }
        let lost = |error: io::Error| format!("the connection was lost: {error}");
        self.send(&packets).map_err(lost)?;
        let replies = requests.iter().map(|request| {
            let reply = Reply::decode(&self.receive().map_err(lost)?, request.op());
            reply.map(|reply| reply.result).map_err(|error| error.to_string())
        });
        replies.collect()
    }

    fn send(&mut self, packets: &[u8]) -> io::Result<()> {
        self.stream.get_mut().write_all(packets)?;
        self.stream.get_mut().flush()
    }

    fn receive(&mut self) -> io::Result<Vec<u8>> {
        let mut length = [0; 4];
        self.stream.read_exact(&mut length)?;
        let length = u32::from_be_bytes(length);
        if length > REPLY_BYTES_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut frame = vec![0; length as usize];
        self.stream.read_exact(&mut frame).map(|()| frame)
    }
}

impl SourceTree {
    /// Takes the data, the ACL and the children of a znode. Returns the children that are to be read.
    fn add(&mut self, path: &Name, replies: [Option<Result<Response, i32>>; 3]) -> Vec<Name> {
        let has = |error: ZnodeErrorV1| replies.contains(&Some(Err(error.code())));
        let (is_deleted, is_forbidden) = (has(ZnodeErrorV1::NoNode), has(ZnodeErrorV1::NoAuth));
        let why = match replies {
            [Some(Ok(Response::Data(_, stat))), ..] if stat.ephemeral_owner != 0 => {
                self.ephemeral.push(Name::clone(path));
                return Vec::new();
            }
            [
                Some(Ok(Response::Data(data, stat))),
                Some(Ok(Response::Acl(acl, _))),
                Some(Ok(Response::Names(children))),
            ] => match parse_acl(&acl) {
                Ok(acl) => {
                    let znode = ZnodeV1 { path: Name::clone(path), data, acl, stat: copied(stat) };
                    self.persistent.insert(Name::clone(path), znode);
                    return children;
                }
                Err(why) => why,
            },
            _ if is_deleted => return Vec::new(),
            _ if is_forbidden => NO_LOGIN,
            _ => "ZooKeeper has answered with an error",
        };
        self.unreadable.push((Name::clone(path), why));
        Vec::new()
    }
}

fn parse_acl(acl: &[AclEntry]) -> Result<ZnodeAclV1, &'static str> {
    // Without the permission ADMIN, a client sees `x` in place of each hash.
    if acl.iter().any(|entry| entry.scheme == "digest" && entry.id.ends_with(":x")) {
        return Err(NO_LOGIN);
    }
    let entries: Vec<_> = acl.iter().map(|it| (it.permissions, &*it.scheme, &*it.id)).collect();
    ZnodeAclV1::parse(&entries, &ZnodeCallerV1::default()).map_err(|_| OTHER_SCHEME)
}

/// Returns the parts of a stat that a copy keeps.
fn copied(stat: Stat) -> ZnodeStatV1 {
    ZnodeStatV1 {
        create_index: LogIndex(stat.czxid.max(0).unsigned_abs()),
        modify_index: LogIndex(stat.mzxid.max(0).unsigned_abs()),
        create_ms: stat.ctime.max(0).unsigned_abs(),
        modify_ms: stat.mtime.max(0).unsigned_abs(),
        version: stat.version,
        acl_version: stat.aversion,
        // `cversion` counts creations and deletions.
        creations: (stat.cversion.wrapping_add(stat.num_children).cast_unsigned() / 2)
            .cast_signed(),
        ..ZnodeStatV1::default()
    }
}
