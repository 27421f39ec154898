//! The node's role in the cluster: whether it runs a server, and what kind of server.

use server::BootstrapMode;

use crate::config::tree::SettingsTree;

/// The node's role in the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct NodeRole {
    /// Whether the node runs a server.
    pub(super) server: bool,
    /// How the server creates a new cluster. Always [`BootstrapMode::Wait`] if the node runs no server.
    pub(super) bootstrap: BootstrapMode,
    /// Whether the server never votes.
    pub(super) non_voter: bool,
}

impl NodeRole {
    pub(super) fn read(
        tree: &SettingsTree,
        dev: bool,
        warnings: &mut Vec<String>,
    ) -> Result<Self, String> {
        let server = tree.is_on("server");
        let mut bootstrap = bootstrap(tree, server, dev, warnings)?;
        let non_voter = non_voter(tree, server, bootstrap)?;
        if non_voter && bootstrap != BootstrapMode::Wait {
            warnings.push("bootstrap_expect has no effect on a server that never votes".to_owned());
            bootstrap = BootstrapMode::Wait;
        }
        Ok(Self { server, bootstrap, non_voter })
    }
}

/// Returns whether this server never votes. Such a server cannot bootstrap a cluster.
fn non_voter(tree: &SettingsTree, server: bool, bootstrap: BootstrapMode) -> Result<bool, String> {
    let Some(key) = ["non_voting_server", "read_replica"].into_iter().find(|key| tree.is_on(key))
    else {
        return Ok(false);
    };
    if !server {
        return Err(format!("'{key} = true' requires 'server = true'"));
    }
    if bootstrap == BootstrapMode::Alone {
        return Err(format!("'{key} = true' and 'bootstrap = true' are mutually exclusive"));
    }
    Ok(true)
}

fn bootstrap(
    tree: &SettingsTree,
    server: bool,
    dev: bool,
    warnings: &mut Vec<String>,
) -> Result<BootstrapMode, String> {
    let alone = tree.is_on("bootstrap");
    let expect = tree.int("bootstrap_expect").unwrap_or(0);
    // `bootstrap_expect = 1` means the same as `bootstrap = true`, so they do not conflict.
    if dev && expect > 1 {
        return Err("'bootstrap_expect' not allowed in dev mode".to_owned());
    }
    if expect < 0 {
        return Err(format!(
            "bootstrap_expect cannot be {expect}. Must be greater than or equal to zero"
        ));
    }
    if expect > 1 && alone {
        return Err(
            "'bootstrap_expect > 0' and 'bootstrap = true' are mutually exclusive".to_owned()
        );
    }
    if expect > 0 && !server {
        return Err("'bootstrap_expect > 0' requires 'server = true'".to_owned());
    }
    if alone && !server {
        return Err("'bootstrap = true' requires 'server = true'".to_owned());
    }
    if alone {
        if !dev {
            warnings.push("bootstrap = true: do not enable unless necessary".to_owned());
        }
        return Ok(BootstrapMode::Alone);
    }
    match u32::try_from(expect).map_err(|_| format!("bootstrap_expect {expect} is too large"))? {
        0 => Ok(BootstrapMode::Wait),
        1 => {
            warnings.push(
                "BootstrapExpect is set to 1; this is the same as Bootstrap mode.".to_owned(),
            );
            Ok(BootstrapMode::Alone)
        }
        count => {
            warn_of_count(count, warnings);
            Ok(BootstrapMode::Expect(count))
        }
    }
}

/// Warns if the expected number of servers is even, because a cluster with one server less
/// tolerates just as many failures.
fn warn_of_count(count: u32, warnings: &mut Vec<String>) {
    if count == 2 {
        warnings.push(
            "bootstrap_expect = 2: A cluster with 2 servers will provide no failure tolerance."
                .to_owned(),
        );
    } else if count.is_multiple_of(2) {
        warnings.push(
            "bootstrap_expect is even number: A cluster with an even number of servers does not \
             achieve optimum fault tolerance."
                .to_owned(),
        );
    }
}
