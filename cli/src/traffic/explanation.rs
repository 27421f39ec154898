//! Prints the response of `/v1/traffic/explain`.

use cmdline::out;
use serde_json::Value;

use super::{items, joined, text};
use crate::session::or_hyphen;

pub(super) fn print(service: &str, found: &Value) {
    if found["HasRules"] == true {
        let labels = found["Labels"].as_object().into_iter().flatten();
        let labels = joined(labels.map(|(key, value)| format!("{key}={}", text(value))));
        out::line(format!("Labels: {labels}"));
        out::line(format!("Route:  {}", or_hyphen(text(&found["Route"]))));
        out::line(format!("Limits: {}", joined(items(&found["Limits"]).iter().map(text))));
    } else if found["Failover"] == "namespace" {
        out::line(format!("The service {service} has no traffic rules of its own."));
    } else {
        out::line(format!("The service {service} has no traffic rules."));
    }

    match found["Failover"].as_str() {
        Some("service") => out::line("Failover: the service's own"),
        Some("namespace") => out::line("Failover: the default of the namespace"),
        _ => {}
    }
    if found["Drained"] == true {
        out::line("This datacenter is drained, so calls leave it if the targets have enough.");
    }
    out::line("");

    let targets = items(&found["Targets"]);
    if !targets.is_empty() {
        print_targets(targets);
        out::line("");
    }
    print_instances(items(&found["Instances"]), !targets.is_empty());
}

fn print_targets(targets: &[Value]) {
    let has_errors = targets.iter().any(|it| !text(&it["Error"]).is_empty());
    let row = |it: &Value| {
        let mut row = vec![text(&it["Datacenter"]), text(&it["State"])];
        row.push(if it["Share"].as_f64() > Some(0.0) { share(it) } else { "-".to_owned() });
        row.extend(has_errors.then(|| or_hyphen(text(&it["Error"]))));
        row
    };

    let mut head = vec!["Target", "State", "Share"];
    head.extend(has_errors.then_some("Error"));
    out::print_table(&head, targets.iter().map(row).collect());
}

fn print_instances(instances: &[Value], has_targets: bool) {
    if instances.is_empty() {
        return out::line("There are no instances.");
    }

    let row = |it: &Value| {
        let is_included = it["Step"] == "included";
        let host = text(&it["Address"]);
        let host = if host.contains(':') { format!("[{host}]") } else { host };
        let verdict = if is_included { "Included" } else { "Left out" };

        let mut row = Vec::from_iter(has_targets.then(|| text(&it["Datacenter"])));
        row.extend([text(&it["Node"]), text(&it["ID"]), format!("{host}:{}", it["Port"])]);
        row.push(if is_included { share(it) } else { "-".to_owned() });
        row.push(format!("{verdict}: {}", text(&it["Reason"])));
        row
    };

    let mut head = Vec::from_iter(has_targets.then_some("Datacenter"));
    head.extend(["Node", "ID", "Address", "Share", "Reason"]);
    out::print_table(&head, instances.iter().map(row).collect());
}

fn share(entry: &Value) -> String {
    format!("{:.1}%", entry["Share"].as_f64().unwrap_or(0.0) * 100.0)
}
