//! `services register -lease`: keeps a service registered in the catalog while this command runs.
//! This is for machines without an agent.

use std::time::Duration;

use agent::definition::ServiceDefinition;
use client::{BlockingClient, parse};
use cmdline::escape::quoted;
use cmdline::flags::ParsedArgs;
use cmdline::signals::Signals;
use cmdline::{CommandResult, out};
use model::api::catalog;
use model::api::json::Json;
use model::text::duration::GoDuration;
use reqwest::{Method, StatusCode};
use serde::Deserialize;
use tokio::time::sleep;

use crate::config;

/// Number of renewals per TTL. It is above 1, so that a lost renewal does not end the lease.
const RENEWALS_PER_TTL: u32 = 3;
/// Pause before a failed request is repeated.
const AGAIN: Duration = Duration::from_secs(1);
/// Time limit of a request. While there is no leader, servers may hold a request for 7 s.
const REQUEST_MAX: Duration = Duration::from_secs(12);

#[derive(Deserialize)]
struct Lease {
    #[serde(rename = "ID")]
    id: String,
    #[serde(rename = "TTL")]
    ttl: String,
}

/// A service to keep registered.
#[derive(Debug)]
struct LeasedService<'a> {
    name: String,
    ttl: &'a str,
    /// Body of the registration.
    body: Vec<u8>,
}

/// Registers the service, and keeps it registered until the command is stopped.
pub(crate) fn run(given: &ParsedArgs, ttl: &str, services: &[ServiceDefinition]) -> CommandResult {
    let service = LeasedService::new(given, ttl, services)?;
    let agent = BlockingClient::new(given)?;
    agent.run(service.keep(&agent))
}

impl<'a> LeasedService<'a> {
    fn new(
        given: &ParsedArgs,
        ttl: &'a str,
        services: &[ServiceDefinition],
    ) -> Result<Self, String> {
        let [ServiceDefinition { service, checks, sidecar, namespace, .. }] = services else {
            return Err("-lease takes one service; start this command once for each".to_owned());
        };
        if !checks.is_empty() {
            let name = &service.name;
            return Err(format!("service {name} has checks, but with -lease no agent runs them"));
        }
        if !namespace.is_empty() {
            return Err(format!(
                "with -lease, write -namespace={} instead of naming it in the file",
                quoted(namespace)
            ));
        }
        if sidecar.is_some() {
            let name = &service.name;
            return Err(format!("service {name} has a sidecar, which needs an agent; omit -lease"));
        }
        let address = given.get("address").unwrap_or(&service.address);
        if address.is_empty() {
            return Err("-lease needs -address, the address of this machine".to_owned());
        }
        let node = given.get("node").map_or_else(config::host_name, str::to_owned);
        let mut json = Json::default();
        json.object(|fields| {
            fields.text("Node", &node);
            fields.text("Address", address);
            catalog::service(fields.name("Service"), service);
        });
        Ok(Self { name: service.name.to_string(), ttl, body: json.into_bytes() })
    }

    /// Keeps the lease alive until a signal stops this command, and then revokes it. If the lease
    /// has ended, for example because this machine was suspended, creates a new one.
    async fn keep(&self, agent: &BlockingClient) -> CommandResult {
        let mut signals = Signals::listen()?;
        let Some(mut lease) = self.create_unless_stopped(agent, &mut signals).await? else {
            return Ok(());
        };
        out::line(format!("Registered service: {}, lease {}", self.name, lease.id));
        loop {
            tokio::select! {
                biased;
                () = signals.stop() => break,
                () = renew(agent, &lease) => {}
            }
            out::error(format!("lease {} has ended; registering {} again", lease.id, self.name));
            let Some(created) = self.create_again(agent, &mut signals).await else {
                return Ok(());
            };
            lease = created;
        }
        tokio::select! {
            biased;
            // Wait for a signal too, in case the agent does not respond.
            () = signals.stop() => Err(format!("lease {} will expire", lease.id).into()),
            revoked = revoke(agent, &lease) => revoked,
        }
    }

    async fn create(&self, agent: &BlockingClient) -> Result<Lease, String> {
        let (path, query) = ("/v1/catalog/register", [("lease", self.ttl)]);
        let body = Some(self.body.clone());
        let answer =
            agent.request(Method::PUT, path).query(&query).body(body).within(REQUEST_MAX).await?;
        parse(&answer.accepted()?.body)
    }

    /// Creates a lease. Returns `None` if a signal stops the command meanwhile.
    async fn create_unless_stopped(
        &self,
        agent: &BlockingClient,
        signals: &mut Signals,
    ) -> Result<Option<Lease>, String> {
        let remove = async |lease: Lease| _ = revoke(agent, &lease).await;
        signals.create_unless_stopped(self.create(agent), remove).await
    }

    /// Like [`LeasedService::create_unless_stopped`], but retries until there is a lease.
    async fn create_again(&self, agent: &BlockingClient, signals: &mut Signals) -> Option<Lease> {
        let mut last = String::new();
        loop {
            match self.create_unless_stopped(agent, signals).await {
                Ok(lease) => return lease,
                Err(error) => report(&mut last, error),
            }
            tokio::select! {
                biased;
                () = signals.stop() => return None,
                () = sleep(AGAIN) => {}
            }
        }
    }
}

/// Renews a lease again and again. Returns when the lease has ended.
async fn renew(agent: &BlockingClient, lease: &Lease) {
    let path = format!("/v1/catalog/lease/renew/{}", lease.id);
    let ttl = GoDuration::parse(&lease.ttl).map_or(AGAIN, GoDuration::to_std);
    let every = ttl / RENEWALS_PER_TTL;
    let (mut pause, mut last) = (every, String::new());
    loop {
        sleep(pause).await;
        let renewed = agent.request(Method::PUT, &path).body(Vec::new()).within(REQUEST_MAX).await;
        let error = match renewed {
            Ok(answer) if answer.status == StatusCode::OK => {
                (pause, last) = (every, String::new());
                continue;
            }
            Ok(answer) if answer.status == StatusCode::NOT_FOUND => return,
            Ok(answer) => answer.error(),
            Err(error) => error,
        };
        report(&mut last, error.into());
        pause = AGAIN.min(every);
    }
}

/// Prints an error, unless it is the same as the last one.
fn report(last: &mut String, error: String) {
    if *last != error {
        out::error(format!("{error}; retrying"));
        *last = error;
    }
}

async fn revoke(agent: &BlockingClient, lease: &Lease) -> CommandResult {
    let path = format!("/v1/catalog/lease/revoke/{}", lease.id);
    let revoked = agent.request(Method::PUT, &path).body(Vec::new()).within(REQUEST_MAX).await;
    let Err(error) = revoked.and_then(|answer| answer.accepted()) else { return Ok(()) };
    Err(format!("cannot revoke lease {}, which ends within {}: {error}", lease.id, lease.ttl)
        .into())
}

#[cfg(test)]
mod tests {
    use agent::definition::file_service;
    use cmdline::flags::{self, Flag, Kind, flag};
    use serde_json::{Value, json};

    use super::*;

    const FLAGS: &[Flag] = &[flag("address", Kind::Value, ""), flag("node", Kind::Value, "")];

    fn body(args: &[&str], services: &[Value]) -> Result<Value, String> {
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        let given = flags::parse(&[FLAGS], &args).expect("flags");
        let read = |service: &Value| file_service(service, &mut Vec::new()).expect("valid");
        let services: Vec<ServiceDefinition> = services.iter().map(read).collect();
        let leased = LeasedService::new(&given, "30s", &services)?;
        Ok(serde_json::from_slice(&leased.body).expect("JSON"))
    }

    #[test]
    fn a_service_brings_its_node() {
        let web = || json!({"name": "web", "port": 80, "address": "10.0.0.2"});
        for (args, address) in
            [(&["-node=n", "-address=10.0.0.1"][..], "10.0.0.1"), (&["-node=n"], "10.0.0.2")]
        {
            let body = body(args, &[web()]).expect("valid");
            assert_eq!((&body["Node"], &body["Address"]), (&json!("n"), &json!(address)));
            let service = &body["Service"];
            assert_eq!((&service["ID"], &service["Port"]), (&json!("web"), &json!(80)));
            model::api::registration::register(&body).expect("agents accept it");
        }
        let host = body(&[], &[web()]).expect("valid");
        assert_eq!(host["Node"], json!(config::host_name()));
    }

    #[test]
    fn invalid_services_are_refused() {
        let web = json!({"name": "web", "address": "10.0.0.2"});
        let checked = json!({"name": "web", "address": "10.0.0.2", "check": {"ttl": "10s"}});
        for (services, part) in [
            (vec![web.clone(), web], "one service"),
            (vec![], "one service"),
            (vec![checked], "has checks"),
            (vec![json!({"name": "web"})], "needs -address"),
        ] {
            let error = body(&["-node=n"], &services).expect_err("refused");
            assert!(error.contains(part), "{error}");
        }
    }
}
