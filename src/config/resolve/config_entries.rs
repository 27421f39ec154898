//! `config_entries`: config entries that the leader of the primary datacenter creates.

use model::config_entry::ConfigKind;
use model::row::ConfigEntryV1;

use crate::config::block::ConfigBlock;
use crate::config::entry::decode;
use crate::config::tree::SettingsTree;

/// Reads and checks `config_entries.bootstrap`.
pub(crate) fn read(
    tree: &SettingsTree,
    warnings: &mut Vec<String>,
) -> Result<Vec<ConfigEntryV1>, String> {
    let blocks = tree.blocks("config_entries.bootstrap");
    let entries = blocks.iter().map(entry).collect::<Result<Vec<_>, _>>()?;
    let mut kinds = entries.iter().filter_map(|row| ConfigKind::parse(&row.kind).ok());
    if let Some(kind) = kinds.find(|kind| !kind.has_effect()) {
        warnings.push(format!(
            "config_entries.bootstrap: entries of the kind {kind} are stored, but have no effect"
        ));
    }
    Ok(entries)
}

fn entry(block: &ConfigBlock) -> Result<ConfigEntryV1, String> {
    let entry = decode(block)?;
    if entry.kind() == ConfigKind::BoundApiGateway {
        return Err(block.explain("Kind", "this kind is only writeable by controller"));
    }
    let row = entry.checked().and_then(|entry| entry.to_row());
    row.map_err(|error| block.explain(&error.0, &error.0))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn given(object: &Value) -> Result<(Vec<ConfigEntryV1>, usize), String> {
        let mut tree = SettingsTree::default();
        tree.merge_object("a.json", object)?;
        let mut warnings = Vec::new();
        Ok((read(&tree, &mut warnings)?, warnings.len()))
    }

    #[test]
    fn entries_are_checked_when_the_agent_starts() {
        let entries = json!([
            {"kind": "proxy-defaults", "name": "global", "config": [{"protocol": " http "}]},
            {"Kind": "service-defaults", "Name": "web"},
        ]);
        // Tools that convert HCL to JSON put objects into lists.
        for group in [json!({"bootstrap": entries}), json!([{"Bootstrap": entries}])] {
            let (rows, warnings) = given(&json!({"config_entries": group})).expect("valid");
            let names: Vec<_> = rows.iter().map(|row| (&*row.kind, &*row.name)).collect();
            assert_eq!(names, [("proxy-defaults", "global"), ("service-defaults", "web")]);
            assert!(rows[0].json.0.contains("\" http \""), "texts stay as they are");
            assert_eq!(warnings, 0);
        }
        let without_effect = json!({"config_entries": {"bootstrap": [{"kind": "mesh"}]}});
        assert_eq!(given(&without_effect).expect("valid").1, 1);
        assert_eq!(given(&json!({})), Ok((vec![], 0)));
    }

    #[test]
    fn errors_name_the_entry() {
        for (entry, said) in [
            (json!({"kind": "x"}), "invalid config entry kind: x"),
            (json!({"kind": "mesh", "x": 1}), "1 error occurred: * invalid config key \"x\""),
            (json!({"kind": "service-splitter", "name": "a"}), "no splits configured"),
            (
                json!({"kind": "bound-api-gateway", "name": "a"}),
                "this kind is only writeable by controller",
            ),
        ] {
            let valid = json!({"kind": "mesh"});
            let settings = json!({"config_entries": {"bootstrap": [valid, entry]}});
            let place = "a.json: config_entries.bootstrap[1]";
            assert_eq!(given(&settings), Err(format!("{place}: {said}")));
        }
    }
}
