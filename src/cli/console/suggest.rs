//! Suggestions for mistyped commands and flags.

pub(crate) use model::text::suggest::nearest;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn similar_names_are_suggested_for_typing_errors_only() {
        let names = ["kv", "get", "delete", "members", "keygen", "version"];
        for (typed, meant) in [
            ("membres", Some("members")),
            ("gte", Some("get")),
            ("del", Some("delete")),
            ("kvv", Some("kv")),
            ("bogus", None),
            ("", None),
        ] {
            assert_eq!(nearest(typed, names.into_iter()), meant, "{typed}");
        }
    }
}
