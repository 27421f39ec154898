//! The documents that users may write, and the errors for other ones.

use model::text::hcl;
use model::traffic::document::{parse, to_json};
use serde_json::{Value, json};

use super::rules;

fn from_hcl(text: &str) -> Value {
    hcl::parse(text).expect("HCL").root.to_json()
}

#[test]
fn blocks_and_lists_mean_the_same_and_documents_can_be_written_back() {
    let lists = rules(&from_hcl(
        r#"Routes = [{ Name = "r", When = { user = ["ann"] }, To = [{ Meta = { v = "2" } }] }]
        Nearby = { Levels = ["rack"], MinHealthy = 0.25 }
        Limits = [{ Name = "l", Per = "user", Rate = 5, Period = "1m", Scope = "global", Fallback = 0 }]
        Breaker = { Slow = "1.5s", ErrorRate = 0.07 }"#,
    ));
    let blocks = rules(&from_hcl(
        r#"routes { name = "r" when { user = "ann" } to { meta { v = "2" } } }
        nearby { levels = "rack" min_healthy = 0.25 }
        limits { name = "l" per = "user" rate = 5 period = "60s" scope = "global" fallback = 0 }
        breaker { slow = "1500ms" error_rate = 0.07 }"#,
    ));
    assert_eq!(lists, blocks);
    let document = to_json(&lists);
    assert_eq!(
        document["Routes"][0]["To"],
        json!([{"Meta": {"v": "2"}, "Weight": 100, "Priority": 0}])
    );
    assert_eq!(rules(&document), lists);
}

#[test]
fn mistakes_are_named_with_their_field() {
    for (text, wanted) in [
        ("", "there are no rules"),
        ("Rutes = []", "Rutes: unknown field; did you mean Routes?"),
        ("Breaker { x = 1 }", "Breaker.x: unknown field; there are Consecutive, ErrorRate"),
        ("Breaker {} breaker {}", "Breaker: is given in two spellings"),
        ("Breaker {} Breaker {}", "Breaker: must be one object"),
        (r#"Service = "db" Breaker {}"#, r#"Service: must be "web" or left out"#),
        ("Breaker { Pause = 30 }", "Breaker.Pause: must be a duration with a unit"),
        (r#"Breaker { Pause = "10ms" }"#, "Breaker.Pause: must be from 1s to 1h0m0s, not 10ms"),
        ("Breaker { ErrorRate = 50 }", "Breaker.ErrorRate: must be a number from 0 to 1"),
        ("Breaker { ErrorRate = 0 Consecutive = 0 }", "Breaker: can never open"),
        ("Nearby { Levels = [] }", "Nearby.Levels: must have from 1 to 16 keys, not 0"),
        (r#"Nearby { Levels = ["a", "a"] }"#, "Nearby.Levels: has the same key twice"),
        ("Routes { To {} }", "Routes[0].Name: is missing"),
        (r#"Routes { Name = "a b" To {} }"#, "Routes[0].Name: must have at most 64 letters"),
        (r#"Routes { Name = "a" }"#, "Routes[0].To: must have from 1 to 64 groups, not 0"),
        (
            "Routes { To { Meta { v = 2 } } }",
            "Routes[0].To[0].Meta.v: must be a string; put it in quotes",
        ),
        ("Routes { To { Weight = -1 } }", "Routes[0].To[0].Weight: must be a whole number"),
        (
            r#"Routes { Name = "a" To { Priority = 10 } }"#,
            "Routes[0].To[0].Priority: must be from 0 to 9",
        ),
        (
            r#"Routes { Name = "a" To {} When { u = [] } }"#,
            "Routes[0].When.u: needs at least one value",
        ),
        (
            r#"Routes { Name = "a" To {} } Routes { Name = "b" To {} }"#,
            r#"Routes[1]: can never apply, because "a""#,
        ),
        (r#"Limits { Name = "l" }"#, "Limits[0].Rate: is missing"),
        (r#"Limits { Name = "l" Rate = 0 }"#, "Limits[0].Rate: must be from 1 to"),
        (
            r#"Limits { Name = "l" Rate = 1 Per = "a:b" }"#,
            "Limits[0].Per: the key of a label cannot",
        ),
        (r#"Limits { Name = "l" Rate = 1 Scope = "all" }"#, "Limits[0].Scope: must be"),
        (r#"Limits { Name = "l" Rate = 1 Fallback = 1 }"#, "Limits[0].Fallback: only a limit with"),
        (
            r#"Limits { Name = "l" Rate = 1 } Limits { Name = "l" Rate = 2 }"#,
            r#"Limits[1].Name: "l" is used twice"#,
        ),
    ] {
        let error = parse("web", &from_hcl(text)).expect_err(text).to_string();
        assert!(error.starts_with(wanted), "{text}: {error}");
    }
    let large = json!({"Limits": {"Name": "l", "Rate": 1, "When": {"user": vec!["x"; 40_000]}}});
    assert!(parse("web", &large).expect_err("too large").cause.ends_with("may take 65536"));
}
