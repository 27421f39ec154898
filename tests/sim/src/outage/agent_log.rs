//! Writes the logs of the simulated agents into the trace.

use std::fmt::{self, Write as _};
use std::sync::Arc;

use rt::host::SimHost;
use tracing::field::Field;
use tracing::subscriber::DefaultGuard;
use tracing::{Event, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::{Context, SubscriberExt as _};

use crate::trace::Trace;

struct AgentLog {
    trace: Arc<Trace>,
    /// The folder of the run, which is left out because each run has another one.
    root: String,
}

/// Sends the log of this thread to the trace until the result is dropped. `filter` is a list such as
/// `info,cluster=debug`.
pub(super) fn capture(
    filter: &str,
    trace: &Arc<Trace>,
    root: String,
) -> Result<DefaultGuard, String> {
    let filter: Targets = filter.parse().map_err(|error| format!("{filter}: {error}"))?;
    let log = AgentLog { trace: Arc::clone(trace), root };
    Ok(tracing::subscriber::set_default(tracing_subscriber::registry().with(filter).with(log)))
}

impl<S: Subscriber> Layer<S> for AgentLog {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let Some(host) = SimHost::current() else { return };
        let Some(machine) = host.machine() else { return };
        let mut line = String::new();
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            let _ = match field.name() {
                "message" => write!(line, " {value:?}"),
                name => write!(line, " {name}={value:?}"),
            };
        });
        let (level, target) = (event.metadata().level(), event.metadata().target());
        let line = line.replace(&self.root, "");
        self.trace.note(format_args!("[{:?}] {level} {target}:{line}", machine.network));
    }
}
