//! Decides whether a sync may remove one of the copies that have its mark (no I/O).

use crate::pattern::NamePatterns;
use crate::services::connector::{Coverage, InstanceSource};
use crate::services::record::Instance;

/// The copies for which one direction of a sync answers. The default is all of them.
#[derive(Default)]
pub(crate) struct CopyScope<'a> {
    source: Option<&'a dyn InstanceSource>,
    /// For a sync without `-name`: its patterns as the target would name them, and its origin.
    limits: Option<(NamePatterns, String)>,
}

impl<'a> CopyScope<'a> {
    /// Returns the scope of a sync that has its name to itself.
    pub(crate) fn whole(source: &'a dyn InstanceSource) -> Self {
        Self { source: Some(source), limits: None }
    }

    /// Returns the scope of a sync that may share its name with another. `patterns` are for names in
    /// the target.
    pub(crate) fn limited(source: &'a dyn InstanceSource, patterns: NamePatterns) -> Self {
        Self { source: Some(source), limits: Some((patterns, source.origin())) }
    }

    /// `was_wanted` says that this process has seen originals of the service.
    pub(super) fn coverage(&self, service: &str, was_wanted: bool, copy: &Instance) -> Coverage {
        let of_source = self.source.map_or(Coverage::Inside, |source| source.coverage(copy));
        let Some((patterns, origin)) = &self.limits else {
            return if of_source == Coverage::Outside { Coverage::Inside } else { of_source };
        };
        let is_from_source = copy.mark.as_ref().is_some_and(|mark| *mark.origin == **origin);
        if is_from_source && (was_wanted || patterns.matches(service)) {
            of_source
        } else {
            Coverage::Outside
        }
    }
}
