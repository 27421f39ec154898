//! The functions that read Vault.

use serde_json::json;

use super::{consul, render_template};
use crate::value::Value;
use crate::{
    DataAnswer, DataRequest, KnownAnswers, RenderOutcome, Rendering, Template, VaultAnswer,
    VaultError, VaultErrorKind,
};

/// Renders a template until all reads have answers. Vault has only the paths `good` and `old`.
fn render(source: &str) -> (Rendering, KnownAnswers) {
    let template = Template::parse("t", source, consul()).expect("valid");
    let data = json!({"password": "hunter2", "id": 12_345_678_901_u64, "keys": ["b", "a/"], "port": 5432, "f": 2_500_000.5,
        "certificate": "C", "private_key": "K", "issuing_ca": "A"});
    let mut answers = KnownAnswers::new();
    loop {
        let rendering = render_template(&template, &answers, &Value::Nil);
        if rendering.outcome != RenderOutcome::Unanswered {
            return (rendering, answers);
        }
        for (read, _) in rendering.reads {
            let DataRequest::Vault(request) = &read else {
                answers.insert(read, DataAnswer::Unavailable("outage".into()));
                continue;
            };
            let response = Some(json!({"data": data, "lease_duration": 5}).into());
            let (response, error) = match request.path.as_str() {
                "good" => (response, None),
                "old" => (response, Some(VaultErrorKind::Outage.because("sealed"))),
                path => (
                    None,
                    Some(VaultError {
                        detail: path.into(),
                        ..VaultErrorKind::Refused.because("no")
                    }),
                ),
            };
            answers.insert(read, DataAnswer::Vault(VaultAnswer { response, error }));
        }
    }
}

#[test]
fn results_have_the_fields_of_consul_template() {
    let (rendering, _) = render(
        "{{ with secret `/good/` }}{{ .Data.id }} {{ .LeaseDuration }}{{ end }} {{ secrets `good` }} \
         {{ with pkiCert `good` `a=b` }}{{ .Cert }}{{ .Data.Key }}{{ .CAChain }}{{ end }}",
    );
    assert_eq!(rendering.outcome, RenderOutcome::Done("12345678901 5 [a/ b] C\nK\n[A\n]".into()));
}

#[test]
fn numbers_are_strings_that_json_has_without_quotes() {
    for (action, wanted) in [
        ("printf `db:%s %q %v` .port .port .port", r#"db:5432 "5432" 5432"#),
        (".f", "2500000.5"),
        ("eq .port `5432`", "true"),
        ("toJSON .f", "2500000.5"),
        ("toYAML .port", "5432"),
        // Go has no such uses, but templates for Muster may.
        ("printf `%05d %v %v` .port (add 1 .port) (eq .port 5432)", "05432 5433 true"),
    ] {
        let (rendering, _) =
            render(&format!("{{{{ with (secret `good`).Data }}}}{{{{ {action} }}}}{{{{ end }}}}"));
        assert_eq!(rendering.outcome, RenderOutcome::Done(wanted.into()), "{action}");
    }
}

#[test]
fn outage_keeps_the_last_secret_and_is_reported() {
    let (rendering, _) = render("{{ (secret `old`).Data.password }}");
    assert_eq!(rendering.outcome, RenderOutcome::Done("hunter2".into()));
    assert_eq!(rendering.outdated.expect("a cause").cause, "secret(old): sealed");
}

#[test]
fn errors_quote_no_secret() {
    for (action, said) in [
        ("secret `other`", "secret(other): no: other"),
        ("secret (secret `good`).Data.password", "secret(hidden): no"),
        ("parseInt (secret `good`).Data.password", "the cause is hidden"),
        ("secret `good` `hunter2`", "must have the form name=value"),
    ] {
        let shown = format!("{:?}", render(&format!("{{{{ {action} }}}}")).0.outcome);
        assert!(shown.contains(said) && !shown.contains("hunter2"), "{shown}");
    }
}

#[test]
fn nothing_is_written_while_data_is_missing() {
    let (_, answers) = render("{{ secret `good` (print `a=` (key `k`)) }}");
    assert!(!answers.keys().any(|read| matches!(read, DataRequest::Vault(_))));
}
