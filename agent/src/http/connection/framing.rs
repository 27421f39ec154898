//! Follows the requests of an HTTP/1 connection, to find their first lines (no I/O).
//!
//! This module validates nothing. hyper reads the same bytes, says how long each body is, and closes
//! the connection after a mistake.

/// The part of a request to which the next byte of a connection belongs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RequestPart {
    /// The empty lines that may precede a request.
    Gap,
    FirstLine,
    /// The headers, or the trailers of a chunked body. Both end with an empty line.
    Fields {
        is_line_empty: bool,
    },
    /// The line with the size of a chunk. `has_size` is true after the last digit.
    ChunkLine {
        size: u64,
        has_size: bool,
    },
    /// A body, or a chunk with its line break. `left` is the number of missing bytes, at least 1.
    Data {
        left: u64,
        is_chunk: bool,
    },
}

impl RequestPart {
    const CHUNK: Self = Self::ChunkLine { size: 0, has_size: false };

    /// Returns the part that follows a head. `length` is `None` for a chunked body.
    pub(super) fn body(length: Option<u64>) -> Self {
        match length {
            None => Self::CHUNK,
            Some(0) => Self::Gap,
            Some(left) => Self::Data { left, is_chunk: false },
        }
    }

    /// Passes over the beginning of `bytes`, and returns its length. Stops where a request begins,
    /// and where a head or a body ends.
    pub(super) fn advance(&mut self, bytes: &[u8]) -> usize {
        let mut length = 0;
        while let Some(&byte) = bytes.get(length) {
            let is_break = matches!(byte, b'\r' | b'\n');
            let mut step = 1;
            *self = match (*self, byte) {
                (Self::Gap, _) if is_break => Self::Gap,
                (Self::Gap, _) => {
                    *self = Self::FirstLine;
                    break;
                }
                (Self::Fields { is_line_empty: true }, b'\n') => {
                    *self = Self::Gap;
                    return length + 1;
                }
                (Self::FirstLine | Self::Fields { .. }, b'\n')
                | (Self::ChunkLine { size: 0, .. }, b'\n') => Self::Fields { is_line_empty: true },
                (part @ Self::Fields { .. }, b'\r') => part,
                (Self::FirstLine, _) => {
                    step = line_length(&bytes[length..]);
                    Self::FirstLine
                }
                (Self::Fields { .. }, _) => {
                    step = line_length(&bytes[length..]);
                    Self::Fields { is_line_empty: false }
                }
                (Self::ChunkLine { size, .. }, b'\n') => {
                    Self::Data { left: size.saturating_add(2), is_chunk: true }
                }
                (Self::ChunkLine { size, has_size }, _) => match char::from(byte).to_digit(16) {
                    Some(digit) if !has_size => {
                        let size = size.saturating_mul(16).saturating_add(digit.into());
                        Self::ChunkLine { size, has_size }
                    }
                    _ => Self::ChunkLine { size, has_size: true },
                },
                (Self::Data { left, is_chunk }, _) => {
                    step = usize::try_from(left).unwrap_or(usize::MAX).min(bytes.len() - length);
                    match left - step as u64 {
                        0 if is_chunk => Self::CHUNK,
                        0 => {
                            *self = Self::Gap;
                            return length + step;
                        }
                        left => Self::Data { left, is_chunk },
                    }
                }
            };
            length += step;
        }
        length
    }
}

/// Returns the number of bytes before the first line feed, or of all bytes if there is none.
fn line_length(bytes: &[u8]) -> usize {
    memchr::memchr(b'\n', bytes).unwrap_or(bytes.len())
}
