//! Statement results as JSON. Values are sent as text, because JavaScript numbers cannot hold BIGINT or DECIMAL.

use serde::Serialize;
use tidewater_session::{RecordSet, Session, StatementResult};
use tidewater_types::{Datum, ErrorCode, EvalType, FieldType, SqlError, TypeCode};

/// The memory that the values of one response may take.
const RESPONSE_BYTES_MAX: usize = 32 << 20;
/// Procedures can return many result sets, so their headers need a limit too.
const RESPONSE_COLUMNS_MAX: usize = 50_000;
const WARNINGS_MAX: usize = 64;

/// The result of one statement. It has no columns if the statement returns no rows.
#[derive(Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Output {
    columns: Vec<Column>,
    rows: Vec<Vec<Option<String>>>,
    /// Whether a limit cut off further rows.
    truncated: bool,
    affected_rows: u64,
}

#[derive(Serialize)]
struct Column {
    name: String,
    numeric: bool,
}

/// Reads the results of one request within a row limit for each result and a byte limit for all.
pub(crate) struct Collector {
    rows_max: usize,
    bytes: usize,
    columns: usize,
}

impl Collector {
    pub(crate) fn new(rows_max: usize) -> Self {
        Self { rows_max, bytes: 0, columns: 0 }
    }

    pub(crate) async fn collect(&mut self, result: StatementResult) -> Result<Output, SqlError> {
        match result {
            StatementResult::Ok(ok) => Ok(Output { affected_rows: ok.affected_rows, ..Output::default() }),
            StatementResult::Rows(rows) => self.read(rows).await,
            StatementResult::LocalInfile(_) => {
                Err(SqlError::new(ErrorCode::NotSupportedYet, "The dashboard cannot send local files"))
            }
        }
    }

    async fn read(&mut self, mut records: RecordSet) -> Result<Output, SqlError> {
        let mut output = Output::default();
        let fields = records.fields().clone();
        self.columns += fields.len();
        if self.columns > RESPONSE_COLUMNS_MAX {
            records.close().await;
            let message = format!("The results have more than {RESPONSE_COLUMNS_MAX} columns in total");
            return Err(SqlError::new(ErrorCode::UnknownError, message));
        }
        for field in fields.iter() {
            output.columns.push(Column { name: field.name.clone(), numeric: is_numeric(&field.field_type) });
        }
        while let Some(chunk) = records.next().await? {
            for row in 0..chunk.num_rows() {
                let types = fields.iter().map(|field| &field.field_type).enumerate();
                let values: Vec<_> =
                    types.map(|(column, kind)| text(kind, &chunk.datum(row, column, kind))).collect();
                let bytes =
                    size_of_val(values.as_slice()) + values.iter().flatten().map(String::len).sum::<usize>();
                if output.rows.len() == self.rows_max || self.bytes + bytes > RESPONSE_BYTES_MAX {
                    records.close().await;
                    return Ok(Output { truncated: true, ..output });
                }
                self.bytes += bytes;
                output.rows.push(values);
            }
        }
        Ok(output)
    }
}

/// Returns the messages of the last statement's warnings.
pub(crate) async fn warnings(session: &mut Session) -> Result<Vec<String>, SqlError> {
    if session.warnings_count() == 0 {
        return Ok(Vec::new());
    }
    let result = session.execute("SHOW WARNINGS").await?;
    let output = Collector::new(WARNINGS_MAX).collect(result).await?;
    Ok(output.rows.into_iter().filter_map(|mut row| row.pop().flatten()).collect())
}

fn is_numeric(field_type: &FieldType) -> bool {
    matches!(field_type.eval_type(), EvalType::Int | EvalType::Real | EvalType::Decimal)
        && !matches!(field_type.code, TypeCode::Enum | TypeCode::Set | TypeCode::Bit)
}

/// Formats a value as the text protocol does. Binary values that are not readable text become hexadecimal literals.
fn text(field_type: &FieldType, value: &Datum) -> Option<String> {
    if value.is_null() {
        return None;
    }
    let mut bytes = Vec::new();
    field_type.write_text(value, &mut bytes);
    let literal = |bytes: &[u8]| format!("0x{}", hex::encode_upper(bytes));
    if field_type.code == TypeCode::Bit
        || (field_type.is_binary_string() && bytes.iter().any(u8::is_ascii_control))
    {
        return Some(literal(&bytes));
    }
    Some(String::from_utf8(bytes).unwrap_or_else(|error| literal(error.as_bytes())))
}
