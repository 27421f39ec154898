//! Lets the clients of ZooKeeper 3.9 use Muster.
//!
//! [`zookeeper_core`] has the codec and decides everything about the order of replies and events. This
//! crate does the I/O.
//!
//! | module | contents |
//! |---|---|
//! | `server` | tells sessions from four-letter words, and ends connections |
//! | `driver` | runs the core of one connection |
//! | `combiner` | lets connections that write at the same time share a request |
//! | `words` | the four-letter words |
//! | `port` | what the connections of a listener share |
//! | `clients` | the list of these connections, and their statistics |
//! | `logins` | turns credentials into identities and tokens |
//! | `refusals` | logs why a client has got `NoAuth` |
//! | `sasl` | the mechanism DIGEST-MD5 |
//! | `tables` | follows the changes of znodes for each token with watches |

mod clients;
mod combiner;
mod driver;
mod logins;
mod port;
mod refusals;
mod sasl;
mod server;
mod tables;
mod words;

use std::sync::Arc;
use std::time::Duration;

use adapter::{Adapter, AdapterContext, AdapterSettings, ConnectionHandler, Setting, SettingKind};
use model::rpc::ClientProtocol;
use model::znode::{DATA_BYTES_MAX, SESSION_TIMEOUT_MS};
use zookeeper_core::SessionLimits;

use self::logins::{CREATOR_MEANS_RULES, SASL_USERS};
use self::port::ListenerState;

const PACKET_BYTES_MAX: &str = "max_packet_bytes";
const TIMEOUT_MIN: &str = "min_session_timeout";
const TIMEOUT_MAX: &str = "max_session_timeout";

const TIMEOUT: SettingKind = SettingKind::Duration(
    Duration::from_millis(*SESSION_TIMEOUT_MS.start()),
    Duration::from_millis(*SESSION_TIMEOUT_MS.end()),
);

const SETTINGS: &[Setting] = &[
    Setting::new(PACKET_BYTES_MAX, SettingKind::Number(1 << 10, DATA_BYTES_MAX as u64)),
    Setting::new(TIMEOUT_MIN, TIMEOUT),
    Setting::new(TIMEOUT_MAX, TIMEOUT),
    Setting::new(SASL_USERS, SettingKind::TextMap),
    Setting::new(CREATOR_MEANS_RULES, SettingKind::Bool),
];

/// The adapter for the clients of ZooKeeper.
pub struct ZookeeperAdapter;

impl Adapter for ZookeeperAdapter {
    fn protocol(&self) -> ClientProtocol {
        ClientProtocol::ZOOKEEPER
    }

    fn title(&self) -> &'static str {
        "ZooKeeper"
    }

    fn usual_port(&self) -> u16 {
        2181
    }

    fn has_url(&self) -> bool {
        false
    }

    fn settings(&self) -> &'static [Setting] {
        SETTINGS
    }

    fn listener_switches(&self) -> &'static [&'static str] {
        &[CREATOR_MEANS_RULES]
    }

    fn check(&self, settings: &AdapterSettings) -> Result<(), String> {
        if settings
            .text_map(SASL_USERS)
            .iter()
            .any(|(name, password)| name.is_empty() || password.is_empty())
        {
            return Err(format!("zookeeper.{SASL_USERS} must not have an empty name or password"));
        }
        let limits = limits(settings);
        match limits.timeout_min <= limits.timeout_max {
            true => Ok(()),
            false => Err(format!("zookeeper.{TIMEOUT_MIN} must not be above {TIMEOUT_MAX}")),
        }
    }

    fn start(&self, context: Arc<AdapterContext>) -> Result<Arc<dyn ConnectionHandler>, String> {
        Ok(Arc::new(ListenerState::new(limits(&context.settings), context)))
    }
}

/// A default gives way to the other timeout if only that one is set.
fn limits(settings: &AdapterSettings) -> SessionLimits {
    let default = SessionLimits::default();
    let (min, max) = (settings.duration(TIMEOUT_MIN), settings.duration(TIMEOUT_MAX));
    let timeout_min = min.unwrap_or(default.timeout_min.min(max.unwrap_or(Duration::MAX)));
    let packet_bytes_max = settings.number(PACKET_BYTES_MAX).map(|bytes| bytes as usize);
    SessionLimits {
        packet_bytes_max: packet_bytes_max.unwrap_or(default.packet_bytes_max),
        timeout_min,
        timeout_max: max.unwrap_or(default.timeout_max.max(timeout_min)),
    }
}
