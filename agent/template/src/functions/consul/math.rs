//! The arithmetic of consul-template. The left operand is the last argument, so that it can come
//! from a pipeline. Integers wrap around, as in Go.

use crate::functions::{Function, function};
use crate::value::{Fallible, Value};

pub(super) static FUNCTIONS: &[Function] = &[
    function("add", 2..=2, |_, a| calculate(a, |x, y| x + y, |x, y| x.checked_add(y))),
    function("subtract", 2..=2, |_, a| calculate(a, |x, y| x - y, |x, y| x.checked_sub(y))),
    function("multiply", 2..=2, |_, a| calculate(a, |x, y| x * y, |x, y| Some(x.wrapping_mul(y)))),
    function("divide", 2..=2, |_, a| calculate(a, |x, y| x / y, i128::checked_div)),
    function("modulo", 2..=2, |_, a| integers(&a[1], &a[0], i128::checked_rem)),
    function("minimum", 2..=2, |_, a| Ok(a[usize::from(float(&a[1])? < float(&a[0])?)].clone())),
    function("maximum", 2..=2, |_, a| Ok(a[usize::from(float(&a[1])? > float(&a[0])?)].clone())),
];

/// An operation on integers, which has no result for a division by zero.
type IntegerOperation = fn(i128, i128) -> Option<i128>;

fn float(value: &Value) -> Fallible<f64> {
    match value {
        Value::Int(number) => Ok(*number as f64),
        Value::Uint(number) => Ok(*number as f64),
        Value::Float(number) => Ok(*number),
        other => other.unexpected("a number"),
    }
}

fn calculate(
    arguments: &[Value],
    on_floats: fn(f64, f64) -> f64,
    on_integers: IntegerOperation,
) -> Fallible<Value> {
    match (&arguments[1].numeric(), &arguments[0].numeric()) {
        (left @ Value::Float(_), right) | (left, right @ Value::Float(_)) => {
            Ok(Value::Float(on_floats(float(left)?, float(right)?)))
        }
        (left, right) => integers(left, right, on_integers),
    }
}

fn integers(left: &Value, right: &Value, operation: IntegerOperation) -> Fallible<Value> {
    let result = match (left, right) {
        (Value::Uint(x), Value::Uint(y)) => {
            operation((*x).into(), (*y).into()).map(|it| Value::Uint(it as u64))
        }
        _ => operation(left.int()?.into(), right.int()?.into()).map(|it| Value::Int(it as i64)),
    };
    result.ok_or_else(|| "integer divide by zero".into())
}
