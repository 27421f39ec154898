//! MessagePack as Consul writes it: a struct is a map with Go's field names, texts and bytes have the same
//! type, and a duration is a number of nanoseconds.

use std::io::Read;

use model::text::date::rfc3339_millis;
use rmpv::Value as Packed;
use rmpv::decode::{Error, read_value_with_max_depth};
use serde_json::Value;

/// Maximum size of a record: twice the largest value that Muster can store.
pub(super) const RECORD_BYTES_MAX: u64 = 16 << 20;
/// Maximum nesting of a record.
pub(super) const DEPTH_MAX: usize = 64;
/// Seconds from the year 1, in which Go's times begin, to 1970.
const UNIX_EPOCH: i64 = 62_135_596_800;

/// Reads one value.
pub(super) fn read(source: impl Read) -> Result<Packed, String> {
    let mut limited = source.take(RECORD_BYTES_MAX);
    // The library counts two steps for each level, and three for a text.
    read_value_with_max_depth(&mut limited, 2 * DEPTH_MAX + 3).map_err(|error| match error {
        Error::DepthLimitExceeded => format!("it has more than {DEPTH_MAX} levels"),
        _ if limited.limit() == 0 => format!("it has more than {RECORD_BYTES_MAX} bytes"),
        Error::InvalidMarkerRead(cause) | Error::InvalidDataRead(cause) => cause.to_string(),
    })
}

/// Returns the bytes of a text or of a binary value.
pub(super) fn bytes(value: &Packed) -> Option<&[u8]> {
    match value {
        Packed::String(text) => Some(text.as_bytes()),
        Packed::Binary(bytes) => Some(bytes),
        _ => None,
    }
}

/// Converts a value to JSON. Like Go, it replaces bytes that are not UTF-8.
pub(super) fn json(value: &Packed) -> Value {
    let text = |value| String::from_utf8_lossy(bytes(value).unwrap_or_default()).into_owned();
    match value {
        Packed::Nil | Packed::Ext(..) => Value::Null,
        Packed::Boolean(on) => Value::from(*on),
        Packed::Integer(number) => {
            number.as_u64().map_or_else(|| number.as_i64().into(), Value::from)
        }
        // The shortest text of a weight such as 33.3 differs from that of the wider number.
        Packed::F32(number) => fraction(number.to_string().parse().unwrap_or_default()),
        Packed::F64(number) => fraction(*number),
        Packed::String(_) | Packed::Binary(_) => text(value).into(),
        Packed::Array(items) => items.iter().map(json).collect(),
        Packed::Map(fields) => {
            fields.iter().map(|(name, value)| (text(name), json(value))).collect()
        }
    }
}

/// Go's JSON has no fraction in a whole number.
fn fraction(number: f64) -> Value {
    let whole = number as i64;
    if whole as f64 == number { whole.into() } else { number.into() }
}

/// Converts a time of Go to RFC 3339: a version, the seconds since the year 1, the nanoseconds, and a zone
/// that does not change the moment. Times before 1970 become the first moment of that year.
pub(super) fn time(value: &Packed) -> Option<String> {
    let ([1 | 2], rest) = bytes(value)?.split_first_chunk::<1>()? else { return None };
    let (seconds, rest) = rest.split_first_chunk()?;
    let nanoseconds = u32::from_be_bytes(*rest.first_chunk()?);

    let seconds = i64::from_be_bytes(*seconds).saturating_sub(UNIX_EPOCH);
    let ms = seconds.saturating_mul(1_000).saturating_add(i64::from(nanoseconds / 1_000_000));
    Some(rfc3339_millis(u64::try_from(ms).unwrap_or(0)))
}
