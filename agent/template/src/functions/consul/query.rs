//! Parses the arguments of reading functions. The longest form is
//! `tag.name?ns=dev@dc2~node|passing,warning`.

use model::rpc::Op;
use model::text::shortened;

use crate::context::Context;
use crate::inputs::Read;
use crate::value::Fallible;

/// The parts of an argument. A part that is not given is empty.
#[derive(Debug, Default)]
pub(super) struct Query<'a> {
    /// The key, the prefix, or the name of the node or of the service with its tag.
    pub(super) subject: &'a str,
    namespace: &'a str,
    pub(super) dc: &'a str,
    /// The node by whose distance the results are ordered.
    pub(super) near: &'a str,
    /// Statuses, separated by commas.
    pub(super) statuses: &'a str,
}

impl<'a> Query<'a> {
    /// Parses a key or a prefix, which may contain any character except `?` and `@`.
    pub(super) fn of_key(text: &'a str) -> Fallible<Self> {
        let query = Self::parse(text, "")?;
        match query.subject {
            "" => Err(invalid(text)),
            "/" => Ok(Self { subject: "", ..query }),
            key => Ok(Self { subject: key.strip_prefix('/').unwrap_or(key), ..query }),
        }
    }

    /// Parses an argument. `marks` has those of `~` and `|` that begin a part.
    pub(super) fn parse(text: &'a str, marks: &str) -> Fallible<Self> {
        let mut query = Self { subject: text, ..Self::default() };
        let mut parameters = "";
        let parts = [
            ('|', &mut query.statuses),
            ('~', &mut query.near),
            ('@', &mut query.dc),
            ('?', &mut parameters),
        ];
        for (mark, part) in parts {
            if (matches!(mark, '@' | '?') || marks.contains(mark))
                && let Some((before, after)) = query.subject.split_once(mark)
            {
                if after.is_empty() || after.contains(['|', '~', '@', '?', '/']) {
                    return Err(invalid(text));
                }
                (query.subject, *part) = (before, after);
            }
        }
        for parameter in parameters.split_terminator('&') {
            match parameter.split_once('=') {
                Some(("ns", name)) => query.namespace = name,
                Some(("partition", "" | "default")) => {}
                _ => {
                    return Err(format!(
                        "unsupported parameter {:?}: only ns is supported",
                        shortened(parameter)
                    ));
                }
            }
        }
        Ok(query)
    }

    /// Returns the read that runs `op` in the datacenter and namespace of this query.
    pub(super) fn read(&self, context: &Context<'_>, op: Op) -> Read {
        let op = match self.near {
            "" => op,
            "_agent" => {
                Op::Nearest { to: context.inputs.host.node.as_str().into(), op: Box::new(op) }
            }
            node => Op::Nearest { to: node.into(), op: Box::new(op) },
        };
        context.cluster_read(op, self.dc, self.namespace)
    }
}

pub(super) fn invalid(text: &str) -> String {
    format!("invalid format: {:?}", shortened(text))
}
