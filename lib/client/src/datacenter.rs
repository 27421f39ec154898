//! The datacenter that requests name, and whether it answers.

use std::time::Duration;

use tokio::time::timeout;

use super::{ApiClient, ApiError, ApiResult};

/// Longest wait for a sign of life. An agent looks for a leader for 7 s.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(10);

/// Returns whether a value of `-datacenter` stands for all datacenters.
pub fn means_all_datacenters(name: &str) -> bool {
    name.eq_ignore_ascii_case("all")
}

impl ApiClient {
    /// Returns the datacenter that the requests name.
    pub fn named_datacenter(&self) -> Option<&str> {
        let (_, name) = self.query.iter().find(|(parameter, _)| parameter == "dc")?;
        (!name.is_empty()).then_some(name.as_str())
    }

    /// Sends the following requests to the datacenter with this name.
    pub fn enter_datacenter(&mut self, name: &str) {
        self.query.retain(|(parameter, _)| parameter != "dc");
        self.query.push(("dc".to_owned(), name.to_owned()));
    }

    /// Sends the following requests without the values of `-datacenter` and `-stale`.
    pub fn leave_datacenter(&mut self) {
        self.query.retain(|(parameter, _)| parameter != "dc" && parameter != "stale");
    }

    /// Fails unless the leader of the datacenter answers now, or with `-stale` any of its servers.
    ///
    /// Other reads do not show this, because an agent can answer them with last known data. A stream
    /// of another datacenter also keeps its heartbeats. This read needs no permission.
    pub async fn require_live_datacenter(&self) -> ApiResult<()> {
        let mode = (!self.is_stale()).then_some(("consistent", ""));
        let read = self.instances("consul").query(mode.as_slice());
        let Ok(outcome) = timeout(ANSWER_TIME_MAX, read).await else {
            let seconds = ANSWER_TIME_MAX.as_secs();
            return Err(ApiError::Unavailable(format!("no answer within {seconds} s")));
        };

        match outcome?.response.header("X-Muster-Source") {
            Some(_) => Err(ApiError::Unavailable("no server can be reached".to_owned())),
            None => Ok(()),
        }
    }

    /// Fails if `name` stands for all datacenters, unless one of them has this name.
    pub async fn refuse_all_datacenters(&self, name: &str) -> Result<(), String> {
        if !means_all_datacenters(name) {
            return Ok(());
        }

        // Without the list, the request that follows reports what is wrong.
        let read = self.datacenters().within(ANSWER_TIME_MAX);
        let Ok(known) = read.value().await else { return Ok(()) };
        if known.iter().any(|known| known.eq_ignore_ascii_case(name)) {
            return Ok(());
        }
        Err(format!(
            "this command needs one datacenter, such as {}; -datacenter=all works only with appconfig \
             list, appconfig subscribers, catalog instances, doctor SERVICE and maint -list",
            known.first().map_or("dc1", String::as_str)
        ))
    }
}
