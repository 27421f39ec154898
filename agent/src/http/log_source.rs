//! The log of this process, for clients that follow it.

use model::acl::Resource;
use model::backend::ByteStream;
use tracing::Level;

/// Says whether a client may read an object, given its namespace, its kind and its name.
pub type LogPermission = Box<dyn Fn(&str, Resource, &[u8]) -> bool + Send + Sync>;

/// The log of this process, for clients that follow it.
///
/// An event can name the objects that a client must be allowed to read, in the fields `reads.node`,
/// `reads.service`, `reads.session` and `reads.key`. They belong to the namespace in its field `namespace`,
/// and are not written to any log.
pub trait LogSource: Send + Sync {
    /// Returns the lines of this level and above that are logged from now on, as JSON or as text.
    /// Each item has one or more whole lines. Returns `None` if too many clients follow the log.
    ///
    /// A slow client loses lines. It never delays the process.
    fn follow(&self, level: Level, json: bool, may_read: LogPermission) -> Option<ByteStream>;
}
