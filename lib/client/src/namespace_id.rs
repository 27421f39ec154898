//! Lets users name a namespace by the id that it has in Nacos, such as `PROD` or `dev_1`.

use std::time::Duration;

use model::namespace::{check_name, nacos};

use super::ApiClient;

/// Longest wait for the list of namespaces.
const LIST_TIME_MAX: Duration = Duration::from_secs(10);

impl ApiClient {
    /// Returns the name of the namespace that a user means. A valid name stands for itself.
    ///
    /// Names are not case-sensitive, but ids are. So `PROD` can mean two namespaces, and those that
    /// exist decide. If both do, this fails.
    pub async fn namespace_for(&self, given: &str) -> Result<String, String> {
        let of_id = nacos::namespace_name(given).filter(|name| **name != *given);
        let Some(of_id) = of_id else { return Ok(given.to_owned()) };
        let lower = given.to_ascii_lowercase();
        if check_name(&lower).is_err() {
            return Ok(of_id.to_string());
        }
        // Without the list, the request that follows reports what is wrong.
        let read = self.namespaces().query(&[("stale", "")]).within(LIST_TIME_MAX);
        let all = read.value().await.unwrap_or_default();
        let exists = |name: &str| all.iter().any(|namespace| namespace.name == name);
        match (exists(&lower), exists(&of_id)) {
            (true, true) => Err(format!(
                "{given} can mean two namespaces: write {lower}, or {of_id} for the one with the id \
                 {given} in Nacos"
            )),
            (false, true) => Ok(of_id.to_string()),
            (_, false) => Ok(lower),
        }
    }
}
