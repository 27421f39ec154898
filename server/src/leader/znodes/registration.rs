//! Turns the znode of a Dubbo provider or of a Curator instance into an instance of the catalog
//! (no I/O).

use bytes::Bytes;
use model::Name;
use model::instance::aliases::derived_metadata;
use model::instance::names::{dns_label, lease_id};
use model::instance::{InstanceChangeV1, InstanceRegistrationV1, NewInstanceV1};
use model::row::{InstanceStatusV1, InstanceWeightV1};
use model::text::network::ip_address;
use serde_json::Value;
use url::{Url, form_urlencoded};

use crate::config::{RegistrationFormat, ZnodeServices};

/// Maximum size of Curator's JSON, in bytes.
const JSON_BYTES_MAX: usize = 256 << 10;

/// Maximum length of a label in DNS (RFC 1035 §2.3.4).
const LABEL_BYTES_MAX: usize = 63;

/// The parameters of a provider that become metadata. Others can contain secrets.
const DUBBO_METADATA: [&str; 6] =
    ["application", "interface", "group", "version", "release", "zone"];

/// Dubbo's weight of a provider that states none.
const DUBBO_WEIGHT: f64 = 100.0;

/// Returns the name of the znode that stands for the service, if a registration of this source can
/// have this path.
pub(super) fn service_folder<'a>(source: &ZnodeServices, path: &'a str) -> Option<&'a str> {
    let rest = path.strip_prefix(source.path.trim_end_matches('/'))?.strip_prefix('/')?;
    let (service, rest) = rest.split_once('/')?;
    let name = match source.format {
        RegistrationFormat::Dubbo => rest.strip_prefix("providers/")?,
        RegistrationFormat::Curator => rest,
    };
    (!name.contains('/')).then_some(service)
}

/// Returns the valid registration of one instance, without a lease. `None` if the znode is none.
pub(crate) fn registration(
    source: &ZnodeServices,
    path: &str,
    data: &[u8],
) -> Option<InstanceRegistrationV1> {
    let folder = service_folder(source, path)?;
    let (name, mut new) = match source.format {
        // Dubbo encodes the name of an interface like the URL of a provider.
        RegistrationFormat::Dubbo => {
            (form_urlencoded::parse(folder.as_bytes()).next()?.0, dubbo_provider(path)?)
        }
        RegistrationFormat::Curator => (folder.into(), curator_instance(path, data)?),
    };
    let service = service_name(&source.prefix, &name)?;
    new.record = Bytes::copy_from_slice(path.as_bytes());
    let found = InstanceRegistrationV1 { service, lease: None, instances: vec![new] };
    InstanceChangeV1::Register(found.clone()).check().ok().map(|()| found)
}

/// Returns a name that is one label in DNS. A long name keeps its end, where Java has the class.
fn service_name(prefix: &str, folder: &str) -> Option<Name> {
    let name = dns_label(folder, LABEL_BYTES_MAX.saturating_sub(prefix.len()));
    // The servers register themselves under this name.
    Some(Name::from(format!("{prefix}{name}"))).filter(|all| !name.is_empty() && &**all != "consul")
}

/// Creates the instance of a znode. Several znodes can name the same port, so the id has a hash of
/// the path.
fn instance(path: &str, host: &str, port: u16) -> Option<NewInstanceV1> {
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let is_plain = |c: u8| c.is_ascii_alphanumeric() || b".:-_".contains(&c);
    let has_zone = ip_address(host).is_some() && host.bytes().all(|c| is_plain(c) || c == b'%');
    let is_valid = has_zone || host.bytes().all(is_plain);
    let id = format!("{host}:{port}:{:016x}", lease_id("", path));
    is_valid.then(|| NewInstanceV1::new(id.into(), host.into(), port))
}

/// Parses the name of a provider's znode, which is its URL in the encoding of a form.
fn dubbo_provider(path: &str) -> Option<NewInstanceV1> {
    let (_, name) = path.rsplit_once('/')?;
    let (text, _) = form_urlencoded::parse(name.as_bytes()).next()?;
    let url = Url::parse(&text).ok()?;
    let mut new = instance(path, url.host_str()?, url.port_or_known_default()?)?;
    new.tags.push(url.scheme().into());
    let mut weight = DUBBO_WEIGHT;
    for (key, value) in url.query_pairs() {
        match (&*key, &*value) {
            ("enabled", "false") | ("disabled", "true") => {
                new.status = InstanceStatusV1::OutOfService;
            }
            ("weight", number) => weight = number.parse().unwrap_or(weight),
            (key, value) if DUBBO_METADATA.contains(&key) => {
                new.metadata.insert(key.into(), value.into());
            }
            _ => {}
        }
    }
    new.weight = InstanceWeightV1::new(weight).unwrap_or(new.weight);
    Some(new)
}

/// Parses Curator's `ServiceInstance`. Dubbo 3 and Spring Cloud put their metadata into its payload.
fn curator_instance(path: &str, data: &[u8]) -> Option<NewInstanceV1> {
    let data = Some(data).filter(|data| data.len() <= JSON_BYTES_MAX)?;
    let json: Value = serde_json::from_slice(data).ok()?;
    let port_of = |field: &str| u16::try_from(json[field].as_u64()?).ok();
    // Spring's own callers use TLS whenever an instance has a port for it.
    let secure_port = port_of("sslPort").filter(|port| *port > 0);
    let port = secure_port.or_else(|| port_of("port"))?;
    let mut new = instance(path, json["address"].as_str()?, port)?;
    let metadata = &json["payload"]["metadata"];
    let pairs = metadata.as_object().into_iter().flatten();
    let texts = pairs.filter_map(|(key, it)| Some((Name::from(&**key), Name::from(it.as_str()?))));
    new.metadata = texts.collect();
    new.metadata.extend(derived_metadata(&new.metadata, secure_port.is_some()));
    if json["enabled"] == false || metadata["instance_status"] == "OUT_OF_SERVICE" {
        new.status = InstanceStatusV1::OutOfService;
    }
    Some(new)
}
