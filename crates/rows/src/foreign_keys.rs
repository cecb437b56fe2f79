//! What foreign keys demand after a row was written.
//!
//! As in InnoDB they are enforced row by row: the row's children are changed, depth first, and its parents are looked
//! for.
//!
//! A transaction that adds a child takes a shared lock on the parent: on its unique index entry if the key refers to
//! one, and otherwise on its row. A transaction that deletes the parent waits for that lock. The store then reports the
//! holder's commit as a conflict, so the statement runs again and sees the child. In the other order the first
//! transaction meets the deletion. If a store loses either lock, at most one of the two commits.

mod lookahead;

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, HashSet};
use std::ops::Range;
use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_catalog::{CiName, ColumnInfo, ForeignKeyInfo, InfoSchema, TableInfo};
use tidewater_codec::large_value::may_be_omitted;
use tidewater_codec::{Key, RowPlace, TableId};
use tidewater_expr::EvalContext;
use tidewater_statement::convert_context;
use tidewater_statement::error::from_plan;
use tidewater_table::{TableLayout, mutation};
use tidewater_txn::internal::ReadAhead;
use tidewater_types::{ConvertContext, Datum, ErrorCode, FieldType, SqlError, TypeCode, TypeFlags};

use self::lookahead::Lookahead;
use crate::changes::OldRow;
use crate::error::DmlError;
use crate::finder::{Finder, Position};
use crate::key_set::{KEY_BYTES, KeySet, Purpose, collection_bytes_max};
use crate::layout::layout_of;
use crate::row::{Assigned, RowMaker};
use crate::row_locks::{LockKind, RangeLocking};
use crate::session::Scope;
use crate::transaction::WriteTransaction;
use crate::writer::Change;

/// Most levels of a cascade, as in MySQL.
const CASCADE_DEPTH_MAX: usize = 15;
/// Parents that one request reads. It returns their rows.
const PARENTS_PER_READ: usize = 256;
/// The children of one row that are read together.
const CHILDREN_PER_READ: usize = 256;
const LOCK_ATTEMPTS_MAX: usize = 32;

/// Enforces the keys for one statement.
pub(crate) struct ForeignKeys {
    tables: Tables,
    /// Values that have a parent, by table and foreign key; forgotten when a parent changes, or if they are many.
    with_parent: HashSet<(TableId, i64, Vec<u8>)>,
    /// Keys of parents that exist in the statement's snapshot; see [`Self::find_parents`].
    stored_parents: HashSet<Key>,
    /// What the searches for children are expected to read.
    ahead: ReadAhead,
    pub(crate) parents_to_lock: KeySet,
    /// Where a search has found no parent or no child.
    pub(crate) gaps_to_lock: Vec<Range<Key>>,
    /// The key whose absence or presence caused the last violation.
    pub(crate) cause: Option<Key>,
    /// The columns of the foreign key for which the statement's own row had no parent.
    orphan: Option<Vec<CiName>>,
    /// Whether a cascade has changed a row.
    pub(crate) has_cascaded: bool,
}

/// The tables that keys have led to.
struct Tables {
    eval: EvalContext,
    convert: ConvertContext,
    known: BTreeMap<TableId, (TableLayout, RowMaker)>,
}

/// A foreign key, with the table that it belongs to and the name of that one's database.
type Reference<'s> = (&'s CiName, &'s Arc<TableInfo>, &'s ForeignKeyInfo);

/// A row that was written.
struct Written<'s> {
    table: &'s TableInfo,
    before: Option<Vec<Datum>>,
    after: Option<Vec<Datum>>,
    /// For each level of the cascade down to this one the table that it updates; `None` where it deletes.
    path: Vec<Option<TableId>>,
}

/// What is left to do for a written row.
enum Step {
    RequireParent,
    FindChildren,
    ChangeChildren(Children),
}

/// The children of a row that are still to be changed. They are read a page at a time.
struct Children {
    /// What they have in the columns of the key.
    values: Vec<Datum>,
    /// The last of these rows is next, if it still has the values.
    page: Vec<RowPlace>,
    /// Where further children may follow.
    rest: Option<Position>,
}

impl Children {
    /// Reads the first page, or the one that follows `position`.
    async fn read(
        finder: &Finder<'_>,
        values: Vec<Datum>,
        limit: usize,
        mut position: Position,
    ) -> Result<Self, DmlError> {
        let mut page = Box::pin(finder.next_places(&values, limit, &mut position)).await?;
        page.reverse();
        Ok(Self { values, rest: (page.len() == limit).then_some(position), page })
    }
}

/// The number of children that one level of a cascade may keep in memory.
fn children_max(open: &WriteTransaction) -> usize {
    (collection_bytes_max(&open.txn) / (CASCADE_DEPTH_MAX * KEY_BYTES)).max(2)
}

/// The next step is the last.
type Steps<'s> = Vec<(Step, Reference<'s>, Arc<Written<'s>>)>;

impl ForeignKeys {
    pub(crate) fn new(eval: &EvalContext, convert: ConvertContext) -> Self {
        // A cascade never changes a value to make it fit.
        let (eval, convert) = (
            EvalContext { ignore_errors: false, ..eval.clone() },
            ConvertContext { strict: true, ..convert },
        );
        Self {
            tables: Tables { eval, convert, known: BTreeMap::new() },
            with_parent: HashSet::new(),
            stored_parents: HashSet::new(),
            ahead: ReadAhead::default(),
            parents_to_lock: KeySet::default(),
            gaps_to_lock: Vec::new(),
            cause: None,
            orphan: None,
            has_cascaded: false,
        }
    }

    /// After an error the caller takes back the row, and what followed from it.
    pub(crate) async fn enforce(
        &mut self,
        schema: &InfoSchema,
        open: &mut WriteTransaction,
        table: TableId,
        change: Change<'_>,
    ) -> Result<(), DmlError> {
        let mut steps = steps_after(schema, table, change, &[]);
        while let Some((step, reference, row)) = steps.pop() {
            self.tables.eval.check_killed()?;
            let next = match step {
                Step::RequireParent => {
                    let found = self.require_parent(schema, open, reference, &row).await;
                    if matches!(found, Err(DmlError::Constraint(_))) && row.path.len() == 1 {
                        self.orphan = Some(reference.2.columns.clone());
                    }
                    found.map(|()| Vec::new())
                }
                Step::FindChildren => self.find_children(open, reference, row).await,
                Step::ChangeChildren(mut children) => match children.page.pop() {
                    Some(place) => {
                        if !children.page.is_empty() {
                            self.expect_children(schema, open, reference, &row, (&place, &children.page))
                                .await?;
                        }
                        let child = (place, &children.values[..]);
                        let next = self.change_child(schema, open, reference, &row, child).await;
                        steps.push((Step::ChangeChildren(children), reference, row));
                        next
                    }
                    None => self.find_more_children(open, reference, row, children).await,
                },
            };
            steps.extend(next.inspect_err(|_| self.with_parent.clear())?);
            if self.gaps_to_lock.len() > collection_bytes_max(&open.txn) / (2 * KEY_BYTES) {
                Box::pin(self.lock_gaps(open)).await?;
            }
        }
        Ok(())
    }

    /// Fails if the row that had no parent also has a duplicate that InnoDB finds first: it writes one index after
    /// the other, and checks a foreign key before the index on its columns. The row must have been taken back.
    pub(crate) async fn check_earlier_keys(
        &mut self,
        open: &WriteTransaction,
        layout: &TableLayout,
        change: Change<'_>,
    ) -> Result<(), DmlError> {
        let (Some(columns), Change::Insert((row, place), _) | Change::Update(_, (row, place))) =
            (self.orphan.take(), change)
        else {
            return Ok(());
        };
        let own = match change {
            Change::Update((old, place), _) => mutation::unique_keys(layout, old, &place.into())?,
            _ => Vec::new(),
        };
        for (key, index) in mutation::unique_keys(layout, row, &place.into())? {
            let names: Vec<&CiName> = match index.or(layout.info.primary_index()) {
                Some(index) => index.columns.iter().map(|part| &part.name).collect(),
                None => {
                    let is_key = |column: &&ColumnInfo| column.field_type.flags.contains(TypeFlags::PRI_KEY);
                    layout.info.columns.iter().filter(is_key).map(|column| &column.name).collect()
                }
            };
            if names.into_iter().take(columns.len()).eq(&columns) {
                break;
            }
            let exists = match open.own_write(&key)? {
                Some(write) => write.value.is_some(),
                None => open.writer_snapshot().get(&key).await?.is_some(),
            };
            if exists && own.iter().all(|(own, _)| *own != key) {
                return Err(layout.duplicate(index, row).into());
            }
        }
        Ok(())
    }

    /// Locks the gaps that searches have found, as InnoDB does at REPEATABLE READ. The row locks of parents do not
    /// exclude a child that is inserted without checks, nor an insert of a missing parent.
    pub(crate) async fn lock_gaps(&mut self, open: &mut WriteTransaction) -> Result<(), DmlError> {
        let gaps = std::mem::take(&mut self.gaps_to_lock);
        match RangeLocking::of(open, Scope::Transaction) {
            locking if locking.covers_scans() => locking.protect(open, gaps, LockKind::SHARED).await,
            _ => Ok(()),
        }
    }

    /// Locks the parents that have been found since the last call.
    pub(crate) async fn lock_parents(&mut self, open: &mut WriteTransaction) -> Result<(), DmlError> {
        std::mem::take(&mut self.parents_to_lock).lock(open, Purpose::Refer).await
    }

    /// Reads the children of rows that are about to change in these columns or, with `None`, to be deleted.
    pub(crate) async fn expect_changes(
        &mut self,
        schema: &InfoSchema,
        open: &WriteTransaction,
        (table, changed): (&TableInfo, Option<&[usize]>),
        rows: &[&[Datum]],
    ) -> Result<(), DmlError> {
        let lookahead = Lookahead { schema, open, tables: &mut self.tables, read: &mut self.ahead };
        lookahead.below_rows(table, changed, rows).await
    }

    /// Reads the next child together with those that follow it, unless it has been read.
    async fn expect_children(
        &mut self,
        schema: &InfoSchema,
        open: &WriteTransaction,
        reference: Reference<'_>,
        parent: &Written<'_>,
        (next, page): (&RowPlace, &[RowPlace]),
    ) -> Result<(), DmlError> {
        let (snapshot, key) = (open.writer_snapshot(), self.tables.get(reference.1)?.0.key_at(next));
        if !ReadAhead::is_enabled(&snapshot) || self.ahead.value(&snapshot, &key).is_some() {
            return Ok(());
        }
        let places =
            std::iter::once(next).chain(page.iter().rev()).take(CHILDREN_PER_READ).cloned().collect();
        let lookahead = Lookahead { schema, open, tables: &mut self.tables, read: &mut self.ahead };
        Box::pin(lookahead.children(reference, parent.after.is_none(), places)).await
    }

    /// Reads the parents of rows that are about to be written, so that their checks need no request each.
    pub(crate) async fn find_parents(
        &mut self,
        schema: &InfoSchema,
        open: &WriteTransaction,
        table: &TableInfo,
        rows: &[Vec<Datum>],
    ) -> Result<(), DmlError> {
        self.stored_parents.clear();
        for key in &table.foreign_keys {
            let Some(parent) = schema.table(key.ref_schema.lower(), key.ref_table.lower()) else { continue };
            let keys = self.referred_keys(open, (table, key), parent, rows)?;
            let large = parent.columns.iter().filter(|column| may_be_omitted(&column.field_type));
            let large: Vec<_> = large.map(|column| column.id).collect();
            let snapshot = open.writer_snapshot().omitting_large_values(&large);
            for keys in keys.chunks(PARENTS_PER_READ) {
                self.stored_parents.extend(snapshot.batch_get(keys).await?.into_keys());
            }
        }
        Ok(())
    }

    /// The keys that the checks of these rows will lock, as far as [`Self::find_parents`] has found them.
    pub(crate) fn found_parents(
        &mut self,
        schema: &InfoSchema,
        open: &WriteTransaction,
        table: &TableInfo,
        rows: &[&[Datum]],
    ) -> Result<Vec<Key>, DmlError> {
        let mut keys: Vec<Key> = Vec::new();
        for key in &table.foreign_keys {
            let Some(parent) = schema.table(key.ref_schema.lower(), key.ref_table.lower()) else { continue };
            keys.extend(self.referred_keys(open, (table, key), parent, rows)?);
        }
        keys.retain(|key| self.stored_parents.contains(key) && matches!(open.own_write(key), Ok(None)));
        Ok(keys)
    }

    /// The unique keys of a parent table that rows refer to by one foreign key, sorted.
    fn referred_keys(
        &mut self,
        open: &WriteTransaction,
        (table, key): (&TableInfo, &ForeignKeyInfo),
        parent: &Arc<TableInfo>,
        rows: &[impl AsRef<[Datum]>],
    ) -> Result<Vec<Key>, DmlError> {
        let both = offsets(table, &key.columns).zip(offsets(parent, &key.ref_columns));
        let Some((own, columns)) = both.filter(|(own, columns)| own.len() == columns.len()) else {
            return Ok(Vec::new());
        };
        let finder = Finder::new(open, &self.tables.get(parent)?.0, &columns);
        let mut keys = Vec::new();
        for row in rows {
            let row: &[Datum] = row.as_ref();
            if own.iter().all(|at| !row[*at].is_null())
                && let Some(values) =
                    finder.fit(own.iter().map(|at| (&row[*at], &table.columns[*at].field_type)))
            {
                keys.extend(finder.unique_key(&values)?);
            }
        }
        keys.sort_unstable();
        keys.dedup();
        Ok(keys)
    }

    async fn require_parent(
        &mut self,
        schema: &InfoSchema,
        open: &mut WriteTransaction,
        reference: Reference<'_>,
        row: &Written<'_>,
    ) -> Result<(), DmlError> {
        let (_, child, key) = reference;
        let Some(values) = row.changed_key(row.after.as_deref(), &key.columns) else { return Ok(()) };
        let missing = || violation(ErrorCode::NoReferencedRow2, reference);
        let parent = schema.table(key.ref_schema.lower(), key.ref_table.lower()).ok_or_else(missing)?;
        let Some(columns) = offsets(parent, &key.ref_columns) else { return Ok(()) };
        open.touch(parent);
        let locks_gaps = RangeLocking::of(open, Scope::Transaction).covers_scans();
        let (layout, _) = self.tables.get(parent)?;
        let finder = Finder::new(open, layout, &columns);
        let values = finder.fit(values.into_iter()).ok_or_else(missing)?;
        if self.with_parent.len() > collection_bytes_max(&open.txn) / KEY_BYTES {
            self.with_parent.clear();
        }
        if self.with_parent.insert((child.id, key.id, finder.encode(&values)?)) {
            let unique = finder.unique_key(&values)?;
            if let Some(key) = unique.as_ref().filter(|key| self.stored_parents.contains(*key))
                && open.own_write(key)?.is_none()
            {
                self.parents_to_lock.insert(&open.txn, key.clone())?;
                return Ok(());
            }
            let Some(place) = Box::pin(finder.places(&values, 1)).await?.pop() else {
                // The lock on the gap already waits for an insert of the parent, and for nothing else.
                self.cause = unique.filter(|_| !locks_gaps);
                self.gaps_to_lock.extend(finder.ranges(&values)?);
                return Err(missing());
            };
            self.parents_to_lock.insert(&open.txn, unique.unwrap_or_else(|| layout.key_at(&place)))?;
        }
        Ok(())
    }

    async fn find_children<'s>(
        &mut self,
        open: &mut WriteTransaction,
        reference: Reference<'s>,
        row: Arc<Written<'s>>,
    ) -> Result<Steps<'s>, DmlError> {
        let (_, child, key) = reference;
        let Some((values, columns)) =
            row.changed_key(row.before.as_deref(), &key.ref_columns).zip(offsets(child, &key.columns))
        else {
            return Ok(Vec::new());
        };
        self.with_parent.clear();
        open.touch_to_write(child)?;
        open.txn.require_unbroken_locks();
        let (layout, _) = self.tables.get(child)?;
        let finder = Finder::new(open, layout, &columns).with(&self.ahead);
        let Some(values) = finder.fit(values.into_iter()) else { return Ok(Vec::new()) };
        // As in InnoDB, an update that would come back to a table is refused: it might never end.
        let follows = matches!(row.action(key), ForeignKeyInfo::CASCADE | ForeignKeyInfo::SET_NULL)
            && !row.path.contains(&Some(child.id));
        let limit = if follows { children_max(open) } else { 1 };
        let mut children = Children::read(&finder, values, limit, Position::default()).await?;
        if children.page.is_empty() {
            self.gaps_to_lock.extend(finder.ranges(&children.values)?);
            return Ok(Vec::new());
        }
        if !follows {
            if let Some(found) = Box::pin(finder.row(children.page.swap_remove(0), &children.values)).await? {
                self.cause = Some(finder.key_of(&found.row, &found.place)?);
            }
            return Err(violation(ErrorCode::RowIsReferenced2, reference));
        }
        if row.path.len() >= CASCADE_DEPTH_MAX {
            return Err(SqlError::with(ErrorCode::FkDepthExceeded, &[&CASCADE_DEPTH_MAX]).into());
        }
        Ok(vec![(Step::ChangeChildren(children), reference, row)])
    }

    async fn find_more_children<'s>(
        &mut self,
        open: &WriteTransaction,
        reference: Reference<'s>,
        row: Arc<Written<'s>>,
        Children { values, rest, .. }: Children,
    ) -> Result<Steps<'s>, DmlError> {
        let (_, child, key) = reference;
        let Some((position, columns)) = rest.zip(offsets(child, &key.columns)) else { return Ok(Vec::new()) };
        let (layout, _) = self.tables.get(child)?;
        let finder = Finder::new(open, layout, &columns);
        let children = Children::read(&finder, values, children_max(open), position).await?;
        Ok(vec![(Step::ChangeChildren(children), reference, row)])
    }

    async fn change_child<'s>(
        &mut self,
        schema: &'s InfoSchema,
        open: &mut WriteTransaction,
        reference: Reference<'_>,
        parent: &Written<'_>,
        (place, values): (RowPlace, &[Datum]),
    ) -> Result<Steps<'s>, DmlError> {
        let (_, child, key) = reference;
        let Some((columns, sources)) =
            offsets(child, &key.columns).zip(offsets(parent.table, &key.ref_columns))
        else {
            return Ok(Vec::new());
        };
        let (layout, maker) = self.tables.get(child)?;
        let found =
            Box::pin(Finder::new(open, layout, &columns).with(&self.ahead).row(place, values)).await?;
        let Some(OldRow { place, row: old }) = found else { return Ok(Vec::new()) };
        let cascades = parent.action(key) == ForeignKeyInfo::CASCADE;
        let (mut new, new_place);
        let change = if cascades && parent.after.is_none() {
            Change::Delete((&old, &place))
        } else {
            let refusal = |_| violation(ErrorCode::RowIsReferenced2, reference);
            new = old.clone();
            for (to, from) in columns.into_iter().zip(sources) {
                let value = parent.after.as_ref().filter(|_| cascades).map_or(&Datum::Null, |row| &row[from]);
                // The child keeps its own spelling of a part of the key that has not changed.
                if cascades && parent.before.as_ref().is_some_and(|row| row[from] == *value) {
                    continue;
                }
                let (from, number) = (&parent.table.columns[from].field_type, FieldType::uint());
                // Keys match the members of an ENUM or SET by their numbers, whatever their names are.
                let has_members = matches!(from.code, TypeCode::Enum | TypeCode::Set);
                maker
                    .assign(&mut new, to, value, if has_members { &number } else { from })
                    .map_err(refusal)?;
            }
            maker.check_updated_nulls(&mut new, false).map_err(refusal)?;
            maker.finish_update(&old, &mut new, Assigned::new())?;
            new_place = layout.new_place(&new, &place)?;
            Change::Update((&old, &place), (&new, &new_place))
        };
        self.has_cascaded = true;
        change.write(open, layout).await?;
        open.charge_writes()?;
        Ok(steps_after(schema, child.id, change, &parent.path))
    }
}

/// Checks one foreign key of rows that the caller writes itself, and locks their parents in a pessimistic transaction.
/// Returns the position of the first row that has no parent, with its error.
pub fn lock_parents<'a>(
    open: &'a mut WriteTransaction,
    schema: &'a InfoSchema,
    eval: &'a EvalContext,
    (table, key): (TableId, &'a ForeignKeyInfo),
    rows: &'a [Vec<Datum>],
) -> BoxFuture<'a, Result<Option<(usize, SqlError)>, DmlError>> {
    Box::pin(async move {
        let Some((database, table)) = schema.located_table(table) else { return Ok(None) };
        let mut attempts = 0;
        loop {
            attempts += 1;
            open.txn.refresh_for_update_ts().await?;
            let mut keys = ForeignKeys::new(eval, convert_context(eval));
            for (position, row) in rows.iter().enumerate() {
                eval.check_killed()?;
                let row = Written { table, before: None, after: Some(row.clone()), path: Vec::new() };
                match keys.require_parent(schema, open, (database, table, key), &row).await {
                    Err(DmlError::Constraint(error)) => return Ok(Some((position, error))),
                    other => other?,
                }
            }
            match keys.lock_parents(open).await {
                Err(error) if error.may_retry(false) && attempts < LOCK_ATTEMPTS_MAX => {}
                locked => return locked.map(|()| None),
            }
        }
    })
}

/// Makes the statement lock the index entries that a changed child has removed. A RESTRICT check waits for such a lock
/// instead of the row's, so that, as in InnoDB, other changes of the child do not delay it.
pub(crate) fn lock_removed_references(
    open: &mut WriteTransaction,
    layout: &TableLayout,
    change: Change<'_>,
) -> Result<(), DmlError> {
    let (Change::Update((row, place), _) | Change::Delete((row, place))) = change else { return Ok(()) };
    for columns in layout.info.foreign_keys.iter().filter_map(|key| offsets(&layout.info, &key.columns)) {
        if matches!(change, Change::Update(_, (new, _)) if columns.iter().all(|at| row[*at] == new[*at])) {
            continue;
        }
        let key = Finder::new(open, layout, &columns).key_of(row, place)?;
        if open.own_write(&key)?.is_some_and(|write| write.value.is_none()) {
            open.txn.delete(key)?;
        }
    }
    Ok(())
}

fn steps_after<'s>(
    schema: &'s InfoSchema,
    table: TableId,
    change: Change<'_>,
    above: &[Option<TableId>],
) -> Steps<'s> {
    let Some((database, table)) = schema.located_table(table) else { return Vec::new() };
    let (before, after) = match change {
        Change::Insert((new, _), _) => (None, Some(new.to_vec())),
        Change::Update((old, _), (new, _)) => (Some(old.to_vec()), Some(new.to_vec())),
        Change::Delete((old, _)) => (Some(old.to_vec()), None),
    };
    let path = [above, &[after.as_ref().map(|_| table.id)]].concat();
    let row = Arc::new(Written { table, before, after, path });
    let children = schema
        .references_to(database, &table.name)
        .into_iter()
        .map(|reference| (Step::FindChildren, reference));
    let parents = table.foreign_keys.iter().map(|key| (Step::RequireParent, (database, table, key)));
    // Without `foreign_key_checks` anything may have been defined.
    let steps = children.chain(parents).filter(|(_, (.., key))| key.columns.len() == key.ref_columns.len());
    steps.rev().map(|(step, reference)| (step, reference, Arc::clone(&row))).collect()
}

impl Written<'_> {
    /// What `row`, which is one of its two, has in these columns; `None` if one is NULL, or the other row has the same.
    fn changed_key<'r>(
        &'r self,
        row: Option<&'r [Datum]>,
        names: &[CiName],
    ) -> Option<Vec<(&'r Datum, &'r FieldType)>> {
        let (row, columns) = (row?, offsets(self.table, names)?);
        let both = self.before.as_ref().zip(self.after.as_ref());
        let stays = both.is_some_and(|(old, new)| columns.iter().all(|at| old[*at] == new[*at]));
        let value = |at: usize| {
            (!stays && !row[at].is_null()).then(|| (&row[at], &self.table.columns[at].field_type))
        };
        columns.into_iter().map(value).collect()
    }

    fn action(&self, key: &ForeignKeyInfo) -> u8 {
        if self.after.is_some() { key.on_update } else { key.on_delete }
    }
}

impl Tables {
    fn get(&mut self, table: &Arc<TableInfo>) -> Result<&mut (TableLayout, RowMaker), DmlError> {
        Ok(match self.known.entry(table.id) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(slot) => {
                let table = tidewater_planner::write_table(table).map_err(|error| from_plan(&error))?;
                let layout = layout_of(&table, &self.eval.time_zone);
                let maker = RowMaker::new(&table, &layout, &self.eval, &self.convert);
                slot.insert((layout, maker))
            }
        })
    }
}

/// `None` for a key whose columns were dropped or renamed under it: it demands nothing.
fn offsets(table: &TableInfo, names: &[CiName]) -> Option<Vec<usize>> {
    names.iter().map(|name| Some(table.public_column(name.lower())?.offset)).collect()
}

fn violation(code: ErrorCode, (database, table, key): Reference<'_>) -> DmlError {
    DmlError::Constraint(SqlError::with(code, &[&key.describe(database, &table.name)]))
}
