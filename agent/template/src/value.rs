//! The values that templates work with. They never change, so copies share their contents.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use model::rpc::Instance;

use crate::interface::InterfaceAddress;

/// Most levels of nested lists, maps and records. Printing and dropping a value are recursive.
pub(crate) const DEPTH_MAX: usize = 200;

/// Largest size of a value in bytes. A part counts as often as the value refers to it, so the limit
/// also bounds the time that it takes to visit all parts.
const SIZE_MAX: usize = 1 << 30;

/// The result of a function or an operation. An error is a sentence for the template's author.
pub(crate) type Fallible<T> = Result<T, String>;

/// A value of Go, as far as templates can tell its types apart.
#[derive(Debug, Clone)]
pub(crate) enum Value {
    /// Go's `nil`, and the value of a missing entry.
    Nil,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Float(f64),
    /// A string. As in Go, it can contain any bytes.
    Text(Bytes),
    /// Go's `json.Number`: a string that JSON has without quotes. Unlike in Go, it can also be used
    /// where only a number would do.
    Number(Bytes),
    List(Arc<List>),
    Map(Arc<Map>),
    Record(Arc<StructValue>),
    /// The storage of consul-template's function `scratch`. The context has its contents.
    Scratch,
    /// A map in `scratch`, with its later changes. Only variables and the dot hold such a value.
    /// Functions get the map as it is at their call, so no value can contain itself.
    ScratchMap(Arc<ScratchMap>),
    /// A point in time, as the time since 1970.
    Time(Duration),
    Interface(Arc<InterfaceAddress>),
}

/// A reference to a map in `scratch`.
#[derive(Debug)]
pub(crate) struct ScratchMap {
    pub(crate) key: MapKey,
    /// The last state of the map, once another value has taken its key.
    pub(crate) replaced: OnceLock<Value>,
}

/// The depth and the size of a value.
#[derive(Debug, Clone, Copy, Default)]
struct Extent {
    depth: usize,
    size: usize,
}

impl Extent {
    fn of<'a>(parts: impl Iterator<Item = &'a Value>) -> Self {
        let mut extent = Self::default();
        parts.for_each(|part| extent.add(part));
        extent
    }

    fn add(&mut self, part: &Value) {
        let part = part.extent();
        self.depth = self.depth.max(part.depth + 1);
        self.size = self.size.saturating_add(part.size);
    }
}

/// A slice of Go.
#[derive(Debug)]
pub(crate) struct List {
    pub(crate) items: Vec<Value>,
    extent: Extent,
}

/// A struct of Go.
#[derive(Debug)]
pub(crate) struct StructValue {
    pub(crate) type_name: &'static str,
    fields: RecordFields,
    extent: Extent,
}

/// The name of a field of an instance, and the function that builds its value.
pub(crate) type InstanceField = (&'static str, fn(&Instance) -> Value);

#[derive(Debug)]
enum RecordFields {
    Built(Vec<(&'static str, Value)>),
    /// Each field is built at its first use. Services can have thousands of instances, and most
    /// templates use two or three fields of each.
    OfInstance {
        row: Instance,
        fields: &'static [InstanceField],
        values: Vec<OnceLock<Value>>,
    },
}

impl StructValue {
    /// Returns the names and values of the fields, in Go's order.
    pub(crate) fn fields(&self) -> impl Iterator<Item = (&'static str, &Value)> {
        self.names().enumerate().map(|(at, name)| (name, self.value(at)))
    }

    fn names(&self) -> impl Iterator<Item = &'static str> {
        (0..).map_while(|at: usize| match &self.fields {
            RecordFields::Built(fields) => fields.get(at).map(|field| field.0),
            RecordFields::OfInstance { fields, .. } => fields.get(at).map(|field| field.0),
        })
    }

    fn value(&self, at: usize) -> &Value {
        match &self.fields {
            RecordFields::Built(fields) => &fields[at].1,
            RecordFields::OfInstance { row, fields, values } => {
                values[at].get_or_init(|| fields[at].1(row))
            }
        }
    }
}

/// The key of an entry of a map.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum MapKey {
    Int(i64),
    Text(Bytes),
}

impl MapKey {
    pub(crate) fn of(value: &Value) -> Fallible<Self> {
        match value {
            Value::Int(number) => Ok(Self::Int(*number)),
            other => other.bytes().cloned().map(Self::Text),
        }
    }

    pub(crate) fn text(text: impl AsRef<[u8]>) -> Self {
        Self::Text(Bytes::copy_from_slice(text.as_ref()))
    }

    pub(crate) fn value(&self) -> Value {
        match self {
            Self::Int(number) => Value::Int(*number),
            Self::Text(text) => Value::Text(text.clone()),
        }
    }
}

impl fmt::Display for MapKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Int(number) => write!(f, "{number}"),
            Self::Text(text) => f.write_str(&String::from_utf8_lossy(text)),
        }
    }
}

/// A map of Go, ordered by key as templates visit it.
#[derive(Debug, Clone)]
pub(crate) struct Map {
    entries: BTreeMap<MapKey, Value>,
    /// The zero value of the entries' type, which stands for a missing entry.
    pub(crate) zero: Value,
    /// Whether Go's map would be `nil`, which JSON shows as `null`.
    pub(crate) is_nil: bool,
    extent: Extent,
}

impl Default for Map {
    fn default() -> Self {
        Self::with_zero(Value::Nil)
    }
}

impl Map {
    pub(crate) fn with_zero(zero: Value) -> Self {
        Self { entries: BTreeMap::new(), zero, is_nil: false, extent: Extent::default() }
    }

    pub(crate) fn entries(&self) -> &BTreeMap<MapKey, Value> {
        &self.entries
    }

    pub(crate) fn insert(&mut self, key: MapKey, value: Value) {
        self.remove(&key);
        self.extent.add(&key.value());
        self.extent.add(&value);
        self.entries.insert(key, value);
    }

    fn remove(&mut self, key: &MapKey) -> Option<Value> {
        let value = self.entries.remove(key)?;
        let size = key.value().extent().size + value.extent().size;
        self.extent.size = self.extent.size.saturating_sub(size);
        Some(value)
    }

    /// Changes the map that is stored under `key`, and creates it if there is no such entry.
    pub(crate) fn change_inner(
        &mut self,
        key: MapKey,
        change: &dyn Fn(&mut Map) -> Fallible<()>,
    ) -> Fallible<()> {
        let mut inner = match self.remove(&key) {
            None => Arc::default(),
            Some(Value::Map(inner)) => inner,
            Some(_) => return Err(format!("{:?} is not a map", key.to_string())),
        };
        change(Arc::make_mut(&mut inner))?;
        self.insert(key, Value::Map(inner));
        Ok(())
    }

    /// Fails if the map is too deep or too large.
    pub(crate) fn check_extent(&self) -> Fallible<()> {
        check(self.extent)
    }
}

fn check(extent: Extent) -> Fallible<()> {
    if extent.depth > DEPTH_MAX {
        return Err(format!("a value may have at most {DEPTH_MAX} levels"));
    }
    if extent.size > SIZE_MAX {
        return Err(format!("a value may have at most {} MiB", SIZE_MAX >> 20));
    }
    Ok(())
}

impl From<Map> for Value {
    fn from(map: Map) -> Self {
        Self::Map(Arc::new(map))
    }
}

impl Value {
    /// The empty string.
    pub(crate) const EMPTY: Self = Self::Text(Bytes::new());

    pub(crate) fn text(text: impl AsRef<[u8]>) -> Self {
        Self::Text(Bytes::copy_from_slice(text.as_ref()))
    }

    pub(crate) fn list(items: Vec<Value>) -> Self {
        Self::List(Arc::new(List { extent: Extent::of(items.iter()), items }))
    }

    pub(crate) fn record(type_name: &'static str, fields: Vec<(&'static str, Value)>) -> Self {
        let extent = Extent::of(fields.iter().map(|(_, value)| value));
        Self::Record(Arc::new(StructValue {
            type_name,
            fields: RecordFields::Built(fields),
            extent,
        }))
    }

    /// Creates a record whose fields are built from `row` when they are used. `size` estimates the
    /// bytes of all fields.
    pub(crate) fn instance(
        type_name: &'static str,
        row: Instance,
        fields: &'static [InstanceField],
        size: usize,
    ) -> Self {
        // The deepest values are the tags in the records in the list of checks.
        let extent = Extent { depth: 4, size };
        let values = fields.iter().map(|_| OnceLock::new()).collect();
        let fields = RecordFields::OfInstance { row, fields, values };
        Self::Record(Arc::new(StructValue { type_name, fields, extent }))
    }

    pub(crate) fn count(count: usize) -> Self {
        Self::Int(i64::try_from(count).unwrap_or(i64::MAX))
    }

    fn extent(&self) -> Extent {
        let mut extent = match self {
            Self::Text(text) | Self::Number(text) => Extent { depth: 0, size: text.len() },
            Self::List(list) => list.extent,
            Self::Map(map) => map.extent,
            Self::Record(record) => record.extent,
            _ => Extent::default(),
        };
        extent.size = extent.size.saturating_add(size_of::<Self>());
        extent
    }

    /// Returns the value, unless it is too deep or too large.
    pub(crate) fn checked(self) -> Fallible<Self> {
        check(self.extent()).map(|()| self)
    }

    /// Whether `if` takes its first branch for this value.
    pub(crate) fn is_true(&self) -> bool {
        match self {
            Self::Nil => false,
            Self::Bool(on) => *on,
            Self::Int(number) => *number != 0,
            Self::Uint(number) => *number != 0,
            Self::Float(number) => *number != 0.0,
            Self::Text(text) | Self::Number(text) => !text.is_empty(),
            Self::List(list) => !list.items.is_empty(),
            Self::Map(map) => !map.entries.is_empty(),
            Self::Record(_)
            | Self::Scratch
            | Self::ScratchMap(_)
            | Self::Time(_)
            | Self::Interface(_) => true,
        }
    }

    /// Returns the name of the value's type in Go.
    pub(crate) fn type_name(&self) -> &'static str {
        match self {
            Self::Nil => "<nil>",
            Self::Bool(_) => "bool",
            Self::Int(_) => "int",
            Self::Uint(_) => "uint64",
            Self::Float(_) => "float64",
            Self::Text(_) => "string",
            Self::Number(_) => "json.Number",
            Self::List(_) => "[]interface {}",
            Self::Map(_) | Self::ScratchMap(_) => "map[string]interface {}",
            Self::Record(record) => record.type_name,
            Self::Scratch => "Scratch",
            Self::Time(_) => "time.Time",
            Self::Interface(_) => "IfAddr",
        }
    }

    /// Returns the error for a value that is not of the `wanted` kind.
    pub(crate) fn unexpected<T>(&self, wanted: &str) -> Fallible<T> {
        Err(format!("wrong type for value; expected {wanted}; got {}", self.type_name()))
    }

    pub(crate) fn bytes(&self) -> Fallible<&Bytes> {
        match self {
            Self::Text(text) | Self::Number(text) => Ok(text),
            other => other.unexpected("string"),
        }
    }

    /// Returns a string as Unicode text. Bytes that are not UTF-8 become U+FFFD.
    pub(crate) fn str(&self) -> Fallible<Cow<'_, str>> {
        self.bytes().map(|text| String::from_utf8_lossy(text))
    }

    /// Returns a [`Value::Number`] as the number that it stands for, and any other value as it is.
    pub(crate) fn numeric(&self) -> Self {
        let Self::Number(digits) = self else { return self.clone() };
        let digits = String::from_utf8_lossy(digits);
        let whole = digits.parse().map(Self::Int).or_else(|_| digits.parse().map(Self::Uint));
        whole.unwrap_or_else(|_| Self::Float(digits.parse().unwrap_or(f64::NAN)))
    }

    pub(crate) fn int(&self) -> Fallible<i64> {
        match self {
            Self::Number(_) => self.numeric().int(),
            Self::Int(number) => Ok(*number),
            Self::Uint(number) => Ok(number.cast_signed()),
            other => other.unexpected("int"),
        }
    }

    /// Returns an integer that is not zero.
    pub(crate) fn divisor(&self) -> Fallible<i64> {
        Some(self.int()?)
            .filter(|number| *number != 0)
            .ok_or_else(|| "integer divide by zero".into())
    }

    /// Returns the items of a list. `nil` has none.
    pub(crate) fn items(&self) -> Fallible<&[Value]> {
        match self {
            Self::List(list) => Ok(&list.items),
            Self::Nil => Ok(&[]),
            other => other.unexpected("a list"),
        }
    }

    pub(crate) fn map(&self) -> Fallible<&Map> {
        match self {
            Self::Map(map) => Ok(map),
            other => other.unexpected("a map"),
        }
    }

    /// Returns a field of a record.
    pub(crate) fn field(&self, name: &str) -> Fallible<&Value> {
        let found = match self {
            Self::Record(record) => {
                record.names().position(|field| field == name).map(|at| record.value(at))
            }
            _ => None,
        };
        found.ok_or_else(|| format!("can't evaluate field {name} in type {}", self.type_name()))
    }
}
