//! What an import would do with the beginning of a file.

use tidewater_statement::{Interrupt, ResultTable, optional, text};
use tidewater_tabular::Options;
use tidewater_types::{Datum, FieldType, SqlError, TypeCode};

use crate::convert::Converter;
use crate::files::Input;

const ROWS: usize = 10;
const VALUE_CHARACTERS_MAX: usize = 200;

/// Returns the format, the columns, the warnings, and the first rows as they would be stored or refused.
pub(crate) fn describe(
    converter: &Converter,
    input: &Input,
    mut options: Options,
    interrupt: &Interrupt,
    mut warnings: Vec<String>,
) -> Result<ResultTable, SqlError> {
    options.keep_rejected = true;
    let mut reader = input.open(&options, converter.expected(), interrupt)?;
    let (layout, table, maker) =
        (reader.layout().clone(), &converter.table.source.info, converter.row_maker().0);
    let mut records = Vec::new();
    while records.len() < ROWS
        && let Some(batch) = reader.next_batch().map_err(|error| input.invalid(&error))?
    {
        records.extend(
            batch.rejected().iter().take(ROWS).map(|record| (record.line, Err(record.reason.clone()))),
        );
        for row in converter.convert(&layout, &batch)?.take(ROWS) {
            let values = row.values.and_then(|mut values| {
                maker.generate(&mut values)?;
                maker.keeps_checks(&values)?;
                let shown =
                    table.visible_columns().map(|column| show(&values[column.offset], &column.field_type));
                Ok(serde_json::Value::from_iter(shown).to_string())
            });
            records.push((row.line, values.map_err(|error| error.message)));
        }
    }
    records.sort_by_key(|(line, _)| *line);
    for warning in reader.layout().warnings.iter().cloned().chain(converter.roundings()) {
        if !warnings.contains(&warning) {
            warnings.push(warning);
        }
    }
    let item =
        |item: &str, name: Option<String>, value: String| vec![text(item), optional(name), text(value)];
    let mut rows = vec![item("format", Some(input.name().to_string()), layout.description)];
    rows.extend(
        table
            .visible_columns()
            .map(|column| item("column", Some(column.name.to_string()), column.field_type.to_sql())),
    );
    rows.extend(warnings.into_iter().map(|warning| item("warning", None, warning)));
    rows.extend(records.into_iter().take(ROWS).map(|(line, record)| match record {
        Ok(values) => item("row", Some(line.to_string()), values),
        Err(reason) => item("error", Some(line.to_string()), reason),
    }));
    Ok(ResultTable::of_text(&["Item", "Name", "Value"], rows))
}

fn show(value: &Datum, field_type: &FieldType) -> Option<String> {
    let mut bytes = Vec::new();
    match value {
        Datum::Null => return None,
        Datum::UInt(bits) if field_type.code == TypeCode::Bit => return Some(bits.to_string()),
        Datum::Bytes(stored) if field_type.is_vector() => {
            tidewater_types::vector::write_text(stored, &mut bytes)
        }
        Datum::Bytes(stored) if field_type.is_binary_string() || field_type.code == TypeCode::Geometry => {
            bytes =
                format!(r"\x{}", hex::encode(&stored[..stored.len().min(VALUE_CHARACTERS_MAX)])).into_bytes();
        }
        _ => field_type.write_text(value, &mut bytes),
    }
    let text = String::from_utf8_lossy(&bytes);
    Some(match text.char_indices().nth(VALUE_CHARACTERS_MAX) {
        Some((end, _)) => format!("{}...", &text[..end]),
        None => text.into_owned(),
    })
}
