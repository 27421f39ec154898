//! Records why a member was marked as failed, for later diagnosis.
//!
//! The SWIM library's Down update has no space for a reason. So the reason is broadcast separately,
//! and every member can show it, not only the one that detected the failure.

use std::fmt;
use std::time::Duration;

use bytes::BufMut as _;
use model::NodeId;

use crate::wire::{Malformed, WireReader};

/// The reason for a failure, kept in the member's table entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FailureReason {
    /// The member that detected the failure, or that reported it to this node.
    pub(crate) by: NodeId,
    pub(crate) evidence: FailureEvidence,
}

/// The evidence for a failure.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FailureEvidence {
    /// The failed member's port refused packets. It refused them from the detecting member and from
    /// `witnesses` other members.
    Refused { witnesses: u8 },
    /// The failed member did not answer the detecting member for the time `silence`. The detecting
    /// member asked `asked` other members, and `confirmed` of them got no answer either.
    Silent { silence: Duration, confirmed: u8, asked: u8 },
    /// The detecting member was isolated. It had received nothing from any member for this long.
    Isolated(Duration),
    /// No evidence was given.
    Unsaid,
}

impl FailureReason {
    /// The reason for a failure that `by` reported without evidence.
    pub(crate) fn reported_by(by: NodeId) -> Self {
        Self { by, evidence: FailureEvidence::Unsaid }
    }

    /// Encodes the reason for a broadcast. `None` if there is no evidence to broadcast.
    pub(crate) fn encode(&self, node: NodeId, generation: u64) -> Option<Vec<u8>> {
        let (kind, silence, confirmed, asked) = match self.evidence {
            FailureEvidence::Refused { witnesses } => (1, Duration::ZERO, witnesses, witnesses),
            FailureEvidence::Silent { silence, confirmed, asked } => (2, silence, confirmed, asked),
            FailureEvidence::Isolated(_) | FailureEvidence::Unsaid => return None,
        };
        let mut out = Vec::with_capacity(47);
        out.put_slice(&node.0);
        out.put_u64(generation);
        out.put_slice(&self.by.0);
        out.put_u8(kind);
        out.put_u32(u32::try_from(silence.as_millis()).unwrap_or(u32::MAX));
        out.put_slice(&[confirmed, asked]);
        Some(out)
    }

    /// Decodes a reason, with the node and the generation that the reason is about.
    pub(crate) fn decode(bytes: &[u8]) -> Result<(NodeId, u64, Self), Malformed> {
        let mut reader = WireReader(bytes);
        let (node, generation, by) = (reader.node()?, reader.u64()?, reader.node()?);
        let (kind, silence) = (reader.u8()?, Duration::from_millis(reader.u32()?.into()));
        let (confirmed, asked) = (reader.u8()?, reader.u8()?);
        let evidence = match kind {
            1 => FailureEvidence::Refused { witnesses: confirmed },
            2 => FailureEvidence::Silent { silence, confirmed, asked },
            _ => FailureEvidence::Unsaid,
        };
        Ok((node, generation, Self { by, evidence }))
    }
}

impl fmt::Display for FailureEvidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            FailureEvidence::Refused { witnesses: 0 } => {
                write!(f, "nothing listens on its port: the process is gone")
            }
            FailureEvidence::Refused { witnesses: 1 } => write!(
                f,
                "nothing listens on its port, as 1 other member found too: the process is gone"
            ),
            FailureEvidence::Refused { witnesses } => write!(
                f,
                "nothing listens on its port, as {witnesses} other members found too: the process \
                 is gone"
            ),
            FailureEvidence::Silent { silence, confirmed, asked } => write!(
                f,
                "no answer for {:.1} s; {confirmed} of {asked} other members that tried got no \
                 answer either",
                silence.as_secs_f64()
            ),
            FailureEvidence::Isolated(silence) => write!(
                f,
                "this node received no gossip for {} s: check its own network",
                silence.as_secs()
            ),
            FailureEvidence::Unsaid => write!(f, "no reason given"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SILENT: FailureEvidence =
        FailureEvidence::Silent { silence: Duration::from_millis(3_040), confirmed: 3, asked: 8 };

    #[test]
    fn each_reason_is_a_sentence_with_its_figures() {
        for (evidence, text) in [
            (
                FailureEvidence::Refused { witnesses: 1 },
                "nothing listens on its port, as 1 other member found too: the process is gone",
            ),
            (SILENT, "no answer for 3.0 s; 3 of 8 other members that tried got no answer either"),
            (
                FailureEvidence::Refused { witnesses: 0 },
                "nothing listens on its port: the process is gone",
            ),
            (
                FailureEvidence::Refused { witnesses: 2 },
                "nothing listens on its port, as 2 other members found too: the process is gone",
            ),
            (
                FailureEvidence::Isolated(Duration::from_secs(60)),
                "this node received no gossip for 60 s: check its own network",
            ),
        ] {
            assert_eq!(evidence.to_string(), text);
        }
    }

    #[test]
    fn reasons_are_decoded_and_truncated_ones_are_rejected() {
        let (node, by) = (NodeId([1; 16]), NodeId([2; 16]));
        for evidence in [SILENT, FailureEvidence::Refused { witnesses: 2 }] {
            let bytes = FailureReason { by, evidence }.encode(node, 7).expect("something to say");
            assert_eq!(
                FailureReason::decode(&bytes),
                Ok((node, 7, FailureReason { by, evidence }))
            );
            assert!((0..bytes.len()).all(|cut| FailureReason::decode(&bytes[..cut]).is_err()));
        }
        assert_eq!(FailureReason::reported_by(by).encode(node, 7), None);
    }
}
