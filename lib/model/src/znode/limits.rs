//! The limits of znodes and sessions, and the rules for paths.

use std::ops::RangeInclusive;

/// Maximum size of a path in bytes. Dubbo's names are URLs of a few kilobytes.
pub const PATH_BYTES_MAX: usize = 32 << 10;

/// Maximum size of the data of a znode, in bytes.
pub const DATA_BYTES_MAX: usize = 4 << 20;

/// Maximum size of an encoded operation, in bytes.
pub const REQUEST_BYTES_MAX: usize = 6 << 20;

/// Size in bytes after which a reply to reads gets no further answer.
pub const REPLY_BYTES: usize = 4 << 20;

/// Maximum size of the answers to a [`ZnodeRead::Together`](super::ZnodeRead::Together), in bytes.
/// Its further reads fail.
pub const TOGETHER_BYTES_MAX: usize = 64 << 20;

/// Maximum number of writes or reads in one operation.
pub const BATCH_MAX: usize = 1_024;

/// Maximum number of steps in one write.
pub const STEPS_MAX: usize = 65_536;

/// Maximum number of entries in an ACL.
pub const ACL_ENTRIES_MAX: usize = 128;

/// Maximum number of logins of a connection.
pub const DIGESTS_MAX: usize = 32;

/// Maximum size of an id in an ACL or of a connection, in bytes.
pub const ID_BYTES_MAX: usize = 512;

/// Maximum number of children in a [`ZnodePage`](super::ZnodePage).
pub const PAGE_CHILDREN_MAX: u32 = 1_000;

/// Maximum number of sessions in a namespace.
pub const SESSIONS_MAX: usize = 200_000;

/// The timeouts that a session can have, in milliseconds: 1 s to 24 h.
pub const SESSION_TIMEOUT_MS: RangeInclusive<u64> = 1_000..=24 * 3_600_000;

/// The TTLs that a znode can have, in milliseconds, as in ZooKeeper.
pub const TTL_MS: RangeInclusive<u64> = 1..=(1 << 40) - 1;

/// Whether ZooKeeper accepts a path. If `is_sequential`, a number is still to be appended to it.
pub fn is_valid_path(path: &str, is_sequential: bool) -> bool {
    // Java sees characters above U+FFFF as surrogates, which ZooKeeper refuses.
    let is_forbidden =
        |c: char| c.is_control() || matches!(c, '\u{e000}'..='\u{f8ff}' | '\u{fff0}'..);
    let Some(rest) = path.strip_prefix('/') else { return false };
    let mut names = rest.split('/');
    if is_sequential || rest.is_empty() {
        names.next_back();
    }
    path.len() + if is_sequential { SUFFIX_BYTES_MAX } else { 0 } <= PATH_BYTES_MAX
        && !path.contains(is_forbidden)
        && names.all(|name| !matches!(name, "" | "." | ".."))
}

/// Maximum size of the number of a sequential znode, with its sign.
const SUFFIX_BYTES_MAX: usize = 11;

/// Returns the path of the parent. The root is its own parent.
pub fn parent_of(path: &str) -> &str {
    path.rsplit_once('/').map(|(parent, _)| parent).filter(|it| !it.is_empty()).unwrap_or("/")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_follow_the_rules_of_zookeeper() {
        // Columns: the path, whether it is valid, and whether it is as the start of a sequential one.
        for (path, plain, sequential) in [
            ("/", true, true),
            ("/a/b.c/..d/ü", true, true),
            ("/a/", false, true),
            ("/a/.", false, true),
            ("", false, false),
            ("a", false, false),
            ("//", false, false),
            ("/a//b", false, false),
            ("/../b", false, false),
            ("/a\0", false, false),
            ("/a\u{9f}", false, false),
            ("/\u{1f600}", false, false),
        ] {
            let found = (is_valid_path(path, false), is_valid_path(path, true));
            assert_eq!(found, (plain, sequential), "{path:?}");
        }
        let longest = format!("/{}", "a".repeat(PATH_BYTES_MAX - 1));
        assert!(is_valid_path(&longest, false) && !is_valid_path(&longest, true));
        assert_eq!(["/", "/a", "/a/", "/a/b"].map(parent_of), ["/", "/", "/a", "/a"]);
    }
}
