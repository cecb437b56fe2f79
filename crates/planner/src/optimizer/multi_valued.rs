//! The way into a table by an index on the elements of a JSON array: the rows that have one of some elements. The
//! conditions are tried on these.

use tidewater_catalog::IndexInfo;
use tidewater_expr::{Expr, array_keys};
use tidewater_plan::ScanColumn;
use tidewater_types::{Datum, Json, JsonType};

use super::Optimizer;
use super::paths::{Path, key_of};
use crate::binder::gives_same_values;
use crate::expr_tools::{as_call, call};
use crate::logical::{ComputedColumn, DataSource};

impl Optimizer<'_> {
    /// `None` unless a condition asks for an element: rows with empty arrays have no entries.
    pub(super) fn multi_valued_path(&self, source: &DataSource, index: &IndexInfo) -> Option<Path> {
        let part = index.columns.iter().find(|part| source.table.info.columns[part.offset].is_array)?;
        let array = source.computed.iter().find(|own| own.offset == part.offset)?;
        let any_of = |condition: &Expr| {
            condition.operands("or").into_iter().map(|one| elements(one, array)).collect::<Option<Vec<_>>>()
        };
        let keys =
            source.conditions.iter().filter_map(any_of).map(|keys| keys.concat()).min_by_key(Vec::len)?;
        let keys = keys
            .into_iter()
            .map(|value| Expr::Literal { value, field_type: array.column.field_type.clone() });

        let mut named = source.clone();
        named.conditions.push(
            call("in", [Expr::Column(array.column.clone())].into_iter().chain(keys).collect(), self.eval)
                .ok()?,
        );
        named.all_columns = source
            .all_columns
            .iter()
            .cloned()
            .chain([(ScanColumn::Column(part.offset), array.column.clone())])
            .collect();
        let key = Some(key_of(&named, index)).filter(|key| !key.is_empty())?;
        let path = self.path(&named, Some(index.clone()), key, false);
        // Without a key it neither orders rows nor stands in for columns.
        path.is_restricted.then(|| Path { key: Vec::new(), exact: Vec::new(), ..path })
    }
}

/// Keys of which a row has one at least if it fulfils the condition.
fn elements(condition: &Expr, array: &ComputedColumn) -> Option<Vec<Datum>> {
    let (name, value, document) = match as_call(condition)? {
        (name @ ("json_memberof" | "json_overlaps"), [Expr::Literal { value, .. }, document])
        | (name @ ("json_contains" | "json_overlaps"), [document, Expr::Literal { value, .. }]) => {
            (name, value, document)
        }
        _ => return None,
    };
    let parsed;
    let value = match value {
        Datum::Json(value) => value.as_ref(),
        // The other two functions take a string for the text of a document.
        Datum::Bytes(text) if name != "json_memberof" => {
            parsed = Json::parse(std::str::from_utf8(text).ok()?).ok()?;
            parsed.as_ref()
        }
        _ => return None,
    };
    if !gives_same_values(&array.expr, document)
        || (name == "json_memberof" && value.json_type() == JsonType::Array)
    {
        return None;
    }
    let mut keys = array_keys(value, &array.column.field_type).ok()?;
    if name == "json_contains" {
        keys.truncate(1);
    }
    (!keys.is_empty()).then_some(keys)
}
