//! Translates the names of namespaces and clusters into those of files and variants (no I/O).

use model::Name;
use model::appconfig::{check_file_name, check_short_name};

use crate::error::{ApolloError, ApolloResult};

/// The file of the namespace that every app has.
pub(crate) const APPLICATION: &str = "application.properties";

/// The endings of files that keep their names as namespaces.
const FORMAT_SUFFIXES: [&str; 6] = [".json", ".toml", ".txt", ".xml", ".yaml", ".yml"];
const PROPERTIES: &str = ".properties";

fn without_suffix<'a>(name: &'a str, suffix: &str) -> Option<&'a str> {
    let (stem, end) = name.split_at_checked(name.len().checked_sub(suffix.len())?)?;
    end.eq_ignore_ascii_case(suffix).then_some(stem)
}

fn has_format_suffix(name: &str) -> bool {
    FORMAT_SUFFIXES.iter().any(|suffix| without_suffix(name, suffix).is_some())
}

pub(crate) fn app(app_id: &str) -> ApolloResult<Name> {
    check_short_name("appId", app_id).map_err(ApolloError::invalid)?;
    Ok(app_id.into())
}

/// Returns the name of a namespace's file.
pub(crate) fn file(namespace: &str) -> ApolloResult<Name> {
    let name: Name = match has_format_suffix(namespace) || is_properties(namespace) {
        true => namespace.into(),
        false => [namespace, PROPERTIES].concat().into(),
    };
    check_file_name(&name).map_err(ApolloError::invalid)?;
    Ok(name)
}

fn is_properties(name: &str) -> bool {
    without_suffix(name, PROPERTIES).is_some()
}

/// Whether a file can be named as a namespace.
pub(crate) fn is_namespace(file: &str) -> bool {
    has_format_suffix(file) || is_properties(file)
}

/// Returns the usual name of a namespace, or that of a file's namespace.
pub(crate) fn namespace(name: &str) -> &str {
    without_suffix(name, PROPERTIES).filter(|stem| !is_namespace(stem)).unwrap_or(name)
}

/// Returns the variant of a cluster.
pub(crate) fn variant(cluster: &str) -> Name {
    if cluster == "default" { Name::default() } else { cluster.into() }
}

/// Returns the cluster of a variant.
pub(crate) fn cluster(variant: &str) -> &str {
    if variant.is_empty() { "default" } else { variant }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn namespaces_and_files_correspond() {
        for (asked, of_file, usual) in [
            ("application", "application.properties", "application"),
            ("FX.apollo", "FX.apollo.properties", "FX.apollo"),
            ("db.Properties", "db.Properties", "db"),
            ("db.YML", "db.YML", "db.YML"),
            ("db.yml.properties", "db.yml.properties", "db.yml.properties"),
            ("größe", "größe.properties", "größe"),
        ] {
            assert_eq!(file(asked).as_deref(), Ok(of_file));
            assert_eq!((namespace(asked), namespace(of_file)), (usual, usual));
        }
        assert!(file("../a").is_err() && app("a b").is_err() && !is_namespace("readme"));
    }
}
