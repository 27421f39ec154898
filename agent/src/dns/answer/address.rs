//! Selects the addresses of a node or an instance that answer a question.

use cluster::addresses::{ChosenAddress, ChosenAddresses};

use crate::dns::message::query::kind;

/// Returns the addresses for a question type: IPv4 for A, IPv6 for AAAA, and both for ANY, SRV and TXT.
/// A host name answers every type, and is returned once.
pub(crate) fn for_question<'a>(
    chosen: &ChosenAddresses<'a>,
    question_kind: u16,
) -> impl Iterator<Item = ChosenAddress<'a>> + use<'a> {
    let found = match question_kind {
        kind::A => [chosen.ipv4, None],
        kind::AAAA => [None, chosen.ipv6],
        kind::ANY | kind::SRV | kind::TXT => {
            [chosen.ipv4, chosen.ipv6.filter(|_| chosen.ipv6 != chosen.ipv4)]
        }
        _ => [chosen.main().filter(|main| main.ip.is_none()), None],
    };
    found.into_iter().flatten()
}
