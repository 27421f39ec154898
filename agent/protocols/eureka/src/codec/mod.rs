//! Eureka's JSON and XML (no I/O).
//!
//! | module | contents |
//! |---|---|
//! | `read` | finds an instance in a tree of JSON |
//! | `xml` | turns XML into such a tree |
//! | `record` | makes the record that the catalog keeps |
//! | `write` | writes instances and their lists in both formats |

mod read;
mod record;
#[cfg(test)]
mod tests;
mod write;
mod xml;

pub(crate) use self::read::read_registration;
pub use self::read::{read_record, read_registry};
pub(crate) use self::write::{DeltaAction, DocumentWriter, Encoding};
