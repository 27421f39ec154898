//! Encodes and decodes the values of keys as base64. They are most of the bytes in requests and
//! responses, so this module uses the processor's vector instructions if it can.

use base64::Engine;

/// Returns an engine for standard base64 with padding.
#[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
pub(super) fn engine() -> &'static impl Engine {
    use std::sync::LazyLock;

    use base64::engine::Simd;
    use base64::engine::general_purpose::PAD;

    static ENGINE: LazyLock<Simd> = LazyLock::new(|| Simd::standard(PAD));
    &*ENGINE
}

/// Returns an engine for standard base64 with padding.
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
pub(super) fn engine() -> &'static impl Engine {
    &base64::engine::general_purpose::STANDARD
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;

    use super::*;

    /// Vector instructions are only used for longer texts, and for a part of them.
    #[test]
    fn results_and_errors_do_not_depend_on_the_length() {
        let bytes: Vec<u8> = (0..=255).collect();
        for length in 0..bytes.len() {
            let mut text = engine().encode(&bytes[..length]);
            assert_eq!(text, STANDARD.encode(&bytes[..length]));
            assert_eq!(engine().decode(&text).as_deref(), Ok(&bytes[..length]));
            text.insert_str(text.len() / 2, "\r\n-_");
            assert_eq!(engine().decode(&text), STANDARD.decode(&text), "{text}");
        }
    }
}
