//! Runs work on a separate thread, because the work may hang.

use std::future::Future;
use std::io;

use tokio::sync::oneshot;

/// Runs blocking work on a new thread that starts immediately, and returns the result. The work
/// continues if the returned future is dropped.
///
/// Use this function for calls that can hang for a long time, such as a name lookup while no DNS
/// server answers. On the runtime's shared threads for blocking work, such calls would delay all
/// file operations.
///
/// The caller must limit how many calls run at once.
pub fn on_thread<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
) -> impl Future<Output = io::Result<T>> + Send + 'static {
    let (done, result) = oneshot::channel();
    let started = std::thread::Builder::new().name(name.to_owned()).spawn(move || {
        // Ignore the error. Sending only fails if the future was dropped, so nobody needs the
        // result.
        let _ = done.send(work());
    });
    async move {
        started?;
        result.await.map_err(|_| io::Error::other("the thread for this work panicked"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_result_comes_back_and_a_panic_is_an_error() {
        assert_eq!(on_thread("sum", || 1 + 1).await.expect("done"), 2);
        let broken = on_thread("broken", || std::panic::resume_unwind(Box::new("as planned")));
        let broken: io::Result<()> = broken.await;
        assert!(broken.is_err());
    }
}
