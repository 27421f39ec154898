//! Gives Muster's agent the services, checks and maintenance modes that clients have registered with
//! the Consul agent of the same machine. Consul's files are only read, so that agent can keep running.
//!
//! | module | contents |
//! |---|---|
//! | `stored` | reads Consul's data directory |
//! | `plan` | decides what to change, without I/O |
//! | `target` | the changes, and an agent that takes them over HTTP |

mod plan;
mod stored;
mod target;

use cmdline::{CommandResult, out};
use rt::Clock;

pub use self::plan::TakeoverRecord;
pub use self::stored::StoredRegistrations;
pub use self::target::{AgentChange, AgentContents, RunningAgent, TargetAgent};

/// Prints what [`run`] would do to an agent with these contents.
pub fn rehearse(
    stored: &StoredRegistrations,
    contents: &AgentContents,
    record: Option<&TakeoverRecord>,
) -> CommandResult {
    let steps = plan::steps(stored, contents, record, Clock::system().wall().as_secs());
    out::lines(steps.iter().map(|step| format!("take over {}", step.what)));
    finish(steps.len(), &stored.failures)
}

/// Changes the agent, and notes in the record what it has accepted. Without a record, all that the agent
/// has already stays as it is.
pub fn run(
    stored: &StoredRegistrations,
    agent: &mut dyn TargetAgent,
    mut record: Option<&mut TakeoverRecord>,
) -> CommandResult {
    let now = Clock::system().wall().as_secs();
    let steps = plan::steps(stored, &agent.contents()?, record.as_deref(), now);

    let mut failures = stored.failures.clone();
    for step in &steps {
        let token = step.token.as_deref();
        match step.changes.iter().try_for_each(|change| agent.apply(change, token)) {
            Ok(()) => {
                out::line(format!("Took over {}", step.what));
                record.iter_mut().for_each(|record| record.note(step));
            }
            Err(why) => failures.push(format!("{}: {why}", step.what)),
        }
    }
    finish(steps.len(), &failures)
}

fn finish(steps: usize, failures: &[String]) -> CommandResult {
    if steps == 0 {
        out::line("Nothing to take over");
    }
    out::errors(failures.iter().map(|failure| format!("cannot copy {failure}")));
    match failures.len() {
        0 => Ok(()),
        errors => Err(format!("the agent is incomplete; errors above: {errors}").into()),
    }
}
