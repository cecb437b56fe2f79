//! The tables that a planned statement has to lock.

use std::borrow::Cow;
use std::sync::Arc;

use tidewater_catalog::{ForeignKeyInfo, InfoSchema, Job, JobKind, TableInfo};
use tidewater_ddl::LockMode;
use tidewater_planner::{PhysicalPlan, Plan, TableAccess};
use tidewater_statement::Planned;

use crate::table_locks::{Claim, Mode, TableName, Tables};

/// A table with the metadata lock that a statement needs on it.
pub type TableUse<'s> = (&'s Arc<TableInfo>, LockMode);

/// The tables and views of a plan, each once. `foreign_keys` is the schema in which foreign keys are enforced, if they
/// are; the tables that they can lead to are included.
pub fn tables_of<'s>(planned: &'s Planned, foreign_keys: Option<&'s InfoSchema>) -> Vec<TableUse<'s>> {
    struct Found(Vec<(Arc<TableInfo>, LockMode)>);
    if !foreign_keys.is_some_and(|schema| std::ptr::eq(schema, &*planned.schema)) {
        return find_tables(planned, foreign_keys);
    }
    let owned = |(table, mode): TableUse<'_>| (Arc::clone(table), mode);
    let found =
        planned.derived(|| Found(find_tables(planned, foreign_keys).into_iter().map(owned).collect()));
    found.0.iter().map(|(table, mode)| (table, *mode)).collect()
}

fn find_tables<'s>(planned: &'s Planned, foreign_keys: Option<&'s InfoSchema>) -> Vec<TableUse<'s>> {
    let (plan, mut tables) = (&planned.plan, Vec::new());
    let mut unnamed = LockMode::Read;
    for named in &plan.tables {
        let Some(table) = planned.schema.table(&named.database, &named.table) else { continue };
        let mode = if named.access == TableAccess::Select { LockMode::Read } else { LockMode::Write };
        if table.is_view() {
            // Any table below the view may be the one that is written.
            unnamed = unnamed.max(mode);
        }
        add(&mut tables, table, mode);
    }
    for id in &plan.traits.stored_tables {
        if !tables.iter().any(|(known, mode)| known.id == *id && *mode >= unnamed)
            && let Some(table) = planned.schema.table_by_id(*id)
        {
            add(&mut tables, table, unnamed);
        }
    }
    let changes_rows = match &*plan.root {
        PhysicalPlan::Insert(insert) => {
            add(&mut tables, &insert.table.source.info, LockMode::Write);
            insert.replace || !insert.on_duplicate.is_empty()
        }
        PhysicalPlan::Update(_) | PhysicalPlan::Delete(_) => true,
        _ => return tables,
    };
    match foreign_keys {
        Some(schema) => with_related(schema, tables, changes_rows),
        None => tables,
    }
}

/// Gives the tables that the triggers of a table in a database name.
pub type TriggerTables<'a> = dyn Fn(&str, &TableInfo) -> Vec<(TableName, Mode)> + 'a;

/// Returns the tables that the triggers and foreign keys of those that are `locked` for writing lead to.
pub(crate) fn implied_tables(
    schema: &InfoSchema,
    locked: &Tables,
    of_triggers: &TriggerTables<'_>,
) -> Tables {
    let (mut tables, mut pending) = (Vec::new(), Vec::from_iter(locked.clone()));
    while let Some(((database, name), mode)) = pending.pop() {
        let Some(table) = schema.table(&database, &name) else { continue };
        let wanted = if mode == Mode::Write { LockMode::Write } else { LockMode::Read };
        if add(&mut tables, table, wanted) && mode == Mode::Write {
            pending.extend(of_triggers(&database, table));
        }
    }
    let mut implied = Tables::new();
    for (table, mode) in with_related(schema, tables, true) {
        if let Some((database, _)) = schema.located_table(table.id).filter(|_| !table.id.is_temporary()) {
            let mode = if mode == LockMode::Write { Mode::Write } else { Mode::Read };
            implied.insert((database.as_str().into(), table.name.as_str().into()), mode);
        }
    }
    implied
}

/// Adds the parents of the written tables, and their children if existing rows may change.
fn with_related<'s>(
    schema: &'s InfoSchema,
    mut tables: Vec<TableUse<'s>>,
    changes_rows: bool,
) -> Vec<TableUse<'s>> {
    let mut pending: Vec<_> = written(&tables).collect();
    while let Some(table) = pending.pop() {
        let parent = |key: &ForeignKeyInfo| schema.table(key.ref_schema.lower(), key.ref_table.lower());
        for parent in table.foreign_keys.iter().filter_map(parent) {
            add(&mut tables, parent, LockMode::Read);
        }
        let Some((database, _)) = schema.located_table(table.id).filter(|_| changes_rows) else { continue };
        for (_, child, key) in schema.references_to(database, &table.name) {
            let cascades = |action| matches!(action, ForeignKeyInfo::CASCADE | ForeignKeyInfo::SET_NULL);
            if !cascades(key.on_update) && !cascades(key.on_delete) {
                add(&mut tables, child, LockMode::Read);
            } else if add(&mut tables, child, LockMode::Write) {
                pending.push(child);
            }
        }
    }
    tables
}

fn written<'s>(tables: &[TableUse<'s>]) -> impl Iterator<Item = &'s Arc<TableInfo>> {
    tables.iter().filter(|(_, mode)| *mode == LockMode::Write).map(|(table, _)| *table)
}

/// Returns whether the table was added or its mode raised.
fn add<'s>(tables: &mut Vec<TableUse<'s>>, table: &'s Arc<TableInfo>, mode: LockMode) -> bool {
    if table.is_virtual() || table.id.is_of_session() {
        return false;
    }
    match tables.iter_mut().find(|(known, _)| known.id == table.id) {
        Some((_, known)) if *known >= mode => return false,
        Some((_, known)) => *known = mode,
        None => tables.push((table, mode)),
    }
    true
}

/// The tables of a plan on which other sessions' LOCK TABLES matter. Leaves out the session's temporary tables and
/// those that its transaction has claimed.
pub fn unclaimed_tables<'p>(
    planned: &'p Planned,
    claims: &[Claim],
    is_temporary: &dyn Fn(&TableName) -> bool,
) -> Cow<'p, Tables> {
    struct Named(Tables);
    static NONE: Tables = Tables::new();
    let Named(all) = planned.derived(|| Named(stored_tables(&planned.plan, &|_| false)));
    let is_claimed = |name: &TableName| claims.iter().any(|claim| claim.tables.contains(name));
    match all.keys().filter(|name| is_claimed(name)).count() {
        claimed if claimed == all.len() => Cow::Borrowed(&NONE),
        0 if !all.keys().any(is_temporary) => Cow::Borrowed(all),
        _ => {
            let mut tables = stored_tables(&planned.plan, is_temporary);
            tables.retain(|name, _| !is_claimed(name));
            Cow::Owned(tables)
        }
    }
}

fn stored_tables(plan: &Plan, is_temporary: &dyn Fn(&TableName) -> bool) -> Tables {
    let mode = |access| if access == TableAccess::Select { Mode::Read } else { Mode::Write };
    let named = plan
        .tables
        .iter()
        .map(|table| ((Arc::clone(&table.database), Arc::clone(&table.table)), mode(table.access)));
    // The statement may name a view.
    let inserted =
        if let PhysicalPlan::Insert(insert) = &*plan.root { Some(&insert.table.source) } else { None };
    let inserted =
        inserted.map(|table| ((Arc::clone(&table.database), Arc::clone(&table.alias)), Mode::Write));
    // A view reads the stored table even if a temporary one has its name.
    let in_views = plan.tables.iter().filter(|table| table.through.is_some());
    let in_views =
        in_views.map(|table| ((Arc::clone(&table.database), Arc::clone(&table.table)), Mode::Read));
    let stored = named.chain(inserted).filter(|(name, _)| !is_temporary(name));
    strongest(stored.chain(in_views))
}

/// Each table once, with the strongest of its modes.
pub(crate) fn strongest(uses: impl Iterator<Item = (TableName, Mode)>) -> Tables {
    let mut tables = Tables::new();
    for (name, mode) in uses {
        tables.entry(name).and_modify(|known| *known = mode.max(*known)).or_insert(mode);
    }
    tables
}

/// Returns the tables on which a schema change conflicts with the LOCK TABLES of other sessions.
pub fn changed_tables(schema: &InfoSchema, job: &Job) -> Tables {
    let mut tables = Tables::new();
    if !job.table_name.is_empty() {
        tables.insert((job.schema_name.as_str().into(), job.table_name.as_str().into()), Mode::Write);
    }
    let others = match &job.kind {
        JobKind::ExchangePartition { table_id, .. } => vec![*table_id],
        JobKind::RenameTables { renames } => renames.iter().map(|rename| rename.table_id).collect(),
        _ => Vec::new(),
    };
    for (database, table) in others.into_iter().filter_map(|id| schema.located_table(id)) {
        tables.insert((database.as_str().into(), table.name.as_str().into()), Mode::Write);
    }
    tables
}

/// Returns the names that a schema change gives to tables that are `locked` for writing, and that are not locked yet.
pub(crate) fn new_names(schema: &InfoSchema, job: &Job, locked: &Tables) -> Tables {
    let kinds: Vec<&JobKind> = match &job.kind {
        JobKind::MultiSchemaChange { changes } => changes.iter().map(|change| &change.kind).collect(),
        kind => vec![kind],
    };
    let mut names = Tables::new();
    for kind in kinds {
        let JobKind::RenameTables { renames } = kind else { continue };
        for rename in renames {
            let Some((database, table)) = schema.located_table(rename.table_id) else { continue };
            let Some(home) = schema.database_by_id(rename.new_schema_id) else { continue };
            let old: TableName = (database.as_str().into(), table.name.as_str().into());
            let new: TableName = (home.name.as_str().into(), rename.new_name.as_str().into());
            // Otherwise the job will fail, and the name belongs to a table that others may be using.
            let is_free = schema
                .table(&new.0, &new.1)
                .is_none_or(|other| renames.iter().any(|moved| moved.table_id == other.id));
            if is_free && locked.get(&old) == Some(&Mode::Write) && locked.get(&new) != Some(&Mode::Write) {
                names.insert(new, Mode::Write);
            }
        }
    }
    names
}
