//! SQL values as the Python objects that PyMySQL makes of their text.

use pyo3::IntoPyObjectExt;
use pyo3::prelude::*;
use pyo3::sync::PyOnceLock;
use pyo3::types::{PyBytes, PyDate, PyDateTime, PyDelta, PyFloat, PyInt, PyList, PyString, PyTuple, PyType};
use tidewater_chunk::{Chunk, datum_at};
use tidewater_server::internal::describe_column;
use tidewater_session::ResultField;
use tidewater_types::{Datum, FieldType, Time, TypeCode};

const MICROS_PER_SECOND: i64 = 1_000_000;

/// Converts the rows, and frees each chunk when it is done.
pub(crate) fn tuples<'py>(
    py: Python<'py>,
    fields: &[ResultField],
    chunks: Vec<Chunk>,
) -> PyResult<Bound<'py, PyList>> {
    let columns: Vec<_> = fields.iter().map(Column::new).collect();
    let (rows, mut values, mut text) = (PyList::empty(py), Vec::with_capacity(fields.len()), Vec::new());
    for chunk in chunks {
        for row in 0..chunk.num_rows() {
            for (column, array) in columns.iter().zip(chunk.columns()) {
                values.push(column.convert(py, &datum_at(array, row, column.field_type), &mut text)?);
            }
            rows.append(PyTuple::new(py, values.drain(..))?)?;
        }
        py.check_signals()?;
    }
    Ok(rows)
}

struct Column<'a> {
    field_type: &'a FieldType,
    is_text: bool,
    /// The column shows only multiples of this number of microseconds.
    resolution: u32,
}

impl<'a> Column<'a> {
    fn new(field: &'a ResultField) -> Self {
        let field_type = &field.field_type;
        let resolution = 10u32.pow(6u32.saturating_sub(field_type.fsp().into()));
        Self { field_type, is_text: describe_column(field).is_text, resolution }
    }

    fn convert<'py>(
        &self,
        py: Python<'py>,
        value: &Datum,
        text: &mut Vec<u8>,
    ) -> PyResult<Bound<'py, PyAny>> {
        let code = self.field_type.code;
        match (code, value) {
            (_, Datum::Null) => return Ok(py.None().into_bound(py)),
            (_, Datum::Int(number)) if is_integer(code) => return number.into_bound_py_any(py),
            (_, Datum::UInt(number)) if is_integer(code) => return number.into_bound_py_any(py),
            (TypeCode::Double, Datum::Double(number)) if !(0..31).contains(&self.field_type.decimals) => {
                return number.into_bound_py_any(py);
            }
            // A date that Python cannot represent stays text.
            (_, Datum::Time(time)) if time.year() > 0 && time.is_calendar_date() => {
                return self.time(py, *time);
            }
            (_, Datum::Duration(duration)) => {
                let micros = duration.micros() - duration.micros() % i64::from(self.resolution);
                let (seconds, micros) = (micros / MICROS_PER_SECOND, micros % MICROS_PER_SECOND);
                return Ok(PyDelta::new(py, 0, seconds as i32, micros as i32, true)?.into_any());
            }
            _ => {}
        }
        text.clear();
        self.field_type.write_text(value, text);
        static DECIMAL: PyOnceLock<Py<PyType>> = PyOnceLock::new();
        let class = match code {
            TypeCode::NewDecimal => DECIMAL.import(py, "decimal", "Decimal")?.clone(),
            TypeCode::Float | TypeCode::Double => py.get_type::<PyFloat>(),
            _ if is_integer(code) => py.get_type::<PyInt>(),
            _ if self.is_text || self.field_type.is_time() => {
                return Ok(PyString::from_bytes(py, text)?.into_any());
            }
            _ => return Ok(PyBytes::new(py, text).into_any()),
        };
        class.call1((PyString::from_bytes(py, text)?,))
    }

    fn time<'py>(&self, py: Python<'py>, time: Time) -> PyResult<Bound<'py, PyAny>> {
        let (year, month, day) = (time.year() as i32, time.month() as u8, time.day() as u8);
        if self.field_type.code == TypeCode::Date {
            return Ok(PyDate::new(py, year, month, day)?.into_any());
        }
        let (hour, minute, second) = (time.hour() as u8, time.minute() as u8, time.second() as u8);
        let micro = time.micro() - time.micro() % self.resolution;
        Ok(PyDateTime::new(py, year, month, day, hour, minute, second, micro, None)?.into_any())
    }
}

fn is_integer(code: TypeCode) -> bool {
    use TypeCode::{Int24, Long, LongLong, Short, Tiny, Year};
    matches!(code, Tiny | Short | Int24 | Long | LongLong | Year)
}
