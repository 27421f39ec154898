//! Keeps the encoded answers about popular services.
//!
//! Many clients read the same services again and again. Most HTTP clients, such as Go's, ask for
//! compressed answers. To encode and compress an answer takes longer than the rest of the request.
//! So the agent reuses the answer until an instance of the service changes.
//!
//! An answer belongs to the list of instances from which it was made. A server has one list for
//! each service, which all reads share, and replaces it after a change. The agent's cache works in
//! the same way. If a request needs another order, or if its token may not read all instances, it
//! gets a list of its own. So a kept answer is never outdated, and never contains anything that the
//! client may not read.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use cluster::traffic::{RouteChoice, RoutingVersion};
use model::Name;
use model::catalog::protection::Threshold;
use model::rpc::Instance;

use crate::http::reads::watch_groups::FormattedBodies;
use crate::http::response::ApiResponse;

/// Maximum size of all answers and their lists together, in bytes. This is enough for the answers
/// about 10,000 services of 10 instances each. The answers take up to about three times as much
/// memory if clients also request them compressed and indented.
const BYTES_MAX: usize = 96 << 20;

/// Maximum size of an answer and its list, in bytes.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// Estimated size of a [`KeptAnswer`] and its [`HealthQuery`], in bytes.
const ENTRY_BYTES: usize = 200;

/// The encoded answers about popular services.
#[derive(Default)]
pub(super) struct PopularAnswers(Mutex<Answers>);

#[derive(Default)]
struct Answers {
    by_question: HashMap<HealthQuery, KeptAnswer>,
    /// Sum of [`KeptAnswer::size`].
    bytes: usize,
}

/// The question of a client. The answer also depends on the list of instances and on
/// [`AnswerRules`].
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct HealthQuery {
    pub(super) namespace: Name,
    pub(super) service: Name,
    pub(super) connect: bool,
    /// Whether the client wants only healthy instances.
    pub(super) passing: bool,
    /// For a routed read: the route and the place of the caller.
    pub(super) route: Option<RouteChoice>,
}

/// The protection threshold and the traffic rules with which an answer is made.
type AnswerRules = (Threshold, RoutingVersion);

struct KeptAnswer {
    /// The list of instances from which the answer was made. While this reference exists, no other
    /// list can have the same address. It keeps the memory of the list, but not the instances to
    /// which the list refers.
    list: Weak<[Instance]>,
    /// Size of the list in bytes. The list can be much larger than the answer if the client wants
    /// only healthy instances.
    list_bytes: usize,
    rules: AnswerRules,
    /// `None` after the first request. Most services are read rarely, so an answer is only kept
    /// after the second request for it.
    answer: Option<EncodedAnswer>,
}

impl KeptAnswer {
    fn is_made_from(&self, list: &Arc<[Instance]>, rules: AnswerRules) -> bool {
        std::ptr::addr_eq(self.list.as_ptr(), Arc::as_ptr(list)) && self.rules == rules
    }

    /// Returns the size of everything that is kept in memory for this answer, in bytes.
    fn size(&self) -> usize {
        let body = self.answer.as_ref().map_or(0, |answer| answer.body.len());
        ENTRY_BYTES + self.list_bytes + body
    }
}

/// An answer without the headers that differ between requests.
#[derive(Clone)]
pub(super) struct EncodedAnswer {
    body: Bytes,
    is_protected: bool,
    /// `None` if the answer is not kept.
    forms: Option<Arc<FormattedBodies>>,
}

impl EncodedAnswer {
    /// Creates an answer. `is_protected` says whether it contains unhealthy instances because too
    /// few are healthy.
    pub(super) fn new(json: Vec<u8>, is_protected: bool) -> Self {
        Self { body: json.into(), is_protected, forms: None }
    }
}

impl From<EncodedAnswer> for ApiResponse {
    fn from(answer: EncodedAnswer) -> Self {
        let EncodedAnswer { body, is_protected, forms } = answer;
        let response = Self { forms, ..Self::json(body) };
        if is_protected { response.protected() } else { response }
    }
}

impl PopularAnswers {
    /// Returns the answer for a list of instances. Calls `encode` only if this answer has not been
    /// kept. `encode` may depend only on the other arguments.
    pub(super) fn get_or_encode(
        &self,
        question: HealthQuery,
        list: &Arc<[Instance]>,
        rules: AnswerRules,
        encode: impl FnOnce() -> EncodedAnswer,
    ) -> ApiResponse {
        let place = question.route.iter().flat_map(|choice| &choice.place).flatten();
        let list_bytes = size_of_val(&**list) + place.map(|label| label.len()).sum::<usize>();
        if Arc::strong_count(list) == 1 || list_bytes > ANSWER_BYTES_MAX {
            // If only this request has the list, no later one can use the answer.
            return encode().into();
        }
        let mut is_popular = false;
        if let Some(kept) = rt::lock(&self.0).by_question.get(&question)
            && kept.is_made_from(list, rules)
        {
            if let Some(answer) = &kept.answer {
                return answer.clone().into();
            }
            is_popular = true;
        }
        let mut answer = encode();
        let list = Arc::downgrade(list);
        let mut kept = KeptAnswer { list, list_bytes, rules, answer: None };
        if is_popular && kept.size() + answer.body.len() <= ANSWER_BYTES_MAX {
            answer.forms = Some(Arc::default());
            kept.answer = Some(answer.clone());
        }
        rt::lock(&self.0).keep(question, kept);
        answer.into()
    }
}

impl Answers {
    fn keep(&mut self, question: HealthQuery, kept: KeptAnswer) {
        if self.bytes + kept.size() > BYTES_MAX {
            // Drop all answers. Those that are still popular will soon be kept again, and the
            // others, such as answers about removed services, no longer take memory.
            *self = Self::default();
        }
        self.bytes += kept.size();
        let old = self.by_question.insert(question, kept);
        self.bytes -= old.map_or(0, |old| old.size());
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use model::row::{NodeV1, ServiceV1};

    use super::*;

    fn list(instances: usize) -> Arc<[Instance]> {
        let (node, service) = (NodeV1::default().into(), ServiceV1::default().into());
        vec![Instance { node, service, checks: Vec::new() }; instances].into()
    }

    fn question(service: usize, passing: bool) -> HealthQuery {
        let service = service.to_string().as_str().into();
        HealthQuery { namespace: "default".into(), service, connect: false, passing, route: None }
    }

    #[test]
    fn answers_are_kept_after_the_second_request() {
        let answers = PopularAnswers::default();
        let made = Cell::new(0_u32);
        let body = |list: &Arc<[Instance]>, passing: bool, threshold: f64| {
            let rules = (Threshold::new(threshold).expect("valid"), RoutingVersion::default());
            let answer = answers.get_or_encode(question(0, passing), list, rules, || {
                made.set(made.get() + 1);
                EncodedAnswer::new(made.get().to_string().into_bytes(), passing)
            });
            assert_eq!(answer.headers.len(), usize::from(passing), "the header for protection");
            String::from_utf8(answer.body.to_vec()).expect("a number")
        };
        let first = list(1);
        // Without a second reference, no other request can have the same list.
        assert_eq!([(); 3].map(|()| body(&first, false, 0.0)), ["1", "2", "3"]);
        let stored = Arc::clone(&first);
        assert_eq!([(); 4].map(|()| body(&first, false, 0.0)), ["4", "5", "5", "5"]);
        assert_eq!([(); 3].map(|()| body(&first, true, 0.0)), ["6", "7", "7"]);
        assert_eq!([(); 3].map(|()| body(&first, true, 0.5)), ["8", "9", "9"]);
        // After a change, there is another list. It cannot have the address of the old one.
        drop((first, stored));
        for made in [10_u32, 12, 14] {
            let next = list(1);
            let _stored = Arc::clone(&next);
            let wanted = [made, made + 1, made + 1].map(|number| number.to_string());
            assert_eq!([(); 3].map(|()| body(&next, false, 0.0)), wanted);
        }
        assert_eq!(rt::lock(&answers.0).by_question.len(), 2, "no outdated answers");
    }

    #[test]
    fn answers_and_their_lists_take_limited_memory() {
        // A short answer can belong to a long list, if the client wants only healthy instances.
        let most = ANSWER_BYTES_MAX - ENTRY_BYTES - size_of::<Instance>();
        for (instances, body) in [(1, most), (1, most + 1), (10_000, 2), (100_000, 2)] {
            let answers = PopularAnswers::default();
            let stored = list(instances);
            let _other_reference = Arc::clone(&stored);
            let mut is_kept = false;
            for service in (0..300).flat_map(|service| [service; 2]) {
                answers.get_or_encode(
                    question(service, true),
                    &stored,
                    AnswerRules::default(),
                    || EncodedAnswer::new(vec![b' '; body], false),
                );
                let held = rt::lock(&answers.0);
                let kept = held.by_question.values();
                assert_eq!(held.bytes, kept.clone().map(KeptAnswer::size).sum::<usize>());
                assert!(held.bytes <= BYTES_MAX, "{}", held.bytes);
                is_kept |= kept.clone().any(|kept| kept.answer.is_some());
            }
            assert_eq!(is_kept, body <= most && instances <= 10_000, "{instances} {body}");
        }
    }
}
