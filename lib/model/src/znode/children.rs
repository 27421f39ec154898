//! The difference between two lists of a znode's children (see [`crate::catalog::delta`]).

use serde::{Deserialize, Serialize};

use super::{ZnodeAnswer, ZnodeOp, ZnodeRead, ZnodeReply};
use crate::id::Name;
use crate::row::ZnodeStatV1;
use crate::rpc::{Body, Op};

/// The children that have changed. Both lists of names are sorted by their bytes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChildrenDelta {
    /// These do not exist now.
    pub removed: Vec<Name>,
    /// These exist now. The known list may have them too.
    pub added: Vec<Name>,
    /// Of the parent.
    pub stat: ZnodeStatV1,
}

impl ChildrenDelta {
    /// Returns the path whose children an operation lists, if it does nothing else.
    #[inline]
    pub fn path_of(op: &Op) -> Option<&Name> {
        let Op::Znode(op) = op else { return None };
        let ZnodeOp::Read(batch) = &**op else { return None };
        let [ZnodeRead::Children(path)] = &batch.reads[..] else { return None };
        Some(path)
    }

    /// Returns the names in the reply to such an operation.
    pub fn names_of(body: &Body) -> Option<&Vec<Name>> {
        let Body::Znode(reply) = body else { return None };
        let ZnodeReply::Answers(answers) = &**reply else { return None };
        let [Ok(ZnodeAnswer::Children(names, _))] = &answers[..] else { return None };
        Some(names)
    }

    /// Returns the reply with the whole list.
    pub fn apply(&self, known: &[Name]) -> Body {
        let kept = known.iter().filter(|name| self.removed.binary_search(name).is_err());
        let mut names: Vec<Name> = kept.chain(&self.added).cloned().collect();
        // This merges two sorted runs in linear time.
        names.sort();
        names.dedup();
        ZnodeReply::Answers(vec![Ok(ZnodeAnswer::Children(names, self.stat))]).into()
    }
}
