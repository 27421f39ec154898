//! Access control (Consul API docs, /v1/acl): tokens, policies, roles, auth methods and binding
//! rules.
//!
//! | module | contents |
//! |---|---|
//! | [`encode`] | writes objects as JSON |
//! | [`decode`] | parses the bodies of requests |
//! | [`authorize`] | questions about permissions, and their answers |
//! | `hash` | hashes with which clients notice that an object has changed |

pub mod authorize;
pub mod decode;
pub mod encode;
mod hash;

#[cfg(test)]
mod tests;
