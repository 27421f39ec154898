//! Reads what the drain of a datacenter depends on: one summary of each datacenter and namespace.

use std::collections::{BTreeMap, BTreeSet};

use client::{ApiClient, ApiError, ApiResponse, ApiResult, BlockingClient};
use model::row::TrafficRulesV2;
use model::traffic::document;
use reqwest::Method;
use serde::Deserialize;
use serde_json::Value;

use super::forecast::{FailoverSubject, InstanceCounts, TargetSupply};
use crate::control::maint::catalog;
use crate::failover::{
    DatacenterState, KnownDatacenters, REMOTE_MAX, is_missing_namespace, old_agents,
};

const SUMMARY_PATH: &str = "/v1/internal/ui/services";

/// The summaries of the services of a namespace, by their names in lower case.
type ServiceSummaries = BTreeMap<String, ServiceSummary>;

/// All that the token may know about the consequences of a drain.
pub(super) struct DrainSurvey {
    pub(super) namespaces: Vec<NamespaceSurvey>,
    /// The other datacenters, or why they do not answer.
    pub(super) states: BTreeMap<String, ApiResult<DatacenterState>>,
    pub(super) old_agents: Result<Vec<String>, String>,
    /// Whether the token may not read some rules, queries or instances.
    pub(super) is_filtered: bool,
}

/// The services and queries of one namespace.
pub(super) struct NamespaceSurvey {
    pub(super) name: String,
    pub(super) subjects: Vec<FailoverSubject>,
    /// The names of the services that have no failover.
    pub(super) staying: Vec<String>,
    local: ServiceSummaries,
    /// The summaries of the targets that can take calls.
    pub(super) remote: BTreeMap<String, ApiResult<ServiceSummaries>>,
    is_filtered: bool,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct ServiceSummary {
    name: String,
    /// Empty, except for proxies and gateways.
    #[serde(default)]
    kind: String,
    #[serde(flatten)]
    counts: InstanceCounts,
}

impl DrainSurvey {
    pub(super) fn read(agent: &BlockingClient, datacenters: &KnownDatacenters) -> ApiResult<Self> {
        // The drain holds for all namespaces, whichever the command names.
        let mut names = catalog::all_namespaces(agent)?;
        if names.is_empty() {
            names.push(agent.run(agent.shown_namespace()));
        }
        let namespaces = names.into_iter().map(|name| NamespaceSurvey::read(agent, name));
        let namespaces = agent.run_all(namespaces).into_iter().collect::<ApiResult<Vec<_>>>()?;

        let clients = Vec::from_iter(datacenters.others.iter().map(|it| agent.in_datacenter(it)));
        let states = agent.run_all(clients.iter().map(|it| DatacenterState::of_target(it)));

        let mut survey = Self {
            is_filtered: namespaces.iter().any(|namespace| namespace.is_filtered),
            namespaces,
            states: datacenters.others.iter().cloned().zip(states).collect(),
            old_agents: old_agents(agent, datacenters),
        };
        survey.read_targets(agent, datacenters);
        Ok(survey)
    }

    /// Returns what a target has of a subject's service.
    pub(super) fn supply(
        &self,
        namespace: &NamespaceSurvey,
        subject: &FailoverSubject,
        target: &str,
    ) -> TargetSupply {
        let failed = |error: &ApiError| match error {
            ApiError::Refused(..) | ApiError::Malformed(_) => TargetSupply::Unreadable,
            _ => TargetSupply::Silent,
        };

        match (self.states.get(target), namespace.remote.get(target)) {
            (Some(Ok(DatacenterState::Drained(_))), _) => TargetSupply::Drained,
            (Some(Err(error)), _) | (_, Some(Err(error))) => failed(error),
            (_, Some(Ok(summaries))) => {
                TargetSupply::Usable(counts(summaries, subject).usable(subject.accepts_warnings))
            }
            (_, None) => TargetSupply::Unknown,
        }
    }

    fn read_targets(&mut self, agent: &BlockingClient, datacenters: &KnownDatacenters) {
        let takes_calls = |target: &String| {
            let state = self.states.get(target);
            matches!(state, Some(Ok(DatacenterState::Open | DatacenterState::OldRelease)))
        };
        let mut wanted = BTreeSet::new();
        for (at, namespace) in self.namespaces.iter().enumerate() {
            let targets =
                namespace.subjects.iter().flat_map(|it| datacenters.targets(&it.failover));
            wanted.extend(targets.filter(takes_calls).map(|target| (at, target)));
        }

        let responses = agent.run_all(wanted.iter().map(async |(at, target)| {
            let mut client = ApiClient::clone(agent);
            client.enter_datacenter(target);
            client.enter_namespace(&self.namespaces[*at].name);
            let request = client.request(Method::GET, SUMMARY_PATH).query(&[("stale", "")]);
            request.within(REMOTE_MAX).await
        }));

        for ((at, target), response) in wanted.into_iter().zip(responses) {
            self.is_filtered |= response.as_ref().is_ok_and(ApiResponse::is_filtered);
            let summaries = match response.and_then(|response| summaries(&response)) {
                Err(error) if is_missing_namespace(&error) => Ok(ServiceSummaries::new()),
                result => result,
            };
            self.namespaces[at].remote.insert(target, summaries);
        }
    }
}

impl NamespaceSurvey {
    async fn read(agent: &ApiClient, name: String) -> ApiResult<Self> {
        let mut client = agent.clone();
        client.enter_namespace(&name);
        let get = async |path: &str| client.request(Method::GET, path).await?.accepted();
        let summary = get(SUMMARY_PATH).await?;
        let rules = get("/v1/traffic/rules").await?;
        let queries = get("/v1/query").await?;

        let mut survey = Self {
            subjects: Vec::new(),
            staying: Vec::new(),
            local: summaries(&summary)?,
            remote: BTreeMap::new(),
            is_filtered: [&summary, &rules, &queries].into_iter().any(ApiResponse::is_filtered),
            name,
        };
        survey.add_services(&rules.list()?)?;
        survey.add_queries(&queries.list()?)?;
        Ok(survey)
    }

    /// Returns the local instances of a subject's service.
    pub(super) fn local(&self, subject: &FailoverSubject) -> InstanceCounts {
        counts(&self.local, subject)
    }

    /// Adds the services that have local instances or a failover of their own.
    fn add_services(&mut self, documents: &[Value]) -> ApiResult<()> {
        let mut rules = BTreeMap::new();
        for one in documents {
            let service = one["Service"].as_str().unwrap_or_default();
            let parsed = document::parse(service, one).map_err(|error| {
                ApiError::Malformed(format!("cannot read the rules of {service}: {error}"))
            })?;
            rules.insert(service.to_lowercase(), parsed);
        }
        let default = rules.remove(TrafficRulesV2::NAMESPACE_DEFAULT).and_then(|it| it.failover);

        let is_application = |it: &ServiceSummary| it.kind.is_empty() && it.name != "consul";
        let local = self.local.iter().filter(|(_, summary)| is_application(summary));
        let mut names = BTreeMap::from_iter(local.map(|(key, it)| (key, it.name.as_str())));
        for (key, rules) in rules.iter().filter(|(_, rules)| rules.failover.is_some()) {
            names.entry(key).or_insert(&rules.service);
        }

        for (key, name) in names {
            match FailoverSubject::of_service(name, rules.get(key), default.as_ref()) {
                Some(subject) => self.subjects.push(subject),
                None if self.local.contains_key(key) => self.staying.push(name.to_owned()),
                None => {}
            }
        }
        Ok(())
    }

    fn add_queries(&mut self, definitions: &[Value]) -> ApiResult<()> {
        let mut subjects = Vec::new();
        for definition in definitions {
            let (id, query) = model::api::query::definition(definition, &self.name)
                .map_err(|error| ApiError::Malformed(format!("cannot read a query: {error}")))?;
            subjects.extend(FailoverSubject::of_query(id, &query));
        }

        subjects.sort_by(|a, b| a.name.cmp(&b.name));
        self.subjects.extend(subjects);
        Ok(())
    }
}

fn summaries(response: &ApiResponse) -> ApiResult<ServiceSummaries> {
    let all: Vec<ServiceSummary> = response.list()?;
    Ok(all.into_iter().map(|summary| (summary.name.to_lowercase(), summary)).collect())
}

fn counts(summaries: &ServiceSummaries, subject: &FailoverSubject) -> InstanceCounts {
    let summary = subject.service.as_ref().and_then(|service| summaries.get(service));
    summary.map(|summary| summary.counts).unwrap_or_default()
}
