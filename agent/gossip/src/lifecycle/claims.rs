//! Decides which nodes may join the pool: only nodes of the same cluster, and only if no other live
//! node has the same name or id.

use std::time::Duration;

use crate::context::CoreContext;
use crate::lifecycle::MemberLifecycle;
use crate::lifecycle::holders::HolderQuestions;
use crate::members::entry::MemberEntry;
use crate::problems;
use crate::wire::dropped;
use crate::wire::exchange::{Hello, HelloError, HelloRefusal, RefusalKind, frame};
use crate::wire::identity::Id;

/// Smallest difference of two generations that shows which process has started later. A generation is
/// the time of a start in milliseconds, but a new identity raises it a little above any other.
const STARTS_APART: u64 = 1_000;
/// Minimum time between two attempts to take this node's id back from another process that uses the
/// same id. Each attempt logs an error.
const CONTEST_EVERY: Duration = Duration::from_secs(60);

/// Remembers conflicts in which a node wants a name or id that a live node already has.
#[derive(Debug, Default)]
pub(crate) struct NameConflicts {
    pub(crate) holders: HolderQuestions,
    /// When this node last took its id back from another process.
    contested: Option<Duration>,
}

impl MemberLifecycle {
    /// Checks the hello of a node that contacts us. On error, returns the encoded refusal, which
    /// the caller must send to that node.
    pub(crate) fn on_hello(&mut self, ctx: &mut CoreContext, bytes: &[u8]) -> Result<(), Vec<u8>> {
        let hello = Hello::decode(frame::HELLO, bytes).map_err(|error| {
            let text = match error {
                HelloError::Version(found) => {
                    format!("gossip version {found} is not supported")
                }
                HelloError::Malformed(_) => "the first gossip message is malformed".to_owned(),
            };
            dropped("hello");
            HelloRefusal::new(RefusalKind::Version, text).encode()
        })?;
        let checked = self.check_hello(ctx, &hello);
        if ctx.config.is_server() {
            note_duplicate(&hello, checked.as_ref().err());
        }
        checked.map_err(|refusal| {
            // The members of another cluster may look for the last owner of this address for days.
            if !matches!(refusal.kind, RefusalKind::Yourself | RefusalKind::OtherNode) {
                metrics::counter!("memberlist.tcp.refused").increment(1);
                tracing::warn!(name = %hello.name, address = %hello.id.addr,
                    reason = %refusal.text, "refused a node that wanted to join");
            }
            refusal.encode()
        })
    }

    /// Checks whether this node may exchange member tables with the sender of the hello.
    pub(crate) fn check_hello(
        &mut self,
        ctx: &mut CoreContext,
        hello: &Hello,
    ) -> Result<(), HelloRefusal> {
        let refuse = |kind, text: String| Err(HelloRefusal::new(kind, text));
        if hello.id.same_run(&ctx.own()) {
            return refuse(RefusalKind::Yourself, String::new());
        }
        if hello.expected.is_some_and(|node| node != ctx.config.node_id) {
            return refuse(RefusalKind::OtherNode, ctx.config.node_id.to_string());
        }
        if hello.label != ctx.config.label {
            return refuse(
                RefusalKind::Label,
                "the two nodes have different cluster labels".to_owned(),
            );
        }
        if hello.datacenter != ctx.config.scope() {
            let text = ctx.config.pool.wrong_scope(&hello.name, &hello.datacenter);
            return refuse(RefusalKind::Datacenter, text);
        }
        if !ctx.config.security.allows(hello.id.addr.ip()) {
            let text = format!("members at {} are not allowed here", hello.id.addr.ip());
            return refuse(RefusalKind::Network, text);
        }
        if ctx.leaving {
            return refuse(RefusalKind::Busy, "the contacted node is leaving".to_owned());
        }
        if ctx.table.get(&hello.id.node).is_none() && ctx.table.is_full() {
            return refuse(RefusalKind::Busy, "the pool has too many members".to_owned());
        }
        self.check_id(ctx, hello)?;
        self.check_name(ctx, hello)
    }

    /// Refuses a joining node if a live node at another address has the same id. If the live node
    /// has announced its restart or turns out to be gone, the joining node is accepted: it may be
    /// the same node at a new address.
    fn check_id(&mut self, ctx: &mut CoreContext, hello: &Hello) -> Result<(), HelloRefusal> {
        let node = hello.id.node;
        let Some(holder) = ctx.table.get(&node).filter(|holder| holder.is_live()) else {
            return Ok(());
        };
        let is_expected = holder.member().is_restarting() && *holder.member().name == *hello.name;
        // If the joining node has the same address as the live node, it is the same node after a
        // restart, because only one process can use an address.
        let same = node != ctx.config.node_id && (holder.id().addr == hello.id.addr || is_expected);
        if same || self.claims.holders.is_gone(ctx, &node) {
            return Ok(());
        }
        let name = holder.name().map_or("?", |name| name);
        // Up to the colon, this is Consul's error text.
        let text = format!(
            "Member '{name}' has conflicting node ID '{node}' with this agent's ID: {}",
            describe_claims(holder.id(), hello.id)
        );
        self.claims.holders.ask(ctx, &node);
        Err(HelloRefusal::new(RefusalKind::ConflictingId, text))
    }

    fn check_name(&mut self, ctx: &mut CoreContext, hello: &Hello) -> Result<(), HelloRefusal> {
        let holder = ctx.table.by_name(&hello.name).filter(|holder| holder.is_live());
        let Some(holder) = holder.map(MemberEntry::id) else {
            return Ok(());
        };
        if holder.node == hello.id.node {
            return Ok(());
        }
        // The node that has the name may have failed, although no member has noticed it yet. Check
        // it now, so that the next attempt to join succeeds.
        self.claims.holders.ask(ctx, &holder.node);
        // If the joining node has the same address as the node that has the name, it is the same
        // machine with a new data directory, because only one process can use an address.
        if holder.addr == hello.id.addr && holder.node != ctx.config.node_id {
            return Ok(());
        }
        let text = format!(
            "node name '{}' is taken by the live node {} at {}",
            hello.name, holder.node, holder.addr
        );
        Err(HelloRefusal::new(RefusalKind::NameTaken, text))
    }

    /// Handles an update about a run of this node that is later than the current run.
    pub(crate) fn superseded(&mut self, ctx: &mut CoreContext, by: Id) {
        let own = ctx.own();
        if by.addr != own.addr {
            // Another member has seen a later run of this node, for one of two reasons. Either this
            // node has moved and its clock was set back, or another process runs with a copy of its
            // data directory. Two such processes take the id from each other in turn. Without a
            // pause, that would disturb the whole cluster.
            if self.claims.contested.is_some_and(|at| ctx.now < at + CONTEST_EVERY) {
                return;
            }
            self.claims.contested = Some(ctx.now);
            tracing::error!(
                id = %own.node, other_address = %by.addr,
                "this node's id is used at another address too; if a process runs there, stop one \
                 of the two and remove `node-id` from its data directory"
            );
        }
        self.renew(ctx, by.generation);
    }
}

/// Describes two processes with the same id. Nothing shows which of them is the original.
fn describe_claims(holder: Id, joining: Id) -> String {
    let both = format!("two processes claim it, at {} and at {}", holder.addr, joining.addr);
    if holder.generation.abs_diff(joining.generation) < STARTS_APART {
        return both;
    }

    let later = if holder.generation > joining.generation { holder } else { joining };
    format!("{both}; the one at {} has started later, by their clocks", later.addr)
}

/// Lists a refusal for a name or an id as a problem, because the refused node cannot report it. Only
/// servers do so: a copy contacts all members that its original knew.
fn note_duplicate(hello: &Hello, refusal: Option<&HelloRefusal>) {
    let address = hello.id.addr;
    match refusal {
        Some(HelloRefusal {
            kind: RefusalKind::ConflictingId | RefusalKind::NameTaken,
            text,
            ..
        }) => {
            problems::DUPLICATE_MEMBER.fail(address, text);
        }
        Some(_) => {}
        None => _ = problems::DUPLICATE_MEMBER.succeed(address),
    }
}

/// Logs conflicts in which several live members have the same name. Only the one that started last
/// is published, so only this log and `Core::inspect` show the others.
pub(super) fn report_rivals(ctx: &CoreContext) {
    for (holder, rival) in ctx.table.rivals() {
        let (holder, rival, name) = (holder.id(), rival.id(), holder.name());
        let name = name.map_or("", |name| name);
        if rival.node == ctx.config.node_id {
            tracing::error!(name, other_address = %holder.addr,
                "another live node took over this node's name, so this node is missing from the \
                 member list; restart one of the two with another name (-node)");
        } else {
            tracing::warn!(name, listed = %holder.addr, not_listed = %rival.addr,
                "two live nodes have the same name; only the one that started last is listed. \
                 Restart one of them with another name (-node)");
        }
    }
}
