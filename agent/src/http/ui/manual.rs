//! The manual, below `/ui/@manual/`. It is the same for everybody, so it needs no token.
//!
//! | path | response |
//! |---|---|
//! | `using/dns.json` | the tree of a page |
//! | `search?q=…` | the sections that contain these words |
//! | any other | a picture or an example |

use bytes::Bytes;

use crate::config::Manual;

/// Stands in the place of a version in the path.
pub(super) const FOLDER: &str = "manual";

/// Returns the name by which the type of a response is chosen, and its content.
pub(super) async fn read(manual: Manual, name: &str, words: String) -> Option<(&str, Bytes)> {
    if name == "search" {
        // The first search unpacks all pages.
        let hits = rt::spawn_blocking(move || (manual.search)(&words)).await.ok()?;
        return Some(("search.json", hits.into()));
    }

    let content = (manual.file)(name)?;
    Some((if name.starts_with("examples/") { "example.txt" } else { name }, content.into()))
}
