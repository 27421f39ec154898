//! Checks the content of a JSON Web Token, and extracts the attributes of the caller from it.

use std::collections::BTreeMap;

use model::Name;
use model::row::NameMap;
use model::text::duration::{GoDuration, quote};
use serde_json::Value;

/// Requirements for the content of a token. All times are in seconds.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ClaimRequirements {
    /// Issuer of the token; empty if any is allowed.
    pub(super) issuer: String,
    /// The token must be for one of these audiences.
    pub(super) audiences: Vec<String>,
    /// Whether a token that names audiences is refused if `audiences` is empty.
    pub(super) strict_audience: bool,
    /// For a token without `exp`: how long it is valid after `iat` or `nbf`, whichever is later.
    pub(super) expiration_leeway: i64,
    /// For a token without `nbf` and `iat`: how long before `exp` it becomes valid.
    pub(super) not_before_leeway: i64,
    /// Allowed difference between the clocks of the issuer and of this server.
    pub(super) clock_skew: i64,
}

/// Converts a leeway from the configuration to seconds. Zero stands for the default, and a negative
/// value for no leeway.
pub(super) fn leeway(configured: GoDuration, default: i64) -> i64 {
    match configured.0 {
        0 => default,
        ns => ns.max(0) / 1_000_000_000,
    }
}

impl ClaimRequirements {
    /// Checks issuer, times and audience. `now` is Unix time in seconds.
    pub(super) fn check(&self, claims: &Value, now: i64) -> Result<(), String> {
        if !self.issuer.is_empty() && claims["iss"].as_str() != Some(&self.issuer) {
            return Err(invalid("validation failed, invalid issuer claim (iss)"));
        }
        self.check_times(claims, now)?;
        self.check_audience(&claims["aud"])
    }

    fn check_times(&self, claims: &Value, now: i64) -> Result<(), String> {
        let [issued, expiry, not_before] = ["iat", "exp", "nbf"].map(|name| seconds(&claims[name]));
        let (issued, mut expiry, mut not_before) = (issued?, expiry?, not_before?);
        if (issued, expiry, not_before) == (0, 0, 0) {
            return Err("no issue time, notbefore, or expiration time encoded in token".to_owned());
        }
        if expiry == 0 {
            expiry = issued.max(not_before).saturating_add(self.expiration_leeway);
        }
        if not_before == 0 {
            not_before = match issued {
                0 => expiry.saturating_sub(self.not_before_leeway),
                issued => issued,
            };
        }
        let latest = now.saturating_add(self.clock_skew);
        if latest < not_before {
            return Err(invalid("validation failed, token not valid yet (nbf)"));
        }
        if now.saturating_sub(self.clock_skew) > expiry {
            return Err(invalid("validation failed, token is expired (exp)"));
        }
        if latest < issued {
            return Err(invalid("validation failed, token issued in the future (iat)"));
        }
        Ok(())
    }

    fn check_audience(&self, claim: &Value) -> Result<(), String> {
        let given = audiences(claim);
        if self.audiences.is_empty() {
            return match self.strict_audience && !given.is_empty() {
                true => Err(invalid("audience claim found in JWT but no audiences are bound")),
                false => Ok(()),
            };
        }
        match self.audiences.iter().any(|wanted| given.contains(&wanted.as_str())) {
            true => Ok(()),
            false => Err(invalid("aud claim does not match any bound audience")),
        }
    }
}

/// Returns the audiences of a token, whose claim `aud` is a text or a list of texts.
pub(super) fn audiences(claim: &Value) -> Vec<&str> {
    match claim {
        Value::String(one) => vec![one],
        Value::Array(list) => list.iter().filter_map(Value::as_str).collect(),
        _ => Vec::new(),
    }
}

fn invalid(why: &str) -> String {
    format!("error validating claims: {why}")
}

/// Reads a time in Unix seconds. A missing time is 0.
fn seconds(claim: &Value) -> Result<i64, String> {
    match claim {
        Value::Null => Ok(0),
        Value::Number(number) => Ok(whole(number)),
        _ => Err("failed to unmarshal claims: a time must be a number".to_owned()),
    }
}

/// Returns a number without its fraction. A number outside of the range of `i64` becomes the
/// nearest value in the range.
fn whole(number: &serde_json::Number) -> i64 {
    #[expect(clippy::cast_possible_truncation, reason = "the conversion saturates")]
    let rounded = || number.as_f64().unwrap_or(0.0) as i64;
    number.as_i64().unwrap_or_else(rounded)
}

/// Returns the variables that have a single text as their value. `mappings` contains the name of
/// the variable for each claim.
pub(super) fn values(
    claims: &Value,
    mappings: &BTreeMap<String, String>,
) -> Result<NameMap, String> {
    let mut values = Vec::new();
    for (claim, variable) in mappings {
        let Some(value) = find(claims, claim) else { continue };
        let text = text(value);
        let text = text.ok_or_else(|| format!("error converting claim '{claim}' to string"))?;
        values.push((variable.as_str().into(), text));
    }
    Ok(values.into_iter().collect())
}

/// Returns the variables that have a list of texts as their value.
pub(super) fn lists(
    claims: &Value,
    mappings: &BTreeMap<String, String>,
) -> Result<BTreeMap<Name, Vec<Name>>, String> {
    let mut lists = BTreeMap::new();
    for (claim, variable) in mappings {
        let Some(value) = find(claims, claim) else { continue };
        let texts: Option<Vec<Name>> = match value {
            Value::Array(list) => list.iter().map(text).collect(),
            value => text(value).map(|text| vec![text]),
        };
        let texts = texts.ok_or_else(|| {
            format!("{} list claim could not be converted to string list", quote(claim))
        })?;
        lists.insert(variable.as_str().into(), texts);
    }
    Ok(lists)
}

/// Finds a claim by its name, or by a JSON pointer (RFC 6901) such as `/user/groups`.
pub(super) fn find<'a>(claims: &'a Value, claim: &str) -> Option<&'a Value> {
    let found = if claim.starts_with('/') { claims.pointer(claim) } else { claims.get(claim) };
    found.filter(|value| !value.is_null())
}

fn text(value: &Value) -> Option<Name> {
    match value {
        Value::String(text) => Some(text.as_str().into()),
        Value::Bool(value) => Some(value.to_string().into()),
        Value::Number(number) => Some(whole(number).to_string().into()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const NOW: i64 = 1_000_000;

    fn requirements() -> ClaimRequirements {
        ClaimRequirements {
            issuer: "idp".to_owned(),
            audiences: vec!["a".to_owned(), "b".to_owned()],
            strict_audience: true,
            expiration_leeway: 150,
            not_before_leeway: 150,
            clock_skew: 60,
        }
    }

    #[test]
    fn times_are_checked_with_their_leeways() {
        let expired = "validation failed, token is expired (exp)";
        let early = "validation failed, token not valid yet (nbf)";
        for (times, wrong) in [
            (json!({"exp": NOW + 1}), None),
            (json!({"exp": NOW - 60}), None),
            (json!({"exp": NOW - 61}), Some(expired)),
            (json!({"exp": 999_940.5}), None),
            // Without `nbf` and `iat`, a token becomes valid 150 s before it expires. The allowed
            // clock skew adds 60 s.
            (json!({"exp": NOW + 210}), None),
            (json!({"exp": NOW + 211}), Some(early)),
            (json!({"exp": NOW + 10_000, "iat": NOW - 5}), None),
            (json!({"exp": NOW + 10_000, "nbf": NOW + 60}), None),
            (json!({"exp": NOW + 10_000, "nbf": NOW + 61}), Some(early)),
            // Without `exp`, a token expires after 150 s. The allowed clock skew adds 60 s here
            // too.
            (json!({"iat": NOW - 210}), None),
            (json!({"iat": NOW - 211}), Some(expired)),
            (json!({"nbf": NOW - 211, "iat": NOW - 500}), Some(expired)),
            (
                json!({"exp": NOW + 500, "nbf": NOW, "iat": NOW + 61}),
                Some("validation failed, token issued in the future (iat)"),
            ),
            (json!({"exp": i64::MAX, "iat": i64::MIN}), None),
        ] {
            let found = requirements().check_times(&times, NOW);
            assert_eq!(found, wrong.map_or(Ok(()), |why| Err(invalid(why))), "{times}");
        }
        let none = "no issue time, notbefore, or expiration time encoded in token";
        assert_eq!(requirements().check_times(&json!({}), NOW), Err(none.to_owned()));
        assert!(requirements().check_times(&json!({"exp": "tomorrow"}), NOW).is_err());
    }

    #[test]
    fn issuer_and_audience_must_match() {
        let check = |requirements: &ClaimRequirements, issuer: Value, audience: Value| {
            requirements.check(&json!({"exp": NOW, "iss": issuer, "aud": audience}), NOW)
        };
        let wrong = |why| Err(invalid(why));
        let (other, open) =
            ("aud claim does not match any bound audience", ClaimRequirements::default());
        assert_eq!(check(&requirements(), json!("idp"), json!("b")), Ok(()));
        assert_eq!(check(&requirements(), json!("idp"), json!(["x", "a"])), Ok(()));
        assert_eq!(check(&requirements(), json!("idp"), json!(["x"])), wrong(other));
        assert_eq!(check(&requirements(), json!("idp"), Value::Null), wrong(other));
        for issuer in [json!("x"), json!(["idp"]), Value::Null] {
            let found = check(&requirements(), issuer, json!("a"));
            assert_eq!(found, wrong("validation failed, invalid issuer claim (iss)"));
        }
        assert_eq!(check(&open, json!("x"), json!("x")), Ok(()));
        let strict = ClaimRequirements { strict_audience: true, ..open };
        assert_eq!(check(&strict, json!("x"), Value::Null), Ok(()));
        let unbound = "audience claim found in JWT but no audiences are bound";
        assert_eq!(check(&strict, json!("x"), json!("x")), wrong(unbound));
    }

    #[test]
    fn zero_leeways_are_defaults_and_negative_ones_are_none() {
        for (ns, seconds) in [(0, 150), (-1, 0), (2_500_000_000, 2)] {
            assert_eq!(leeway(GoDuration(ns), 150), seconds);
        }
    }

    #[test]
    fn claims_become_texts_and_lists() {
        let claims = json!({
            "name": "Ann", "age": 42, "admin": true, "none": null,
            "org": {"team": "ops", "groups": ["a", 1, false]}, "bad": [[1]],
        });
        let map = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
            pairs.iter().map(|(a, b)| ((*a).to_owned(), (*b).to_owned())).collect()
        };
        let mappings = map(&[
            ("name", "n"),
            ("age", "years"),
            ("admin", "root"),
            ("none", "x"),
            ("missing", "y"),
            ("/org/team", "team"),
        ]);
        let wanted = [("n", "Ann"), ("root", "true"), ("team", "ops"), ("years", "42")];
        let wanted = wanted.map(|(name, text)| (Name::from(name), Name::from(text)));
        assert_eq!(values(&claims, &mappings), Ok(wanted.into()));
        assert!(values(&claims, &map(&[("org", "x")])).is_err());

        let found = lists(&claims, &map(&[("/org/groups", "groups"), ("name", "names")]));
        let names = |list: &[&str]| list.iter().map(|name| Name::from(*name)).collect::<Vec<_>>();
        let wanted = [("groups", names(&["a", "1", "false"])), ("names", names(&["Ann"]))];
        assert_eq!(found, Ok(wanted.map(|(name, list)| (Name::from(name), list)).into()));
        assert!(lists(&claims, &map(&[("bad", "x")])).is_err());
    }
}
