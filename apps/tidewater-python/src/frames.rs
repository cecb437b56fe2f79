//! Data frames as tables. They arrive through Arrow's C stream interface, so no particular library is needed.

use arrow::ffi_stream::{FFI_ArrowArrayStream, RecordBatchStreamReader};
use pyo3::exceptions::{PyTypeError, PyValueError};
use pyo3::prelude::*;
use pyo3::types::PyCapsule;
pub(crate) use tidewater_embedded::internal::ArrowTable as Frame;
pub(crate) use tidewater_session::internal::unregister_table as unregister;

const EXPORT: &str = "__arrow_c_stream__";

/// Consumes the stream of a data frame.
pub(crate) fn read(frame: &Bound<'_, PyAny>) -> PyResult<Frame> {
    if !frame.hasattr(EXPORT)? {
        let kind = frame.get_type().name()?;
        return Err(PyTypeError::new_err(format!("expected a data frame with {EXPORT}, not {kind}")));
    }
    let capsule = frame.call_method0(EXPORT)?.cast_into::<PyCapsule>()?;
    let pointer = capsule.pointer_checked(Some(c"arrow_array_stream"))?;
    // SAFETY: a capsule of this name holds an ArrowArrayStream. It is moved out and marked as released.
    let stream = unsafe { FFI_ArrowArrayStream::from_raw(pointer.as_ptr().cast()) };
    // The producer may run a query, or wait for threads that need the interpreter.
    let read = frame.py().detach(|| {
        let reader = RecordBatchStreamReader::try_new(stream).map_err(|error| error.to_string())?;
        Frame::read(reader).map_err(|error| error.message.to_string())
    });
    read.map_err(PyValueError::new_err)
}
