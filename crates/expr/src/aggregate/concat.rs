//! GROUP_CONCAT.

use std::cmp::Ordering;

use arrow::array::{Array, ArrayRef, AsArray};
use tidewater_chunk::{ColumnBuilder, datum_at};
use tidewater_types::{Charset, Datum, FieldType};

use super::{AggregateCall, AggregateMode, Aggregator};
use crate::context::EvalContext;
use crate::error::ExprError;

pub(super) fn aggregator(call: &AggregateCall, ctx: &EvalContext) -> Box<dyn Aggregator> {
    Box::new(Concat {
        texts: call.args.len(),
        order: call.order_by.iter().map(|item| (item.expr.field_type(), item.descending)).collect(),
        separator: call.separator.clone().into_bytes(),
        limit: ctx.group_concat_max_len(),
        merges: call.mode == AggregateMode::Final,
        ctx: ctx.clone(),
        field_type: call.field_type.clone(),
        groups: Vec::new(),
        bytes: 0,
        rows: 0,
    })
}

/// The keys of ORDER BY, and the text.
type Row = (Vec<Datum>, Vec<u8>);

struct Concat {
    /// How many of the argument columns are parts of the text; those of ORDER BY follow.
    texts: usize,
    order: Vec<(FieldType, bool)>,
    separator: Vec<u8>,
    limit: usize,
    merges: bool,
    ctx: EvalContext,
    field_type: FieldType,
    groups: Vec<Vec<Row>>,
    bytes: usize,
    /// Rows in the texts so far, for the warning.
    rows: u64,
}

impl Concat {
    /// Before a group grows, it drops the rows behind the one at which its text is cut.
    fn push(&mut self, group: usize, row: Row) {
        let (rows, charset) = (&mut self.groups[group], self.field_type.charset());
        let cut = |rows: &[Row]| {
            let (mut length, separator) = (0, encoded_length(&self.separator, charset));
            rows.iter().position(|(_, text)| {
                length += encoded_length(text, charset) + separator;
                length - separator > self.limit
            })
        };
        if rows.len() == rows.capacity() && cut(rows).is_some() {
            sort(rows, &self.order);
            let kept = cut(rows).map_or(rows.len(), |last| last + 1);
            self.bytes -= rows.drain(kept..).map(|row| row_bytes(&row)).sum::<usize>();
            if !self.order.is_empty() {
                // The next sort expects ties in order of arrival.
                rows.reverse();
            }
            rows.reserve(kept);
        }
        self.bytes += row_bytes(&row);
        rows.push(row);
    }
}

/// Text is UTF-8 here, but the limit counts the bytes in its own character set.
fn encoded_length(text: &[u8], charset: Charset) -> usize {
    if charset.is_utf8() { text.len() } else { charset.encode(text).len() }
}

/// The length of the whole characters at the start of `text` that fit into `limit` bytes.
fn fitting_length(text: &[u8], charset: Charset, limit: usize) -> usize {
    if charset == Charset::Binary {
        return limit;
    }
    let mut length = 0;
    let characters = text.chunk_by(|_, next| next & 0xc0 == 0x80);
    let fitting = characters.take_while(|character| {
        length += encoded_length(character, charset);
        length <= limit
    });
    fitting.map(<[u8]>::len).sum()
}

/// Among rows with equal keys, MySQL lists the later one first.
fn sort(rows: &mut [Row], order: &[(FieldType, bool)]) {
    if !order.is_empty() {
        rows.reverse();
        rows.sort_by(|(a, _), (b, _)| compare_keys(a, b, order));
    }
}

fn row_bytes((keys, text): &Row) -> usize {
    let held = keys.iter().map(|key| if let Datum::Bytes(bytes) = key { bytes.len() } else { 0 });
    size_of::<Row>() + text.len() + size_of_val(keys.as_slice()) + held.sum::<usize>()
}

impl Aggregator for Concat {
    fn update(&mut self, args: &[ArrayRef], group_ids: &[u32], groups: usize) -> Result<(), ExprError> {
        self.resize(groups);
        let texts = if self.merges { 1 } else { self.texts };
        let keys = &args[texts..];
        for (row, group) in group_ids.iter().enumerate() {
            if args[..texts].iter().any(|arg| arg.is_null(row)) {
                continue;
            }
            let mut text = Vec::new();
            for arg in &args[..texts] {
                if let Some(strings) = arg.as_binary_opt::<i32>() {
                    text.extend_from_slice(strings.value(row));
                }
            }
            let key =
                keys.iter().zip(&self.order).map(|(a, (ft, _))| datum_at(a.as_ref(), row, ft)).collect();
            self.push(*group as usize, (key, text));
        }
        Ok(())
    }

    fn resize(&mut self, groups: usize) {
        if self.groups.len() < groups {
            self.groups.resize(groups, Vec::new());
        }
    }

    fn finish(&mut self) -> Result<ArrayRef, ExprError> {
        let mut builder = ColumnBuilder::new(&self.field_type, self.groups.len());
        for mut rows in std::mem::take(&mut self.groups) {
            if rows.is_empty() {
                builder.append_null();
                continue;
            }
            sort(&mut rows, &self.order);
            let (mut text, mut length, charset) = (Vec::new(), 0, self.field_type.charset());
            for (i, (_, part)) in rows.iter().enumerate() {
                let start = text.len();
                if i > 0 {
                    text.extend_from_slice(&self.separator);
                }
                text.extend_from_slice(part);
                self.rows += 1;
                length += encoded_length(&text[start..], charset);
                if length > self.limit {
                    break;
                }
            }
            if length > self.limit {
                text.truncate(fitting_length(&text, charset, self.limit));
                let cut = tidewater_types::SqlError::with(
                    tidewater_types::ErrorCode::CutValueGroupConcat,
                    &[&self.rows],
                );
                self.ctx.report(self.ctx.truncate_severity(), ExprError::Refused(Box::new(cut)))?;
            }
            builder.append_bytes(&text);
        }
        Ok(builder.finish())
    }

    fn finish_partial(&mut self) -> Result<Vec<ArrayRef>, ExprError> {
        Ok(vec![self.finish()?])
    }

    fn memory_size(&self) -> usize {
        self.bytes + self.groups.capacity() * 24
    }
}

fn compare_keys(a: &[Datum], b: &[Datum], order: &[(FieldType, bool)]) -> Ordering {
    for ((a, b), (field_type, descending)) in a.iter().zip(b).zip(order) {
        let ordering = compare_datums(a, b, field_type);
        if ordering.is_ne() {
            return if *descending { ordering.reverse() } else { ordering };
        }
    }
    Ordering::Equal
}

/// The order of ORDER BY: NULL first.
pub(super) fn compare_datums(a: &Datum, b: &Datum, field_type: &FieldType) -> Ordering {
    match (a, b) {
        (Datum::Null, Datum::Null) => Ordering::Equal,
        (Datum::Null, _) => Ordering::Less,
        (_, Datum::Null) => Ordering::Greater,
        (Datum::Int(a), Datum::Int(b)) => a.cmp(b),
        (Datum::UInt(a), Datum::UInt(b)) => a.cmp(b),
        // Adding zero makes -0 into 0.
        (Datum::Float(a), Datum::Float(b)) => (a + 0.0).total_cmp(&(b + 0.0)),
        (Datum::Double(a), Datum::Double(b)) => (a + 0.0).total_cmp(&(b + 0.0)),
        (Datum::Decimal(a), Datum::Decimal(b)) => a.cmp(b),
        (Datum::Bytes(a), Datum::Bytes(b)) => field_type.collation.compare(a, b),
        (Datum::Time(a), Datum::Time(b)) => a.cmp(b),
        (Datum::Duration(a), Datum::Duration(b)) => a.cmp(b),
        (Datum::Json(a), Datum::Json(b)) => a.as_ref().compare(b.as_ref()),
        _ => Ordering::Equal,
    }
}
