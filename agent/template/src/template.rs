//! A parsed template, and the result of rendering it.

use crate::context::{FailedRead, HIDDEN_CAUSE, RenderContext};
use crate::inputs::{DataRequest, HostFacts, Inputs, KnownAnswers};
use crate::language::{self, SyntaxTree};
use crate::options::Options;
use crate::value::{Map, MapKey, Value};

/// Largest source of a template, in bytes.
pub const SOURCE_BYTES_MAX: usize = 1 << 20;

/// Most characters of the cause of an error, which can quote data.
const CAUSE_CHARS_MAX: usize = 500;

/// A template whose syntax is correct, and whose functions exist.
#[derive(Debug)]
pub struct Template {
    name: String,
    source: String,
    options: Options,
    tree: SyntaxTree,
}

/// Why a template cannot be parsed or rendered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{name}: line {line}: {cause}")]
pub struct TemplateError {
    /// Name of the template.
    pub name: String,
    /// Line in the template, beginning at 1.
    pub line: usize,
    /// The problem.
    pub cause: String,
}

impl TemplateError {
    fn new(name: &str, (line, mut cause): (usize, String)) -> Self {
        if let Some((end, _)) = cause.char_indices().nth(CAUSE_CHARS_MAX) {
            cause.replace_range(end.., "…");
        }
        Self { name: name.to_owned(), line, cause }
    }
}

/// The result of running a template once.
#[derive(Debug)]
pub struct Rendering {
    /// The output, or why there is none.
    pub outcome: RenderOutcome,
    /// The reads of the template, in order, each with a label such as `service(web)`.
    pub reads: Vec<(DataRequest, String)>,
    /// Whether the template has read a secret. Labels and errors never quote its content.
    pub is_secret: bool,
    /// Why a secret in the output could not be refreshed.
    pub outdated: Option<TemplateError>,
}

/// The output of a template, or why there is none.
#[derive(Debug, PartialEq, Eq)]
pub enum RenderOutcome {
    /// Every read had its data, and this is the output.
    Done(Vec<u8>),
    /// Some reads have no answer. Get them, and render again.
    Unanswered,
    /// Data does not exist yet, or is out of reach.
    Waiting(TemplateError),
    /// A read or an action has failed.
    Failed(TemplateError),
}

impl Template {
    /// Parses a template. `name` stands for it in errors.
    pub fn parse(name: &str, source: &str, options: Options) -> Result<Self, TemplateError> {
        Self::parse_bytes(name, source.as_bytes(), options)
    }

    /// Like [`Template::parse`]. Bytes that are not UTF-8 reach the output as they are.
    pub fn parse_bytes(name: &str, source: &[u8], options: Options) -> Result<Self, TemplateError> {
        let failed = |error| TemplateError::new(name, error);
        if source.len() > SOURCE_BYTES_MAX {
            let cause = format!("a template may have at most {} MiB", SOURCE_BYTES_MAX >> 20);
            return Err(failed((1, cause)));
        }
        let source = language::raw_bytes::escape(source);
        let tree = language::parse(&source, &options).map_err(failed)?;
        Ok(Self { name: name.to_owned(), source, options, tree })
    }

    /// Returns the settings of the template.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Runs the template with the answers that are known.
    pub fn render(&self, inputs: Inputs<'_>) -> Rendering {
        self.render_with(inputs, &Value::Nil)
    }

    /// Runs a template that reads nothing, such as a command line. `{{.name}}` is the value of one
    /// of the `fields`.
    pub fn fill(&self, host: &HostFacts, fields: &[(&str, &str)]) -> Result<String, TemplateError> {
        let mut dot = Map::default();
        for (name, value) in fields {
            dot.insert(MapKey::text(name), Value::text(value));
        }
        self.render_alone(host, &dot.into())
    }

    pub(crate) fn render_alone(
        &self,
        host: &HostFacts,
        dot: &Value,
    ) -> Result<String, TemplateError> {
        // Such templates are short, so a number of steps serves as their limit of time.
        let steps = std::cell::Cell::new(0_u32);
        let is_overdue = || steps.replace(steps.get().saturating_add(1)) > 100_000;
        let (answers, now) = (&KnownAnswers::new(), std::time::Duration::ZERO);
        match self.render_with(Inputs { answers, host, now, is_overdue: &is_overdue }, dot).outcome
        {
            RenderOutcome::Done(text) => Ok(String::from_utf8_lossy(&text).into_owned()),
            RenderOutcome::Waiting(error) | RenderOutcome::Failed(error) => Err(error),
            RenderOutcome::Unanswered => {
                Err(TemplateError::new(&self.name, (1, "this template cannot read data".into())))
            }
        }
    }

    pub(crate) fn render_with(&self, inputs: Inputs<'_>, dot: &Value) -> Rendering {
        let mut context = RenderContext::new(&self.source, &self.options, inputs);
        let output = language::evaluate(&self.tree, &mut context, dot);
        let error = |error| TemplateError::new(&self.name, error);
        let hides_causes = context.hides_causes();
        // Missing data comes first, because the empty values in its place can cause errors.
        let outcome = match (context.obstacle, output) {
            _ if context.is_unanswered => RenderOutcome::Unanswered,
            (Some(FailedRead { line, cause, is_failure: true }), _) => {
                RenderOutcome::Failed(error((line, cause)))
            }
            (Some(FailedRead { line, cause, .. }), _) => {
                RenderOutcome::Waiting(error((line, cause)))
            }
            (None, Ok(output)) => RenderOutcome::Done(output),
            (None, Err(cause)) => {
                let cause = if hides_causes { HIDDEN_CAUSE.to_owned() } else { cause };
                RenderOutcome::Failed(error((context.line, cause)))
            }
        };
        Rendering {
            outcome,
            reads: context.reads,
            is_secret: context.is_secret,
            outdated: context.outdated.map(error),
        }
    }
}
