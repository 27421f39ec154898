//! Traffic rules as agents and servers share them. Servers store the rules and lend the tokens of
//! global limits. Agents apply the rules, with the crate `cluster`.
//!
//! | module | contents |
//! |---|---|
//! | `request` | the command and the operations |
//! | `check` | which rules are valid |
//! | [`document`] | the rules as JSON |
//! | [`polaris`] | the parts of rules that the libraries of Polaris cannot follow |
//! | [`remote`] | instances that are borrowed from other datacenters |
//! | `shortfall` | how many datacenters a failover adds |
//! | `report` | the results of calls, which proxies and other callers send to their agent |
//! | `bucket` | token buckets, and how the leader lends from them |
//! | [`xds`] | how the rules apply to clients of xDS |

mod bucket;
mod check;
pub mod document;
pub mod polaris;
pub mod remote;
mod report;
mod request;
mod shortfall;
pub mod xds;

pub use bucket::{QuotaBucket, QuotaRate, RecentBuckets};
pub use check::{InvalidRule, LABEL_BYTES_MAX, check};
pub use report::CallReport;
pub use request::{QuotaGrant, QuotaRequest, RuleList, TrafficCommandV1, TrafficOp};
pub use shortfall::{LocalSupply, Shortfall};
