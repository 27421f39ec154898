//! Writes the subject of a certificate as text.

use std::fmt::Write as _;

use x509_parser::asn1_rs::ToDer as _;
use x509_parser::x509::AttributeTypeAndValue;

/// The attributes that have a name (RFC 2253 §2.3).
const KEYWORDS: [(&str, &str); 9] = [
    ("2.5.4.3", "CN"),
    ("2.5.4.6", "C"),
    ("2.5.4.7", "L"),
    ("2.5.4.8", "ST"),
    ("2.5.4.9", "STREET"),
    ("2.5.4.10", "O"),
    ("2.5.4.11", "OU"),
    ("0.9.2342.19200300.100.1.1", "UID"),
    ("0.9.2342.19200300.100.1.25", "DC"),
];

/// Returns the subject of a certificate in DER format, unless it is empty. The text follows RFC 2253
/// as Java writes it, because ZooKeeper's ACLs contain such texts.
pub fn subject_name(certificate: &[u8]) -> Option<String> {
    let (_, certificate) = x509_parser::parse_x509_certificate(certificate).ok()?;
    let mut parts = Vec::new();
    for part in certificate.subject().iter() {
        parts.push(part.iter().map(attribute_text).collect::<Option<Vec<_>>>()?.join("+"));
    }
    parts.reverse();
    (!parts.is_empty()).then(|| parts.join(","))
}

fn attribute_text(attribute: &AttributeTypeAndValue<'_>) -> Option<String> {
    let oid = attribute.attr_type().to_id_string();
    let keyword = KEYWORDS.iter().find(|(known, _)| *known == oid).map(|(_, keyword)| *keyword);
    let mut text = format!("{}=", keyword.unwrap_or(&oid));
    let (Some(_), Ok(value)) = (keyword, attribute.as_str()) else {
        text.push('#');
        for byte in attribute.attr_value().to_der_vec().ok()? {
            write!(text, "{byte:02x}").ok()?;
        }
        return Some(text);
    };
    let inner =
        value.len() - value.trim_start_matches(' ').len()..value.trim_end_matches(' ').len();
    for (at, character) in value.char_indices() {
        match character {
            '\0' => text.push_str("\\00"),
            _ if ",=+<>#;\"\\".contains(character) || !inner.contains(&at) => {
                text.extend(['\\', character])
            }
            _ => text.push(character),
        }
    }
    Some(text)
}
