//! Shares encoded responses between requests that wait for a change of the same data.
//!
//! When the data changes, all these requests get the same bytes. The first request encodes the
//! response (JSON, indented or not, compressed or not), and the others reuse it.
//!
//! A response is reused only if its rows are equal. Comparing indexes would not be enough: an index
//! can repeat after tombstones are pruned, and some tokens can read only part of the rows.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, OnceLock, Weak};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use model::rpc::Body;
use rt::{MemoryGauge, MemoryShare};

use super::shared_reads::SharedReads;
use crate::http::error::ApiError;
use crate::http::response::finish::{BodyFormat, FormattedBody};
use crate::http::response::parts::{BodyParts, SharedBodyParts};
use crate::http::response::{ApiResponse, ContentType};

/// Maximum size of all shared answers together. At this limit, further answers are not
/// shared, and each request encodes its own.
const MEMORY: MemoryShare = MemoryShare(64);

/// Requests that may block, grouped by the data that they wait for.
#[derive(Debug)]
pub(crate) struct WatchGroups {
    groups: Mutex<BTreeMap<Arc<[u8]>, Weak<WatchGroup>>>,
    bytes: Arc<MemoryGauge>,
}

/// Shared state of the requests that wait for the same answer. The state is dropped with the last
/// of these requests.
#[derive(Debug)]
struct WatchGroup {
    key: Arc<[u8]>,
    last: Mutex<Option<LastResponse>>,
    reads: SharedReads,
    bytes: Arc<MemoryGauge>,
    owner: Weak<WatchGroups>,
}

/// The latest encoded answer.
#[derive(Debug)]
struct LastResponse {
    rows: Body,
    /// `None` if the body is encoded while it is sent. The parts of such a body are kept in
    /// `forms`.
    answer: Option<StoredResponse>,
    forms: Arc<FormattedBodies>,
    size: usize,
}

/// A copy of an [`ApiResponse`] whose body is complete, for reuse.
#[derive(Debug, Clone)]
struct StoredResponse {
    status: StatusCode,
    content: ContentType,
    body: Bytes,
    headers: HeaderMap,
}

/// One body in all its forms: plain or indented, compressed or not, complete or in parts.
#[derive(Debug, Default)]
pub(crate) struct FormattedBodies {
    whole: [OnceLock<FormattedBody>; 8],
    in_parts: [OnceLock<Arc<SharedBodyParts>>; 8],
}

/// A request's reference to its [`WatchGroup`].
#[derive(Debug)]
pub(crate) struct WatchGroupRef(Arc<WatchGroup>);

impl Default for WatchGroups {
    fn default() -> Self {
        Self { groups: Mutex::default(), bytes: Arc::new(MemoryGauge::new("shared_answers")) }
    }
}

impl WatchGroups {
    /// Returns the [`WatchGroup`] for requests with this key. Creates the group for the first of
    /// these requests.
    pub(crate) fn enter(this: &Arc<Self>, key: &[u8]) -> WatchGroupRef {
        let mut groups = rt::lock(&this.groups);
        if let Some(group) = groups.get(key).and_then(Weak::upgrade) {
            return WatchGroupRef(group);
        }
        let key: Arc<[u8]> = key.into();
        let group = Arc::new(WatchGroup {
            key: Arc::clone(&key),
            last: Mutex::default(),
            reads: SharedReads::default(),
            bytes: Arc::clone(&this.bytes),
            owner: Arc::downgrade(this),
        });
        groups.insert(key, Arc::downgrade(&group));
        WatchGroupRef(group)
    }

    #[cfg(test)]
    fn groups(&self) -> usize {
        rt::lock(&self.groups).len()
    }
}

impl Drop for WatchGroup {
    fn drop(&mut self) {
        if let Some(last) = rt::lock(&self.last).take() {
            self.bytes.subtract(last.size);
        }
        if let Some(owner) = self.owner.upgrade() {
            let mut groups = rt::lock(&owner.groups);
            // Remove only the entry of this group. A new request may already have created another
            // group for the same key.
            if groups.get(&self.key).is_some_and(|group| group.strong_count() == 0) {
                groups.remove(&self.key);
            }
        }
    }
}

impl WatchGroupRef {
    /// Returns the answer for these rows. If the latest answer was made from equal rows, reuses it.
    /// Otherwise, encodes a new one.
    pub(crate) fn answer(
        &self,
        rows: Body,
        encode: impl FnOnce(Body) -> Result<ApiResponse, ApiError>,
    ) -> Result<ApiResponse, ApiError> {
        // If this is the only request in the group, do not store the answer, because no other
        // request could reuse it.
        if Arc::strong_count(&self.0) < 2 {
            return encode(rows);
        }
        // Other requests wait here for the first one, instead of doing the same work.
        let mut last = rt::lock(&self.0.last);
        if let Some(last) = &*last
            && last.rows == rows
        {
            let answer = match &last.answer {
                Some(answer) => answer.to_response(),
                None => encode(rows)?,
            };
            return Ok(ApiResponse { forms: Some(Arc::clone(&last.forms)), ..answer });
        }
        let answer = encode(rows.clone())?;
        if answer.stream.is_some() {
            return Ok(answer);
        }
        if let Some(old) = last.take() {
            self.0.bytes.subtract(old.size);
        }
        let size = answer.parts.as_ref().map_or(answer.body.len(), |(_, size)| *size);
        if self.0.bytes.get().saturating_add(size) > MEMORY.bytes() {
            return Ok(answer);
        }
        self.0.bytes.add(size);
        let forms: Arc<FormattedBodies> = Arc::default();
        let stored = answer.parts.is_none().then(|| StoredResponse::of(&answer));
        *last = Some(LastResponse { rows, answer: stored, forms: Arc::clone(&forms), size });
        Ok(ApiResponse { forms: Some(forms), ..answer })
    }

    /// Returns the blocking reads that the requests of this group share.
    pub(crate) fn reads(&self) -> &SharedReads {
        &self.0.reads
    }
}

impl StoredResponse {
    fn of(answer: &ApiResponse) -> Self {
        Self {
            status: answer.status,
            content: answer.content,
            body: answer.body.clone(),
            headers: answer.headers.clone(),
        }
    }

    fn to_response(&self) -> ApiResponse {
        // A clone of the headers would have no room for those that are added later.
        let mut response = ApiResponse::new(self.status, self.content, self.body.clone());
        for (name, value) in &self.headers {
            response.headers.append(name, value.clone());
        }
        response
    }
}

impl FormattedBodies {
    /// Returns the body in this form. The first request for a form produces it, and later requests
    /// reuse it.
    pub(crate) fn shaped(
        &self,
        form: BodyFormat,
        make: impl FnOnce() -> FormattedBody,
    ) -> FormattedBody {
        // The format has three flags, so there are eight forms of a body.
        self.whole[format_index(form)].get_or_init(make).clone()
    }

    /// Returns the parts of the body in this form. Each part is produced only once.
    pub(crate) fn in_parts(&self, form: BodyFormat, make: impl FnOnce() -> BodyParts) -> BodyParts {
        Arc::clone(self.in_parts[format_index(form)].get_or_init(|| SharedBodyParts::new(make())))
            .parts()
    }
}

fn format_index(form: BodyFormat) -> usize {
    let BodyFormat { pretty, pretty_structures, gzip } = form;
    usize::from(pretty) | usize::from(pretty_structures) << 1 | usize::from(gzip) << 2
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    fn names(list: &[&str]) -> Body {
        Body::Names(list.iter().map(|name| (*name).into()).collect())
    }

    #[test]
    fn equal_rows_are_encoded_once_for_all_waiting_requests() {
        let watch_groups: Arc<WatchGroups> = Arc::default();
        let made = Cell::new(0);
        let encode = |_: Body| {
            made.set(made.get() + 1);
            Ok(ApiResponse::json(format!("[{}]", made.get())))
        };
        let text = |answer: Result<ApiResponse, ApiError>| answer.expect("made").body;
        let first = WatchGroups::enter(&watch_groups, b"a");
        // With only one request, nothing is stored.
        assert_eq!(text(first.answer(names(&["x"]), encode)), "[1]");
        assert_eq!(text(first.answer(names(&["x"]), encode)), "[2]");
        let second = WatchGroups::enter(&watch_groups, b"a");
        let other = WatchGroups::enter(&watch_groups, b"b");
        assert_eq!(watch_groups.groups(), 2);
        assert_eq!(text(first.answer(names(&["x"]), encode)), "[3]");
        assert_eq!(text(second.answer(names(&["x"]), encode)), "[3]");
        // Different rows are encoded again. Rows can differ because of a change, or because another
        // token may see other rows.
        assert_eq!(text(second.answer(names(&["y"]), encode)), "[4]");
        assert_eq!(text(first.answer(names(&["x"]), encode)), "[5]");
        assert!(watch_groups.bytes.get() > 0);
        drop((first, second, other));
        assert_eq!(watch_groups.groups(), 0);
        assert_eq!(watch_groups.bytes.get(), 0);
    }

    #[test]
    fn errors_and_very_large_answers_are_not_shared() {
        let watch_groups: Arc<WatchGroups> = Arc::default();
        let (first, second) =
            (WatchGroups::enter(&watch_groups, b"a"), WatchGroups::enter(&watch_groups, b"a"));
        let refused = first.answer(names(&[]), |_| Err(ApiError::Internal("no".into())));
        assert!(refused.is_err());
        let large = |_: Body| Ok(ApiResponse::json(vec![b' '; MEMORY.bytes() + 1]));
        assert!(first.answer(names(&[]), large).is_ok());
        assert_eq!(watch_groups.bytes.get(), 0);
        assert_eq!(
            second.answer(names(&[]), |_| Ok(ApiResponse::json("1"))).expect("made").body,
            "1"
        );
    }
}
