//! Calls a plugin's scalar functions with batches of rows.

use std::sync::Arc;

use tidewater_plugin_sdk::Value;
use tidewater_plugin_sdk::abi::{Field, Operation};
use tidewater_session::Extensions;
use tidewater_session::extensions::{ArgumentBatch, ScalarFunction};
use tidewater_types::{Datum, ErrorCode, SqlError};

use crate::lifecycle::LoadedPlugin;
use crate::manifest::{Manifest, Type};
use crate::sandbox::{FieldWriter, Input};

/// The instruction limit applies per row, so this also bounds the time until a loop is stopped.
const BATCH_ROWS_MAX: usize = 128;
/// The arguments of a call take at most this fraction of an instance's memory, unless one row is larger.
const BATCH_MEMORY_DIVISOR: usize = 32;
/// Bounds the results for one chunk, which no memory tracker has seen yet.
const RESULT_BYTES_MAX: usize = 256 << 20;

pub(crate) fn register(extensions: &mut Extensions, manifest: &Manifest, plugin: &Arc<LoadedPlugin>) {
    for (name, declared) in &manifest.functions {
        let parameters: Vec<_> = declared.parameters.iter().map(|parameter| parameter.scalar()).collect();
        let body = Function { plugin: Arc::clone(plugin), name: name.clone(), returns: declared.returns };
        let function = ScalarFunction::new(name, &parameters, declared.returns.scalar(), move |batch| {
            body.evaluate(batch)
        });
        extensions.add_function(if declared.deterministic { function.deterministic() } else { function });
    }
}

struct Function {
    plugin: Arc<LoadedPlugin>,
    name: String,
    returns: Type,
}

impl Function {
    fn evaluate(&self, batch: &ArgumentBatch<'_>) -> Result<Vec<Datum>, SqlError> {
        if !self.plugin.is_enabled() {
            let message = format!("Cannot call {}(): plugin '{}' is disabled", self.name, self.plugin.name());
            return Err(SqlError::new(ErrorCode::PluginIsNotLoaded, message));
        }
        let all: Vec<_> = batch.rows().collect();
        let (mut results, mut result_bytes) = (Vec::with_capacity(all.len()), 0);
        while results.len() < all.len() {
            batch.check_interrupted()?;
            let rows = self.next_rows(&all[results.len()..]);
            let output = self.plugin.call(Operation::Function, &Call { name: &self.name, rows, batch })?;
            result_bytes += output.len();
            if result_bytes > RESULT_BYTES_MAX {
                return Err(
                    self.invalid(&format!("returned more than {} MiB at once", RESULT_BYTES_MAX >> 20))
                );
            }
            let expected = results.len() + rows.len();
            for value in Value::decode_all(&output).take(rows.len() + 1) {
                results.push(self.datum(value)?);
            }
            if results.len() != expected {
                return Err(self.invalid("did not return one value for each row"));
            }
        }
        Ok(results)
    }

    fn next_rows<'a>(&self, rows: &'a [&'a [Datum]]) -> &'a [&'a [Datum]] {
        let (mut bytes, bytes_max) =
            (0, self.plugin.pool.program.limits.memory_bytes() / BATCH_MEMORY_DIVISOR);
        let length = |value: &Datum| if let Datum::Bytes(text) = value { text.len() } else { 0 };
        let fitting = rows.iter().take(BATCH_ROWS_MAX).take_while(|row| {
            bytes += row.iter().map(length).sum::<usize>();
            bytes <= bytes_max
        });
        &rows[..fitting.count().max(1)]
    }

    fn datum(&self, value: Value<'_>) -> Result<Datum, SqlError> {
        match (self.returns, value) {
            (_, Value::Null) => Ok(Datum::Null),
            (Type::Int, Value::Int(number)) => Ok(Datum::Int(number)),
            (Type::Double, Value::Double(number)) if number.is_finite() => Ok(Datum::Double(number)),
            (Type::Text, Value::Bytes(text)) if std::str::from_utf8(&text).is_ok() => {
                Ok(Datum::Bytes(text.into()))
            }
            (Type::Bytes, Value::Bytes(bytes)) => Ok(Datum::Bytes(bytes.into())),
            _ => Err(self.invalid("returned a value that is not of its declared type")),
        }
    }

    fn invalid(&self, problem: &str) -> SqlError {
        self.plugin.failed(Operation::Function, &format!("{}() {problem}", self.name))
    }
}

struct Call<'a> {
    name: &'a str,
    rows: &'a [&'a [Datum]],
    batch: &'a ArgumentBatch<'a>,
}

impl Input for Call<'_> {
    fn write(&self, field: Field, output: &mut FieldWriter<'_>) {
        match field {
            Field::FunctionName => output.text(self.name),
            Field::RowCount => output.number(self.rows.len() as u64),
            Field::Arguments => {
                output.list(self.rows.iter().copied().flatten().map(|argument| match argument {
                    Datum::Int(number) => Value::Int(*number),
                    Datum::Double(number) => Value::Double(*number),
                    Datum::Bytes(bytes) => Value::Bytes(bytes.into()),
                    _ => Value::Null,
                }))
            }
            _ => {}
        }
    }

    fn rows(&self) -> usize {
        self.rows.len()
    }

    fn check_interrupted(&self) -> Result<(), SqlError> {
        self.batch.check_interrupted()
    }
}
