//! Refuses a flag that would have no effect next to the others, although it is meant to change what the
//! command writes. Such a flag counts as given unless it is empty or `false`.

use cmdline::flags::ParsedArgs;

/// The beginning of the names of commands, one of their flags, and other flags.
type FlagRule = (&'static str, &'static str, &'static [&'static str]);

const TEMPLATES: &[&str] =
    &["templated-policy", "append-templated-policy", "replace-templated-policy"];

/// The flag needs one of the others.
const NEEDS: &[FlagRule] = &[
    ("kv ", "modify-index", &["cas"]),
    ("kv put", "session", &["acquire", "release"]),
    ("acl token ", "var", TEMPLATES),
    ("acl role ", "var", TEMPLATES),
    ("acl user ", "var", TEMPLATES),
    ("login", "meta", &["method"]),
    ("login", "password-file", &["user"]),
    ("snapshot restore", "overwrite", &["prefix", "namespace"]),
    ("tls ca create", "additional-name-constraint", &["name-constraint"]),
];

/// The flag makes the command ignore the others.
const EXCLUDES: &[FlagRule] = &[
    ("intention create", "file", &["allow", "deny", "description", "meta"]),
    ("acl policy delete", "id", &["name"]),
    ("acl role delete", "id", &["name"]),
    ("acl token ", "accessor-id", &["id"]),
    (
        "acl token update",
        "replace-templated-policy",
        &["templated-policy", "templated-policy-file"],
    ),
    (
        "acl token update",
        "replace-templated-policy-file",
        &["templated-policy", "templated-policy-file"],
    ),
];

/// Returns the error for the first such flag of a command, in Consul's wording.
pub(super) fn check(command: &str, given: &ParsedArgs) -> Result<(), String> {
    let is_given = |name: &&str| given.get(name).is_some_and(|it| !matches!(it, "" | "false"));
    let applies = |(start, flag, _): &&FlagRule| command.starts_with(start) && is_given(flag);

    for (_, flag, others) in NEEDS.iter().filter(applies) {
        if !others.iter().any(is_given) {
            let needed = if *others == TEMPLATES { &others[..1] } else { others };
            return Err(format!("Cannot specify -{flag} without -{}!", needed.join(" or -")));
        }
    }
    for (_, flag, others) in EXCLUDES.iter().filter(applies) {
        if let Some(other) = others.iter().copied().find(is_given) {
            return Err(format!("Cannot specify both -{flag} and -{other}!"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_name_only_flags_that_their_commands_have() {
        let commands = super::super::commands();
        for (start, flag, others) in NEEDS.iter().chain(EXCLUDES) {
            let own = commands.iter().filter(|command| command.name.starts_with(start));
            let known: Vec<_> =
                own.flat_map(|command| (command.flags)()).map(|it| it.name).collect();
            assert!(known.contains(flag) && known.contains(&others[0]), "{start} -{flag}");
        }
    }
}
