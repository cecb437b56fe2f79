//! INSERT, REPLACE, UPDATE, DELETE.
//!
//! The rows to change are an ordinary query over the tables; what is bound here besides is which of its columns make
//! the written tables' rows, and the expressions of new values. Expressions over *a row of the table* (generated
//! columns, ON DUPLICATE KEY UPDATE) get their positions right here: a column's index is its offset in the table.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::sync::Arc;

use tidewater_catalog::{ColumnInfo, DefaultValue, Storage, TableInfo};
use tidewater_expr::internal::current_timestamp;
use tidewater_expr::{Expr, hex_as_number, keep_hidden_digits};
use tidewater_parser::{ParserOptions, ast, parse_one};
use tidewater_plan::{Assignment, SortItem, TableSource, WriteTable};
use tidewater_types::{ConvertContext, Datum, ErrorCode, EvalType, FieldType, TypeCode, deeper};

use super::assignments::{Assigned, AssignmentOrder, numbers_rows_early};
use super::common_table::Mentions;
use super::definition::Settings;
use super::insertable_view::Insertable;
use super::on_duplicate::{DuplicateReads, further_columns, with_items};
use super::scope::{Origin, column_text};
use super::written::{SourceNote, assigned_column};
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

impl WriteTarget {
    fn sets_variable(&self) -> bool {
        self.assignments.iter().flat_map(|own| &own.value).any(Expr::sets_variable)
    }

    fn changes_unique_key(&self) -> bool {
        let info = &self.table.source.info;
        let is_changed = |offset: usize| {
            info.columns[offset].is_generated() || self.assignments.iter().any(|own| own.column == offset)
        };
        let unique = info.indices.iter().filter(|index| index.unique).flat_map(|index| &index.columns);
        unique.map(|part| part.offset).chain(info.handle_column().map(|column| column.offset)).any(is_changed)
    }
}

/// All nodes for one mention of a table share the allocation of its alias.
fn mark_targets(plan: &mut Logical, targets: &[WriteTarget]) {
    if let Logical::DataSource(source) = plan {
        let alias = &source.table.alias;
        source.is_write_target = targets.iter().any(|own| Arc::ptr_eq(&own.table.source.alias, alias));
    }
    for child in plan.children_mut() {
        deeper(|| mark_targets(child, targets));
    }
}

/// Unique keys are checked row by row, so `SET position = position - 1` depends on the order of the rows, as does
/// `SET position = (@n := @n + 1)`.
fn keep_key_order(mut plan: &mut Logical) {
    loop {
        plan = match plan {
            Logical::DataSource(source) => {
                source.keeps_key_order = true;
                return;
            }
            other => match other.children_mut().into_iter().next() {
                Some(first) => first,
                None => return,
            },
        };
    }
}

impl Binder<'_> {
    /// INSERT and REPLACE.
    pub(crate) fn bind_insert(&mut self, insert: &ast::Insert) -> Result<BoundDml, PlanError> {
        let Insertable { source, named, columns: view_columns, note } = self.insertable(insert)?;
        let by_view;
        let insert = match view_columns {
            Some(columns) if listed_columns(insert).is_none() && !has_empty_rows(insert) => {
                by_view = ast::Insert { columns: Some(columns), ..insert.clone() };
                &by_view
            }
            _ => insert,
        };
        let info = Arc::clone(&named.info);
        let columns = self.insert_columns(insert, &info)?;
        let (source_rows, mut columns) = match &insert.source {
            ast::InsertSource::Query(query) if !value_rows(query).is_empty() => {
                (self.insert_rows(&named, &columns, value_rows(query), insert)?, columns)
            }
            ast::InsertSource::Values(rows) => (self.insert_rows(&named, &columns, rows, insert)?, columns),
            ast::InsertSource::Query(query) => {
                let query = super::updatable_view::unparenthesized(query);
                let further = further_columns(&named, insert, query);
                let extended = with_items(query, &further);
                let source = extended.as_ref().unwrap_or(query);
                let mut bound = self.bind_consumed(source, |binder| binder.bind_query(source))?;
                self.check_duplicate_names(&named, insert, query)?;
                self.check_selected_columns(insert, &info, &columns, bound.columns.len() - further.len())?;
                let target = |at: usize| columns.get(at).map(|offset| &info.columns[*offset].field_type);
                keep_selected_digits(&mut bound, |at, from| {
                    target(at).is_some_and(|column| takes_hidden_digits(column, from))
                });
                convert_selected(&mut bound, |at, _, value| {
                    let from = value.field_type_ref();
                    if !(from.is_string() && from.is_unsigned() && target(at).is_some_and(takes_numbers)) {
                        return None;
                    }
                    // A hexadecimal literal becomes a number here, which a parameter in its place cannot.
                    self.cacheable &= !matches!(value, Expr::Parameter { .. });
                    matches!(value, Expr::Literal { .. }).then(|| hex_as_number(value.clone()))
                });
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
            match &note {
                Some(note) => self.note_assigned(note, offset, access),
                None => self.note_column(
                    &named.database,
                    Arc::clone(&named.alias),
                    info.columns[offset].name.as_str().into(),
                    access,
                ),
            }
        }
        self.check_target(&source, note.as_ref().map_or(&[], |note| &note.views), "INSERT")?;
        let view_checks =
            note.as_ref().map_or(Ok(Vec::new()), |own| self.view_checks(own, note.as_slice()))?;
        let table = WriteTable { view_checks, ..self.write_table(source)? };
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
            self.push_common_tables(with, &mentions)?;
        }
        let (mut env, notes) = self.bind_written_from(&update.tables, &update.hints)?;
        self.check_update_clauses(update, &notes)?;
        let mut assigned: Vec<&SourceNote> = Vec::new();
        if let Some(condition) = &update.selection {
            self.bind_filter(&mut env, condition)?;
        }
        // Operators below the writer assign variables too, so they must see the rows in their order.
        let is_sorted_first = notes.len() == 1 && numbers_rows_early(&update.assignments);
        if is_sorted_first {
            // A sort below a join is kept only if it has a limit.
            let all =
                (!update.order_by.is_empty()).then_some(ast::Expr::Literal(ast::Literal::UInt(u64::MAX)));
            self.order_and_limit(&mut env, &update.order_by, update.limit.as_ref().or(all.as_ref()))?;
        }
        env.clause = "field list";
        let mut targets: Vec<WriteTarget> = Vec::new();
        let order = AssignmentOrder::new(&env, if notes.len() == 1 { &update.assignments } else { &[] });
        for (position, assignment) in update.assignments.iter().enumerate() {
            let (note, offset) = assigned_column(&assignment.column, &order.scope, &notes, "UPDATE")?;
            let id = note.columns[offset].expect("the offset was found by this id");
            let info = Arc::clone(&note.table.info);
            let column = &info.columns[offset];
            self.note_assigned(note, offset, TableAccess::Update);
            if column.is_generated() && !is_own_default(&assignment.value, column) {
                return Err(generated(&info, column));
            }
            let value = match &assignment.value {
                _ if column.is_generated() => None,
                ast::Expr::Default(None) => None,
                value => Some(stored(self.bind_expr(&mut env, &as_sent(value, column))?, column)),
            };
            // `DEFAULT` has a generated column computed again, after all other assignments.
            let value = match column.is_generated() {
                true => None,
                false => order.publish(self, &mut env, Assigned { position, column, id, value }),
            };
            let position = match targets.iter().position(|target| target.columns == note.columns) {
                Some(position) => position,
                None => {
                    assigned.iter().try_for_each(|other| note.check_assignable_with(other))?;
                    assigned.push(note);
                    let mut target = self.write_target(note, &env.plan)?;
                    target.table.view_checks = self.view_checks(note, &notes)?;
                    targets.push(target);
                    targets.len() - 1
                }
            };
            targets[position].assignments.push(Assignment { column: offset, value });
        }
        env.scope = order.scope;
        refuse_moves_under_two_names(&targets)?;
        for note in assigned {
            self.check_target(&note.table, &note.views, "UPDATE")?;
            self.note_target(note, TableAccess::Update);
        }
        mark_targets(&mut env.plan, &targets);
        if let ([target], [_], []) = (&targets[..], &notes[..], &update.order_by[..])
            && (target.changes_unique_key() || target.sets_variable())
        {
            keep_key_order(&mut env.plan);
        }
        // With ORDER BY, MySQL finds all rows before it changes the first.
        if let ([target], [_], []) = (&mut targets[..], &notes[..], &update.order_by[..]) {
            self.assign_beside_filter(&mut env.plan, target);
        }
        self.order_and_limit(&mut env, &update.order_by, update.limit.as_ref().filter(|_| !is_sorted_first))?;
        let plan =
            self.finish_common_tables(in_sight, Ok(Bound { plan: env.plan, columns: Vec::new() }))?.plan;
        Ok(BoundDml { kind: DmlKind::Update { plan, targets }, ignore: update.ignore })
    }

    /// DELETE.
    pub(crate) fn bind_delete(&mut self, delete: &ast::Delete) -> Result<BoundDml, PlanError> {
        let in_sight = self.common_table_count();
        if let Some(with) = &delete.with {
            let mut mentions = Mentions::of_with(with);
            delete.from.iter().for_each(|table| mentions.add_table(table));
            delete.selection.iter().for_each(|expr| mentions.add_expr(expr));
            self.push_common_tables(with, &mentions)?;
        }
        let (mut env, notes) = self.bind_written_from(&delete.from, &delete.hints)?;
        let wanted = self.deleted_tables(delete, &env.scope, &notes)?;
        if let Some(condition) = &delete.selection {
            self.bind_filter(&mut env, condition)?;
        }
        let mut targets = Vec::new();
        for note in wanted {
            self.check_target(&note.table, &note.views, "DELETE")?;
            note.check_deletable()?;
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
            self.note_target(note, TableAccess::Delete);
            targets.push(target);
        }
        mark_targets(&mut env.plan, &targets);
        self.order_and_limit(&mut env, &delete.order_by, delete.limit.as_ref())?;
        let plan =
            self.finish_common_tables(in_sight, Ok(Bound { plan: env.plan, columns: Vec::new() }))?.plan;
        Ok(BoundDml { kind: DmlKind::Delete { plan, targets }, ignore: delete.ignore })
    }

    fn order_and_limit(
        &mut self,
        env: &mut Env<'_>,
        order_by: &[ast::OrderItem],
        limit: Option<&ast::Expr>,
    ) -> Result<(), PlanError> {
        env.clause = "order clause";
        let mut by = Vec::new();
        for item in order_by {
            if let Some(position) = super::query::position_of(&item.expr) {
                self.reject(PlanError::UnknownColumn { column: position.to_string(), clause: env.clause })?;
            }
            let expr = self.bind_expr(env, &item.expr)?;
            by.push(SortItem { expr, desc: item.descending });
        }
        if !by.is_empty() {
            env.plan.replace_with(|plan| super::stored_function::sort_before_calls(plan, by));
        }
        if let Some(limit) = limit {
            let count = self.limit_number(limit)?;
            env.plan.replace_with(|plan| Logical::Limit { child: Box::new(plan), offset: 0, count });
        }
        Ok(())
    }

    fn write_target(&mut self, note: &SourceNote, plan: &Logical) -> Result<WriteTarget, PlanError> {
        let may_be_absent = is_padded(plan, note.handle.first().copied().unwrap_or_default());
        self.waive_read(note);
        Ok(WriteTarget {
            table: self.write_table(note.table.clone())?,
            columns: note.columns.clone(),
            handle: note.handle.clone(),
            assignments: Vec::new(),
            may_be_absent,
        })
    }

    /// The offsets of the columns an INSERT gives values for.
    pub(super) fn insert_columns(
        &mut self,
        insert: &ast::Insert,
        info: &TableInfo,
    ) -> Result<Vec<usize>, PlanError> {
        let Some(names) = listed_columns(insert) else {
            let has_generated_values =
                matches!(&insert.source, ast::InsertSource::Query(query) if value_rows(query).is_empty());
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
            self.check_inserted_qualifier(insert, name)?;
            if columns.contains(&column.offset) {
                return Err(PlanError::ColumnTwice(name.name.0.clone()));
            }
            columns.push(column.offset);
        }
        Ok(columns)
    }

    /// Checks that the query of an INSERT, which has `width` columns, fits the columns at these offsets.
    fn check_selected_columns(
        &mut self,
        insert: &ast::Insert,
        info: &TableInfo,
        columns: &[usize],
        width: usize,
    ) -> Result<(), PlanError> {
        let named: Vec<&ColumnInfo> = match listed_columns(insert) {
            Some(_) => columns.iter().map(|offset| &info.columns[*offset]).collect(),
            None => info.visible_columns().collect(),
        };
        let error = match named.iter().find(|column| column.is_generated()) {
            _ if named.len() != width => PlanError::ValueCount { row: 1 },
            Some(column) => generated(info, column),
            None => return Ok(()),
        };
        if width == columns.len() { self.reject(error) } else { Err(error) }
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
            if row.len() != rows[0].len() {
                self.reject(PlanError::ValueCount { row: number + 1 })?;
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
        for (position, column) in columns.iter().map(|offset| &info.columns[*offset]).enumerate() {
            if let DefaultValue::Expression(text) = column.default()
                && rows.iter().any(|row| matches!(row.get(position), Some(ast::Expr::Default(None))))
            {
                collect_columns(&self.bind_text(&env.scope, text)?, &mut read);
            }
        }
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
                    origin: Some(Origin { table: info.id, offset: column.offset, id: column_ref.unique_id }),
                    column: column_ref,
                    exact: None,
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
        if self.cx.eval.sql_mode().is_strict() {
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
                    let expr = stored(self.bind_text(&scope, text)?, column);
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
                let condition = self.bind_table_expr(&scope, &check.expr, Settings::Statement, None)?;
                checks.push((check.name.as_str().into(), condition));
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
                let settings = Settings::of_column(&info, column);
                let value =
                    Some(self.bind_table_expr(&scope, &column.generated_expr, settings, Some(column))?);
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
        let was_stored = std::mem::replace(&mut self.in_stored_expr, true);
        let bound = match expr {
            // The index takes the array apart.
            ast::Expr::Cast { expr, array: true, .. } => self
                .bind_expr(&mut env, expr)
                .map(|array| tidewater_expr::build_cast(array, FieldType::json())),
            expr => self.bind_expr(&mut env, expr),
        };
        (self.columns, self.in_stored_expr) = (noted, was_stored);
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
                Ok(Expr::literal(Datum::Time(current_timestamp(self.cx.eval, &field_type)), field_type))
            }
            DefaultValue::Literal(text) => {
                let context = ConvertContext {
                    sql_mode: self.cx.eval.sql_mode(),
                    strict: false,
                    time_zone: self.cx.eval.time_zone().clone(),
                    // Only a TIME takes the current date, and this is a string.
                    now_micros: 0,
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

/// An empty list of columns means all of them, as a missing one does.
fn listed_columns(insert: &ast::Insert) -> Option<&[ast::ColumnName]> {
    insert.columns.as_deref().filter(|names| !names.is_empty())
}

fn has_empty_rows(insert: &ast::Insert) -> bool {
    matches!(&insert.source, ast::InsertSource::Values(rows) if rows.iter().all(Vec::is_empty))
}

/// The rows of a bare `VALUES ROW(..), ..`, which may hold DEFAULT; none for any other query.
fn value_rows(query: &ast::Query) -> &[Vec<ast::Expr>] {
    match query {
        ast::Query { with: None, body: ast::QueryBody::Values(rows), limit: None, .. }
            if query.order_by.is_empty() =>
        {
            rows
        }
        _ => &[],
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

/// A value on its way into a column. A hexadecimal literal is a number to a numeric column, and a quotient has all its
/// digits in a numeric or string column.
pub(super) fn stored(value: Expr, column: &ColumnInfo) -> Expr {
    stored_as(value, &column.field_type)
}

/// [`stored`] for a column or parameter of this type.
pub(super) fn stored_as(mut value: Expr, column: &FieldType) -> Expr {
    if takes_hidden_digits(column, value.field_type_ref()) {
        keep_hidden_digits(&mut value);
    }
    if takes_numbers(column) { hex_as_number(value) } else { value }
}

/// The same for the results that a query computes last, if `takes_digits` accepts their position and type.
pub(crate) fn keep_selected_digits(query: &mut Bound, takes_digits: impl Fn(usize, &FieldType) -> bool) {
    convert_selected(query, |number, from, value| {
        (matches!(value, Expr::Function(_)) && takes_digits(number, from)).then(|| {
            let mut value = value.clone();
            keep_hidden_digits(&mut value);
            value
        })
    });
}

/// Replaces the results that a query computes last. `convert` receives the position, type and expression of each.
fn convert_selected(query: &mut Bound, mut convert: impl FnMut(usize, &FieldType, &Expr) -> Option<Expr>) {
    let list = match &mut query.plan {
        Logical::Limit { child, .. } => &mut **child,
        plan => plan,
    };
    // More digits would change the order of rows that are displayed as equal.
    let mut sorted = Vec::new();
    let list = match list {
        Logical::Sort { child, by } => {
            by.iter().for_each(|item| item.expr.columns(&mut |column| sorted.push(column.unique_id)));
            &mut **child
        }
        plan => plan,
    };
    let Logical::Projection { exprs, schema, .. } = list else { return };
    for (number, selected) in query.columns.iter_mut().enumerate() {
        if sorted.contains(&selected.column.unique_id) {
            continue;
        }
        let position = schema.iter().position(|own| own.unique_id == selected.column.unique_id);
        if let Some(at) = position
            && let Some(value) = convert(number, &selected.column.field_type, &exprs[at])
        {
            exprs[at] = value;
            schema[at].field_type = exprs[at].field_type();
            selected.column.field_type = exprs[at].field_type();
        }
    }
}

pub(super) fn takes_hidden_digits(column: &FieldType, from: &FieldType) -> bool {
    takes_numbers(column) || (column.is_string() && from.code == TypeCode::NewDecimal)
}

fn takes_numbers(field_type: &FieldType) -> bool {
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
