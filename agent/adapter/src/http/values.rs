//! Measures JSON before it is parsed, because a parsed value takes up to a hundred times its size.

/// Counts the values in the arrays and objects of a JSON text. An empty one counts as one value.
pub fn count_values(text: &[u8]) -> usize {
    let (mut count, mut is_quoted, mut bytes) = (0, false, text.iter());
    while let Some(byte) = bytes.next() {
        match byte {
            b'\\' => _ = bytes.next(),
            b'"' => is_quoted = !is_quoted,
            b',' | b'[' | b'{' if !is_quoted => count += 1,
            _ => {}
        }
    }
    count
}
