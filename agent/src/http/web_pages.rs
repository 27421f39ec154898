//! Keeps web pages of other origins from changing anything through their visitor's browser.
//!
//! Before a browser sends a PUT or DELETE to another origin, it asks the server for its consent. It does
//! not ask before a POST that a form could send too, so the agent must refuse those itself.
//! A page that has the agent's own origin is the concern of [`listener::HostRule`].

use std::collections::BTreeMap;

use http::{HeaderMap, header};

/// The text of the refusal.
pub(super) const REFUSAL: &str = "A web page of another origin may not send this request. To allow it, name \
    the origin as Access-Control-Allow-Origin in http_config.response_headers";

/// Whether a POST with these headers comes from a page to which no server has consented.
/// `response_headers` is the setting of that name.
pub(super) fn is_from_foreign_page(
    headers: &HeaderMap,
    response_headers: &BTreeMap<String, String>,
) -> bool {
    let Some(origin) = headers.get(header::ORIGIN) else { return false };
    let origin = origin.to_str().unwrap_or_default();

    let host = origin.split_once("://").map(|(_, host)| host);
    let is_own = host.is_some_and(|host| headers.get(header::HOST).is_some_and(|it| it == host));
    let is_allowed = response_headers.iter().any(|(name, allowed)| {
        name.eq_ignore_ascii_case("access-control-allow-origin")
            && (allowed == "*" || allowed == origin)
    });
    !is_own && !is_allowed && !needs_consent(headers)
}

/// Whether a browser sends these headers to another origin only after asking. The web UI sends
/// `X-Requested-With`, because a proxy may change its `Host`.
fn needs_consent(headers: &HeaderMap) -> bool {
    let starts_with = |name, start: &str| {
        headers.get(name).is_some_and(|value| value.as_bytes().starts_with(start.as_bytes()))
    };
    headers.contains_key("x-requested-with")
        || headers.contains_key("x-consul-token")
        || starts_with(header::AUTHORIZATION, "Bearer ")
        || starts_with(header::CONTENT_TYPE, "application/json")
}

#[cfg(test)]
mod tests {
    use http::HeaderValue;

    use super::*;

    #[test]
    fn only_a_post_that_any_foreign_page_can_send_is_refused() {
        let setting = [("access-control-ALLOW-origin".to_owned(), "https://tool.test".to_owned())];
        let setting = BTreeMap::from(setting);
        for (origin, (name, value), is_refused) in [
            ("http://page.test", ("content-type", "text/plain"), true),
            ("http://page.test", ("content-type", "text/plain; application/json"), true),
            ("http://page.test", ("authorization", "Basic eDp5"), true),
            ("http://agent.test:8000", ("accept", "*/*"), true),
            ("null", ("accept", "*/*"), true),
            ("http://agent.test:8500", ("accept", "*/*"), false),
            ("https://tool.test", ("accept", "*/*"), false),
            ("http://page.test", ("content-type", "application/json; charset=utf-8"), false),
            ("http://page.test", ("authorization", "Bearer x"), false),
            ("http://page.test", ("x-consul-token", "x"), false),
            ("https://proxy.test", ("x-requested-with", "muster"), false),
        ] {
            let mut headers = HeaderMap::new();
            headers.insert(header::HOST, HeaderValue::from_static("agent.test:8500"));
            headers.insert(name, HeaderValue::from_static(value));
            assert!(!is_from_foreign_page(&headers, &setting), "programs send no origin");

            headers.insert(header::ORIGIN, HeaderValue::from_static(origin));
            assert_eq!(is_from_foreign_page(&headers, &setting), is_refused, "{origin} {value}");
        }
    }
}
