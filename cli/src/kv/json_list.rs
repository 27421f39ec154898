//! Reads a JSON list of any length, one entry at a time.

use std::cell::Cell;
use std::fmt;
use std::io::{self, BufReader, Read};
use std::marker::PhantomData;

use cmdline::{CommandResult, Failure, input};
use serde::de::{self, DeserializeOwned, Deserializer as _, SeqAccess, Visitor};

/// Bytes that are read or written at a time.
pub(super) const PORTION_BYTES: usize = 64 << 10;

/// Passes each entry to `each`, and stops when that first fails. `malformed` turns any other error into a
/// failure.
pub(super) fn read<T: DeserializeOwned>(
    text: impl Read,
    mut each: impl FnMut(T) -> CommandResult,
    malformed: impl FnOnce(serde_json::Error) -> Failure,
) -> CommandResult {
    let entry_bytes = Cell::new(0);
    let text = EntryLimit { text, entry_bytes: &entry_bytes };
    let each = |entry: T| {
        entry_bytes.set(0);
        each(entry)
    };

    let text = BufReader::with_capacity(PORTION_BYTES, text);
    let mut json = serde_json::Deserializer::from_reader(text);
    let mut stopped = None;
    let list =
        json.deserialize_seq(EntryVisitor { each, stopped: &mut stopped, entry: PhantomData });
    match stopped {
        Some(failure) => Err(failure),
        None => list.and_then(|()| json.end()).map_err(malformed),
    }
}

/// A reader that fails when one entry of the list has become too large.
struct EntryLimit<'a, R> {
    text: R,
    /// Bytes that were read since the last entry ended.
    entry_bytes: &'a Cell<u64>,
}

impl<R: Read> Read for EntryLimit<'_, R> {
    fn read(&mut self, into: &mut [u8]) -> io::Result<usize> {
        if self.entry_bytes.get() > input::BYTES_MAX {
            let text = format!("an entry is too large: the limit is {} bytes", input::BYTES_MAX);
            return Err(io::Error::other(text));
        }
        let length = self.text.read(into)?;
        self.entry_bytes.set(self.entry_bytes.get() + length as u64);
        Ok(length)
    }
}

/// Visitor that passes on each entry as it is parsed, without building a list.
struct EntryVisitor<'a, T, F> {
    each: F,
    /// The error of `each` that ended the parsing.
    stopped: &'a mut Option<Failure>,
    entry: PhantomData<T>,
}

impl<'de, T: DeserializeOwned, F: FnMut(T) -> CommandResult> Visitor<'de>
    for EntryVisitor<'_, T, F>
{
    type Value = ();

    fn expecting(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        text.write_str("a list of keys, as kv export writes it")
    }

    fn visit_seq<A: SeqAccess<'de>>(mut self, mut list: A) -> Result<(), A::Error> {
        while let Some(entry) = list.next_element()? {
            if let Err(failure) = (self.each)(entry) {
                *self.stopped = Some(failure);
                return Err(de::Error::custom("stopped"));
            }
        }
        Ok(())
    }
}
