//! Reads the parts of a request.
//!
//! | module | contents |
//! |---|---|
//! | `path` | decodes and cleans the path |
//! | `params` | parameters of the query string |
//! | `options` | the options that all requests share: datacenter, token, consistency and wait |
//! | `namespace` | the namespace that a request names |
//! | `body` | reads the body, with limits for size and time |

pub(super) mod body;
pub(super) mod namespace;
pub(super) mod options;
pub(super) mod params;
pub(super) mod path;
