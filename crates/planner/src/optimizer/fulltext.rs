//! The way into a table by a FULLTEXT index: the rows that have one of a search's words. The search is tried on these.

use tidewater_catalog::IndexInfo;
use tidewater_expr::fulltext::{Search, Term, WORD_MAX};
use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::ScanColumn;
use tidewater_types::{Datum, FieldType};

use super::access::index_reader;
use super::paths::Path;
use super::reader::Task;
use super::{Optimizer, cost};
use crate::PlanError;
use crate::estimate::FOUND_SHARE;
use crate::expr_tools::{as_call, call, column_ids, disjunction};
use crate::logical::{Aggregation, DataSource, Logical};
use crate::ranges::{RangeColumn, Ranges, derive};

impl Optimizer<'_> {
    pub(super) fn fulltext_path(&self, source: &DataSource, index: &IndexInfo) -> Option<Path> {
        let of_words = index.of_words(&source.table.info)?;
        let scan = ScanColumn::Column(of_words.columns[0].offset);
        let word = source.column(&scan)?;
        let word = ColumnRef {
            field_type: FieldType::string().with_collation(word.field_type.collation),
            ..word.clone()
        };
        let is_indexed = |arg: &Expr| {
            index
                .columns
                .iter()
                .filter_map(|part| source.column(&ScanColumn::Column(part.offset)))
                .any(|own| matches!(arg, Expr::Column(column) if column.unique_id == own.unique_id))
        };
        let search = source.conditions.iter().find_map(|condition| match as_call(condition)? {
            (
                "fulltext_match",
                args @ [_, _, Expr::Literal { value: Datum::Bytes(parser), .. }, columns @ ..],
            ) if index.fulltext.as_ref()?.as_bytes() == parser
                && columns.iter().all(is_indexed)
                && columns[0].field_type_ref().collation == word.field_type.collation =>
            {
                Search::of_arguments(args).ok()
            }
            _ => None,
        })?;
        // As a prefix it neither orders rows nor stands in for the column.
        let key = RangeColumn {
            unique_id: word.unique_id,
            field_type: word.field_type.clone(),
            length: 2 * WORD_MAX as i32,
        };
        let terms: Vec<Expr> = search
            .cover()
            .into_iter()
            .map(|term| self.holds_term(&word, term).ok())
            .collect::<Option<_>>()?;
        let ranges = if terms.is_empty() {
            Vec::new()
        } else {
            derive(std::slice::from_ref(&key), &[disjunction(terms, self.eval).ok()?], self.eval).ranges
        };
        Some(Path {
            index: Some(of_words),
            key: vec![(scan, key)],
            unique: false,
            range_count: ranges.len() as f64,
            ranges: Ranges::Static(ranges.into()),
            is_full: false,
            rows: source.stats.row_count * FOUND_SHARE,
            fixed_columns: 0,
            points: None,
            exact: Vec::new(),
            is_restricted: true,
        })
    }

    /// The index entries of a word, as the input of an aggregation that only counts the rows with that word. Each such
    /// row has exactly one entry, so no row is read.
    pub(super) fn counted_entries(&self, agg: &Aggregation) -> Option<Task> {
        let Logical::DataSource(source) = &agg.child else { return None };
        let [condition] = &source.conditions[..] else { return None };
        let args = &condition.as_call("fulltext_match")?.args;
        let mut inputs = agg.aggregates.iter().flat_map(|(call, _)| call.inputs());
        let only_counts = agg.group_by.is_empty() && inputs.all(|input| column_ids(input).is_empty());
        // Locks and the transaction's own writes need the rows.
        let needs_rows = source.dirty || source.locks_ranges || source.lock.is_some() || source.is_sample;
        let is_plain = source.storage.allows_rows && source.table.partitions.is_none();
        if !only_counts || needs_rows || !is_plain || !is_one_word(args) {
            return None;
        }
        // An index on more columns also has the rows in which only the others have the word.
        let searched = column_ids(condition);
        let has_same_columns = |index: &IndexInfo| {
            index.fulltext.is_some()
                && source
                    .table
                    .info
                    .index_by_id(index.id)
                    .is_some_and(|whole| whole.columns.len() == searched.len())
        };
        let path = self.paths(source).into_iter().find(|path| {
            path.index.as_ref().is_some_and(has_same_columns)
                && matches!(&path.ranges, Ranges::Static(ranges) if ranges.len() == 1 && ranges[0].is_point())
        })?;
        let reader = index_reader(source, &path, &source.handle_columns(), false, false);
        let cost = cost::scan(reader.rows, reader.width) + cost::seek(1.0) + cost::REQUEST;
        Some(Task::reader(reader, cost))
    }

    /// The condition on the words of the index.
    fn holds_term(&self, word: &ColumnRef, term: &Term) -> Result<Expr, PlanError> {
        let compare = |name, text: &str| {
            let text =
                Expr::Literal { value: Datum::Bytes(text.into()), field_type: word.field_type.clone() };
            call(name, vec![Expr::Column(word.clone()), text], self.eval)
        };
        let from = compare(if term.is_prefix { "ge" } else { "eq" }, &term.word)?;
        // Other character sets lack the character that sorts behind all letters.
        if !term.is_prefix || !word.field_type.charset().is_utf8() {
            return Ok(from);
        }
        let last = if word.field_type.charset().max_bytes() == 4 { char::MAX } else { '\u{ffff}' };
        call("and", vec![from, compare("le", &format!("{}{last}", term.word))?], self.eval)
    }
}

/// Whether the search with these arguments consists of one whole word.
fn is_one_word(args: &[Expr]) -> bool {
    let (Ok(search), [Expr::Literal { value: Datum::Bytes(text), .. }, ..]) =
        (Search::of_arguments(args), args)
    else {
        return false;
    };
    matches!(search.terms(), [term] if term.word.as_bytes() == text.as_slice())
}
