//! Reads ahead what the foreign keys of many rows will lead to: their children, the children of those, and so on.
//!
//! Enforcement goes depth first, which would take a round trip for each row. This goes breadth first and takes about
//! two for each level. It only predicts reads, from stored rows alone, and takes no locks.

use std::collections::VecDeque;

use tidewater_catalog::{ForeignKeyInfo, InfoSchema, TableInfo};
use tidewater_codec::RowPlace;
use tidewater_txn::internal::ReadAhead;
use tidewater_types::Datum;

use super::{CASCADE_DEPTH_MAX, Reference, Tables, offsets};
use crate::changes::OldRow;
use crate::error::DmlError;
use crate::finder::Finder;
use crate::transaction::WriteTransaction;

pub(super) struct Lookahead<'a> {
    pub(super) schema: &'a InfoSchema,
    pub(super) open: &'a WriteTransaction,
    pub(super) tables: &'a mut Tables,
    pub(super) read: &'a mut ReadAhead,
}

/// The search for the children of some rows by one foreign key.
struct Search<'s> {
    reference: Reference<'s>,
    parent: &'s TableInfo,
    /// The offsets of the key in the parent.
    sources: Vec<usize>,
    is_delete: bool,
    /// What each parent has in the key.
    values: Vec<Vec<Datum>>,
    depth: usize,
}

impl Search<'_> {
    fn add_parent(&mut self, row: &[Datum]) {
        if self.sources.iter().all(|at| !row[*at].is_null()) {
            self.values.push(self.sources.iter().map(|at| row[*at].clone()).collect());
        }
    }
}

impl<'a> Lookahead<'a> {
    /// Reads for rows that are about to change in these columns or, with `None`, to be deleted.
    pub(super) async fn below_rows(
        mut self,
        table: &TableInfo,
        changed: Option<&[usize]>,
        rows: &[&[Datum]],
    ) -> Result<(), DmlError> {
        let mut searches = self.searches(table, changed, 1);
        for search in &mut searches {
            rows.iter().for_each(|row| search.add_parent(row));
        }
        self.read.clear();
        self.follow(searches).await
    }

    /// Reads children that an action is about to change, and what lies below them.
    pub(super) async fn children(
        mut self,
        reference: Reference<'_>,
        is_delete: bool,
        places: Vec<RowPlace>,
    ) -> Result<(), DmlError> {
        if self.read.is_full(&self.open.writer_snapshot()) {
            self.read.clear();
        }
        let searches = self.read_children(reference, is_delete, places, 1).await?;
        self.follow(searches).await
    }

    async fn follow(&mut self, searches: Vec<Search<'a>>) -> Result<(), DmlError> {
        let mut searches = VecDeque::from(searches);
        while let Some(search) = searches.pop_front() {
            self.tables.eval.check_killed()?;
            let (_, child, key) = search.reference;
            let Some(columns) = offsets(child, &key.columns) else { continue };
            let finder = Finder::new(self.open, &self.tables.get(child)?.0, &columns);
            let types = || search.sources.iter().map(|at| &search.parent.columns[*at].field_type);
            let values: Vec<_> =
                search.values.iter().filter_map(|values| finder.fit(values.iter().zip(types()))).collect();
            let places = finder.read_ahead(self.read, &values).await?;
            let below = self.read_children(search.reference, search.is_delete, places, search.depth).await?;
            searches.extend(below);
        }
        Ok(())
    }

    /// Reads the rows of children if their key changes them, and returns the searches for their own children.
    async fn read_children(
        &mut self,
        (_, child, key): Reference<'_>,
        is_delete: bool,
        places: Vec<RowPlace>,
        depth: usize,
    ) -> Result<Vec<Search<'a>>, DmlError> {
        let changed = match (if is_delete { key.on_delete } else { key.on_update }, is_delete) {
            _ if places.is_empty() => return Ok(Vec::new()),
            (ForeignKeyInfo::CASCADE, true) => None,
            (ForeignKeyInfo::CASCADE | ForeignKeyInfo::SET_NULL, _) => offsets(child, &key.columns),
            _ => return Ok(Vec::new()),
        };
        let mut searches = self.searches(child, changed.as_deref(), depth + 1);
        let (snapshot, (layout, _)) = (self.open.writer_snapshot(), self.tables.get(child)?);
        let keys: Vec<_> = places.iter().map(|place| layout.key_at(place)).collect();
        self.read.read_keys(&snapshot, &keys).await?;
        if searches.is_empty() || self.read.is_full(&snapshot) {
            return Ok(Vec::new());
        }
        for (place, key) in places.into_iter().zip(&keys) {
            if let Some(Some(stored)) = self.read.value(&snapshot, key) {
                let row = OldRow::decode(layout, place, stored)?.row;
                searches.iter_mut().for_each(|search| search.add_parent(&row));
            }
        }
        Ok(searches)
    }

    /// The searches that follow a change of a table's rows, still without values.
    fn searches(&self, table: &TableInfo, changed: Option<&[usize]>, depth: usize) -> Vec<Search<'a>> {
        let schema = self.schema;
        let Some((database, parent)) = schema.located_table(table.id).filter(|_| depth <= CASCADE_DEPTH_MAX)
        else {
            return Vec::new();
        };
        let search = |reference: Reference<'a>| {
            let (.., key) = reference;
            let sources = offsets(parent, &key.ref_columns).filter(|own| own.len() == key.columns.len())?;
            let is_concerned = changed.is_none_or(|changed| sources.iter().any(|at| changed.contains(at)));
            let is_delete = changed.is_none();
            is_concerned.then(|| Search { reference, parent, sources, is_delete, values: Vec::new(), depth })
        };
        schema.references_to(database, &parent.name).into_iter().filter_map(search).collect()
    }
}
