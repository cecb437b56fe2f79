//! Skips row groups by the minimum, maximum and number of NULLs of their columns.

use arrow::array::{Array, ArrayRef};
use parquet::basic::{ColumnOrder, SortOrder, Type};
use parquet::file::metadata::RowGroupMetaData;
use parquet::file::statistics::Statistics;
use tidewater_chunk::Chunk;
use tidewater_expr::{EvalContext, Expr, build_function, filter_mask};
use tidewater_types::{EvalType, deeper};

use super::FileScan;
use super::plain::conversion;

/// A longer `IN` list is not worth testing against each row group.
const LIST_ITEMS_MAX: usize = 256;

/// Returns false only if no row of the group can satisfy the scan's conditions.
pub(super) fn may_match(scan: &FileScan, group: &RowGroupMetaData) -> bool {
    let group = Group { scan, group, eval: &scan.quiet_eval };
    scan.request.conditions.iter().all(|condition| group.admits(condition))
}

struct Group<'a> {
    scan: &'a FileScan,
    group: &'a RowGroupMetaData,
    eval: &'a EvalContext,
}

impl Group<'_> {
    fn admits(&self, condition: &Expr) -> bool {
        let Expr::Function(call) = condition else { return true };
        let admitted = match (call.function.name, &call.args[..]) {
            ("and", operands) => Some(deeper(|| operands.iter().all(|operand| self.admits(operand)))),
            ("or", operands) => Some(deeper(|| operands.iter().any(|operand| self.admits(operand)))),
            // NaN can be read as NULL, but is not counted as one.
            ("isnull", [Expr::Column(column)]) if column.field_type.eval_type() != EvalType::Real => {
                self.statistics(column.index).and_then(Statistics::null_count_opt).map(|nulls| nulls > 0)
            }
            (name @ ("lt" | "le" | "gt" | "ge"), [column @ Expr::Column(_), value]) => {
                self.compare(column, &[name], std::slice::from_ref(value))
            }
            (name @ ("lt" | "le" | "gt" | "ge"), [value, column @ Expr::Column(_)]) => {
                let mirrored =
                    if name.starts_with('l') { name.replace('l', "g") } else { name.replace('g', "l") };
                self.compare(column, &[&mirrored], std::slice::from_ref(value))
            }
            ("eq" | "in", [column @ Expr::Column(_), values @ ..])
            | ("eq", [values @ .., column @ Expr::Column(_)]) => self.compare(column, &["le", "ge"], values),
            _ => None,
        };
        admitted.unwrap_or(true)
    }

    /// Whether there is a value for which each comparison holds at the minimum or the maximum. `None` if unknown.
    fn compare(&self, column: &Expr, comparisons: &[&str], values: &[Expr]) -> Option<bool> {
        let Expr::Column(reference) = column else { return None };
        // Operands of one type are compared alike by all operators.
        let eval_type = reference.field_type.eval_type();
        let is_usable = |value: &Expr| value.is_constant() && value.field_type_ref().eval_type() == eval_type;
        if values.len() > LIST_ITEMS_MAX || !values.iter().all(is_usable) {
            return None;
        }
        let bounds = Chunk::new(vec![self.bounds(reference.index)?], 2);
        let column = Expr::column(0, reference.field_type.clone(), "bound");
        for value in values {
            let mut holds = true;
            for name in comparisons {
                let test = build_function(name, vec![column.clone(), value.clone()], self.eval).ok()?;
                holds &= filter_mask(&[test], self.eval, &bounds).ok()?.true_count() > 0;
            }
            if holds {
                return Some(true);
            }
        }
        Some(false)
    }

    fn statistics(&self, column: usize) -> Option<&Statistics> {
        let source = self.scan.sources[column].filter(|source| source.is_exact)?;
        self.group.columns().get(self.scan.footer.fields[source.field].flat?.0)?.statistics()
    }

    fn bounds(&self, column: usize) -> Option<ArrayRef> {
        let statistics = self.statistics(column)?;
        let (leaf, meaning) = self.scan.footer.fields[self.scan.sources[column]?.field].flat?;
        let chunk = self.group.column(leaf);
        // Early writers compared all values as signed numbers or signed bytes.
        let is_ordered = match self.scan.footer.metadata.file_metadata().column_order(leaf) {
            ColumnOrder::UNKNOWN => false,
            ColumnOrder::TYPE_DEFINED_ORDER(_) if !statistics.is_min_max_deprecated() => true,
            _ => {
                chunk.column_type() != Type::FIXED_LEN_BYTE_ARRAY
                    && chunk.column_descr().sort_order() == SortOrder::SIGNED
            }
        };
        // Writers truncate long bounds.
        let is_whole = match chunk.column_type() {
            Type::BYTE_ARRAY => false,
            Type::FIXED_LEN_BYTE_ARRAY => {
                let width = usize::try_from(chunk.column_descr().type_length()).ok();
                let has_width = |bound: Option<&[u8]>| bound.map(<[u8]>::len) == width;
                (statistics.min_is_exact() && has_width(statistics.min_bytes_opt()))
                    && (statistics.max_is_exact() && has_width(statistics.max_bytes_opt()))
            }
            _ => true,
        };
        let to = &self.scan.request.columns[column].1;
        let mut convert = conversion(chunk.column_descr(), meaning, to, &self.eval.time_zone)
            .filter(|_| is_ordered && is_whole)?;
        let (bounds, _) = convert(&[statistics.min_bytes_opt()?, statistics.max_bytes_opt()?].concat(), 2)?;
        Some(bounds).filter(|bounds| bounds.null_count() == 0)
    }
}
