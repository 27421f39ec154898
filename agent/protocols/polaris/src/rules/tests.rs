use model::traffic::polaris::warnings;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::messages::text;

fn parsed(document: &Value) -> TrafficRulesV1 {
    model::traffic::document::parse("web", document).expect("valid rules").local_part()
}

/// Translates for a node in the zone `a`, and for one instance of each of these versions.
fn translated<T>(versions: &[&str], translate: impl Fn(&RuleTarget<'_>) -> T) -> T {
    let metadata = |version: &&str| BTreeMap::from([("version".to_owned(), version.to_string())]);
    let all: Vec<_> = versions.iter().map(metadata).collect();
    let (node, usable) = (&[("zone".into(), "a".into())].into(), &Vec::from_iter(&all));
    translate(&RuleTarget { namespace: "default", service: "web", node, usable })
}

fn shown(matchers: &BTreeMap<String, Matcher>) -> String {
    matchers.iter().map(|(key, it)| format!("{key}={} ", text(&it.value))).collect()
}

#[test]
fn a_route_has_the_groups_that_can_take_calls_and_then_all_instances() {
    let to = |version, weight| json!({"Meta": {"version": version}, "Weight": weight});
    let when = json!({"zone": ["a"], "path": ["/x"], "user": ["ann", "bob"]});
    let groups = [to("1", 95), to("2", 5), to("3", 0)];
    let rules = parsed(&json!({"Routes": [{"Name": "r", "When": when, "To": groups}]}));
    let route = translated(&["1", "3"], |target| target.routes(&rules)).remove(0);
    assert_eq!(shown(&route.sources[0].labels), "$path=/x user=ann,bob ");
    let group = |it: &Destination| (shown(&it.metadata), it.weight, it.priority);
    assert_eq!(
        Vec::from_iter(route.destinations.iter().map(group)),
        [
            ("version=1 ".to_owned(), Some(1_000_000), Some(0)),
            (String::new(), Some(1_000_000), Some(10))
        ]
    );
}

#[test]
fn limits_are_divided_among_instances_and_have_whole_seconds() {
    for (limit, instances, wanted) in [
        (json!({"Name": "a", "Rate": 10}), 3, (10, 1)),
        (json!({"Name": "a", "Rate": 10, "Scope": "global"}), 3, (3, 1)),
        (json!({"Name": "a", "Rate": 10, "Scope": "global"}), 0, (10, 1)),
        (json!({"Name": "a", "Rate": 1, "Scope": "global"}), 3, (1, 1)),
        (json!({"Name": "a", "Rate": 30, "Period": "1500ms"}), 1, (40, 2)),
    ] {
        let rules = parsed(&json!({"Limits": [limit]}));
        let amount = translated(&vec!["1"; instances], |it| it.limits(&rules))[0].amounts[0];
        assert_eq!(
            (amount.calls, amount.period.map(|it| it.seconds)),
            (Some(wanted.0), Some(wanted.1))
        );
    }
}

#[test]
fn nearby_routing_uses_the_levels_that_polaris_knows() {
    for (rule, wanted) in [
        (json!({}), Some((Level::Zone, Level::All))),
        (
            json!({"Levels": ["rack", "campus", "zone"], "Strict": true}),
            Some((Level::Campus, Level::Zone)),
        ),
        (json!({"Levels": ["rack"]}), None),
    ] {
        let levels = nearby(&parsed(&json!({"Nearby": rule}))).and_then(|it| it.config?.value);
        assert_eq!(levels.map(|it| (it.narrowest(), it.widest())), wanted);
    }
}

#[test]
fn only_what_gets_lost_has_a_warning() {
    let fields = |document: Value| {
        let field = |line: &String| line.split(':').next().unwrap_or_default().to_owned();
        let rules = model::traffic::document::parse("web", &document).expect("valid rules");
        Vec::from_iter(warnings(&rules).iter().map(field)).join(" ")
    };
    let plain = json!({
        "Routes": [{"Name": "r", "When": {"user": ["a", "b"]}, "To": [{}]}],
        "Nearby": {"MinHealthy": 0},
        "Limits": [{"Name": "a", "Rate": 1, "When": {"user": ["a", "b"]}}],
    });
    assert_eq!(fields(plain), "");
    let lossy = json!({
        "Routes": [{"Name": "r", "To": [{}], "Strict": true}],
        "Nearby": {"Levels": ["region", "zone"]},
        "Limits": [{"Name": "a", "Rate": 1, "Scope": "global", "Per": "x", "When": {"y": ["a", "b"]}}],
        "Breaker": {"Slow": "1s"},
    });
    let wanted = "Routes[0] Nearby.Levels Nearby Nearby.MinHealthy Limits[0].Scope Limits[0].Per \
                  Limits[0].When Breaker Breaker.MaxExcluded Breaker.Slow";
    assert_eq!(fields(lossy), wanted);
}

proptest! {
    #[test]
    fn a_matcher_accepts_exactly_its_values(
        values in prop::collection::vec(r"[a,*.|{\\$]{0,2}", 1..4),
        label in r"[a,*.|{\\$]{0,2}",
    ) {
        let matcher = one_of(&Vec::from_iter(values.iter().map(|it| Name::from(it.as_str()))));
        let pattern = text(&matcher.value);
        let accepts = |label: &str| match matcher.kind() {
            _ if matches!(pattern, "" | "*") => true,
            matcher::Kind::Exact => pattern == label,
            matcher::Kind::OneOf => pattern.split(',').any(|it| it == label),
            matcher::Kind::Regex => {
                model::text::regexp::compile(pattern, 1 << 20).expect("valid").is_match(label)
            }
        };
        prop_assert!(values.iter().all(|value| accepts(value)));
        prop_assert_eq!(accepts(&label), values.contains(&label));
    }
}
