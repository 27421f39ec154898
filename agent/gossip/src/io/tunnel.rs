//! Opens a connection to another member's gossip port, which that member continues to a server.
//! Gossip only checks who asks, and then hands the socket over.

use std::io;
use std::net::SocketAddr;

use model::NodeId;
use rt::net::TcpStream;

use crate::context::CoreContext;
use crate::io::channel::{HandshakeParams, PeerStream};
use crate::io::messages::{StreamHeader, header, read_header};
use crate::wire::exchange::frame;

/// A member's request to be connected with a server.
#[derive(Debug)]
pub struct TunnelRequest {
    /// The connection from the member, in non-blocking mode.
    pub socket: rt::net::DetachedStream,
    /// The address that the member has named. The receiver must check that it is a server's.
    pub server: SocketAddr,
    /// Whether the member is a server itself.
    pub is_from_server: bool,
}

/// Everything that is needed to open a tunnel outside of the gossip thread.
#[derive(Debug)]
pub(crate) struct TunnelPlan {
    member: SocketAddr,
    header: Vec<u8>,
    params: HandshakeParams,
}

impl TunnelRequest {
    /// Returns `None` unless the first frame is that of a member.
    pub(crate) fn accept(ctx: &CoreContext, stream: PeerStream, first: &[u8]) -> Option<Self> {
        let (server, is_from_server) = admit(ctx, first)?;
        Some(Self { socket: stream.into_socket().into_std().ok()?, server, is_from_server })
    }
}

impl TunnelPlan {
    /// Returns `None` if `via` is no other member.
    pub(crate) fn new(ctx: &CoreContext, via: NodeId, params: HandshakeParams) -> Option<Self> {
        let via = ctx.table.other(&via)?.id();
        Some(Self { member: via.addr, header: header(ctx, frame::TUNNEL, &via), params })
    }

    pub(crate) async fn open(mut self, server: SocketAddr) -> io::Result<TcpStream> {
        let mut stream = PeerStream::connect(self.member, &self.params).await?;
        self.header.extend_from_slice(server.to_string().as_bytes());
        stream.write_frame(&self.header).await?;
        Ok(stream.into_socket())
    }
}

/// Returns the address that a first frame names, and whether its sender is a server. `None` if it is refused.
fn admit(ctx: &CoreContext, first: &[u8]) -> Option<(SocketAddr, bool)> {
    let StreamHeader { from, is_for_this_run, rest } =
        read_header(ctx, frame::TUNNEL, first).ok()?;
    let server = str::from_utf8(rest).ok()?.parse().ok()?;
    // A member whose tags have not arrived yet may be one.
    let is_from_server =
        ctx.table.other(&from)?.tags().get("role").is_none_or(|role| role == "consul");
    // A client agent whose gossip is blocked does not learn of restarts, and any member can carry its
    // requests. A server must know who gets Raft's log.
    if is_from_server && !is_for_this_run {
        return None;
    }
    Some((server, is_from_server))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::sim::Sim;

    #[test]
    fn only_a_client_agent_may_address_its_tunnel_to_an_earlier_run() {
        for (role, is_server) in [("node", false), ("consul", true)] {
            let mut sim = Sim::joined(1, 2);
            sim.set_tags(1, [("role".into(), role.into())].into());
            sim.run(Duration::from_secs(5));
            let current = sim.with(0, |core, _| core.context.own());
            let mut earlier = current;
            earlier.generation -= 1;
            for (run, is_admitted) in [(current, true), (earlier, !is_server)] {
                let mut first = sim.with(1, |core, _| header(&core.context, frame::TUNNEL, &run));
                first.extend_from_slice(b"10.0.0.9:8300");
                let admitted = sim.with(0, |core, _| admit(&core.context, &first));
                assert_eq!(admitted.map(|it| it.1), is_admitted.then_some(is_server), "{role}");
            }
        }
    }
}
