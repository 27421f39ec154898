//! Runs a parsed template.

use model::text::shortened;

use super::parse::parse;
use super::tree::{Command, Node, NodeKind, Operand, Pipeline, SyntaxTree, Term};
use crate::context::RenderContext;
use crate::functions::{self, Function, FunctionBody};
use crate::options::{Dialect, Options};
use crate::output::OutputBuffer;
use crate::print::print_result;
use crate::value::{Fallible, MapKey, Value};

/// Most levels of templates that call each other.
const TEMPLATES_MAX: usize = 64;

/// Most levels of blocks and parentheses in all these templates together. This limit protects the
/// stack.
const NESTING_MAX: usize = 300;

/// Runs a template, and returns its output. After an error, the context has the line.
pub(crate) fn evaluate(
    tree: &SyntaxTree,
    context: &mut RenderContext<'_>,
    dot: &Value,
) -> Fallible<Vec<u8>> {
    let mut evaluator = Evaluator {
        tree,
        context,
        output: OutputBuffer::default(),
        variables: Vec::new(),
        templates: 0,
        nesting: 0,
    };
    evaluator.template(&tree.main, dot)?;
    Ok(evaluator.output.into_bytes())
}

/// How a list of nodes has ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Flow {
    Normal,
    Break,
    Continue,
}

/// The arguments of a call: those that are written, and the result of the previous command.
#[derive(Default)]
struct Arguments<'t> {
    written: &'t [Operand],
    piped: Option<Value>,
}

impl Arguments<'_> {
    fn count(&self) -> usize {
        self.written.len() + usize::from(self.piped.is_some())
    }
}

struct Evaluator<'t, 'c, 'i> {
    tree: &'t SyntaxTree,
    context: &'c mut RenderContext<'i>,
    output: OutputBuffer,
    /// The variables of the running template, innermost last.
    variables: Vec<(&'t str, Value)>,
    templates: usize,
    nesting: usize,
}

impl<'t> Evaluator<'t, '_, '_> {
    fn template(&mut self, nodes: &'t [Node], dot: &Value) -> Fallible<()> {
        if self.templates > TEMPLATES_MAX {
            return Err(format!("templates may be nested at most {TEMPLATES_MAX} levels deep"));
        }
        self.templates += 1;
        let outer = std::mem::replace(&mut self.variables, vec![("$", dot.clone())]);
        self.nodes(nodes, dot)?;
        self.variables = outer;
        self.templates -= 1;
        Ok(())
    }

    fn named_template(&mut self, name: &[u8], dot: &Value) -> Fallible<()> {
        let Some(nodes) = self.tree.named.get(name) else {
            return Err(format!(
                "template {:?} not defined",
                shortened(&String::from_utf8_lossy(name))
            ));
        };
        self.template(nodes, dot)
    }

    fn descend(&mut self) -> Fallible<()> {
        self.nesting += 1;
        if self.nesting > NESTING_MAX {
            return Err(format!("actions may be nested at most {NESTING_MAX} levels deep"));
        }
        self.context.check_time()
    }

    fn nodes(&mut self, nodes: &'t [Node], dot: &Value) -> Fallible<Flow> {
        self.descend()?;
        let mut flow = Flow::Normal;
        for node in nodes {
            self.context.line = node.line;
            flow = self.node(&node.kind, dot)?;
            if flow != Flow::Normal {
                break;
            }
        }
        self.nesting -= 1;
        Ok(flow)
    }

    fn node(&mut self, node: &'t NodeKind, dot: &Value) -> Fallible<Flow> {
        let declared = self.variables.len();
        let flow = match node {
            NodeKind::Text(text) => return self.output.push(text).map(|()| Flow::Normal),
            NodeKind::Action(pipeline) => return self.action(pipeline, dot),
            NodeKind::Template { name, dot: pipeline } => {
                return self.call_template(name, pipeline.as_ref(), dot);
            }
            NodeKind::Choice { sets_dot, branches, otherwise } => {
                self.choice(*sets_dot, branches, otherwise, dot)
            }
            NodeKind::Range { pipeline, body, otherwise } => {
                self.range(pipeline, body, otherwise, dot)
            }
            NodeKind::Break => Ok(Flow::Break),
            NodeKind::Continue => Ok(Flow::Continue),
        };
        self.variables.truncate(declared);
        flow
    }

    fn action(&mut self, pipeline: &'t Pipeline, dot: &Value) -> Fallible<Flow> {
        let value = self.pipeline(pipeline, dot)?;
        if pipeline.variables.is_empty() {
            print_result(&mut self.output, &self.context.resolve(value))?;
        }
        Ok(Flow::Normal)
    }

    fn call_template(
        &mut self,
        name: &[u8],
        pipeline: Option<&'t Pipeline>,
        dot: &Value,
    ) -> Fallible<Flow> {
        let dot = pipeline.map_or(Ok(Value::Nil), |pipeline| self.pipeline(pipeline, dot))?;
        self.named_template(name, &dot).map(|()| Flow::Normal)
    }

    fn choice(
        &mut self,
        sets_dot: bool,
        branches: &'t [(Pipeline, Vec<Node>)],
        otherwise: &'t [Node],
        dot: &Value,
    ) -> Fallible<Flow> {
        for (condition, body) in branches {
            let value = self.pipeline(condition, dot)?;
            if self.context.resolve(value.clone()).is_true() {
                return self.nodes(body, if sets_dot { &value } else { dot });
            }
        }
        self.nodes(otherwise, dot)
    }

    fn range(
        &mut self,
        pipeline: &'t Pipeline,
        body: &'t [Node],
        otherwise: &'t [Node],
        dot: &Value,
    ) -> Fallible<Flow> {
        let all = self.pipeline(pipeline, dot)?;
        let all = self.context.resolve(all);
        let declared = self.variables.len();
        let mut is_empty = true;
        for (key, item) in entries(&all, pipeline.variables.len())? {
            is_empty = false;
            for (name, value) in pipeline.variables.iter().rev().zip([item.clone(), key]) {
                *self.variable(name)? = value;
            }
            let flow = self.nodes(body, &item)?;
            self.variables.truncate(declared);
            if flow == Flow::Break {
                break;
            }
        }
        if is_empty { self.nodes(otherwise, dot) } else { Ok(Flow::Normal) }
    }

    fn variable(&mut self, name: &str) -> Fallible<&mut Value> {
        let found = self.variables.iter_mut().rfind(|(known, _)| *known == name);
        found.map(|(_, value)| value).ok_or_else(|| format!("undefined variable: {name}"))
    }

    fn pipeline(&mut self, pipeline: &'t Pipeline, dot: &Value) -> Fallible<Value> {
        let mut piped = None;
        for Command { line, first, arguments } in &pipeline.commands {
            self.context.line = *line;
            if matches!(first.term, Term::Literal(Value::Nil)) {
                return Err("nil is not a command".into());
            }
            piped = Some(self.operand(first, Arguments { written: arguments, piped }, dot)?);
        }
        let value = piped.unwrap_or(Value::Nil);
        for name in &pipeline.variables {
            match pipeline.assigns {
                true => *self.variable(name)? = value.clone(),
                false => self.variables.push((name, value.clone())),
            }
        }
        Ok(value)
    }

    /// Evaluates an operand. The arguments belong to its last part.
    fn operand(
        &mut self,
        operand: &'t Operand,
        arguments: Arguments<'t>,
        dot: &Value,
    ) -> Fallible<Value> {
        let Operand { term, fields } = operand;
        if fields.is_empty() {
            return self.term(term, arguments, dot);
        }
        let value = self.term(term, Arguments::default(), dot)?;
        self.fields(value, fields, arguments, dot)
    }

    fn term(&mut self, term: &'t Term, arguments: Arguments<'t>, dot: &Value) -> Fallible<Value> {
        match term {
            Term::Function(function) => self.call(function, None, arguments, dot),
            _ if arguments.count() > 0 => Err("can't give argument to non-function".into()),
            Term::Dot => Ok(dot.clone()),
            Term::Literal(value) => Ok(value.clone()),
            Term::Variable(name) => self.variable(name).cloned(),
            Term::Parentheses(pipeline) => {
                self.descend()?;
                let value = self.pipeline(pipeline, dot);
                self.nesting -= 1;
                value
            }
        }
    }

    fn fields(
        &mut self,
        mut value: Value,
        fields: &[String],
        mut last_arguments: Arguments<'t>,
        dot: &Value,
    ) -> Fallible<Value> {
        // Go tells a missing value, whose fields are missing too, from a value that is `nil`.
        let mut is_missing = true;
        for (i, name) in fields.iter().enumerate() {
            let is_last = i + 1 == fields.len();
            let arguments =
                if is_last { std::mem::take(&mut last_arguments) } else { Arguments::default() };
            let found = match functions::method(&value, name) {
                Some(method) => Some(self.call(method, Some(value), arguments, dot)?),
                None => field(
                    &self.context.resolve(value),
                    name,
                    is_missing,
                    arguments.count(),
                    self.context.options,
                )?,
            };
            is_missing = found.is_none();
            value = found.unwrap_or(Value::Nil);
        }
        Ok(value)
    }

    /// Calls a function, or a method of `receiver`.
    fn call(
        &mut self,
        function: &'static Function,
        receiver: Option<Value>,
        arguments: Arguments<'t>,
        dot: &Value,
    ) -> Fallible<Value> {
        function.check_count(arguments.count())?;
        let line = self.context.line;
        let mut values: Vec<Value> = receiver.into_iter().collect();
        for operand in arguments.written {
            let value = self.operand(operand, Arguments::default(), dot)?;
            if let FunctionBody::FirstThatIs(wanted) = function.implementation
                && self.context.resolve(value.clone()).is_true() == wanted
            {
                return Ok(value);
            }
            values.push(value);
        }
        values.extend(arguments.piped);
        self.context.line = line;
        self.run(function, values)
    }

    fn run(&mut self, function: &'static Function, mut values: Vec<Value>) -> Fallible<Value> {
        self.context.check_time()?;
        self.context.function = function.name;
        let result = match function.implementation {
            FunctionBody::Plain(run) => {
                let values: Vec<Value> =
                    values.into_iter().map(|value| self.context.resolve(value)).collect();
                run(self.context, &values).and_then(Value::checked)
            }
            FunctionBody::FirstThatIs(_) => Ok(values.pop().unwrap_or(Value::Nil)),
            FunctionBody::ExecuteTemplate => {
                let outer = std::mem::take(&mut self.output);
                self.named_template(values[0].bytes()?, values.get(1).unwrap_or(&Value::Nil))?;
                Ok(Value::Text(std::mem::replace(&mut self.output, outer).into_bytes().into()))
            }
            FunctionBody::Sockaddr => sockaddr(self.context, &values),
        };
        result.map_err(|cause| format!("error calling {}: {cause}", function.name))
    }
}

/// Returns the keys and items that a `range` with this many variables visits.
fn entries(
    all: &Value,
    variables: usize,
) -> Fallible<Box<dyn Iterator<Item = (Value, Value)> + '_>> {
    Ok(match all {
        Value::Nil => Box::new(std::iter::empty()),
        Value::List(list) => Box::new((0..).map(Value::Int).zip(list.items.iter().cloned())),
        Value::Map(map) => {
            Box::new(map.entries().iter().map(|(key, item)| (key.value(), item.clone())))
        }
        Value::Int(_) | Value::Uint(_) | Value::Number(_) if variables < 2 => {
            Box::new((0..all.int()?).map(|i| (Value::Nil, Value::Int(i))))
        }
        other => {
            return Err(format!("range can't iterate over a value of type {}", other.type_name()));
        }
    })
}

/// Returns a field of a record or an entry of a map; `None` if it is missing and may be.
fn field(
    value: &Value,
    name: &str,
    is_missing: bool,
    arguments: usize,
    options: &Options,
) -> Fallible<Option<Value>> {
    match value {
        Value::Nil if !is_missing => Err(format!("nil pointer evaluating interface {{}}.{name}")),
        Value::Nil if options.error_on_missing_key => {
            Err(format!("nil data; no entry for key {name:?}"))
        }
        Value::Nil => Ok(None),
        _ if arguments > 0 => Err(format!("{name} is not a method but has arguments")),
        Value::Map(map) => match map.entries().get(&MapKey::text(name)) {
            Some(found) => Ok(Some(found.clone())),
            None if options.error_on_missing_key => {
                Err(format!("map has no entry for key {name:?}"))
            }
            // consul-template sets Go's option `missingkey=zero`.
            None => Ok((options.dialect == Dialect::ConsulTemplate).then(|| map.zero.clone())),
        },
        other => other.field(name).cloned().map(Some),
    }
}

/// Runs the words as an action with the functions of go-sockaddr.
fn sockaddr(outer: &RenderContext<'_>, words: &[Value]) -> Fallible<Value> {
    let words: Vec<_> = words.iter().map(Value::str).collect::<Fallible<_>>()?;
    let source = format!("{{{{ {} }}}}", words.join(" "));
    functions::addresses::check_length(&source)?;
    let options = Options::new(Dialect::Addresses);
    let tree = parse(&source, &options).map_err(|(_, cause)| cause)?;
    let mut context = RenderContext::new(&source, &options, outer.inputs);
    let dot = functions::addresses::all(&context);
    evaluate(&tree, &mut context, &dot).map(|text| Value::Text(text.into()))
}
