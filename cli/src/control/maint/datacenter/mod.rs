//! `maint -whole-datacenter`: begins and ends the drain of a datacenter.
//!
//! | module | contents |
//! |---|---|
//! | `survey` | reads the rules, the queries, and the numbers of instances in all datacenters |
//! | `forecast` | decides whether the callers of each will leave (no I/O) |
//! | `report` | prints that, and names the callers that stay |

mod forecast;
mod report;
mod survey;

use client::BlockingClient;
use cmdline::flags::ParsedArgs;
use cmdline::{CommandResult, input, out};
use reqwest::Method;

use self::survey::DrainSurvey;
use super::catalog;
use super::request::MaintenanceChange;
use crate::failover::{DRAIN_PATH, DatacenterState, KnownDatacenters};

impl MaintenanceChange<'_> {
    pub(super) fn of_datacenter(&self, given: &ParsedArgs) -> CommandResult {
        let agent = BlockingClient::new(given)?;
        let datacenters = KnownDatacenters::read(&agent)?;
        let home = &datacenters.home;

        let state = agent.run(DatacenterState::read(&agent, &catalog::current_query(&agent)))?;
        if state == DatacenterState::OldRelease {
            let text = format!(
                "nothing was changed: -whole-datacenter needs 0.7.0 or later on this agent and on \
                 the servers of {home}"
            );
            return Err(text.into());
        }

        if !self.enable {
            agent.ok(Method::DELETE, DRAIN_PATH, &[], None)?;
            out::line(format!("Datacenter maintenance is now disabled for {home}"));
            return Ok(());
        }

        report::print(&DrainSurvey::read(&agent, &datacenters)?, &datacenters);
        if given.is("dry-run") {
            out::line("This was a dry run, and nothing was changed.");
            return Ok(());
        }
        if !given.is("yes") && input::user_declines(&format!("Drain the datacenter {home}?")) {
            return Err("nothing was changed".into());
        }

        agent.put(DRAIN_PATH, &[("reason", self.reason)], None)?;
        out::line(format!("Datacenter maintenance is now enabled for {home}"));
        Ok(())
    }
}
