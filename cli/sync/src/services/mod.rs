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

use cmdline::flags::{Flag, Kind, ParsedArgs, flag};
use cmdline::{Command, CommandResult, out};

use self::catalog::CatalogConnector;
use self::connector::{ConnectOptions, Connector, ConnectorScheme, InstanceSource};
use self::planner::CopyScope;
use self::runner::{RunMode, ServiceRunner, SyncDirection};
use crate::driver::{self, SyncDescription, SyncDriver};
use crate::pattern::NamePatterns;

/// The kinds of systems.
static SCHEMES: &[ConnectorScheme] =
    &[catalog::SCHEME, self::eureka::SCHEME, self::nacos::SCHEME, crate::kubernetes::SCHEME];

static FLAGS: &[Flag] = &[
    flag("import", Kind::List, "Services to copy to Muster. * stands for any text."),
    flag("export", Kind::List, "Services to copy to the other system."),
    flag(
        "cleanup-id",
        Kind::Value,
        "Remove only the exports that have the name of this sync and this other id, and end. The status names such ids.",
    ),
];

/// The flags that select the instances to copy.
const SELECTORS: [&str; 5] =
    ["import", "export", "from-namespace", "from-datacenter", "kube-namespace"];

const FROM_NAMESPACE: Flag =
    flag("from-namespace", Kind::Value, "Namespace in Consul, or the id of one in Nacos.");

pub(crate) const COMMAND: Command = Command {
    name: "sync services",
    summary: "Keeps services the same in Muster and in another registry.

The address is consul://…, eureka://… or nacos://…, each with [user:password@]host:port,
and with +https after the scheme for TLS. Or it is kubernetes://[context], which uses
KUBECONFIG or the account of the pod. A direction without a pattern is off.
If consul://… names the agent of -http-addr, it gets the token of the command.

    muster sync services -name=old -import='*' -export='shop-*' eureka://eureka1:8761
    muster sync services -import='*' -from-token-file=consul.token consul://consul1:8500
    muster sync services -name=prod -import='*' -export='db*' kubernetes://",
    arguments: "<address>",
    flags,
    client: true,
    run: |given| client::run(run(given)),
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

async fn run(given: &ParsedArgs) -> CommandResult {
    let address = SyncDriver::address(given)?;
    let scheme = scheme_of(given, address)?;
    let description = SyncDescription { kind: "services", address, selectors: &SELECTORS };
    let driver = SyncDriver::new(given, description).await?;
    let [imports, exports] = ["import", "export"].map(|name| NamePatterns::new(given.list(name)));
    if imports.is_empty() && exports.is_empty() && !removes_copies(given) {
        return Err("name services with -import or -export, such as -import='*'".into());
    }
    let other = (scheme.connect)(ConnectOptions { given, address, muster: &driver.muster }).await?;
    let muster = CatalogConnector::of_sync(&driver);
    let mode = match (driver.is_dry_run, driver.is_once) {
        (true, _) => RunMode::Plan,
        (false, true) => RunMode::Once,
        (false, false) => RunMode::Follow,
    };
    let sync =
        ServiceSync { driver: &driver, muster: &muster, other: &*other, imports, exports, mode };
    if let Some(id) = given.get("cleanup-id") {
        return Ok(sync.remove_exports_of(id).await?);
    }

    let work = async || {
        if let Some(source_id) = other.source_id() {
            driver.claim_name(&source_id).await?;
        }
        if driver.is_cleanup { sync.clean_up().await } else { sync.copy().await }
    };
    driver.run(work).await
}

/// Whether the flags ask for the removal of copies instead of a sync.
pub(crate) fn removes_copies(given: &ParsedArgs) -> bool {
    given.is("cleanup") || given.get("cleanup-id").is_some()
}

/// Both systems, and what is copied between them.
struct ServiceSync<'a> {
    driver: &'a SyncDriver,
    muster: &'a dyn Connector,
    other: &'a dyn Connector,
    imports: NamePatterns,
    exports: NamePatterns,
    mode: RunMode,
}

impl<'a> ServiceSync<'a> {
    async fn copy(&self) -> Result<(), String> {
        let mut directions = Vec::new();
        if !self.imports.is_empty() {
            directions.push(self.import());
        }
        if !self.exports.is_empty() {
            directions.push(self.export().await?);
        }
        carry_out(self.driver, self.mode, directions).await
    }

    async fn clean_up(&self) -> Result<(), String> {
        // Muster comes first, because the other system may be gone.
        carry_out(self.driver, self.mode, vec![self.import()]).await?;
        match carry_out(self.driver, self.mode, vec![self.export().await?]).await {
            Err(why) if !self.driver.has_exported().await? => {
                out::error(format!("warning: cannot look for exports: {why}"));
                Ok(())
            }
            result => result,
        }
    }

    /// Takes no lock, because a process that runs this sync leaves these exports alone.
    async fn remove_exports_of(&self, id: &str) -> Result<(), String> {
        let owner = format!("{}.{id}", self.driver.name);
        if id.len() != 8 || !id.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(
                "-cleanup-id must have eight hexadecimal digits, as the status shows them".into()
            );
        }
        if owner == self.driver.unique_name().await? {
            return Err(format!("{id} is the current id of this sync; use -cleanup"));
        }
        let direction = SyncDirection::new("export", None, self.other, &owner, self.mode);
        carry_out(self.driver, self.mode, vec![direction]).await?;
        self.driver.report.verdict()
    }

    /// In Muster, the lock makes the name unique.
    fn import(&self) -> SyncDirection<'a> {
        self.direction("import", (self.other, &self.imports), self.muster, &self.driver.name)
    }

    async fn export(&self) -> Result<SyncDirection<'a>, String> {
        let owner = self.driver.unique_name().await?;
        Ok(self.direction("export", (self.muster, &self.exports), self.other, &owner))
    }

    fn direction(
        &self,
        verb: &'static str,
        (source, patterns): (&'a dyn InstanceSource, &NamePatterns),
        target: &'a dyn Connector,
        owner: &str,
    ) -> SyncDirection<'a> {
        let selects_nothing = self.imports.is_empty() && self.exports.is_empty();
        let scope = match self.driver.is_named || selects_nothing {
            true => CopyScope::whole(source),
            false => CopyScope::limited(
                source,
                patterns.renamed(|it| target.service_name(it).to_string()),
            ),
        };
        let originals = (!self.driver.is_cleanup).then(|| (source, patterns.clone()));
        SyncDirection::new(verb, originals, target, owner, self.mode).within(scope)
    }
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
