//! INSERT, REPLACE, UPDATE, DELETE.
//!
//! The rows to change are an ordinary query over the tables; what is bound here besides is which of its columns make
//! the written tables' rows, and the expressions of new values. Expressions over *a row of the table* (generated
//! columns, ON DUPLICATE KEY UPDATE) get their positions right here: a column's index is its offset in the table.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use tidewater_catalog::{ColumnInfo, DefaultValue, Storage, TableInfo};
use tidewater_expr::{ColumnRef, Expr, hex_as_number, keep_hidden_digits};
use tidewater_parser::{ParserOptions, ast, parse_one};
use tidewater_plan::{Assignment, SortItem, TableSource, WriteTable};
use tidewater_types::{ConvertContext, Datum, ErrorCode, EvalType, FieldType, TypeCode};

use super::assignments::{Assigned, AssignmentOrder};
use super::common_table::Mentions;
use super::from::From;
use super::insertable_view::Insertable;
use super::on_duplicate::{DuplicateReads, further_columns, with_items};
use super::scope::column_text;
use super::{Binder, Bound, Env, Scope, ScopeColumn};
use crate::expr_tools::collect_columns;
use crate::logical::Logical;
use crate::{PlanError, TableAccess};

/// A bound statement that writes.
pub(crate) struct BoundDml {
    pub(crate) kind: DmlKind,
    pub(crate) ignore: bool,
}

/// What it does.
#[expect(clippy::large_enum_variant, reason = "there is one per statement")]
pub(crate) enum DmlKind {
    Insert {
        table: WriteTable,
        columns: Vec<usize>,
        source: BoundSource,
        replace: bool,
        on_duplicate: Vec<Assignment>,
        reads: Option<DuplicateReads>,
    },
    Update {
        plan: Logical,
        targets: Vec<WriteTarget>,
    },
    Delete {
        plan: Logical,
        targets: Vec<WriteTarget>,
    },
}

/// Where inserted rows come from.
pub(crate) enum BoundSource {
    Values(Vec<Vec<Option<Expr>>>),
    Query(Bound),
}

/// A written table and the columns of the query that are its row.
pub(crate) struct WriteTarget {
    pub(crate) table: WriteTable,
    /// By offset.
    pub(crate) columns: Vec<Option<u64>>,
    pub(crate) handle: Vec<u64>,
    /// Column offsets and values; over the query's columns.
    pub(crate) assignments: Vec<Assignment>,
    pub(crate) may_be_absent: bool,
}

/// A stored table of the FROM clause of a statement that writes.
#[derive(Clone)]
pub(super) struct SourceNote {
    pub(super) table: TableSource,
    pub(super) columns: Vec<Option<u64>>,
    pub(super) handle: Vec<u64>,
    /// The view by which the statement names it.
    pub(super) view: Option<ViewNote>,
    /// What WITH CHECK OPTION demands of a row of the table.
    pub(super) view_checks: Vec<(Arc<str>, Expr)>,
}

#[derive(Clone)]
pub(super) struct ViewNote {
    pub(super) database: Arc<str>,
    pub(super) name: tidewater_catalog::CiName,
    pub(super) alias: Arc<str>,
}

impl Binder<'_> {
    /// INSERT and REPLACE.
    pub(crate) fn bind_insert(&mut self, insert: &ast::Insert) -> Result<BoundDml, PlanError> {
        let Insertable { source, named, columns: view_columns, conditions } =
            self.insertable(&insert.table, &insert.partitions, false)?;
        let (database, name) = (Arc::clone(&named.database), Arc::clone(&named.alias));
        self.note_table(&database, &name, TableAccess::Insert);
        if insert.replace {
            self.note_table(&database, &name, TableAccess::Delete);
        }
        if !insert.on_duplicate.is_empty() {
            self.note_table(&database, &name, TableAccess::Update);
        }
        let by_view;
        let insert = match view_columns {
            Some(columns) if insert.columns.is_none() => {
                by_view = ast::Insert { columns: Some(columns), ..insert.clone() };
                &by_view
            }
            _ => insert,
        };
        let info = Arc::clone(&named.info);
        let columns = self.insert_columns(insert, &info)?;
        let (source_rows, mut columns) = match &insert.source {
            ast::InsertSource::Values(rows) => (self.insert_rows(&named, &columns, rows, insert)?, columns),
            ast::InsertSource::Query(query) => {
                let further = further_columns(&named, insert, query);
                let mut bound = match with_items(query, &further) {
                    Some(query) => self.bind_query(&query)?,
                    None => self.bind_query(query)?,
                };
                if bound.columns.len() != columns.len() + further.len() {
                    return Err(PlanError::ValueCount { row: 1 });
                }
                keep_selected_digits(&mut bound, columns.iter().map(|offset| &info.columns[*offset]));
                (BoundSource::Query(bound), columns)
            }
        };
        if matches!(&source_rows, BoundSource::Values(rows) if rows.iter().all(Vec::is_empty)) {
            columns.clear();
        }
        let selected = match &source_rows {
            BoundSource::Query(bound) => bound.columns.as_slice(),
            BoundSource::Values(_) => &[],
        };
        let (on_duplicate, reads) = self.on_duplicate(&named, insert, selected)?;
        let updated = on_duplicate.iter().map(|assignment| (assignment.column, TableAccess::Update));
        for (offset, access) in columns.iter().map(|offset| (*offset, TableAccess::Insert)).chain(updated) {
            self.note_column(&database, Arc::clone(&name), info.columns[offset].name.as_str().into(), access);
        }
        let table = WriteTable { view_checks: conditions, ..self.write_table(source)? };
        Ok(BoundDml {
            kind: DmlKind::Insert {
                table,
                columns,
                source: source_rows,
                replace: insert.replace,
                on_duplicate,
                reads,
            },
            ignore: insert.ignore,
        })
    }

    /// UPDATE.
    pub(crate) fn bind_update(&mut self, update: &ast::Update) -> Result<BoundDml, PlanError> {
        let in_sight = self.common_table_count();
        if let Some(with) = &update.with {
            let mut mentions = Mentions::of_with(with);
            update.tables.iter().for_each(|table| mentions.add_table(table));
            let values = update.assignments.iter().map(|assignment| &assignment.value);
            values.chain(&update.selection).for_each(|expr| mentions.add_expr(expr));
            self.push_common_tables(with, &mentions);
        }
        let (mut env, notes) = self.bind_written_from(&update.tables, &update.hints)?;
        if let Some(condition) = &update.selection {
            self.bind_filter(&mut env, condition)?;
        }
        env.clause = "field list";
        let mut targets: Vec<WriteTarget> = Vec::new();
        let order = AssignmentOrder::new(&env, if notes.len() == 1 { &update.assignments } else { &[] });
        for (position, assignment) in update.assignments.iter().enumerate() {
            let found = order.scope.resolve(&assignment.column, env.clause)?.cloned().ok_or_else(|| {
                PlanError::UnknownColumn { column: column_text(&assignment.column), clause: "field list" }
            })?;
            let id = found.column.unique_id;
            let note = notes.iter().find(|note| note.columns.contains(&Some(id))).ok_or_else(|| {
                PlanError::NotUpdatable {
                    table: found.table.to_string(),
                    statement: "UPDATE",
                    statement_able: "updatable",
                }
            })?;
            let offset = note.columns.iter().position(|column| *column == Some(id)).expect("just found");
            let info = Arc::clone(&note.table.info);
            let column = &info.columns[offset];
            self.note_column(
                &note.table.database,
                info.name.as_str().into(),
                column.name.as_str().into(),
                TableAccess::Update,
            );
            if column.is_generated() && !is_own_default(&assignment.value, column) {
                return Err(generated(&info, column));
            }
            let value = match &assignment.value {
                _ if column.is_generated() => continue,
                ast::Expr::Default(None) => None,
                value => Some(stored(self.bind_expr(&mut env, &as_sent(value, column))?, column)),
            };
            let value = order.publish(self, &mut env, Assigned { position, table: &info, column, id, value });
            let position = match targets.iter().position(|target| target.columns == note.columns) {
                Some(position) => position,
                None => {
                    let note = note.clone();
                    targets.push(self.write_target(&note, &env.plan)?);
                    targets.len() - 1
                }
            };
            targets[position].assignments.push(Assignment { column: offset, value });
        }
        env.scope = order.scope;
        refuse_moves_under_two_names(&targets)?;
        for target in &targets {
            let source = target.table.source.clone();
            self.note_table(&source.database, source.info.name.as_str(), TableAccess::Update);
        }
        let plan = self.order_and_limit(env, &update.order_by, update.limit.as_ref())?;
        let plan = self.finish_common_tables(in_sight, Ok(Bound { plan, columns: Vec::new() }))?.plan;
        Ok(BoundDml { kind: DmlKind::Update { plan, targets }, ignore: update.ignore })
    }

    /// DELETE.
    pub(crate) fn bind_delete(&mut self, delete: &ast::Delete) -> Result<BoundDml, PlanError> {
        let in_sight = self.common_table_count();
        if let Some(with) = &delete.with {
            let mut mentions = Mentions::of_with(with);
            delete.from.iter().for_each(|table| mentions.add_table(table));
            delete.selection.iter().for_each(|expr| mentions.add_expr(expr));
            self.push_common_tables(with, &mentions);
        }
        let (mut env, notes) = self.bind_written_from(&delete.from, &delete.hints)?;
        let mut wanted: Vec<SourceNote> = Vec::new();
        if delete.targets.is_empty() {
            wanted.extend(only_table(notes.iter())?);
        }
        for name in &delete.targets {
            let is_named = |note: &&SourceNote| {
                let (database, alias) = note
                    .view
                    .as_ref()
                    .map_or((&note.table.database, &note.table.alias), |view| (&view.database, &view.alias));
                name.schema.as_ref().is_none_or(|schema| schema.eq_ignore_case(database))
                    && name.name.eq_ignore_case(alias)
            };
            let table = name.name.0.clone();
            wanted.push(match only_table(notes.iter().filter(is_named))? {
                Some(note) => note,
                None if env.scope.of_table(name).is_empty() => {
                    return Err(PlanError::UnknownTableIn { table, place: "MULTI DELETE" });
                }
                None => {
                    return Err(PlanError::NotUpdatable {
                        table,
                        statement: "DELETE",
                        statement_able: "updatable",
                    });
                }
            });
        }
        if wanted.is_empty() {
            let table = env.scope.columns.first().map_or(String::new(), |column| column.table.to_string());
            return Err(PlanError::NotUpdatable { table, statement: "DELETE", statement_able: "updatable" });
        }
        if let Some(condition) = &delete.selection {
            self.bind_filter(&mut env, condition)?;
        }
        let mut targets = Vec::new();
        for note in &wanted {
            let mut target = self.write_target(note, &env.plan)?;
            // Only the columns of keys are needed to remove a row's entries, and what virtual ones are computed from.
            let info = &note.table.info;
            let in_index = |offset: usize| {
                info.indices.iter().any(|index| index.columns.iter().any(|part| part.offset == offset))
            };
            let computes =
                info.columns.iter().any(|column| column.is_virtual_generated() && in_index(column.offset));
            let is_parent = !self
                .cx
                .info_schema
                .references_to(&tidewater_catalog::CiName::new(&*note.table.database), &info.name)
                .is_empty();
            for (offset, column) in target.columns.iter_mut().enumerate() {
                // While rows are being moved to other partitions, the whole row tells where its copy is.
                if !computes
                    && !is_parent
                    && info.triggers.is_empty()
                    && !in_index(offset)
                    && info.partition_change.is_none()
                {
                    *column = None;
                }
            }
            self.note_table(&note.table.database, info.name.as_str(), TableAccess::Delete);
            targets.push(target);
        }
        let plan = self.order_and_limit(env, &delete.order_by, delete.limit.as_ref())?;
        let plan = self.finish_common_tables(in_sight, Ok(Bound { plan, columns: Vec::new() }))?.plan;
        Ok(BoundDml { kind: DmlKind::Delete { plan, targets }, ignore: delete.ignore })
    }

    fn bind_written_from(
        &mut self,
        tables: &[ast::TableRef],
        hints: &[ast::Hint],
    ) -> Result<(Env<'static>, Vec<SourceNote>), PlanError> {
        self.writing = true;
        let before = self.sources.len();
        let from = self.bind_hinted_from(tables, hints).map(|mut from| {
            self.follow_join_hints(hints, &from.scope, &mut from.plan);
            from
        });
        self.writing = false;
        let From { plan, scope } = from?;
        let notes = self.sources.split_off(before);
        Ok((Env { scope: Rc::new(scope), plan, ..Env::empty("where clause") }, notes))
    }

    fn order_and_limit(
        &mut self,
        mut env: Env<'_>,
        order_by: &[ast::OrderItem],
        limit: Option<&ast::Expr>,
    ) -> Result<Logical, PlanError> {
        env.clause = "order clause";
        let mut by = Vec::new();
        for item in order_by {
            let expr = self.bind_expr(&mut env, &item.expr)?;
            by.push(SortItem { expr, desc: item.descending });
        }
        let mut plan = env.plan;
        if !by.is_empty() {
            plan = super::stored_function::sort_before_calls(plan, by);
        }
        if let Some(limit) = limit {
            let count = self.limit_number(limit)?;
            plan = Logical::Limit { child: Box::new(plan), offset: 0, count };
        }
        Ok(plan)
    }

    fn write_target(&mut self, note: &SourceNote, plan: &Logical) -> Result<WriteTarget, PlanError> {
        let may_be_absent = is_padded(plan, note.handle.first().copied().unwrap_or_default());
        Ok(WriteTarget {
            table: WriteTable {
                view_checks: note.view_checks.clone(),
                ..self.write_table(note.table.clone())?
            },
            columns: note.columns.clone(),
            handle: note.handle.clone(),
            assignments: Vec::new(),
            may_be_absent,
        })
    }

    /// The table an INSERT names, or the one below the view that it names.
    pub(super) fn insertable(
        &mut self,
        name: &ast::ObjectName,
        partitions: &[ast::Ident],
        is_checked: bool,
    ) -> Result<Insertable, PlanError> {
        let database = self.database_of(name)?;
        let info = self.cx.info_schema.database(&database);
        let database: Arc<str> =
            info.ok_or_else(|| PlanError::UnknownDatabase(database.clone()))?.name.as_str().into();
        let info = self.cx.info_schema.table(&database, &name.name).cloned();
        let info = info.ok_or_else(|| PlanError::NoSuchTable {
            database: database.to_string(),
            table: name.name.0.clone(),
        })?;
        if info.is_view() && partitions.is_empty() {
            return self.insertable_view(&database, &info, is_checked);
        }
        if info.is_virtual() || info.sequence.is_some() {
            return Err(PlanError::NotInsertable { table: info.name.to_string() });
        }
        let source = TableSource { database, alias: info.name.as_str().into(), info, partitions: None };
        Ok(Insertable::table(self.with_partitions(source, partitions)?))
    }

    /// The offsets of the columns an INSERT gives values for.
    pub(super) fn insert_columns(
        &mut self,
        insert: &ast::Insert,
        info: &TableInfo,
    ) -> Result<Vec<usize>, PlanError> {
        let Some(names) = &insert.columns else {
            let has_generated_values = matches!(insert.source, ast::InsertSource::Query(_));
            let all = info.visible_columns();
            return Ok(all
                .filter(|column| !(has_generated_values && column.is_generated()))
                .map(|column| column.offset)
                .collect());
        };
        let mut columns = Vec::new();
        for name in names {
            let column = info.public_column(&name.name).ok_or_else(|| PlanError::UnknownColumn {
                column: column_text(name),
                clause: "field list",
            })?;
            if columns.contains(&column.offset) {
                return Err(PlanError::ColumnTwice(name.name.0.clone()));
            }
            columns.push(column.offset);
        }
        Ok(columns)
    }

    fn insert_rows(
        &mut self,
        source: &TableSource,
        columns: &[usize],
        rows: &[Vec<ast::Expr>],
        insert: &ast::Insert,
    ) -> Result<BoundSource, PlanError> {
        let info = Arc::clone(&source.info);
        let mut env = Env::empty("field list");
        if !rows.iter().flatten().all(|value| matches!(value, ast::Expr::Literal(_))) {
            env.scope = Rc::new(self.row_scope(source, 0));
        }
        let mut bound = Vec::with_capacity(rows.len());
        for (number, row) in rows.iter().enumerate() {
            let all_defaults = row.is_empty() && insert.columns.as_ref().is_none_or(Vec::is_empty);
            if row.len() != columns.len() && !all_defaults {
                return Err(PlanError::ValueCount { row: number + 1 });
            }
            let mut values = Vec::with_capacity(row.len());
            for (value, offset) in row.iter().zip(columns) {
                let column = &info.columns[*offset];
                if column.is_generated() {
                    if !is_own_default(value, column) {
                        self.refuse_generated_value(&info, column)?;
                    }
                    values.push(None);
                    continue;
                }
                values.push(match &*as_sent(value, column) {
                    ast::Expr::Default(None) => None,
                    ast::Expr::Literal(literal) => Some(stored(self.bind_literal(literal)?, column)),
                    value => Some(stored(self.bind_expr(&mut env, value)?, column).fold(self.cx.eval)),
                });
            }
            bound.push(values);
        }
        if matches!(env.plan, Logical::Dual { .. }) {
            return Ok(BoundSource::Values(bound));
        }
        let mut read: BTreeSet<u64> = self.slots.keys().copied().collect();
        bound.iter().flatten().flatten().for_each(|value| collect_columns(value, &mut read));
        env.plan
            .for_each(&mut |node| node.exprs().into_iter().for_each(|expr| collect_columns(expr, &mut read)));
        let named = env.scope.columns.iter().filter(|own| read.contains(&own.column.unique_id));
        self.rows_with_subqueries(&info, columns, rows, &Scope { columns: named.cloned().collect() })
    }

    /// `DEFAULT(column)` where no row of the table is in sight.
    pub(super) fn named_default(
        &mut self,
        info: &TableInfo,
        name: &ast::ColumnName,
    ) -> Result<Expr, PlanError> {
        let column = info
            .public_column(&name.name)
            .ok_or_else(|| PlanError::UnknownColumn { column: column_text(name), clause: "field list" })?;
        self.default_value(column)
    }

    /// The columns of a row of the table; a column's index is `base` plus its offset.
    pub(super) fn row_scope(&mut self, source: &TableSource, base: usize) -> Scope {
        let info = Arc::clone(&source.info);
        let columns = info
            .columns
            .iter()
            .filter(|column| column.state.is_public())
            .map(|column| {
                let name = format!("{}.{}.{}", source.database, info.name, column.name).to_lowercase();
                let mut column_ref = self.new_column(name, column.field_type.clone());
                column_ref.index = base + column.offset;
                ScopeColumn {
                    column: column_ref,
                    name: column.name.as_str().into(),
                    table: Arc::clone(&source.alias),
                    db: Arc::clone(&source.database),
                    org_name: column.name.as_str().into(),
                    org_table: info.name.as_str().into(),
                    coalesced: false,
                    hidden: false,
                    ordinal: column.offset,
                }
            })
            .collect();
        Scope { columns }
    }

    /// A value for a generated column is an error, or in a lax SQL mode passed over with a warning, as MariaDB does:
    /// `mariadb-dump` writes such values and sets such a mode.
    fn refuse_generated_value(&self, info: &TableInfo, column: &ColumnInfo) -> Result<(), PlanError> {
        let error = generated(info, column);
        if self.cx.eval.sql_mode.is_strict() {
            return Err(error);
        }
        self.cx.eval.warn(ErrorCode::NonDefaultValueForGeneratedColumn.number(), error.to_string());
        Ok(())
    }

    pub(crate) fn write_table(&mut self, source: TableSource) -> Result<WriteTable, PlanError> {
        let info = Arc::clone(&source.info);
        let mut default_exprs = Vec::new();
        if info.columns.iter().any(|column| column.default_is_expr) {
            let scope = Rc::new(self.row_scope(&source, 0));
            for column in info.columns.iter().filter(|column| column.state.is_writable()) {
                if let (DefaultValue::Expression(text), None) = (column.default(), &column.default_sequence) {
                    let expr = self.bind_text(&scope, text)?;
                    default_exprs.push(Assignment { column: column.offset, value: Some(expr) });
                }
            }
        }
        let generated = self.generated_columns(&source)?;
        let mut checks = Vec::new();
        let enforced: Vec<_> = info.checks.iter().filter(|check| check.is_enforced()).collect();
        if !enforced.is_empty() {
            let scope = Rc::new(self.row_scope(&source, 0));
            for check in enforced {
                checks.push((check.name.as_str().into(), self.bind_text(&scope, &check.expr)?));
            }
        }
        let mut copy_values = Vec::new();
        if let Some(change) = &info.partition_change
            && let Storage::Partitions(to) = &change.to
        {
            copy_values = self.partition_values(&source, to)?;
        }
        Ok(WriteTable { source, generated, default_exprs, checks, view_checks: Vec::new(), copy_values })
    }

    /// The expressions of all generated columns, over a row of the table. Those under change are among them: their
    /// index entries are kept, or at least removed.
    pub(crate) fn generated_columns(&mut self, source: &TableSource) -> Result<Vec<Assignment>, PlanError> {
        let info = Arc::clone(&source.info);
        if !info.columns.iter().any(ColumnInfo::is_generated) {
            return Ok(Vec::new());
        }
        let scope = Rc::new(self.row_scope(source, 0));
        let generated = info.columns.iter().filter(|column| column.is_generated());
        generated
            .map(|column| {
                let value = Some(self.bind_text(&scope, &column.generated_expr)?);
                Ok(Assignment { column: column.offset, value })
            })
            .collect()
    }

    /// An expression that the catalog keeps as text.
    pub(super) fn bind_text(&mut self, scope: &Rc<Scope>, text: &str) -> Result<Expr, PlanError> {
        let damaged = || PlanError::Unsupported(format!("the stored expression {text}"));
        let parsed =
            parse_one(&format!("SELECT {text}"), &ParserOptions::default()).map_err(|_| damaged())?;
        let ast::Statement::Query(query) = &parsed.statement else {
            return Err(damaged());
        };
        let Some(ast::SelectItem::Expr { expr, .. }) =
            query.as_select().and_then(|select| select.items.first())
        else {
            return Err(damaged());
        };
        let mut env = Env { scope: Rc::clone(scope), ..Env::empty("field list") };
        // What the table's own expressions read, the statement needs no right for.
        let noted = std::mem::take(&mut self.columns);
        let bound = match expr {
            // The index takes the array apart.
            ast::Expr::Cast { expr, array: true, .. } => self
                .bind_expr(&mut env, expr)
                .map(|array| tidewater_expr::build_cast(array, FieldType::json())),
            expr => self.bind_expr(&mut env, expr),
        };
        self.columns = noted;
        let bound = bound?;
        // Neither a subquery nor a stored function has a plan to join here.
        if matches!(env.plan, Logical::Dual { .. }) { Ok(bound) } else { Err(damaged()) }
    }

    /// A column's default as an expression.
    pub(super) fn default_value(&mut self, column: &ColumnInfo) -> Result<Expr, PlanError> {
        let field_type = column.field_type.clone();
        let null = |field_type: FieldType| Expr::Literal { value: Datum::Null, field_type };
        match column.default() {
            DefaultValue::Missing => Err(PlanError::NoDefault(column.name.to_string())),
            DefaultValue::Null | DefaultValue::AutoIncrement => Ok(null(field_type)),
            DefaultValue::CurrentTimestamp => {
                self.cacheable = false;
                let digits = Expr::int(i64::from(field_type.fsp()));
                self.call("now", vec![digits])
            }
            DefaultValue::Literal(text) => {
                let context = ConvertContext {
                    sql_mode: self.cx.eval.sql_mode,
                    strict: false,
                    time_zone: self.cx.eval.time_zone.clone(),
                    now_micros: self.cx.eval.now_micros,
                    warnings: Default::default(),
                    column: column.name.as_str().into(),
                    row: 1,
                };
                let value = column.literal_datum(text.to_vec(), &context).unwrap_or(Datum::Null);
                Ok(Expr::Literal { value, field_type })
            }
            // There is no row here from which the expression could read other columns.
            DefaultValue::Expression(text) => {
                self.bind_text(&Rc::new(Scope { columns: Vec::new() }), text).map_err(|error| match error {
                    PlanError::UnknownColumn { .. } => {
                        PlanError::Sql(tidewater_types::SqlError::with(ErrorCode::DefaultAsValGenerated, &[]))
                    }
                    other => other,
                })
            }
        }
    }
}

/// A binary column takes the bytes of `_cp932 x'..'` as they are: as text, a second code of a character would become
/// its first.
pub(super) fn as_sent<'e>(value: &'e ast::Expr, column: &ColumnInfo) -> std::borrow::Cow<'e, ast::Expr> {
    match value {
        ast::Expr::Literal(ast::Literal::Hex(ast::BytesLiteral { charset: Some(name), value }))
            if column.field_type.is_binary_string()
                && tidewater_types::Charset::from_name(name).is_some_and(|charset| !charset.is_wide()) =>
        {
            let bytes = ast::BytesLiteral { charset: Some("binary".to_owned()), value: value.clone() };
            std::borrow::Cow::Owned(ast::Expr::Literal(ast::Literal::Hex(bytes)))
        }
        _ => std::borrow::Cow::Borrowed(value),
    }
}

/// A value on its way into a column. To one of numbers, a hexadecimal literal is a number and a quotient has all its
/// digits.
pub(super) fn stored(mut value: Expr, column: &ColumnInfo) -> Expr {
    if !takes_numbers(column) {
        return value;
    }
    keep_hidden_digits(&mut value);
    hex_as_number(value)
}

/// The same for the digits of what the query of an INSERT computes last.
fn keep_selected_digits<'c>(query: &mut Bound, targets: impl Iterator<Item = &'c ColumnInfo>) {
    let Logical::Projection { exprs, schema, .. } = &mut query.plan else { return };
    for (selected, _) in query.columns.iter_mut().zip(targets).filter(|(_, target)| takes_numbers(target)) {
        let position = schema.iter().position(|own| own.unique_id == selected.column.unique_id);
        if let Some(at) = position.filter(|at| matches!(exprs[*at], Expr::Function(_))) {
            keep_hidden_digits(&mut exprs[at]);
            schema[at].field_type = exprs[at].field_type();
            selected.column.field_type = exprs[at].field_type();
        }
    }
}

fn takes_numbers(ColumnInfo { field_type, .. }: &ColumnInfo) -> bool {
    !matches!(field_type.code, TypeCode::Enum | TypeCode::Set | TypeCode::Bit)
        && matches!(field_type.eval_type(), EvalType::Int | EvalType::Real | EvalType::Decimal)
}

pub(super) fn generated(info: &TableInfo, column: &ColumnInfo) -> PlanError {
    PlanError::GeneratedColumnValue { column: column.name.to_string(), table: info.name.to_string() }
}

/// `DEFAULT`, or `DEFAULT(column)` of this column: all that a generated column takes.
pub(super) fn is_own_default(value: &ast::Expr, column: &ColumnInfo) -> bool {
    matches!(value, ast::Expr::Default(name) if name.as_ref().is_none_or(|name| column.name.matches(&name.name)))
}

/// The table that a name of DELETE stands for; 1395 for a view of several.
fn only_table<'n>(mut notes: impl Iterator<Item = &'n SourceNote>) -> Result<Option<SourceNote>, PlanError> {
    match (notes.next(), notes.next()) {
        (Some(SourceNote { view: Some(view), .. }), Some(_)) => Err(PlanError::Sql(
            tidewater_types::SqlError::with(ErrorCode::ViewDeleteMergeView, &[&view.database, &view.name]),
        )),
        (only, _) => Ok(only.cloned()),
    }
}

/// 1706: a row that moves under one name of its table would not be found under the other.
fn refuse_moves_under_two_names(targets: &[WriteTarget]) -> Result<(), PlanError> {
    let moves = |target: &WriteTarget| {
        let source = &target.table.source;
        let mut placing: Vec<usize> =
            source.info.primary_key_columns().iter().map(|column| column.offset).collect();
        for value in source.partitions.iter().flat_map(|partitions| partitions.values.iter()) {
            value.columns(&mut |column| placing.push(column.index));
        }
        target.assignments.iter().any(|assignment| placing.contains(&assignment.column))
    };
    for (position, first) in targets.iter().enumerate() {
        let conflicts = |other: &&WriteTarget| {
            other.table.source.info.id == first.table.source.info.id && (moves(first) || moves(other))
        };
        if let Some(second) = targets[position + 1..].iter().find(conflicts) {
            return Err(PlanError::Sql(tidewater_types::SqlError::with(
                ErrorCode::MultiUpdateKeyConflict,
                &[&first.table.source.alias, &second.table.source.alias],
            )));
        }
    }
    Ok(())
}

/// Whether a column may be NULL because an outer join padded its row.
fn is_padded(plan: &Logical, id: u64) -> bool {
    use tidewater_plan::JoinKind;
    if let Logical::Join(join) = plan {
        let right = join.right.column_ids().contains(&id);
        let (side, padded) = if right {
            (&join.right, join.kind == JoinKind::LeftOuter)
        } else {
            (&join.left, join.kind == JoinKind::RightOuter)
        };
        return padded || is_padded(side, id);
    }
    plan.children().first().is_some_and(|child| is_padded(child, id))
}

/// The column ids of a stored table, by offset.
pub(super) fn source_note(
    table: &TableSource,
    columns: &[(tidewater_plan::ScanColumn, ColumnRef)],
    computed: &[(usize, u64)],
) -> SourceNote {
    use tidewater_plan::ScanColumn;
    let mut by_offset = vec![None; table.info.columns.len()];
    for (scan, column) in columns {
        if let ScanColumn::Column(offset) = scan {
            by_offset[*offset] = Some(column.unique_id);
        }
    }
    for (offset, id) in computed {
        by_offset[*offset] = Some(*id);
    }
    let handle = crate::logical::place_scan_columns(table)
        .iter()
        .filter_map(|wanted| {
            columns.iter().find(|(scan, _)| scan == wanted).map(|(_, column)| column.unique_id)
        })
        .collect();
    SourceNote { table: table.clone(), view: None, view_checks: Vec::new(), columns: by_offset, handle }
}
