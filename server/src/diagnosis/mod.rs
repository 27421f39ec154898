//! Collects the facts for `muster doctor`. The agent judges them.
//!
//! | module | purpose |
//! |---|---|
//! | `catalog` | the services that are not healthy, in all namespaces |
//! | `own_facts` | what this server reports about itself |

mod catalog;
mod own_facts;

pub(crate) use self::catalog::{UnhealthyServices, namesakes};
pub(crate) use self::own_facts::own_facts;
