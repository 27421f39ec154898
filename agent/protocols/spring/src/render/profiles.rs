//! Decides whether a document belongs to the active profiles.

use formats::flat::FlatProperty;

use super::placeholders::text_of;

/// The keys that limit a document to profiles: today's, in three spellings, and the old one.
const KEYS: [&str; 4] = [
    "spring.config.activate.on-profile",
    "spring.config.activate.onProfile",
    "spring.config.activate.on_profile",
    "spring.profiles",
];

/// Maximum number of parentheses and negations around a profile.
const DEPTH_MAX: usize = 32;

const MALFORMED: &str = "malformed profile expression";

/// Whether a property limits its document to profiles.
pub(super) fn is_condition(property: &FlatProperty) -> bool {
    KEYS.contains(&property.key.split_once('[').map_or(&*property.key, |(name, _)| name))
}

/// Whether a document counts only on a cloud platform, such as Kubernetes.
pub(super) fn needs_platform(document: &[FlatProperty]) -> bool {
    document.iter().any(|property| {
        let name = property.key.strip_prefix("spring.config.activate.");
        matches!(name, Some("on-cloud-platform" | "onCloudPlatform" | "on_cloud_platform"))
            && !matches!(&*text_of(&property.value).to_lowercase(), "" | "none")
    })
}

/// Returns whether any of the document's profile expressions is true; `None` if it has none.
pub(super) fn is_active(
    document: &[FlatProperty],
    active: &[String],
) -> Result<Option<bool>, &'static str> {
    let mut result = None;
    for property in document {
        if !is_condition(property) {
            continue;
        }
        for text in text_of(&property.value).split(',').filter(|text| !text.trim().is_empty()) {
            let mut parser = Expression { rest: text, active };
            let is_true = parser.list(0).filter(|_| parser.rest.trim().is_empty());
            *result.get_or_insert(false) |= is_true.ok_or(MALFORMED)?;
        }
    }
    Ok(result)
}

/// Evaluates an expression such as `prod & !(eu | us)` while it reads it.
struct Expression<'a> {
    rest: &'a str,
    active: &'a [String],
}

impl Expression<'_> {
    /// Reads operands that are all joined by `&`, or all by `|`.
    fn list(&mut self, depth: usize) -> Option<bool> {
        let mut value = self.operand(depth)?;
        let operator = if self.rest.trim_start().starts_with('&') { '&' } else { '|' };
        while self.take(operator) {
            let next = self.operand(depth)?;
            value = if operator == '&' { value && next } else { value || next };
        }
        Some(value)
    }

    fn operand(&mut self, depth: usize) -> Option<bool> {
        if depth > DEPTH_MAX {
            return None;
        }
        if self.take('!') {
            return self.operand(depth + 1).map(|value| !value);
        }
        if self.take('(') {
            let value = self.list(depth + 1)?;
            return self.take(')').then_some(value);
        }
        let end = self.rest.find(['&', '|', '!', '(', ')']).unwrap_or(self.rest.len());
        let (name, rest) = self.rest.split_at(end);
        self.rest = rest;
        let name = Some(name.trim()).filter(|name| !name.is_empty())?;
        Some(self.active.iter().any(|active| active == name))
    }

    fn take(&mut self, symbol: char) -> bool {
        let rest = self.rest.trim_start().strip_prefix(symbol);
        self.rest = rest.unwrap_or(self.rest);
        rest.is_some()
    }
}
