//! The way into a table by a FULLTEXT index: the rows that have one of a search's words. The search is tried on these.

use tidewater_catalog::IndexInfo;
use tidewater_expr::fulltext::{Search, Term, WORD_MAX};
use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::ScanColumn;
use tidewater_types::{Datum, FieldType};

use super::Optimizer;
use super::paths::Path;
use crate::PlanError;
use crate::estimate::FOUND_SHARE;
use crate::expr_tools::{as_call, call, disjunction};
use crate::logical::DataSource;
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
