//! A client that sends reads and writes without waiting for the replies.

use model::Name;
use tokio_util::sync::CancellationToken;
use zookeeper_core::codec::{Request, Response};

use super::connection::{Answer, Connection, Disconnected};
use super::{COUNTED, SHARED};

/// The state of such a client, which outlives its sessions.
pub(super) struct RegisterUser {
    /// The znode that no other client writes, so that its versions show the order of the requests.
    pub(super) own: Name,
    /// The highest versions that reads of the shared znodes have returned, and then that of `own`.
    seen: [i32; SHARED.len() + 1],
    /// Whether the client sets watches. They make its agent wait for changes, which would hide old reads.
    has_watches: bool,
}

impl RegisterUser {
    pub(super) fn new(number: usize) -> Self {
        let own = format!("/own-{number}").into();
        Self { own, seen: Default::default(), has_watches: number.is_multiple_of(4) }
    }

    /// Works until `stop` is cancelled.
    pub(super) async fn run(
        &mut self,
        connection: &mut Connection<'_>,
        stop: &CancellationToken,
    ) -> Result<(), Disconnected> {
        let (client, mut uncounted) = (connection.client, None);
        let rng = &client.world.rng;
        if self.has_watches {
            let is_recursive = rng.below(2) == 0;
            connection.call(Request::AddWatch { path: COUNTED.into(), is_recursive }).await?;
        }
        // These reads also settle the writes of the last connection: none may take effect later.
        let paths = SHARED.map(Name::from).into_iter().chain([Name::clone(&self.own)]);
        let reads: Vec<_> = paths.map(|path| Request::GetData { path, watch: false }).collect();
        for (read, answer) in reads.iter().zip(connection.exchange(&reads).await?) {
            self.check_read(connection, read, &answer, &mut uncounted)?;
        }
        while !stop.is_cancelled() {
            let is_long = rng.below(60) == 0;
            connection.idle(rng.below(if is_long { 6_000 } else { 200 }), None).await?;
            let (mut requests, mut version) = (Vec::new(), self.seen[SHARED.len()]);
            for _ in 0..=rng.below(6) {
                let (own, path) =
                    (Name::clone(&self.own), Name::from(SHARED[rng.below(3) as usize]));
                let watch = self.has_watches && &*path != COUNTED && rng.below(2) == 0;
                requests.push(match rng.below(20) {
                    0..4 => {
                        version += 1;
                        Request::SetData { path: own, data: None, version: version - 1 }
                    }
                    4..8 => Request::GetData { path: own, watch: false },
                    8..12 => Request::SetData { path, data: None, version: -1 },
                    12..19 => Request::GetData { path, watch },
                    _ => Request::Sync { path },
                });
            }
            for (request, answer) in requests.iter().zip(connection.exchange(&requests).await?) {
                self.check_order(connection, request, &answer)?;
                self.check_read(connection, request, &answer, &mut uncounted)?;
            }
        }
        Ok(())
    }

    /// Requires that each request finds the client's own znode as its last write has left it.
    fn check_order(
        &mut self,
        connection: &Connection<'_>,
        request: &Request,
        answer: &Answer,
    ) -> Result<(), Disconnected> {
        let version = &mut self.seen[SHARED.len()];
        match request {
            Request::SetData { path, .. } if *path == self.own => *version += 1,
            Request::GetData { path, .. } if *path == self.own => {}
            _ => return Ok(()),
        }
        match &answer.result {
            Ok(Response::Stat(stat) | Response::Data(_, stat)) if stat.version == *version => {
                Ok(())
            }
            result => connection.fail(format!(
                "requests are out of order: {request:?} gets {result:?}, not the version {version}"
            )),
        }
    }

    /// Requires that no version goes back, and that a persistent watch has had one event for each
    /// version. `uncounted` is the number of versions before that watch was set.
    fn check_read(
        &mut self,
        connection: &Connection<'_>,
        request: &Request,
        answer: &Answer,
        uncounted: &mut Option<i32>,
    ) -> Result<(), Disconnected> {
        let Request::GetData { path, .. } = request else { return Ok(()) };
        let at = SHARED.iter().position(|shared| *shared == &**path).unwrap_or(SHARED.len());
        let version = match &answer.result {
            Ok(Response::Data(_, stat)) if stat.version >= self.seen[at] => stat.version,
            result => {
                let seen = self.seen[at];
                return connection.fail(format!(
                    "a client goes back in time: {path} had the version {seen}, and is {result:?}"
                ));
            }
        };
        self.seen[at] = version;
        let before = version - answer.counted;
        if self.has_watches && &**path == COUNTED && *uncounted.get_or_insert(before) != before {
            return connection.fail(format!(
                "an event comes too late or too early: {} for the versions from {uncounted:?} to {version}",
                answer.counted
            ));
        }
        Ok(())
    }
}
