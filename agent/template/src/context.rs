//! The state of one rendering, which functions can read and change.

use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;

use bytes::Bytes;
use model::Name;
use model::rpc::{Body, Op};
use model::text::{regexp, shortened};
use regex::Regex;

use crate::inputs::{DataAnswer, DataRequest, Inputs};
use crate::options::Options;
use crate::value::{Fallible, Map, MapKey, ScratchMap, Value};

/// Most different reads of one template. Each of them keeps a request open at a server.
pub const READS_MAX: usize = 4_096;

/// Most memory for one compiled regular expression, in bytes.
pub(crate) const REGEX_BYTES_MAX: usize = 1 << 20;

/// Most regular expressions that stay compiled.
const REGEXES_MAX: usize = 64;

/// Stands for the cause of an error that could quote a secret.
pub(crate) const HIDDEN_CAUSE: &str = "the cause is hidden, because the template has read a secret; muster template render -dry shows it";

/// A read that has an answer, but no data.
pub(crate) struct FailedRead {
    pub(crate) line: usize,
    pub(crate) cause: String,
    /// True if the read has failed, and false if its data does not exist yet or is out of reach.
    pub(crate) is_failure: bool,
}

pub(crate) struct RenderContext<'a> {
    source: &'a str,
    pub(crate) options: &'a Options,
    pub(crate) inputs: Inputs<'a>,
    /// The line that is running.
    pub(crate) line: usize,
    /// The function that was called last.
    pub(crate) function: &'static str,
    /// The reads so far, each with a label such as `service(web)`.
    pub(crate) reads: Vec<(DataRequest, String)>,
    known_reads: HashSet<DataRequest>,
    /// Whether a read had no answer.
    pub(crate) is_unanswered: bool,
    /// The first read without data. Later ones may only be its consequences.
    pub(crate) obstacle: Option<FailedRead>,
    /// The line and the cause of the first read whose data could not be refreshed.
    pub(crate) outdated: Option<(usize, String)>,
    /// Whether a secret was read.
    pub(crate) is_secret: bool,
    /// The contents of consul-template's `scratch`.
    pub(crate) scratch: Map,
    /// The references that `scratch.Get` has returned.
    pub(crate) scratch_maps: BTreeMap<MapKey, Arc<ScratchMap>>,
    /// The keys that a template of confd sees, once they are needed.
    pub(crate) confd_keys: Option<Arc<BTreeMap<String, Bytes>>>,
    /// The results of reading functions by name and argument, because loops repeat their calls.
    results: BTreeMap<(&'static str, String), Value>,
    regexes: BTreeMap<String, Arc<Regex>>,
}

impl<'a> RenderContext<'a> {
    pub(crate) fn new(source: &'a str, options: &'a Options, inputs: Inputs<'a>) -> Self {
        Self {
            source,
            options,
            inputs,
            line: 1,
            function: "",
            reads: Vec::new(),
            known_reads: HashSet::new(),
            is_unanswered: false,
            obstacle: None,
            outdated: None,
            is_secret: false,
            scratch: Map::default(),
            scratch_maps: BTreeMap::new(),
            confd_keys: None,
            results: BTreeMap::new(),
            regexes: BTreeMap::new(),
        }
    }

    pub(crate) fn check_time(&self) -> Fallible<()> {
        if (self.inputs.is_overdue)() { Err("the rendering takes too long".into()) } else { Ok(()) }
    }

    /// Replaces a reference to a map in `scratch` by the current state of that map.
    pub(crate) fn resolve(&self, value: Value) -> Value {
        let Value::ScratchMap(map) = &value else { return value };
        let found = map.replaced.get().or_else(|| self.scratch.entries().get(&map.key));
        found.cloned().unwrap_or(Value::Nil)
    }

    /// Returns the answer to a read that this rendering has recorded already.
    pub(crate) fn earlier_answer(&self, read: &DataRequest) -> Option<&'a DataAnswer> {
        self.inputs.answers.get(read).filter(|_| self.known_reads.contains(read))
    }

    /// Whether errors must not quote any data.
    pub(crate) fn hides_causes(&self) -> bool {
        self.is_secret && !self.inputs.host.shows_secrets
    }

    /// Whether a text may have come from a secret.
    pub(crate) fn may_be_secret(&self, text: &str) -> bool {
        self.hides_causes() && !self.source.contains(text)
    }

    /// Names the running function with its argument.
    pub(crate) fn label(&self, argument: &str) -> String {
        let shown = if self.may_be_secret(argument) { "hidden" } else { argument };
        format!("{}({})", self.function, shortened(shown))
    }

    /// Records a read, and returns its answer, whatever that says.
    pub(crate) fn ask(
        &mut self,
        read: DataRequest,
        argument: &str,
    ) -> Fallible<Option<&'a DataAnswer>> {
        let answer = self.inputs.answers.get(&read);
        if !self.known_reads.contains(&read) {
            if self.reads.len() >= READS_MAX {
                return Err(format!("a template may have at most {READS_MAX} different reads"));
            }
            self.known_reads.insert(read.clone());
            self.reads.push((read, self.label(argument)));
        }
        self.is_unanswered |= answer.is_none();

        let Some(DataAnswer::Outdated(last, cause)) = answer else { return Ok(answer) };
        let cause = format!("{}: {cause}", self.label(argument));
        self.outdated.get_or_insert((self.line, cause));
        Ok(Some(last))
    }

    /// Records a read, and returns its data. Without data, the output will be discarded. The
    /// function should then go on with an empty value, so that further reads are found.
    pub(crate) fn read(
        &mut self,
        read: DataRequest,
        argument: &str,
    ) -> Fallible<Option<&'a DataAnswer>> {
        match self.ask(read, argument)? {
            Some(DataAnswer::Unavailable(cause)) => self.wait(argument, cause),
            Some(DataAnswer::Failed(cause)) => self.obstruct(argument, cause, true),
            answer => return Ok(answer),
        }
        Ok(None)
    }

    /// Returns the read for an operation. An empty namespace stands for that of the template.
    pub(crate) fn cluster_read(&self, op: Op, dc: &str, namespace: &str) -> DataRequest {
        let is_ours = dc.eq_ignore_ascii_case(&self.inputs.host.datacenter);
        let dc = model::rpc::datacenter_name(if is_ours { "" } else { dc });
        DataRequest::Cluster { op, dc, namespace: self.namespace(namespace) }
    }

    pub(crate) fn namespace(&self, named: &str) -> Name {
        if named.is_empty() { self.options.namespace.as_str() } else { named }.into()
    }

    /// Like [`RenderContext::read`], for a [`DataRequest::Cluster`].
    pub(crate) fn rows(&mut self, read: DataRequest, argument: &str) -> Fallible<Option<&'a Body>> {
        Ok(match self.read(read, argument)? {
            Some(DataAnswer::Rows(rows)) => Some(rows),
            _ => None,
        })
    }

    /// Records that the template must wait, because the running function lacks data.
    pub(crate) fn wait(&mut self, argument: &str, cause: &str) {
        self.obstruct(argument, cause, false);
    }

    fn obstruct(&mut self, argument: &str, cause: &str, is_failure: bool) {
        if self.obstacle.is_none() {
            let cause = if self.may_be_secret(argument) { HIDDEN_CAUSE } else { cause };
            let cause = format!("{}: {cause}", self.label(argument));
            self.obstacle = Some(FailedRead { line: self.line, cause, is_failure });
        }
    }

    /// Returns the result of the running function for this argument. Computes it only once.
    pub(crate) fn once(
        &mut self,
        argument: &str,
        compute: &dyn Fn(&mut Self) -> Fallible<Value>,
    ) -> Fallible<Value> {
        let key = (self.function, argument.to_owned());
        if let Some(known) = self.results.get(&key) {
            return Ok(known.clone());
        }
        let value = compute(self)?;
        if self.results.len() < READS_MAX {
            self.results.insert(key, value.clone());
        }
        Ok(value)
    }

    /// Compiles a regular expression in Go's syntax.
    pub(crate) fn regex(&mut self, text: &str) -> Fallible<Arc<Regex>> {
        if let Some(known) = self.regexes.get(text) {
            return Ok(Arc::clone(known));
        }
        let regex = Arc::new(regexp::compile(text, REGEX_BYTES_MAX)?);
        if self.regexes.len() < REGEXES_MAX {
            self.regexes.insert(text.to_owned(), Arc::clone(&regex));
        }
        Ok(regex)
    }
}
