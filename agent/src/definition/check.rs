//! Checks: reads their fields, applies the rules, and chooses the probe.

use std::time::Duration;

use model::Name;
use model::api::{input, sizes};
use model::catalog::maintenance::MAINTENANCE_TYPE;
use model::row::{CheckV1, ServiceV1, Status};
use model::text::duration::GoDuration;
use serde_json::Value;

use super::fields::{
    DefinitionField, DefinitionFields, DefinitionSyntax, FieldError, LocatedValue,
};
use super::{CheckDefinition, DefinitionError, DefinitionRemark, Probe};

/// Minimum pause between two probes.
const INTERVAL_MIN: Duration = Duration::from_secs(1);
/// Minimum time for which a service must be critical before it is deregistered.
const DEREGISTER_MIN: Duration = Duration::from_secs(60);
/// Default time limit of a probe.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Default time limit of a program, and of the question to systemd.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
/// Interval of the default TCP check of a sidecar.
const SIDECAR_INTERVAL: GoDuration = GoDuration(10_000_000_000);

// Lists the fields of a check. A check that is registered on its own has the same fields as a check
// inside a service. Only the key of the id differs, so the field of the id is an argument.
macro_rules! check_fields {
    ($id:expr) => {
        &[
            $id,
            DefinitionField("Name", &["name"], &[]),
            DefinitionField("Notes", &["notes"], &[]),
            DefinitionField("Status", &["status"], &[]),
            DefinitionField("ServiceID", &["service_id", "serviceid"], &["service_id"]),
            DefinitionField("Token", &["token"], &[]),
            DefinitionField("Namespace", &["namespace"], &[]),
            DefinitionField(
                "ScriptArgs",
                &["args", "scriptargs", "script_args"],
                &["args", "script_args"],
            ),
            DefinitionField("HTTP", &["http"], &[]),
            DefinitionField("Header", &["header"], &[]),
            DefinitionField("Method", &["method"], &[]),
            DefinitionField("Body", &["body"], &[]),
            DefinitionField("DisableRedirects", &["disable_redirects"], &["disable_redirects"]),
            DefinitionField("TCP", &["tcp"], &[]),
            DefinitionField("TCPUseTLS", &["tcp_use_tls"], &["tcp_use_tls"]),
            DefinitionField("UDP", &["udp"], &[]),
            DefinitionField("GRPC", &["grpc"], &[]),
            DefinitionField("GRPCUseTLS", &["grpc_use_tls"], &["grpc_use_tls"]),
            DefinitionField("H2PING", &["h2ping"], &[]),
            DefinitionField("H2PingUseTLS", &["h2ping_use_tls"], &["h2ping_use_tls"]),
            DefinitionField("OSService", &["os_service"], &[]),
            DefinitionField("MySQL", &["mysql"], &[]),
            DefinitionField("PostgreSQL", &["postgresql"], &[]),
            DefinitionField("Redis", &["redis"], &[]),
            DefinitionField(
                "DockerContainerID",
                &["docker_container_id", "dockercontainerid"],
                &["docker_container_id"],
            ),
            DefinitionField("Shell", &["shell"], &[]),
            DefinitionField("AliasNode", &["alias_node"], &[]),
            DefinitionField("AliasService", &["alias_service"], &[]),
            DefinitionField("TTL", &["ttl"], &[]),
            DefinitionField("Interval", &["interval"], &[]),
            DefinitionField("Timeout", &["timeout"], &[]),
            DefinitionField("TLSServerName", &["tls_server_name"], &["tls_server_name"]),
            DefinitionField(
                "TLSSkipVerify",
                &["tls_skip_verify", "tlsskipverify"],
                &["tls_skip_verify"],
            ),
            DefinitionField("SuccessBeforePassing", &["success_before_passing"], &[]),
            DefinitionField("FailuresBeforeWarning", &["failures_before_warning"], &[]),
            DefinitionField("FailuresBeforeCritical", &["failures_before_critical"], &[]),
            DefinitionField(
                "DeregisterCriticalServiceAfter",
                &["deregister_critical_service_after", "deregistercriticalserviceafter"],
                &["deregister_critical_service_after"],
            ),
            DefinitionField("OutputMaxSize", &["output_max_size"], &[]),
        ]
    };
}

/// Fields of a check that is registered on its own. Its id has the key `ID`.
const ALONE: &[DefinitionField] = check_fields!(DefinitionField("ID", &["id"], &[]));
/// Fields of a check inside a service. Its id has the key `CheckID` over HTTP, and `id` in files.
const EMBEDDED: &[DefinitionField] = check_fields!(DefinitionField("CheckID", &["id"], &[]));

/// Fields of a check before they are validated.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct RawCheck {
    /// JSON pointer to the check in its definition.
    pointer: String,
    /// Warnings about values that are accepted but probably not intended.
    pub(super) warnings: Vec<DefinitionRemark>,
    pub(super) id: String,
    pub(super) name: String,
    notes: String,
    pub(super) status: String,
    service_id: String,
    token: String,
    pub(super) namespace: Name,
    pub(super) args: Vec<String>,
    pub(super) http: String,
    pub(super) headers: Vec<(String, String)>,
    pub(super) method: String,
    pub(super) body: String,
    pub(super) disable_redirects: bool,
    pub(super) tcp: String,
    pub(super) tcp_use_tls: bool,
    pub(super) udp: String,
    pub(super) grpc: String,
    pub(super) grpc_use_tls: bool,
    pub(super) h2ping: String,
    /// `None` if the definition does not say whether to use TLS. The check then uses TLS.
    pub(super) h2ping_use_tls: Option<bool>,
    pub(super) os_service: String,
    pub(super) mysql: String,
    pub(super) postgresql: String,
    pub(super) redis: String,
    pub(super) docker_container_id: String,
    pub(super) alias_node: String,
    pub(super) alias_service: String,
    pub(super) ttl: GoDuration,
    interval: GoDuration,
    timeout: GoDuration,
    pub(super) tls_server_name: String,
    pub(super) tls_skip_verify: bool,
    success_before_passing: i64,
    failures_before_warning: i64,
    failures_before_critical: i64,
    deregister_critical_service_after: GoDuration,
    output_max_size: i64,
}

/// The service that a check is embedded in.
pub(super) struct OwningService<'a> {
    pub(super) id: &'a Name,
    pub(super) name: &'a str,
    /// Position among the checks of the service, counted from 1. `None` if it has only one check.
    pub(super) position: Option<usize>,
}

/// Reads a check from a configuration file. The check stands on its own, outside of a service.
pub fn file_check(
    value: &Value,
    warnings: &mut Vec<DefinitionRemark>,
) -> Result<CheckDefinition, DefinitionRemark> {
    let mut raw = RawCheck::read(LocatedValue::whole(value), DefinitionSyntax::File, false)?;
    warnings.append(&mut raw.warnings);
    if raw.name.is_empty() && raw.id.is_empty() {
        return Err(FieldError::invalid("", "Missing check name").into());
    }
    let token = raw.token.clone();
    let namespace = Name::clone(&raw.namespace);
    let mut check = raw.build(None)?;
    check.token = token;
    check.namespace = namespace;
    Ok(check)
}

/// Parses the body of `/v1/agent/check/register`.
pub fn parse_api_check(body: &[u8]) -> Result<CheckDefinition, DefinitionError> {
    let value =
        input::first_value(body).map_err(|error| DefinitionError::Decode(error.to_string()))?;
    let mut raw = RawCheck::read(LocatedValue::whole(&value), DefinitionSyntax::Api, false)?;
    if raw.name.is_empty() {
        return Err(DefinitionError::Invalid("Missing check name".into()));
    }
    if status_of(&raw.status).is_none() {
        return Err(DefinitionError::Invalid("Bad check status".into()));
    }
    let warnings = std::mem::take(&mut raw.warnings);
    let definition = raw.build(None).map_err(FieldError::in_check)?;
    for DefinitionRemark { pointer, text } in warnings {
        tracing::warn!(target: "agent::local", check = %definition.check.name,
            "check definition: {pointer}: {text}");
    }
    Ok(definition)
}

/// Returns the check that marks a node or service as being in maintenance mode.
pub(crate) fn maintenance_check(id: &str, service: Option<&str>, reason: &str) -> CheckDefinition {
    let (name, what) = match service {
        None => ("Node Maintenance Mode", "node"),
        Some(_) => ("Service Maintenance Mode", "service"),
    };
    let notes = if reason.is_empty() {
        format!(
            "Maintenance mode is enabled for this {what}, but no reason was provided. This is a \
             default message."
        )
    } else {
        reason.to_owned()
    };
    let mut definition =
        RawCheck { id: id.into(), name: name.into(), notes, ..RawCheck::default() }
            .into_definition(None, Probe::Maintenance);
    definition.check.kind = MAINTENANCE_TYPE.into();
    definition.check.interval = "".into();
    definition.check.timeout = "".into();
    definition.check.service_id = service.unwrap_or_default().into();
    definition
}

/// Returns the default checks of a sidecar: that it listens at `address`, and that the service with
/// the id `parent` is healthy.
pub(super) fn sidecar_checks(
    sidecar: &ServiceV1,
    address: String,
    parent: &str,
) -> Vec<CheckDefinition> {
    let listening = RawCheck {
        name: "Connect Sidecar Listening".to_owned(),
        tcp: address,
        interval: SIDECAR_INTERVAL,
        ..RawCheck::default()
    };
    let aliasing = RawCheck {
        name: format!("Connect Sidecar Aliasing {parent}"),
        alias_service: parent.to_owned(),
        ..RawCheck::default()
    };
    let owner =
        |position| OwningService { id: &sidecar.id, name: &sidecar.name, position: Some(position) };
    vec![listening.complete(Some(&owner(1))), aliasing.complete(Some(&owner(2)))]
}

/// Parses a status. An empty text means critical. Returns `None` if the status is invalid.
pub(super) fn status_of(text: &str) -> Option<Status> {
    if text.is_empty() { Some(Status::Critical) } else { Status::parse(text) }
}

impl RawCheck {
    pub(super) fn read(
        from: LocatedValue<'_>,
        dialect: DefinitionSyntax,
        embedded: bool,
    ) -> Result<Self, FieldError> {
        let (table, object, id) = if embedded {
            (EMBEDDED, "CheckType", "CheckID")
        } else {
            (ALONE, "CheckDefinition", "ID")
        };
        let fields = DefinitionFields::read(from, table, dialect, object)?;
        let mut raw = Self {
            pointer: fields.pointer().to_owned(),
            warnings: Vec::new(),
            id: fields.word(id)?,
            name: fields.word("Name")?,
            notes: fields.text("Notes")?,
            status: fields.word("Status")?,
            service_id: fields.word("ServiceID")?,
            token: fields.text("Token")?,
            namespace: fields.namespace()?,
            args: fields.texts("ScriptArgs")?,
            http: fields.word("HTTP")?,
            headers: fields.headers("Header")?,
            method: fields.word("Method")?,
            body: fields.text("Body")?,
            disable_redirects: fields.flag("DisableRedirects")?,
            tcp: fields.word("TCP")?,
            tcp_use_tls: fields.flag("TCPUseTLS")?,
            udp: fields.word("UDP")?,
            grpc: fields.word("GRPC")?,
            grpc_use_tls: fields.flag("GRPCUseTLS")?,
            h2ping: fields.word("H2PING")?,
            h2ping_use_tls: fields.flag_option("H2PingUseTLS")?,
            os_service: fields.word("OSService")?,
            mysql: fields.word("MySQL")?,
            postgresql: fields.word("PostgreSQL")?,
            redis: fields.word("Redis")?,
            docker_container_id: fields.word("DockerContainerID")?,
            alias_node: fields.word("AliasNode")?,
            alias_service: fields.word("AliasService")?,
            ttl: fields.duration("TTL")?,
            interval: fields.duration("Interval")?,
            timeout: fields.duration("Timeout")?,
            tls_server_name: fields.word("TLSServerName")?,
            tls_skip_verify: fields.flag("TLSSkipVerify")?,
            success_before_passing: fields.int("SuccessBeforePassing")?,
            failures_before_warning: fields.int("FailuresBeforeWarning")?,
            failures_before_critical: fields.int("FailuresBeforeCritical")?,
            deregister_critical_service_after: fields.duration("DeregisterCriticalServiceAfter")?,
            output_max_size: fields.int("OutputMaxSize")?,
        };
        raw.warnings = raw.doubts(&fields);
        // Check only the type of `Shell`. Its value has no effect, because programs run without a
        // shell, also in containers.
        fields.text("Shell")?;
        if dialect == DefinitionSyntax::File {
            if raw.failures_before_warning == 0 {
                raw.failures_before_warning = raw.failures_before_critical;
            }
            if status_of(&raw.status).is_none() {
                let text = "expected \"passing\", \"warning\" or \"critical\"".to_owned();
                return Err(fields.fault("Status", text));
            }
        }
        Ok(raw)
    }

    /// Warns about values that will be raised to a minimum, and about addresses that no probe can
    /// reach.
    fn doubts(&self, fields: &DefinitionFields<'_>) -> Vec<DefinitionRemark> {
        let raised = |name, given: GoDuration, min: Duration| {
            let given = given.to_std();
            let below = !given.is_zero() && given < min;
            below.then(|| {
                fields.remark(name, format!("{given:?} is changed to {min:?}, the minimum"))
            })
        };
        // A gRPC check may have the name of a service after the address.
        let grpc = self.grpc.split('/').next().unwrap_or_default();
        let addresses: [(&'static str, &str); 7] = [
            ("TCP", &self.tcp),
            ("UDP", &self.udp),
            ("GRPC", grpc),
            ("H2PING", &self.h2ping),
            ("MySQL", &self.mysql),
            ("PostgreSQL", &self.postgresql),
            ("Redis", &self.redis),
        ];
        let wrong = addresses.into_iter().find(|(_, address)| {
            !address.is_empty()
                && address.rsplit_once(':').is_none_or(|(_, port)| port.parse::<u16>().is_err())
        });
        let http = !self.http.is_empty()
            && !["http://", "https://"].iter().any(|scheme| {
                self.http.get(..scheme.len()).is_some_and(|s| s.eq_ignore_ascii_case(scheme))
            });
        let never = |name, right: &str| {
            fields.remark(name, format!("the check will stay critical: expected {right}"))
        };
        let after = self.deregister_critical_service_after;
        [
            raised("Interval", self.interval, INTERVAL_MIN),
            raised("DeregisterCriticalServiceAfter", after, DEREGISTER_MIN),
            wrong
                .map(|(name, _)| never(name, "an address with a port, such as \"127.0.0.1:8080\"")),
            http.then(|| never("HTTP", "a URL that begins with http:// or https://")),
        ]
        .into_iter()
        .flatten()
        .collect()
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self { pointer: self.pointer.clone(), ..Self::default() }
    }

    /// Returns the first violated rule, in Consul's order and wording.
    fn broken_rule(&self) -> Option<&'static str> {
        let of_consul =
            [&self.http, &self.tcp, &self.udp, &self.grpc, &self.h2ping, &self.os_service];
        let ours = [&self.mysql, &self.postgresql, &self.redis];
        let polled =
            !self.args.is_empty() || of_consul.into_iter().chain(ours).any(|text| !text.is_empty());
        let alias = !(self.alias_node.is_empty() && self.alias_service.is_empty());
        let (interval, ttl) = (self.interval.0 > 0, self.ttl.0 > 0);
        if interval && ttl {
            Some("Interval and TTL cannot both be specified")
        } else if polled && !interval {
            Some("Interval must be > 0 for Script, HTTP, H2PING, TCP, UDP or OSService checks")
        } else if polled && alias {
            Some("Interval cannot be set for Alias checks")
        } else if alias && ttl {
            Some("TTL must be not be set for Alias checks")
        } else if !polled && !alias && !ttl {
            Some("TTL must be > 0 for TTL checks")
        } else if self.output_max_size < 0 {
            Some("MaxOutputMaxSize must be positive")
        } else if self.failures_before_warning > self.failures_before_critical {
            Some("FailuresBeforeWarning can't be higher than FailuresBeforeCritical")
        } else {
            None
        }
    }

    /// Validates and completes the check. Its status must have been validated before.
    pub(super) fn build(
        self,
        owner: Option<&OwningService<'_>>,
    ) -> Result<CheckDefinition, FieldError> {
        if let Some(text) = self.broken_rule() {
            return Err(FieldError::invalid(&self.pointer, text));
        }
        let pointer = self.pointer.clone();
        let definition = self.complete(owner);
        sizes::check_health_check(&definition.check)
            .map_err(|text| FieldError::invalid(&pointer, text))?;
        Ok(definition)
    }

    /// Completes a check that follows the rules.
    fn complete(self, owner: Option<&OwningService<'_>>) -> CheckDefinition {
        let (probe, kind) = self.probe();
        let mut definition = self.into_definition(owner, probe);
        definition.check.kind = kind.into();
        definition
    }

    fn into_definition(self, owner: Option<&OwningService<'_>>, probe: Probe) -> CheckDefinition {
        let text_of = |duration: GoDuration| -> Name {
            if owner.is_some() && duration.0 == 0 { "".into() } else { duration.to_string().into() }
        };
        let (interval_text, timeout_text) = (text_of(self.interval), text_of(self.timeout));
        let (id, name, service_id): (Name, Name, Name) = match owner {
            None => {
                let id = if self.id.is_empty() { &self.name } else { &self.id };
                (id.as_str().into(), self.name.as_str().into(), self.service_id.into())
            }
            Some(owner) => {
                let id = match (self.id.as_str(), owner.position) {
                    ("", None) => format!("service:{}", owner.id),
                    ("", Some(position)) => format!("service:{}:{position}", owner.id),
                    (id, _) => id.to_owned(),
                };
                let name = match self.name.as_str() {
                    "" => format!("Service '{}' check", owner.name),
                    name => name.to_owned(),
                };
                (id.into(), name.into(), owner.id.clone())
            }
        };
        let raised = |given: GoDuration, min: Duration| {
            let given = given.to_std();
            if given.is_zero() { given } else { given.max(min) }
        };
        let timeout = match (self.timeout.to_std(), &probe) {
            (Duration::ZERO, Probe::Command(_) | Probe::Docker { .. } | Probe::OsService(_)) => {
                COMMAND_TIMEOUT
            }
            (Duration::ZERO, _) => TIMEOUT,
            (given, _) => given,
        };
        let count = |n: i64| u32::try_from(n.max(0)).unwrap_or(u32::MAX);
        CheckDefinition {
            probe,
            interval: raised(self.interval, INTERVAL_MIN),
            timeout,
            success_before_passing: count(self.success_before_passing),
            failures_before_warning: count(self.failures_before_warning),
            failures_before_critical: count(self.failures_before_critical),
            deregister_critical_after: raised(
                self.deregister_critical_service_after,
                DEREGISTER_MIN,
            ),
            output_bytes_max: usize::try_from(self.output_max_size).unwrap_or(0),
            token: String::new(),
            namespace: Name::default(),
            awaits_home: false,
            check: CheckV1 {
                id,
                name,
                status: status_of(&self.status).unwrap_or(Status::Critical),
                notes: self.notes.into(),
                service_id,
                interval: interval_text,
                timeout: timeout_text,
                ..CheckV1::default()
            },
        }
    }
}
