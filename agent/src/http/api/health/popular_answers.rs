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

use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use cluster::traffic::{RouteChoice, RoutingVersion};
use model::Name;
use model::catalog::protection::HealthyThreshold;
use model::rpc::Instance;
use rt::{BoundedCache, MemoryShare};

use crate::http::reads::watch_groups::FormattedBodies;
use crate::http::response::ApiResponse;

/// Maximum size of an answer and its list, in bytes.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// The encoded answers about popular services.
pub(super) struct PopularAnswers(Mutex<BoundedCache<HealthQuery, KeptAnswer>>);

impl Default for PopularAnswers {
    fn default() -> Self {
        // Enough for 10,000 services of 10 instances each. The answers take up to three times as
        // much memory if clients also request them compressed and indented.
        Self(Mutex::new(BoundedCache::new("health_answers", MemoryShare(96))))
    }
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
    /// `None` unless the read is routed.
    pub(super) route: Option<RoutedCaller>,
}

/// The caller of a routed read.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub(super) struct RoutedCaller {
    pub(super) choice: RouteChoice,
    /// Whether it has named this datacenter, and so gets no instances of others.
    pub(super) names_datacenter: bool,
}

/// The protection threshold and the routing with which an answer is made. The version of the routing also stands
/// for the instances that one token sees in other datacenters.
type AnswerRules = (HealthyThreshold, RoutingVersion);

struct KeptAnswer {
    /// The list of instances from which the answer was made. While this reference exists, no other
    /// list can have the same address. It keeps the memory of the list, but not the instances to
    /// which the list refers.
    list: Weak<[Instance]>,
    rules: AnswerRules,
    /// `None` after the first request. Most services are read rarely, so an answer is only kept
    /// after the second request for it.
    answer: Option<EncodedAnswer>,
}

impl KeptAnswer {
    fn is_made_from(&self, list: &Arc<[Instance]>, rules: AnswerRules) -> bool {
        std::ptr::addr_eq(self.list.as_ptr(), Arc::as_ptr(list)) && self.rules == rules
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
        let place = question.route.iter().flat_map(|caller| &caller.choice.place).flatten();
        let list_bytes = size_of_val(&**list) + place.map(|label| label.len()).sum::<usize>();
        if Arc::strong_count(list) == 1 || list_bytes > ANSWER_BYTES_MAX {
            // If only this request has the list, no later one can use the answer.
            return encode().into();
        }
        let mut is_popular = false;
        if let Some(kept) = rt::lock(&self.0).get(&question)
            && kept.is_made_from(list, rules)
        {
            if let Some(answer) = &kept.answer {
                return answer.clone().into();
            }
            is_popular = true;
        }
        let mut answer = encode();
        let list = Arc::downgrade(list);
        let mut kept = KeptAnswer { list, rules, answer: None };
        let mut bytes = list_bytes + question.service.len();
        if is_popular && bytes + answer.body.len() <= ANSWER_BYTES_MAX {
            bytes += answer.body.len();
            answer.forms = Some(Arc::default());
            kept.answer = Some(answer.clone());
        }
        let mut answers = rt::lock(&self.0);
        answers.sweep(|kept| kept.list.strong_count() > 0);
        answers.put(question, kept, bytes);
        answer.into()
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
            let rules =
                (HealthyThreshold::new(threshold).expect("valid"), RoutingVersion::default());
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
    }

    #[test]
    fn answers_of_lists_that_are_gone_are_removed() {
        let (answers, lasting) = (PopularAnswers::default(), list(1));
        for service in 0..10 {
            let stored = if service == 0 { Arc::clone(&lasting) } else { list(1) };
            let _other_reference = Arc::clone(&stored);
            let encode = || EncodedAnswer::new(Vec::new(), false);
            answers.get_or_encode(
                question(service, false),
                &stored,
                AnswerRules::default(),
                encode,
            );
        }
        let is_kept = |service| rt::lock(&answers.0).get(&question(service, false)).is_some();
        assert_eq!([0, 1].map(is_kept), [true, false]);
    }

    #[test]
    fn large_answers_and_those_of_long_lists_are_not_kept() {
        // A short answer can belong to a long list, if the client wants only healthy instances.
        for (instances, body, encodings) in
            [(10_000, 2, 2), (1, ANSWER_BYTES_MAX, 3), (100_000, 2, 3)]
        {
            let (answers, stored, mut count) = (PopularAnswers::default(), list(instances), 0);
            let _other_reference = Arc::clone(&stored);
            for _ in 0..3 {
                answers.get_or_encode(question(0, true), &stored, AnswerRules::default(), || {
                    count += 1;
                    EncodedAnswer::new(vec![b' '; body], false)
                });
            }
            assert_eq!(count, encodings, "{instances} {body}");
        }
    }
}
