//! Declares each column together with its value. These tables are wide, so only the columns read are computed.

use std::sync::Arc;

use futures::{Stream, TryStreamExt, stream};
use tidewater_statement::ResultTable;
use tidewater_types::{Datum, SqlError};

use crate::cells::optional;
use crate::{Column, Row, Rows, Source, VirtualTable};

const ROWS_PER_BATCH: usize = 256;

type Getter<T> = Box<dyn Fn(&T, &Source) -> Datum + Send + Sync>;

/// The columns of a table that has one row for each `T`.
pub(super) struct Layout<T> {
    columns: Vec<(&'static str, Column)>,
    getters: Vec<Getter<T>>,
}

impl<T: Send + 'static> Layout<T> {
    pub fn new() -> Self {
        Self { columns: Vec::new(), getters: Vec::new() }
    }

    pub fn column(
        mut self,
        name: &'static str,
        kind: Column,
        get: impl Fn(&T, &Source) -> Datum + Send + Sync + 'static,
    ) -> Self {
        self.columns.push((name, kind));
        self.getters.push(Box::new(get));
        self
    }

    pub fn number(self, name: &'static str, get: impl Fn(&T) -> u64 + Send + Sync + 'static) -> Self {
        self.column(name, Column::UInt, move |item, _| Datum::UInt(get(item)))
    }

    pub fn seconds(self, name: &'static str, nanos: impl Fn(&T) -> u64 + Send + Sync + 'static) -> Self {
        self.column(name, Column::Double, move |item, _| Datum::Double(nanos(item) as f64 / 1e9))
    }

    pub fn request_units(
        self,
        name: &'static str,
        micros: impl Fn(&T) -> u64 + Send + Sync + 'static,
    ) -> Self {
        self.column(name, Column::Double, move |item, _| Datum::Double(micros(item) as f64 / 1e6))
    }

    pub fn picoseconds(self, name: &'static str, nanos: impl Fn(&T) -> u64 + Send + Sync + 'static) -> Self {
        self.number(name, move |item| nanos(item).saturating_mul(1000))
    }

    pub fn time(self, name: &'static str, micros: fn(&T) -> i64) -> Self {
        self.column(name, Column::DateTime, move |item, source| source.time(micros(item)))
    }

    pub fn precise_time(self, name: &'static str, micros: fn(&T) -> i64) -> Self {
        self.column(name, Column::DateTime6, move |item, source| source.precise_time(micros(item)))
    }

    /// A name or digest, which is NULL if it is empty.
    pub fn name(self, name: &'static str, get: fn(&T) -> &str) -> Self {
        self.column(name, Column::Text(64), move |item, _| non_empty(get(item)))
    }

    /// A long text, which is NULL if it is empty.
    pub fn text(self, name: &'static str, get: fn(&T) -> &str) -> Self {
        self.column(name, Column::Long, move |item, _| non_empty(get(item)))
    }

    /// Columns that existing queries name but for which nothing is measured. They are NULL.
    pub fn unmeasured(self, kind: Column, names: &[&'static str]) -> Self {
        names.iter().fold(self, |layout, name| layout.column(name, kind, |_, _| Datum::Null))
    }

    pub fn table(
        self,
        schema: &'static str,
        name: &str,
        items: impl Fn(&Source) -> Vec<T> + Send + Sync + 'static,
    ) -> VirtualTable {
        self.streamed_table(schema, name, move |source| stream::iter([Ok(items(&source))]))
    }

    pub fn streamed_table<S>(
        self,
        schema: &'static str,
        name: &str,
        batches: impl Fn(Source) -> S + Send + Sync + 'static,
    ) -> VirtualTable
    where
        S: Stream<Item = Result<Vec<T>, SqlError>> + Send + 'static,
    {
        let (columns, layout) = (self.columns.clone(), Arc::new(self));
        let rows = Rows::streamed(move |source| {
            let layout = Arc::clone(&layout);
            batches(source.clone())
                .map_ok(split)
                .try_flatten()
                .map_ok(move |items| layout.rows(&items, &source))
        });
        VirtualTable::new(schema, name, &columns, rows)
    }

    pub fn result(&self, items: &[T], source: &Source) -> ResultTable {
        let columns = Vec::from_iter(self.columns.iter().map(|(name, kind)| (*name, kind.field_type())));
        ResultTable::new(&columns, self.rows(items, source))
    }

    fn rows(&self, items: &[T], source: &Source) -> Vec<Row> {
        let columns = self.columns.iter().zip(&self.getters);
        let read = Vec::from_iter(columns.map(|((name, _), get)| source.filter.reads(name).then_some(get)));
        items
            .iter()
            .map(|item| read.iter().map(|get| get.map_or(Datum::Null, |get| get(item, source))).collect())
            .collect()
    }
}

/// Builds a column name. Tables are declared once per process, so the leak is bounded.
pub(super) fn joined(prefix: &str, suffix: &str) -> &'static str {
    format!("{prefix}_{suffix}").leak()
}

/// Ends with a short or empty batch, so that a scan that matches nothing can still be killed.
fn split<T>(items: Vec<T>) -> impl Stream<Item = Result<Vec<T>, SqlError>> {
    let mut items = items.into_iter();
    stream::iter(
        (0..=items.len() / ROWS_PER_BATCH).map(move |_| Ok(items.by_ref().take(ROWS_PER_BATCH).collect())),
    )
}

fn non_empty(text: &str) -> Datum {
    optional(Some(text).filter(|text| !text.is_empty()))
}
