//! Asks a cloud with HashiCorp's program `discover`. It is built from the library that Consul uses,
//! so it takes the same parameters.

use std::env::consts::EXE_SUFFIX;
use std::net::SocketAddr;
use std::process::Stdio;

use super::{parameters, program};

const PROGRAM: &str = "discover";

/// The providers for which the program is run, separated by spaces.
const PROVIDERS: &str = "aliyun aws azure digitalocean gce linode mdns os packet scaleway softlayer \
    tencentcloud triton vsphere";

pub(super) fn has_provider(name: &str) -> bool {
    PROVIDERS.split(' ').any(|listed| listed == name)
}

/// Returns whether a folder of the `PATH` has the program.
#[expect(clippy::disallowed_methods, reason = "the system searches this variable for the program")]
pub(super) fn is_installed() -> bool {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let file = format!("{PROGRAM}{EXE_SUFFIX}");
    std::env::split_paths(&folders).any(|folder| folder.join(&file).is_file())
}

/// Runs the program with the parameters of this entry, and returns the addresses that it prints.
/// Its other output could repeat a secret of the entry, so it is neither shown nor resolved.
pub(super) async fn lookup(entry: &str, default_port: u16) -> Result<Vec<SocketAddr>, String> {
    let argv = [PROGRAM, "-q", "addrs"].into_iter().chain(parameters::words(entry));
    let argv: Vec<String> = argv.map(str::to_owned).collect();
    let fail = |why: &str| {
        let provider = parameters::provider(entry);
        format!("{why}; to see the cause, run `{PROGRAM} addrs provider={provider} \u{2026}`")
    };

    let printed = program::words(&argv, Stdio::null()).await.map_err(|why| fail(&why))?;
    let address = |word: &String| {
        let bare = word.parse().map(|ip| SocketAddr::new(ip, default_port));
        bare.or_else(|_| word.parse()).ok()
    };
    let found: Vec<_> = printed.iter().filter_map(address).collect();
    if found.is_empty() { Err(fail("discover has printed no IP address")) } else { Ok(found) }
}
