//! Renders the templates of consul-template, confd and go-sockaddr, without I/O.
//!
//! [`Template::render`] runs a template with the answers that the caller has, and returns the
//! [`DataRequest`]s that it needs. The caller gets the missing answers and renders again, until the outcome
//! is [`RenderOutcome::Done`]. There is never an output for which data was missing.
//!
//! The language is that of Go's `text/template`. The libraries for it cannot run existing
//! templates: they have no methods, no structs, no strings with arbitrary bytes and no lines in
//! errors. `comparison/README.md` says how this crate is compared with Go and with consul-template.
//!
//! A module imports only modules that are listed below it.
//!
//! | module | contents |
//! |---|---|
//! | `addresses` | expands the templates in settings such as `bind_addr` |
//! | `template` | a parsed template, and the result of rendering it |
//! | `language` | parses and runs the language |
//! | `functions` | the functions and methods of each dialect |
//! | `context` | the state of one rendering |
//! | `inputs`, `options` | reads and their answers; the settings of a template |
//! | `vault` | requests to Vault and their answers |
//! | `print`, `time`, `output` | Go's formats of values and times; text with a limit |
//! | `value` | the values that templates work with |
//! | `interface` | an address of this machine |

mod addresses;
mod context;
mod functions;
#[cfg(any(test, fuzzing))]
pub mod fuzz;
mod inputs;
mod interface;
mod language;
mod options;
mod output;
mod print;
mod template;
#[cfg(test)]
mod tests;
mod time;
mod value;
mod vault;

pub use self::addresses::expand_addresses;
pub use self::context::READS_MAX;
pub use self::functions::matches_pattern;
pub use self::inputs::{
    AppFile, AppFileOrigin, CaRoot, DataAnswer, DataRequest, HostFacts, Inputs, KnownAnswers,
    SrvRecord,
};
pub use self::interface::InterfaceAddress;
pub use self::options::{ConfdBackend, Dialect, Options};
pub use self::output::OUTPUT_BYTES_MAX;
pub use self::template::{RenderOutcome, Rendering, SOURCE_BYTES_MAX, Template, TemplateError};
pub use self::vault::{VaultAnswer, VaultError, VaultErrorKind, VaultOperation, VaultRequest};
