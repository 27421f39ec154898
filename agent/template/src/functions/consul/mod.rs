//! The functions of consul-template.
//!
//! | module | contents |
//! |---|---|
//! | `data` | functions that read keys, services, nodes and files |
//! | `connect` | functions that read certificates |
//! | `query` | the syntax of their arguments, such as `tag.name@dc~near` |
//! | `records` | the rows of the catalog, with the fields that consul-template gives them |
//! | `collections` | lists, maps and `scratch` |
//! | `text`, `math` | strings, formats and the environment; arithmetic |

mod collections;
mod connect;
mod data;
mod math;
mod query;
mod records;
mod text;

pub(super) use self::collections::{SCRATCH_METHODS, TAGS_METHODS};
use super::Function;

pub(super) fn tables() -> [&'static [Function]; 5] {
    [data::FUNCTIONS, connect::FUNCTIONS, collections::FUNCTIONS, text::FUNCTIONS, math::FUNCTIONS]
}
