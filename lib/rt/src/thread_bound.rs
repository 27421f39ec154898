//! Lets a simulation, which has only one thread, run a future that is not [`Send`] as a task (feature
//! `sim`).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::pin::Pin;
use std::task::{Context, Poll};

use futures_util::future::LocalBoxFuture;

thread_local! {
    static FUTURES: RefCell<BTreeMap<u64, LocalBoxFuture<'static, ()>>> = RefCell::default();
    static LAST_KEY: Cell<u64> = const { Cell::new(0) };
}

/// Stands for a future that stays with the thread that has created it. It must be polled there.
#[derive(Debug)]
pub struct ThreadBoundFuture(u64);

impl ThreadBoundFuture {
    /// Binds a future to this thread.
    pub fn new(future: impl Future<Output = ()> + 'static) -> Self {
        LAST_KEY.set(LAST_KEY.get() + 1);
        FUTURES.with_borrow_mut(|futures| futures.insert(LAST_KEY.get(), Box::pin(future)));
        Self(LAST_KEY.get())
    }

    fn take(&self) -> Option<LocalBoxFuture<'static, ()>> {
        FUTURES.with_borrow_mut(|futures| futures.remove(&self.0))
    }
}

impl Future for ThreadBoundFuture {
    type Output = ();

    fn poll(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        let mut future = self.take().expect("it is unfinished, and a simulation has one thread");
        let result = future.as_mut().poll(context);
        if result.is_pending() {
            FUTURES.with_borrow_mut(|futures| futures.insert(self.0, future));
        }
        result
    }
}

impl Drop for ThreadBoundFuture {
    fn drop(&mut self) {
        drop(self.take());
    }
}
