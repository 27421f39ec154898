//! Applications that use Nacos's gRPC as its client for Java does.
//!
//! | module | contents |
//! |---|---|
//! | `application` | one client, which connects again after each failure |
//! | `fleet` | many of them, and what they have seen |
//! | `ports` | accepts connections at the addresses of their instances |
//! | `requests` | the bodies of requests |

mod application;
mod fleet;
mod ports;
mod requests;

pub(crate) use self::application::RETRY_PAUSE;
pub(crate) use self::fleet::{Fleet, FleetEvents, FleetPlan, JAVA_REDO_INTERVAL};
pub(crate) use self::requests::{registration, service_name, setup, subscription};
