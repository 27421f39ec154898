//! Writes Consul's JSON from table rows, and parses clients' JSON into rows and requests.
//!
//! Rows are written directly to a byte buffer, without an intermediate tree, because some responses
//! are requested very often. Only this module decides what is written as `null`, `[]` or `{}` and
//! what is omitted.
//!
//! | module | contents |
//! |---|---|
//! | [`json`] | writes JSON as Go's encoder does |
//! | [`input`] | parses JSON as Go's decoder does |
//! | [`acl`] | tokens, policies and the other objects of access control |
//! | [`catalog`] | nodes, services, instances, checks |
//! | [`event`] | user events |
//! | [`kv`] | keys, sessions |
//! | [`connect`] | root certificates |
//! | [`coordinate`] | network coordinates |
//! | [`metadata`] | rules for keys and values of metadata |
//! | [`namespace`] | namespaces, and the field `Namespace` in other bodies |
//! | [`peers`] | the file `peers.json` |
//! | [`proxy`] | the `Proxy` object of a service, normalised |
//! | [`definition`] | the `Definition` object of a check, normalised |
//! | [`query`] | prepared queries and their results |
//! | [`registration`] | the bodies of `/v1/catalog/register` and `/v1/catalog/deregister` |
//! | [`characters`] | the characters that new names, ids and addresses must not have |
//! | [`sizes`] | limits for the names, tags and notes of nodes, services and checks |
//! | [`txn`] | the body of `/v1/txn` and its response |
//! | [`ui`] | what web UIs show: full nodes, summaries of services |

pub mod acl;
pub mod catalog;
pub mod characters;
pub mod connect;
pub mod coordinate;
pub mod definition;
pub mod event;
mod fast_base64;
pub mod input;
pub mod json;
pub mod kv;
pub mod metadata;
pub mod namespace;
pub mod peers;
pub mod proxy;
pub mod query;
pub mod registration;
pub mod sizes;
mod syntax;
pub mod timeline;
pub mod txn;
pub mod ui;
pub mod undo;
