//! `/v1/connect` and `/v1/agent/connect`: service segmentation.
//!
//! | module | endpoints |
//! |---|---|
//! | `authority` | roots, leaves and the settings of the certificate authority |
//! | `intentions` | intentions, and the decision about a connection |

mod authority;
mod intentions;

pub(super) use self::intentions::{all_intentions, intentions_for};
use crate::http::route::Route;

pub(crate) fn routes() -> Vec<Route> {
    [authority::routes(), intentions::routes()].concat()
}
