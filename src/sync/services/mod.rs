//! `sync services`: copies instances between Muster and another registry.
//!
//!     source connector -> observations -> planner -> changes -> target connector
//!                                            ^                        |
//!                                            +--- existing copies ----+
//!
//! | module | contents |
//! |---|---|
//! | `record`, `connector` | instances in a neutral form; the interface of a system |
//! | `planner` | decides the changes of one direction, without I/O |
//! | `runner` | watches both systems, and carries out the changes |
//! | `catalog`, `eureka`, `nacos` | the connectors. `catalog` serves Muster and Consul |

pub(crate) mod catalog;
pub(crate) mod connector;
pub(crate) mod eureka;
pub(crate) mod nacos;
mod planner;
pub(crate) mod record;
pub(crate) mod runner;

use cli::console::flags::{Flag, Kind, ParsedArgs, flag};
use cli::console::out;
use cli::{Command, CommandResult};

use self::catalog::CatalogConnector;
use self::connector::{ConnectOptions, Connector, ConnectorScheme};
use self::runner::{RunMode, ServiceRunner, SyncDirection};
use crate::driver::{self, SyncDriver};
use crate::pattern::NamePatterns;

/// The kinds of systems.
static SCHEMES: &[ConnectorScheme] =
    &[catalog::SCHEME, self::eureka::SCHEME, self::nacos::SCHEME, crate::kubernetes::SCHEME];

static FLAGS: &[Flag] = &[
    flag("import", Kind::List, "Services to copy to Muster. * stands for any text."),
    flag("export", Kind::List, "Services to copy to the other system."),
];

const FROM_NAMESPACE: Flag =
    flag("from-namespace", Kind::Value, "Namespace in Consul, or the id of one in Nacos.");

pub(crate) const COMMAND: Command = Command {
    name: "sync services",
    summary: "Keeps services the same in Muster and in another registry.

The address is consul://…, eureka://… or nacos://…, each with [user:password@]host:port,
and with +https after the scheme for TLS. Or it is kubernetes://[context], which uses
KUBECONFIG or the account of the pod. A direction without a pattern is off.

    muster sync services -name=old -import='*' -export='shop-*' eureka://eureka1:8761
    muster sync services -import='*' -from-token-file=consul.token consul://consul1:8500
    muster sync services -name=prod -import='*' -export='db*' kubernetes://",
    arguments: "<address>",
    flags,
    client: true,
    run,
};

fn flags() -> Vec<Flag> {
    let mut all = FLAGS.to_vec();
    for flag in SCHEMES.iter().flat_map(|scheme| scheme.flags) {
        if !all.iter().any(|known| known.name == flag.name) {
            all.push(*flag);
        }
    }
    driver::flags(&all)
}

fn scheme_of(given: &ParsedArgs, address: &str) -> Result<&'static ConnectorScheme, String> {
    let name = address.split_once("://").map_or("", |(name, _)| name.trim_end_matches("+https"));
    let Some(scheme) = SCHEMES.iter().find(|scheme| scheme.name == name) else {
        let names: Vec<String> = SCHEMES.iter().map(|it| format!("{}://", it.name)).collect();
        return Err(format!("the address must begin with one of {}", names.join(", ")));
    };
    let mut others = SCHEMES.iter().flat_map(|other| other.flags).map(|flag| flag.name);
    let is_own = |name: &str| scheme.flags.iter().any(|flag| flag.name == name);
    match others.find(|name| given.get(name).is_some() && !is_own(name)) {
        Some(flag) => Err(format!("-{flag} does not work with {name}://")),
        None => Ok(scheme),
    }
}

fn run(given: &ParsedArgs) -> CommandResult {
    let address = SyncDriver::address(given)?;
    let (scheme, driver) =
        (scheme_of(given, address)?, SyncDriver::new(given, "services", address)?);
    let [imports, exports] = ["import", "export"].map(|name| NamePatterns::new(given.list(name)));
    if imports.is_empty() && exports.is_empty() && !driver.is_cleanup {
        return Err("name services with -import or -export, such as -import='*'".into());
    }
    let other = (scheme.connect)(&ConnectOptions { given, address, muster: &driver.muster })?;
    let muster = CatalogConnector::of_sync(given, &driver)?;
    let (other, muster): (&dyn Connector, &dyn Connector) = (&*other, &muster);
    let mode = match (driver.is_dry_run, driver.is_once) {
        (true, _) => RunMode::Plan,
        (false, true) => RunMode::Once,
        (false, false) => RunMode::Follow,
    };
    driver.run(async || {
        // In Muster, the lock makes the name unique.
        let import = |source| SyncDirection::new("import", source, muster, &driver.name, mode);
        let export = |source, owner: &str| SyncDirection::new("export", source, other, owner, mode);
        if driver.is_cleanup {
            // Muster comes first, because the other system may be gone.
            carry_out(&driver, mode, vec![import(None)]).await?;
            let Some(owner) = driver.unique_name().await? else { return Ok(()) };
            return carry_out(&driver, mode, vec![export(None, &owner)]).await;
        }
        let mut directions = Vec::new();
        if !imports.is_empty() {
            directions.push(import(Some((other, imports.clone()))));
        }
        if !exports.is_empty() {
            let owner = driver.unique_name().await?;
            let owner = owner.unwrap_or_else(|| format!("{}.new", driver.name));
            directions.push(export(Some((muster, exports.clone())), &owner));
        }
        carry_out(&driver, mode, directions).await
    })
}

async fn carry_out<'a>(
    driver: &'a SyncDriver,
    mode: RunMode,
    directions: Vec<SyncDirection<'a>>,
) -> Result<(), String> {
    let runner = ServiceRunner { directions, mode, report: &driver.report, driver: Some(driver) };
    let mut planned = runner.run().await?;
    planned.sort_by(|(a, one), (b, other)| (b, &one.service).cmp(&(a, &other.service)));
    for (verb, change) in &planned {
        for (action, copies) in [("write", &change.put), ("remove", &change.remove)] {
            let service = &change.service;
            out::lines(
                copies.iter().map(|it| {
                    format!("{verb} {service}: would {action} {}:{}", it.address, it.port)
                }),
            );
        }
    }
    if mode == RunMode::Plan && planned.is_empty() {
        out::line("Nothing to change");
    }
    Ok(())
}
