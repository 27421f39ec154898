//! Simulates work that a server runs on its own threads.
//!
//! The work runs on a real thread. The simulation waits until the work reaches its next operation
//! on a simulated file. That operation takes virtual time, in which the rest of the simulation
//! continues. If the simulated server crashes meanwhile, all further operations fail.

use std::cell::RefCell;
use std::io;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;
use std::time::Duration;

use crate::planted::with_same_bug;

thread_local! {
    static STEP_GATE: RefCell<Option<StepGate>> = const { RefCell::new(None) };
}

/// The thread's side of its connection to the simulation. The thread requests virtual time through
/// this connection.
struct StepGate {
    asks: SyncSender<Duration>,
    granted: Receiver<()>,
}

/// Waits for `takes` of virtual time, the duration of an operation on a simulated file. Does not
/// wait if the caller runs outside of `stepped`, for example while a server starts.
///
/// # Errors
/// The simulated server has crashed.
pub fn step(takes: Duration) -> io::Result<()> {
    STEP_GATE.with_borrow(|gate| {
        let Some(gate) = gate else { return Ok(()) };
        gate.asks
            .send(takes)
            .ok()
            .and_then(|()| gate.granted.recv().ok())
            .ok_or_else(|| io::Error::other("the disk is gone"))
    })
}

/// The simulation's side of its connection to the thread.
struct SteppedThread<T> {
    grant: Option<SyncSender<()>>,
    thread: Option<JoinHandle<T>>,
}

impl<T> SteppedThread<T> {
    fn join(&mut self) -> Option<std::thread::Result<T>> {
        self.grant = None;
        self.thread.take().map(JoinHandle::join)
    }
}

impl<T> Drop for SteppedThread<T> {
    fn drop(&mut self) {
        // Wait until the thread has ended, so that it never runs at the same time as the
        // simulation.
        let _ = self.join();
    }
}

/// Runs work on a thread, one step at a time.
pub(crate) async fn stepped<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> T {
    let (asks, asked) = sync_channel(1);
    let (grant, granted) = sync_channel(1);
    let work = with_same_bug(work);
    let name = std::thread::current().name().unwrap_or_default().to_owned();
    let thread = std::thread::Builder::new().name(name).spawn(move || {
        STEP_GATE.set(Some(StepGate { asks, granted }));
        let result = work();
        STEP_GATE.set(None);
        result
    });
    let thread = thread.expect("a thread");
    let mut stepped = SteppedThread { grant: Some(grant), thread: Some(thread) };
    // `recv` blocks the simulation until the thread requests time or ends. So the thread and the
    // simulation never run at the same time.
    while let Ok(takes) = asked.recv() {
        tokio::time::sleep(takes).await;
        if let Some(grant) = &stepped.grant {
            let _ = grant.send(());
        }
    }
    match stepped.join() {
        Some(Ok(result)) => result,
        Some(Err(panic)) => {
            let text = panic.downcast_ref::<String>().cloned();
            let text = text.or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
            panic!("{}", text.unwrap_or_default());
        }
        None => unreachable!("it is joined once"),
    }
}
