//! The endpoints of the HTTP API, one file per family.
//!
//! | family | file |
//! |---|---|
//! | `/v1/kv`, `/v1/session`, `/v1/txn` | `kv`, `key_export`, `session`, `txn` |
//! | `/v1/catalog`, `/v1/health` | `catalog`, `drain`, `lease`, `health`, common parts in `discovery` |
//! | `/v1/status`, `/v1/acl` | `status`, `acl` |
//! | `/v1/operator` | `operator`, `autopilot`, `keyring`, `history`, `key_import`, `primary` |
//! | `/v1/agent` | `agent` |
//! | `/v1/appconfig` | `appconfig` |
//! | `/v1/snapshot` | `snapshot` |
//! | `/v1/stream` | `stream` |
//! | `/v1/client-leases`; instances of Nacos and Eureka | `clients` |
//! | `/v1/config` | `config_entry` |
//! | `/v1/connect` | `connect` |
//! | `/v1/coordinate` | `coordinate` |
//! | `/v1/discovery-chain` | `discovery_chain` |
//! | `/v1/doctor` | `doctor` |
//! | `/v1/event` | `event` |
//! | `/v1/internal/nacos` | `nacos_copies` |
//! | `/v1/namespace` | `namespace` |
//! | `/v1/peerings` | `peering` |
//! | `/v1/query` | `query` |
//! | `/v1/search` | `search` |
//! | `/v1/znodes`, `/v1/operator/znodes` | `znodes` |
//! | `/v1/traffic` | `traffic` |
//! | `/v1/internal/ui` | `ui`, `ports` |

mod acl;
pub mod agent;
pub(super) mod appconfig;
mod autopilot;
mod catalog;
mod clients;
mod config_entry;
mod connect;
mod coordinate;
mod discovery;
mod discovery_chain;
mod doctor;
mod drain;
pub mod event;
mod health;
mod history;
mod key_export;
mod key_import;
pub(super) mod keyring;
mod kv;
mod lease;
mod lock;
mod nacos_copies;
mod namespace;
mod operator;
mod peering;
mod ports;
mod primary;
mod query;
mod search;
mod session;
mod snapshot;
mod status;
mod stream;
mod timeline;
mod traffic;
mod txn;
mod ui;
mod undo;
mod undo_reach;
mod znodes;

use std::sync::Arc;

use model::diagnosis::AgentFactsSource;

use super::route::Route;
use crate::config::Config;
use crate::containers::Containers;
use crate::events::RecentUserEvents;
use crate::registries::LocalRegistries;
use crate::templates::TemplateStatuses;

/// Returns the routes that need nothing but the [`ApiContext`](super::ApiContext).
pub(super) fn routes(config: &Config) -> Vec<Route> {
    [
        acl::routes(),
        in_any_namespace(agent::token_routes()),
        namespaced(appconfig::routes()),
        in_any_namespace(autopilot::routes()),
        catalog::routes(),
        namespaced(clients::routes()),
        config_entry::routes(),
        connect::routes(),
        coordinate::routes(),
        discovery_chain::routes(),
        namespaced(drain::routes()),
        namespaced(health::routes()),
        history::routes(),
        namespaced(key_import::routes()),
        namespaced(kv::routes(config.kv_value_bytes_max)),
        namespaced(lease::routes()),
        namespaced(lock::routes()),
        namespaced(nacos_copies::routes()),
        in_any_namespace(namespace::routes()),
        operator::routes(),
        peering::routes(),
        namespaced(ports::routes()),
        in_any_namespace(primary::routes()),
        namespaced(query::routes()),
        namespaced(search::routes()),
        namespaced(session::routes()),
        snapshot::routes(),
        undo::routes(),
        undo_reach::routes(),
        timeline::routes(),
        in_any_namespace(status::routes()),
        namespaced(stream::routes()),
        namespaced(traffic::routes()),
        namespaced(txn::routes(config.txn_body_bytes_max, config.kv_value_bytes_max)),
        namespaced(ui::routes()),
        namespaced(znodes::routes()),
    ]
    .concat()
}

/// Returns the routes that also need the services, checks, events, containers and templates of this
/// node.
pub(crate) fn node_routes(
    local: &Arc<LocalRegistries>,
    events: &Arc<RecentUserEvents>,
    containers: Containers,
    templates: TemplateStatuses,
    facts: AgentFactsSource,
) -> Vec<Route> {
    let doctor = doctor::routes(facts, templates.clone(), Arc::clone(local));
    let containers = in_any_namespace(agent::container_routes(containers));
    let templates = in_any_namespace(agent::template_routes(templates));
    [agent::routes(local), event::routes(events), containers, templates, doctor].concat()
}

/// Applies [`Route::namespaced`] to all routes of a family.
fn namespaced(routes: Vec<Route>) -> Vec<Route> {
    routes.into_iter().map(Route::namespaced).collect()
}

/// Applies [`Route::in_any_namespace`] to all routes of a family.
fn in_any_namespace(routes: Vec<Route>) -> Vec<Route> {
    routes.into_iter().map(Route::in_any_namespace).collect()
}
