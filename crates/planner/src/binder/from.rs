//! FROM: tables, views, derived tables, common table expressions, joins.

use std::rc::Rc;
use std::sync::Arc;

use tidewater_catalog::{PARTITION_ID_NAME, ROW_ID_NAME, SchemaState, TableInfo};
use tidewater_expr::{ColumnRef, Expr};
use tidewater_parser::ast;
use tidewater_plan::{JoinKind, ScanColumn, TableSource};
use tidewater_stats::TableStats;
use tidewater_types::{Collation, ErrorCode, FieldType, SqlError, deeper};

use super::scope::Origin;
use super::subquery::refers_to;
use super::written::SourceNote;
use super::{Binder, Env, OuterBlock, Scope, ScopeColumn};
use crate::hints::AccessHints;
use crate::logical::{DataSource, Join, Logical};
use crate::storage::Storage;
use crate::{PlanError, TableAccess};

/// A bound FROM clause.
pub(super) struct From {
    pub(super) plan: Logical,
    pub(super) scope: Scope,
}

impl Binder<'_> {
    /// The whole clause: its members are joined without conditions.
    pub(super) fn bind_from(&mut self, from: &[ast::TableRef]) -> Result<From, PlanError> {
        // The tables beside the query are those of another clause.
        let beside = std::mem::take(&mut self.beside);
        let bound = self.bind_members(from);
        self.beside = beside;
        bound
    }

    fn bind_members(&mut self, from: &[ast::TableRef]) -> Result<From, PlanError> {
        let mut all: Option<From> = None;
        for table in from {
            all = Some(match all {
                None => self.bind_table_ref(table)?,
                Some(left) => {
                    let next = self.bind_beside(&left, table)?;
                    let joined = self.join(left, next, JoinKind::Inner, Vec::new(), false)?;
                    evaluated_by_row(joined, table)?
                }
            });
        }
        Ok(all
            .unwrap_or(From { plan: Logical::Dual { rows: 1, schema: Vec::new() }, scope: Scope::default() }))
    }

    /// A table that may see those before it, if it is LATERAL.
    fn bind_beside(&mut self, left: &From, table: &ast::TableRef) -> Result<From, PlanError> {
        if lateral_table(table).is_none() {
            return self.bind_table_ref(table);
        }
        self.beside.push(Rc::new(left.scope.clone()));
        let bound = self.bind_table_ref(table);
        self.beside.pop();
        bound
    }

    /// Shows the tables before this one as if they were a block around. Gives how many blocks there were.
    pub(super) fn see_tables_beside(&mut self) -> usize {
        let levels = self.outer.len();
        self.outer.extend(self.beside.iter().cloned().map(OuterBlock::plain));
        levels
    }

    fn bind_table_ref(&mut self, table: &ast::TableRef) -> Result<From, PlanError> {
        self.step()?;
        match table {
            ast::TableRef::Table(factor) => self.bind_table_factor(factor),
            ast::TableRef::Derived(derived) => {
                self.check_inner_options(&derived.query.body)?;

                // A derived table sees outer query blocks, and the tables before it only if it is LATERAL.
                let levels = if derived.lateral { self.see_tables_beside() } else { self.outer.len() };
                let bound = self.deeper(|binder| binder.bind_query(&derived.query));
                self.outer.truncate(levels);
                let mut bound = bound?;
                self.add_exact_columns(&derived.query, &mut bound);
                self.classify_calls(&derived.query, &mut bound)?;
                name_derived(bound.plan, bound.columns, &derived.alias, &derived.columns)
            }
            ast::TableRef::Json(table) => self.bind_json_table(table),
            ast::TableRef::Join(join) => deeper(|| self.bind_join(join)),
        }
    }

    fn bind_table_factor(&mut self, factor: &ast::TableFactor) -> Result<From, PlanError> {
        if self.names_file(&factor.name) {
            return self.bind_file(factor);
        }
        if factor.as_of.is_some() {
            self.cacheable = false;
            if !self.cx.vars.reads_past {
                return Err(PlanError::ReadsPast);
            }
        }
        if factor.name.schema.is_none()
            && let Some(position) =
                self.common_tables.iter().rposition(|common| factor.name.name.eq_ignore_case(&common.name))
        {
            if factor.sample.is_some() {
                return Err(invalid_sample("Unsupported TABLESAMPLE in common table expressions"));
            }
            let writing = std::mem::take(&mut self.writing);
            let bound = self.bind_common_table(position, factor.alias.as_ref().unwrap_or(&factor.name.name));
            self.writing = writing;
            return bound;
        }
        let (database, mut info) = match self.find_table(&factor.name) {
            Ok(found) => found,
            Err(error) => return self.bind_registered(factor).unwrap_or(Err(error)),
        };
        if info.id.is_of_session() && !self.views.is_empty() {
            // A view means the stored table. The user's own privileges and writes are checked by name, where the
            // temporary table would exempt them, so only a definer reads it.
            let is_readable = !self.writing && self.view_of_definer().is_some();
            match self.cx.info_schema.shadowed_by(info.id) {
                Some(stored) if is_readable && !stored.is_view() => info = Arc::clone(stored),
                _ => {
                    return Err(PlanError::Sql(SqlError::with(ErrorCode::ViewSelectTmptable, &[&info.name])));
                }
            }
        }
        self.note_reference(&database, info.name.as_str());
        if let Some(method) = factor.sample {
            check_sample(method, &info)?;
        }
        if info.is_view() && factor.partitions.is_empty() {
            return self.bind_view(&database, &info, factor);
        }
        let alias: Arc<str> = factor.alias.as_ref().map_or(info.name.as_str(), |alias| alias.as_str()).into();
        if info.sequence.is_some() {
            return self.bind_sequence_table(&database, &info, &alias);
        }
        self.has_search_index |=
            info.indices.iter().any(|index| index.multi_valued || index.spatial || index.condition.is_some());
        let mut hints = access_hints(&info, &factor.index_hints)?;
        hints.uses_invisible = self.uses_invisible_indexes(&info);
        let mut hinted = hints.only.iter().flatten().chain(&hints.ignore);
        if let Some(index) = hinted
            .find_map(|name| info.public_indices().find(|own| !hints.sees(own) && own.name.lower() == name))
        {
            self.reject(PlanError::NoSuchKey { key: index.name.to_string(), table: alias.to_string() })?;
        }
        self.check_index_hints(&factor.index_hints)?;
        self.note_subquery_read(&info, &alias);
        let source = TableSource { database, alias, info, partitions: None };
        let source = self.with_partitions(source, &factor.partitions)?;
        let mut from = self.data_source(source, hints)?;
        let stored = if let Logical::Projection { child, .. } = &mut from.plan {
            &mut **child
        } else {
            &mut from.plan
        };
        if let Logical::DataSource(source) = stored {
            source.is_sample = factor.sample.is_some();
        }
        Ok(from)
    }

    /// A cached plan depends on each variable that is looked up, so only tables with such an index ask for it.
    fn uses_invisible_indexes(&self, info: &TableInfo) -> bool {
        info.indices.iter().any(|index| index.invisible)
            && (self.cx.system_variable)(None, "optimizer_switch").is_some_and(|(flags, _)| {
                flags.to_text().split(|byte| *byte == b',').any(|flag| flag == b"use_invisible_indexes=on")
            })
    }

    /// Looks up a table or view, and returns it with the name of its database.
    pub(super) fn find_table(&self, name: &ast::ObjectName) -> Result<(Arc<str>, Arc<TableInfo>), PlanError> {
        let database = self.database_of(name)?;
        let home = self.cx.info_schema.database(&database);
        if let Some((home, info)) = home.zip(self.cx.info_schema.table(&database, &name.name)) {
            return Ok((home.name.as_str().into(), Arc::clone(info)));
        }
        check_identifier(&name.name, ErrorCode::WrongTableName)?;
        check_identifier(&database, ErrorCode::WrongDbName)?;
        Err(match home {
            None => PlanError::UnknownDatabase(database),
            Some(home) if home.name.matches("information_schema") => {
                PlanError::UnknownTableIn { table: name.name.to_uppercase(), place: "information_schema" }
            }
            Some(home) => {
                PlanError::NoSuchTable { database: home.name.to_string(), table: name.name.0.clone() }
            }
        })
    }

    /// The database a table's name is looked up in.
    pub(super) fn database_of(&self, name: &ast::ObjectName) -> Result<String, PlanError> {
        match (&name.schema, self.cx.current_db) {
            (Some(schema), _) => Ok(schema.0.clone()),
            (None, Some(current)) if !current.is_empty() => Ok(current.to_owned()),
            (None, _) => Err(PlanError::NoDatabaseSelected),
        }
    }

    /// Reads the table of a materialized view that the statement does not name.
    pub(crate) fn bind_unnamed_table(&mut self, table: TableSource) -> Result<super::Bound, PlanError> {
        let from = self.data_source(table, AccessHints::default())?;
        Ok(super::Bound { plan: from.plan, columns: from.scope.columns })
    }

    /// A table with fresh column ids. Virtual generated columns are computed above the scan.
    pub(super) fn data_source(&mut self, table: TableSource, hints: AccessHints) -> Result<From, PlanError> {
        let info = Arc::clone(&table.info);
        let mut columns = Vec::with_capacity(info.columns.len() + 2);
        let is_file = info.is_virtual() && &*table.database == ast::FILE_DATABASE;
        let is_system_view = info.is_virtual() && !is_file;
        let mut computed = Vec::new();
        let mut scope = Scope { columns: Vec::with_capacity(info.columns.len() + 1) };
        let org_table: Arc<str> = if is_file { Arc::clone(&table.alias) } else { info.name.as_str().into() };
        let mut path = match is_file {
            true => [&table.alias, ""].join("."),
            false => [&table.database.to_lowercase(), info.name.lower(), ""].join("."),
        };
        let qualifiers = path.len();
        for column in &info.columns {
            let public = column.state == SchemaState::Public && !column.hidden;
            // The writer computes the keys of expression indexes itself, by rules under which they do not fail.
            let is_key = column.hidden && column.is_virtual_generated();
            let is_written = self.writing && column.state.is_writable() && !is_key;
            if !public && !is_written {
                continue;
            }
            path.truncate(qualifiers);
            path.push_str(column.name.lower());
            let mut field_type = column.field_type.clone();
            if is_system_view {
                field_type.collation = three_byte_collation(field_type.collation);
            }
            let column_ref = self.new_column(path.as_str(), field_type);
            if column.is_virtual_generated() {
                computed.push((column, column_ref.clone()));
            } else {
                columns.push((ScanColumn::Column(column.offset), column_ref.clone()));
            }
            if public {
                let name: Arc<str> = column.name.as_str().into();
                let mut shown = scope_column(&table, &org_table, column_ref, name);
                (shown.ordinal, shown.hidden) = (column.offset, column.invisible);
                shown.origin =
                    Some(Origin { table: info.id, offset: column.offset, id: shown.column.unique_id });
                scope.columns.push(shown);
            }
        }
        if !info.is_clustered() && !info.is_virtual() {
            let name = format!("{}.{}.{ROW_ID_NAME}", table.database, info.name).to_lowercase();
            let column = self.new_column(name, FieldType::int().not_null());
            columns.push((ScanColumn::RowId, column.clone()));
            scope.columns.push(ScopeColumn {
                hidden: true,
                ..scope_column(&table, &org_table, column, ROW_ID_NAME.into())
            });
        }
        if info.partition.is_some() {
            let name = format!("{}.{}.{PARTITION_ID_NAME}", table.database, info.name).to_lowercase();
            columns.push((ScanColumn::Partition, self.new_column(name, FieldType::int().not_null())));
        }
        if self.writing && !info.is_virtual() {
            let computed: Vec<_> =
                computed.iter().map(|(column, column_ref)| (column.offset, column_ref.unique_id)).collect();
            let reference = self.accessed(Arc::clone(&table.database), org_table, TableAccess::Select);
            self.sources.push(SourceNote::new(&table, reference, &columns, &computed));
        }
        let (mut schema, mut exprs, mut indexable) = (Vec::new(), Vec::new(), Vec::new());
        if info.columns.iter().any(|column| column.is_virtual_generated()) {
            schema.extend(columns.iter().map(|(_, column)| column.clone()));
            exprs.extend(schema.iter().cloned().map(Expr::Column));
            let bound = self.bind_virtual_columns(&info, &Rc::new(scope.clone()), &computed)?;
            exprs.extend(bound.values);
            schema.extend(computed.into_iter().map(|(_, column)| column));
            indexable = bound.indexable;
        }
        let stored = columns.len();
        let is_unchanged = self.cx.stats.is_unchanged(info.id);
        let storage = Storage::new(&table, self.writing, self.cx);
        let mut table_stats =
            if is_system_view { Arc::new(TableStats::pseudo()) } else { self.cx.stats.table_stats(info.id) };
        // Analytical queries often follow a load before ANALYZE does, and must not hash the largest table.
        if table_stats.pseudo && storage.replica.is_some() {
            let written = self.cx.stats.written_rows(info.id) as f64;
            if written > table_stats.row_count {
                table_stats = Arc::new(TableStats::pseudo_with_rows(written));
            }
        }
        let source = DataSource {
            storage,
            all_columns: columns.as_slice().into(),
            computed: indexable.into(),
            columns,
            conditions: Vec::new(),
            hints,
            dirty: !info.is_virtual() && (self.cx.dirty_tables)(info.id),
            stats: Arc::clone(&table_stats),
            table_stats,
            has_provisional_stats: false,
            is_unchanged,
            is_sample: false,
            lock: None,
            locks_ranges: self.writing || self.cx.eval.in_dml,
            is_write_target: false,
            has_one_outer_row: false,
            is_looked_up: false,
            keeps_key_order: false,
            table,
        };
        let mut plan = Logical::DataSource(Box::new(source));
        if schema.len() > stored {
            plan = Logical::Projection { child: Box::new(plan), exprs, schema };
        }
        Ok(From { plan, scope })
    }

    fn bind_join(&mut self, join: &ast::Join) -> Result<From, PlanError> {
        let left = self.bind_table_ref(&join.left)?;
        let right = self.bind_beside(&left, &join.right)?;
        let kind = match join.kind {
            ast::JoinKind::Inner | ast::JoinKind::Straight => JoinKind::Inner,
            ast::JoinKind::Left => JoinKind::LeftOuter,
            ast::JoinKind::Right => JoinKind::RightOuter,
        };
        let straight = join.kind == ast::JoinKind::Straight;
        let mut common: Vec<ast::Ident> = Vec::new();
        match &join.constraint {
            Some(ast::JoinConstraint::Using(names)) => common.extend(names.iter().cloned()),
            _ if join.natural => {
                let (first, second) =
                    if kind == JoinKind::RightOuter { (&right, &left) } else { (&left, &right) };
                for column in first.scope.star() {
                    let name = ast::Ident::new(&*column.name);
                    if second.scope.star().any(|other| name.eq_ignore_case(&other.name)) {
                        common.push(name);
                    }
                }
            }
            _ => {}
        }
        if join.natural || !common.is_empty() {
            let joined = self.join_using(left, right, kind, &common, straight)?;
            return evaluated_by_row(joined, &join.right);
        }
        let joined = self.join(left, right, kind, Vec::new(), straight)?;
        let joined = evaluated_by_row(joined, &join.right)?;
        let Some(ast::JoinConstraint::On(condition)) = &join.constraint else {
            return Ok(joined);
        };
        self.join_on(joined, condition)
    }

    /// Binds ON over the joined scope and puts the conditions into the join.
    fn join_on(&mut self, joined: From, condition: &ast::Expr) -> Result<From, PlanError> {
        let mut scope = joined.scope;
        // In ON the inner side's columns are those of a match, not yet NULL-padded; treating them as nullable is safe.
        let mut env = Env { scope: Rc::new(std::mem::take(&mut scope)), ..Env::empty("on clause") };
        let bound = self.bind_expr(&mut env, condition)?;
        let mut conditions = Vec::new();
        crate::expr_tools::split_and(tidewater_expr::as_condition(bound), &mut conditions);
        let subqueries = env.plan;
        scope = Rc::unwrap_or_clone(env.scope);
        let Logical::Join(mut join) = joined.plan else {
            return Err(PlanError::Unsupported("ON without a join".to_owned()));
        };
        if !matches!(subqueries, Logical::Dual { .. }) {
            // A subquery in ON joined itself to a row of nothing. For an inner join ON is WHERE: bind it there.
            if join.kind != JoinKind::Inner {
                return self.join_on_subqueries(*join, scope, condition);
            }
            let mut env = Env { scope: Rc::new(scope), plan: Logical::Join(join), ..Env::empty("on clause") };
            self.bind_filter(&mut env, condition)?;
            return Ok(From { plan: env.plan, scope: Rc::unwrap_or_clone(env.scope) });
        }
        join.conditions.extend(conditions);
        Ok(From { plan: Logical::Join(join), scope })
    }

    /// ON of an outer join with subqueries inside: a filter of the inner side that sees the outer side's row,
    /// so that the subqueries may read both. The names were resolved over both sides before.
    fn join_on_subqueries(
        &mut self,
        join: Join,
        scope: Scope,
        condition: &ast::Expr,
    ) -> Result<From, PlanError> {
        let (outer, inner) =
            if join.kind == JoinKind::RightOuter { (join.right, join.left) } else { (join.left, join.right) };
        let outer_ids = outer.column_ids();
        let levels = self.outer.len();
        let outer_scope = Rc::new(scope.only(|column| outer_ids.contains(&column.unique_id)));
        self.outer.push(OuterBlock::plain(outer_scope));
        let inner_scope = Rc::new(scope.only(|column| !outer_ids.contains(&column.unique_id)));
        let mut env = Env { scope: inner_scope, plan: inner, ..Env::empty("on clause") };
        let bound = self.bind_filter(&mut env, condition);
        self.outer.truncate(levels);
        bound?;
        let apply = refers_to(&env.plan, &outer_ids);
        let join = Join {
            kind: JoinKind::LeftOuter,
            left: outer,
            right: env.plan,
            conditions: Vec::new(),
            null_aware: Vec::new(),
            mark: None,
            apply,
            straight: join.straight,
            subquery: None,
            rows_per_pair: None,
        };
        Ok(From { plan: Logical::Join(Box::new(join)), scope })
    }

    fn join_using(
        &mut self,
        mut left: From,
        mut right: From,
        kind: JoinKind,
        names: &[ast::Ident],
        straight: bool,
    ) -> Result<From, PlanError> {
        let mut conditions = Vec::new();
        let mut shared = Vec::new();
        for name in names {
            let wanted = ast::ColumnName { schema: None, table: None, name: name.clone() };
            let unknown = || PlanError::UnknownColumn { column: name.0.clone(), clause: "from clause" };
            let mut column_of = |side: &From| {
                let found = side.scope.resolve(&wanted, "from clause")?.ok_or_else(unknown)?;
                self.note_read(found);
                Ok::<_, PlanError>((found.column.unique_id, found.value()))
            };
            let ((left_id, l), (right_id, r)) = (column_of(&left)?, column_of(&right)?);
            conditions.push(self.call("eq", vec![l, r])?);
            shared.push((left_id, right_id));
        }
        // The common columns come first, from the side that is never NULL-padded, then that side's others:
        // `a RIGHT JOIN b` is `b LEFT JOIN a`.
        let from_right = kind == JoinKind::RightOuter;
        for column in &mut left.scope.columns {
            let is_shared = shared.iter().any(|(l, _)| *l == column.column.unique_id);
            column.coalesced |= is_shared && from_right;
        }
        for column in &mut right.scope.columns {
            let is_shared = shared.iter().any(|(_, r)| *r == column.column.unique_id);
            column.coalesced |= is_shared && !from_right;
        }
        let padded: Vec<u64> = left.scope.columns.iter().map(|column| column.column.unique_id).collect();
        let mut joined = self.join(left, right, kind, conditions, straight)?;
        let order = |column: &ScopeColumn| {
            let id = column.column.unique_id;
            let is_shared = shared.iter().any(|(l, r)| if from_right { *r == id } else { *l == id });
            (!is_shared, from_right && padded.contains(&id))
        };
        joined.scope.columns.sort_by_key(order);
        Ok(joined)
    }

    fn join(
        &mut self,
        mut left: From,
        mut right: From,
        kind: JoinKind,
        conditions: Vec<Expr>,
        straight: bool,
    ) -> Result<From, PlanError> {
        check_unique_tables(&left.scope, &right.scope)?;
        match kind {
            JoinKind::LeftOuter => right.scope.make_nullable(),
            JoinKind::RightOuter => left.scope.make_nullable(),
            _ => {}
        }
        left.scope.columns.append(&mut right.scope.columns);
        let plan = Logical::Join(Box::new(Join {
            kind,
            left: left.plan,
            right: right.plan,
            conditions,
            null_aware: Vec::new(),
            mark: None,
            apply: false,
            straight,
            subquery: None,
            rows_per_pair: None,
        }));
        Ok(From { plan, scope: left.scope })
    }
}

/// The name of a table that sees those before it: LATERAL, or the document of JSON_TABLE.
fn lateral_table(table: &ast::TableRef) -> Option<&ast::Ident> {
    match table {
        ast::TableRef::Table(_) => None,
        ast::TableRef::Derived(derived) => derived.lateral.then_some(&derived.alias),
        ast::TableRef::Json(table) => Some(&table.alias),
        ast::TableRef::Join(join) => {
            deeper(|| lateral_table(&join.left)).or_else(|| deeper(|| lateral_table(&join.right)))
        }
    }
}

/// Has the right side of a join evaluated for each row of the left one, if it reads that.
fn evaluated_by_row(mut joined: From, right: &ast::TableRef) -> Result<From, PlanError> {
    if let Some(name) = lateral_table(right)
        && let Logical::Join(join) = &mut joined.plan
        && refers_to(&join.right, &join.left.column_ids())
    {
        if join.kind == JoinKind::RightOuter {
            return Err(PlanError::Sql(SqlError::with(ErrorCode::TfForbiddenJoinType, &[&name.as_str()])));
        }
        join.apply = true;
    }
    Ok(joined)
}

fn scope_column(table: &TableSource, org_table: &Arc<str>, column: ColumnRef, name: Arc<str>) -> ScopeColumn {
    ScopeColumn {
        column,
        exact: None,
        name: Arc::clone(&name),
        table: Arc::clone(&table.alias),
        db: Arc::clone(&table.database),
        org_name: name,
        org_table: Arc::clone(org_table),
        coalesced: false,
        hidden: false,
        ordinal: 0,
        origin: None,
    }
}

/// The same name twice in one FROM clause would make every qualified name ambiguous.
fn check_unique_tables(left: &Scope, right: &Scope) -> Result<(), PlanError> {
    let mut last: Option<(&str, &str)> = None;
    for column in &right.columns {
        let table = (&*column.db, &*column.table);
        if last == Some(table) || column.table.is_empty() {
            continue;
        }
        last = Some(table);
        let twice = left.columns.iter().any(|other| {
            other.table.eq_ignore_ascii_case(&column.table) && other.db.eq_ignore_ascii_case(&column.db)
        });
        if twice {
            return Err(PlanError::NotUniqueTable(column.table.to_string()));
        }
    }
    Ok(())
}

/// The columns of a query under a table's name.
pub(super) fn name_derived(
    plan: Logical,
    columns: Vec<ScopeColumn>,
    alias: &ast::Ident,
    names: &[ast::Ident],
) -> Result<From, PlanError> {
    if !names.is_empty() && names.len() != columns.len() {
        return Err(PlanError::ColumnNameCount);
    }
    let mut scope = Scope::default();
    for (position, mut column) in columns.into_iter().enumerate() {
        if let Some(name) = names.get(position) {
            column.name = name.as_str().into();
        }
        let twice = scope
            .columns
            .iter()
            .any(|other: &ScopeColumn| other.name.to_lowercase() == column.name.to_lowercase());
        if twice {
            return Err(PlanError::DuplicateColumn(column.name.to_string()));
        }
        column.table = alias.as_str().into();
        column.db = Arc::from("");
        column.org_table = alias.as_str().into();
        if column.org_name.is_empty() {
            column.org_name = Arc::clone(&column.name);
        }
        column.coalesced = false;
        column.hidden = false;
        column.ordinal = position;
        scope.columns.push(column);
    }
    Ok(From { plan, scope })
}

/// The texts of `information_schema` are utf8 in MySQL, and programs name collations of it with them.
fn three_byte_collation(collation: Collation) -> Collation {
    let name = collation.name().strip_prefix("utf8mb4").map(|rest| format!("utf8{rest}"));
    name.and_then(|name| Collation::from_name(&name)).unwrap_or(collation)
}

fn access_hints(info: &TableInfo, hints: &[ast::IndexHint]) -> Result<AccessHints, PlanError> {
    let mut access = AccessHints::default();
    for hint in hints {
        let mut names = Vec::new();
        for name in &hint.indexes {
            let unknown = || PlanError::NoSuchKey { key: name.0.clone(), table: info.name.to_string() };
            names.push(hinted_index(info, &name.lower()).ok_or_else(unknown)?.to_owned());
        }
        match hint.kind {
            ast::IndexHintKind::Use => access.only.get_or_insert_default().extend(names),
            ast::IndexHintKind::Force => {
                access.only.get_or_insert_default().extend(names);
                access.force = true;
            }
            ast::IndexHintKind::Ignore => access.ignore.extend(names),
        }
    }
    Ok(access)
}

/// A hint may name an index by an unambiguous prefix.
fn hinted_index<'t>(info: &'t TableInfo, name: &str) -> Option<&'t str> {
    let all =
        info.public_indices().map(|index| index.name.lower()).chain(info.pk_is_handle.then_some("primary"));
    let matching: Vec<_> = all.filter(|own| own.starts_with(name)).collect();
    matching.iter().copied().find(|own| *own == name || matching.len() == 1)
}

fn check_sample(method: ast::SampleMethod, table: &TableInfo) -> Result<(), PlanError> {
    Err(invalid_sample(match table {
        _ if method != ast::SampleMethod::Regions => "Only supports REGIONS sampling method",
        _ if table.is_view() => "Unsupported TABLESAMPLE in views",
        _ if !table.is_base_table() => "Unsupported TABLESAMPLE in virtual tables",
        _ if table.id.is_temporary() => "Unsupported TABLESAMPLE in temporary tables",
        _ => return Ok(()),
    }))
}

fn invalid_sample(reason: &str) -> PlanError {
    PlanError::Sql(SqlError::with(ErrorCode::InvalidTableSample, &[&reason]))
}

/// Rejects a name that no table or database can have.
fn check_identifier(name: &str, malformed: ErrorCode) -> Result<(), PlanError> {
    const NAME_MAX: usize = 64;
    let code = match name {
        _ if name.is_empty() || name.ends_with(' ') => malformed,
        _ if name.chars().count() > NAME_MAX => ErrorCode::TooLongIdent,
        _ => return Ok(()),
    };
    Err(PlanError::Sql(SqlError::with(code, &[&name])))
}
