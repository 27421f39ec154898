//! Reads the variables `MUSTER_…` and `CONSUL_…`. An empty variable counts as not set.

use cmdline::flags::parse_bool;

use super::VariableLookup;

/// Returns the variable `MUSTER_<name>`, or `CONSUL_<name>` if the first one is not set.
pub fn environment(name: &str) -> Option<String> {
    find(name).map(|(_, value)| value)
}

/// Parses a boolean variable in the spellings of Go's `ParseBool`. Any other value is an error, because
/// a default could turn off the protection that the user has asked for.
pub(crate) fn boolean(environment: VariableLookup, name: &str) -> Result<Option<bool>, String> {
    let Some(value) = environment(name) else { return Ok(None) };

    parse_bool(&value).map(Some).ok_or_else(|| {
        let variable = find(name).map_or_else(|| format!("MUSTER_{name}"), |(found, _)| found);
        format!("invalid {variable} {value:?}: expected true or false")
    })
}

/// Returns the whole name and the value of the variable that counts. Bytes that are not UTF-8 are
/// replaced, so that such a variable is not taken for a missing one.
#[expect(clippy::disallowed_methods, reason = "the environment of the command line is read here")]
fn find(name: &str) -> Option<(String, String)> {
    ["MUSTER_", "CONSUL_"].into_iter().find_map(|prefix| {
        let variable = format!("{prefix}{name}");
        let value = std::env::var_os(&variable).filter(|value| !value.is_empty())?;
        Some((variable, value.to_string_lossy().into_owned()))
    })
}
