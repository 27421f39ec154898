//! The kinds of servers that are measured, and where to find their programs.

use std::fs;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::OnceLock;

use serde_json::Value;
use support::Muster;

use crate::options::Options;
use crate::programs::consul::ConsulRelease;

/// Maximum depth of the folders that are searched.
const DEPTH: usize = 5;
/// The place of ZooKeeper in Debian. The file names the libraries that it needs.
const ZOOKEEPER_JAR: &str = "/usr/share/java/zookeeper.jar";

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Kind {
    Muster,
    Consul,
    Etcd,
    Redis,
    /// r-nacos, a server for the clients of Nacos.
    Rnacos,
    ZooKeeper,
    Nacos,
    Eureka,
    /// Spring Cloud Config Server.
    ConfigServer,
    /// The baseline: this program, which does only the work that every server must do.
    Bare,
}

impl Kind {
    pub(crate) const ALL: [Self; 10] = [
        Self::Muster,
        Self::Consul,
        Self::Etcd,
        Self::Redis,
        Self::Rnacos,
        Self::ZooKeeper,
        Self::Nacos,
        Self::Eureka,
        Self::ConfigServer,
        Self::Bare,
    ];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Muster => "muster",
            Self::Consul => "consul",
            Self::Etcd => "etcd",
            Self::Redis => "redis",
            Self::Rnacos => "rnacos",
            Self::ZooKeeper => "zookeeper",
            Self::Nacos => "nacos",
            Self::Eureka => "eureka",
            Self::ConfigServer => "config-server",
            Self::Bare => "bare",
        }
    }

    /// Returns whether this kind of server implements Consul's HTTP API.
    pub(crate) fn is_consul(self) -> bool {
        matches!(self, Self::Muster | Self::Consul)
    }

    /// Returns whether several servers of this kind form a replicated cluster for keys.
    pub(crate) fn is_cluster(self) -> bool {
        matches!(self, Self::Muster | Self::Consul | Self::Etcd)
    }
}

/// A kind of server and the path of its program.
#[derive(Debug, Clone)]
pub(crate) struct Program {
    pub(crate) kind: Kind,
    pub(crate) path: PathBuf,
}

impl Program {
    /// Returns the programs that can be run. Muster is the program of this build unless a path is
    /// given. The others come from the folder `peers` or from the PATH.
    pub(crate) fn all(options: &Options) -> Vec<Self> {
        let (muster, peers) = (options.muster.as_deref(), options.peers.as_deref());
        let path = |kind: Kind| match kind {
            Kind::Muster => Some(muster.unwrap_or(Path::new(support::process::program())).into()),
            Kind::Bare => std::env::current_exe().ok(),
            Kind::Consul | Kind::Etcd => found(kind.name(), peers),
            Kind::Redis => found("redis-server", peers),
            Kind::Rnacos => below(peers?, kind.name(), DEPTH),
            Kind::Nacos => options.nacos_jar.clone(),
            Kind::Eureka => below(peers?, "eureka-server.jar", DEPTH),
            Kind::ConfigServer => below(peers?, "config-server.jar", DEPTH),
            Kind::ZooKeeper => found("java", None).and(fs::canonicalize(ZOOKEEPER_JAR).ok()),
        };
        let all = Kind::ALL.into_iter();
        all.filter_map(|kind| Some(Self { kind, path: path(kind)? })).collect()
    }

    /// Prepares an agent of Muster or Consul. Consul also gets the settings that its release needs.
    pub(crate) fn agent(&self, dir: &Path, ip: &str, mut settings: Value) -> io::Result<Muster> {
        static CONSUL: OnceLock<Option<ConsulRelease>> = OnceLock::new();
        if self.kind == Kind::Consul {
            let release = CONSUL.get_or_init(|| ConsulRelease::of(&self.path));
            release.ok_or_else(|| io::Error::other("it names no version"))?.tune(&mut settings);
        }
        Muster::with_settings(&self.path, dir, ip, settings)
    }
}

fn found(name: &str, peers: Option<&Path>) -> Option<PathBuf> {
    if let Some(found) = peers.and_then(|folder| below(folder, name, DEPTH)) {
        return Some(found);
    }
    let mut asked = Command::new(name);
    asked.arg("--version").stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
    asked.status().is_ok().then(|| name.into())
}

/// Returns whether a file is an ELF program or a jar. Unpacked packages also contain service scripts
/// with the same name as the program.
fn is_program(path: &Path) -> bool {
    const ELF: [u8; 4] = *b"\x7fELF";
    const ZIP: [u8; 4] = *b"PK\x03\x04";
    let mut magic = [0; 4];
    let read = fs::File::open(path).and_then(|mut file| file.read_exact(&mut magic));
    read.is_ok() && matches!(magic, ELF | ZIP)
}

/// Searches a folder for a program with this name.
fn below(folder: &Path, name: &str, depth: usize) -> Option<PathBuf> {
    let mut folders = Vec::new();
    for entry in fs::read_dir(folder).ok()?.flatten() {
        let Ok(meta) = entry.metadata() else { continue };
        if meta.is_dir() {
            folders.push(entry.path());
        } else if entry.file_name() == name && is_program(&entry.path()) {
            return fs::canonicalize(entry.path()).ok();
        }
    }
    let deeper = depth.checked_sub(1)?;
    folders.iter().find_map(|folder| below(folder, name, deeper))
}
