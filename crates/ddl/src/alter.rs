//! ALTER TABLE: each action becomes the jobs that carry it out, in order.
//!
//! The actions of one statement are planned in the sequence that `order` chooses, and become one job: no
//! other comes between them, and if one fails those before it are taken back. Each becomes visible when it is done. A
//! constraint that stored rows have to keep is looked at between two jobs. `group` and `relax` find the order in which
//! a failure loses nothing; where there is none, `rebuild` copies the table.

mod algorithm;
mod check;
mod column;
mod group;
mod index;
mod new_keys;
mod order;
mod partition;
mod rebuild;
mod relax;
mod swap;
mod undo;

use std::sync::Arc;

use tidewater_catalog::{
    Caching, CheckInfo, CiName, ColumnInfo, DbInfo, DefaultValue, ForeignKeyInfo, IndexInfo, InfoSchema,
    JobKind, SubJob, TableInfo, TableRename, TableSetting, named_policy,
};
use tidewater_codec::DbId;
use tidewater_parser::ast::{self, AlterAction, ColumnDef, TableConstraint, TableOption};
use tidewater_types::{Charset, Collation, ErrorCode, FieldType, SqlError, TypeCode, TypeFlags};

use crate::codes;
use crate::define::{
    DefineContext, SHARD_BITS_MAX, build_ttl, charsets, check_auto_random, check_changed_table,
    check_generated, check_identifier, check_options, check_same_charset, check_ttl, collation_of_options,
    dependencies, duplicate_element, foreign_key_info, is_hidden_key, next_foreign_key_name, refuse,
    resolve_charset, set_default, table_comment,
};
use crate::error::{DdlError, cant_drop, raise, reject};
use crate::foreign_keys::{has_index, implicit_index, inherited_index, redundant_indexes};

use partition::{is_on_partitions, replaces_partitioning};

pub(crate) use column::{depends, position_offset, set_implicit_origin_default, unsafe_default, varies};
pub use group::destroys_values;
pub use new_keys::{discard_key, hide_new_keys, omit_hidden_keys, publish_keys};
pub(crate) use partition::check_exchange;
pub use rebuild::{AlteredCopy, plan_copy, plan_detach};

/// Most of ALTER TABLE works on one table; RENAME needs the target's database, and EXCHANGE PARTITION another table.
pub struct AlterContext<'a> {
    /// For definitions.
    pub define: DefineContext<'a>,
    /// Finds the id of a database.
    pub database_id: &'a dyn Fn(&str) -> Option<DbId>,
    /// Finds another table, with the id of its database.
    pub table: &'a dyn Fn(&ast::ObjectName) -> FoundTable,
}

type FoundTable = Result<(DbId, Arc<TableInfo>), SqlError>;

/// A step of an ALTER TABLE.
#[derive(Debug)]
pub enum AlterStep {
    /// A job.
    Job(JobKind),
    /// To look whether stored rows keep a constraint.
    VerifyCheck {
        /// The constraint.
        check: CheckInfo,
        /// What takes the statement back if they do not.
        undo: JobKind,
    },
    /// To look whether stored rows have their parents, unless `foreign_key_checks` is off.
    VerifyForeignKey {
        /// The new key.
        key: ForeignKeyInfo,
        /// What takes the statement back if they have not.
        undo: JobKind,
    },
    /// Nothing to do, but a note: `IF EXISTS` or `IF NOT EXISTS` was written.
    Note {
        /// MySQL's number.
        code: ErrorCode,
        /// The text.
        message: String,
    },
}

/// The steps of the statement.
pub fn plan_alter(
    ctx: &AlterContext<'_>,
    database: &DbInfo,
    table: &TableInfo,
    actions: &[AlterAction],
) -> Result<Vec<AlterStep>, DdlError> {
    plan_steps(ctx, database, table, actions, Mode::Online)
}

/// Like [`plan_alter`], but no step changes stored rows or index entries in place: the table is copied instead.
pub fn plan_alter_in_transaction(
    ctx: &AlterContext<'_>,
    database: &DbInfo,
    table: &TableInfo,
    actions: &[AlterAction],
) -> Result<Vec<AlterStep>, DdlError> {
    if algorithm::requested(actions)?.1 == "NONE" {
        let advice = "remove the clause, or run the statement outside the transaction";
        return Err(DdlError::Rejected(crate::transaction::not_transactional("LOCK=NONE", advice)));
    }
    plan_steps(ctx, database, table, actions, Mode::Transactional)
}

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    /// Clients write between the steps.
    Online,
    Transactional,
}

fn plan_steps(
    ctx: &AlterContext<'_>,
    database: &DbInfo,
    table: &TableInfo,
    actions: &[AlterAction],
    mode: Mode,
) -> Result<Vec<AlterStep>, DdlError> {
    if actions.iter().any(|action| is_on_partitions(action) && !replaces_partitioning(action))
        && has_several_changes(actions)
    {
        return Err(reject(
            ErrorCode::ParseError,
            "A partition operation cannot be combined with other changes",
        ));
    }
    let mut planner = Planner::after(ctx, database, table, actions)?;
    check_ttl(&planner.table)?;
    if !planner.rebuilds {
        check_auto_random(&planner.table)?;
    }
    planner.steps = group::removals_last(table, std::mem::take(&mut planner.steps));
    let needs_copy = match mode {
        // A temporary table has no rows that a job would see.
        _ if table.id.is_temporary() => false,
        Mode::Online => group::may_fail_too_late(table, &planner.steps),
        Mode::Transactional => {
            planner.steps.iter().any(|step| step.change().is_some() && group::may_fail(table, step))
        }
    };
    if planner.table.searches_handle() || needs_copy {
        // A copy that only a transaction needs must give the definition that the online change gives.
        if !(planner.rebuilds
            || planner.table.searches_handle()
            || group::may_fail_too_late(table, &planner.steps))
        {
            planner.clusters = None;
        }
        planner.rebuild();
    }
    if mode == Mode::Online && !(planner.rebuilds || table.id.is_temporary()) {
        planner.steps = relax::postpone(table, &planner.table, std::mem::take(&mut planner.steps));
        relax::replace_keys_late(table, &planner.table, &mut planner.steps);
        if relax::needs_copy(table, &planner.table, &planner.steps)
            || group::moves_ttl_name(table, &planner.table)
        {
            planner.rebuild_with_same_result();
        }
    }
    if planner.rebuilds {
        planner.plan_rebuild(table)?;
    }
    algorithm::check(actions, table, &planner.table, &planner.steps)?;
    undo::place_undos(table, &mut planner.steps);
    Ok(group::into_jobs(table, planner.steps))
}

/// The single changes that the jobs of a statement make, in order.
pub(crate) fn kinds(steps: &[AlterStep]) -> impl Iterator<Item = &JobKind> {
    steps.iter().flat_map(|step| match step {
        AlterStep::Job(JobKind::MultiSchemaChange { changes }) => {
            changes.iter().map(|change| &change.kind).collect()
        }
        AlterStep::Job(JobKind::RebuildTable { changes, .. }) => changes.iter().collect(),
        AlterStep::Job(kind) => vec![kind],
        AlterStep::VerifyCheck { .. } | AlterStep::VerifyForeignKey { .. } | AlterStep::Note { .. } => {
            Vec::new()
        }
    })
}

/// The columns that the jobs of a statement add.
pub fn added_columns(steps: &[AlterStep]) -> impl Iterator<Item = &ColumnInfo> {
    kinds(steps).filter_map(|kind| match kind {
        JobKind::AddColumn { column, .. } => Some(&**column),
        _ => None,
    })
}

/// Refuses at once a new name of the table that its job, the last of the statement, would refuse.
pub fn check_new_name(schema: &InfoSchema, table: &TableInfo, steps: &[AlterStep]) -> Result<(), DdlError> {
    for kind in kinds(steps) {
        let JobKind::RenameTables { renames } = kind else { continue };
        for rename in renames {
            let home = schema.database_by_id(rename.new_schema_id);
            let other =
                home.and_then(|home| crate::user_table(schema, home.name.lower(), rename.new_name.lower()));
            if other.is_some_and(|other| other.id != table.id) {
                return Err(refuse(ErrorCode::TableExistsError, &[&rename.new_name]));
            }
            if rename.old_schema_id != rename.new_schema_id && !table.triggers.is_empty() {
                return Err(refuse(ErrorCode::TrgInWrongSchema, &[]));
            }
        }
    }
    Ok(())
}

fn has_several_changes(actions: &[AlterAction]) -> bool {
    let is_modifier = |action: &AlterAction| {
        matches!(
            action,
            AlterAction::Online(_)
                | AlterAction::Validation(_)
                | AlterAction::Force
                | AlterAction::UpdateIndexes(_)
        )
    };
    actions.iter().filter(|action| !is_modifier(action)).count() > 1
}

/// The column definitions of a statement.
fn definitions(actions: &[AlterAction]) -> impl Iterator<Item = &ColumnDef> {
    actions.iter().flat_map(|action| match action {
        AlterAction::AddColumn { column, .. }
        | AlterAction::ModifyColumn { column, .. }
        | AlterAction::ChangeColumn { column, .. } => std::slice::from_ref(&**column),
        AlterAction::AddColumns { columns, .. } => columns,
        _ => &[],
    })
}

struct Planner<'a> {
    ctx: &'a AlterContext<'a>,
    database: &'a DbInfo,
    /// The table as the steps so far leave it; ids are provisional.
    table: TableInfo,
    /// For the columns that the statement defines: the table's as it will be.
    collation: Collation,
    steps: Vec<Planned>,
    /// The rows have to be copied.
    rebuilds: bool,
    /// Whether a new primary key is to be clustered then.
    clusters: Option<bool>,
    /// Whether the copy leaves the indexes in the order in which they were added.
    keeps_index_order: bool,
    /// All clauses of the statement.
    actions: &'a [AlterAction],
    /// The columns that the statement declares NULL, which therefore cannot join the primary key.
    declared_null: Vec<CiName>,
}

/// A step before steps are grouped.
enum Planned {
    Change(SubJob),
    Other(AlterStep),
}

impl Planned {
    fn change(&self) -> Option<&JobKind> {
        match self {
            Self::Change(change) => Some(&change.kind),
            Self::Other(_) => None,
        }
    }
}

impl<'a> Planner<'a> {
    /// With all actions of a statement planned.
    fn after(
        ctx: &'a AlterContext<'a>,
        database: &'a DbInfo,
        table: &TableInfo,
        actions: &'a [AlterAction],
    ) -> Result<Self, DdlError> {
        let mut planner = Planner {
            ctx,
            database,
            table: table.clone(),
            collation: final_collation(database, table, actions)?,
            steps: Vec::new(),
            rebuilds: false,
            clusters: None,
            keeps_index_order: false,
            actions,
            declared_null: Vec::new(),
        };
        let actions = order::drops_first(table, actions);
        order::check_targets(table, &actions)?;
        let (repartitions, actions): (Vec<_>, Vec<_>) =
            swap::with_room_for_names(table, &actions).into_iter().partition(replaces_partitioning);
        if table.partition.is_none() && repartitions.contains(&AlterAction::RemovePartitioning) {
            return Err(refuse(ErrorCode::PartitionMgmtOnNonpartitioned, &[]));
        }
        if !repartitions.is_empty() && has_several_changes(planner.actions) {
            // One copy makes all changes, so the old partitioning does not restrict them.
            planner.table.partition = None;
            planner.rebuild();
        }
        // UPDATE INDEXES says which indexes the PARTITION BY before it finds.
        let (scopes, others): (Vec<_>, Vec<_>) =
            actions.iter().partition(|action| matches!(action, AlterAction::UpdateIndexes(_)));
        // CONVERT TO holds for all columns, also for those that the statement defines behind it.
        let (converts, others): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|action| matches!(action, AlterAction::ConvertCharset { .. }));
        // Keys and constraints see the final columns, and foreign keys see the final indexes.
        let (mut constraints, others): (Vec<_>, Vec<_>) =
            others.into_iter().partition(|action| matches!(action, AlterAction::AddConstraint(_)));
        constraints.sort_by_key(|action| {
            matches!(action, AlterAction::AddConstraint(TableConstraint::ForeignKey(_)))
        });
        for action in scopes.into_iter().chain(others).chain(converts.last().copied()).chain(constraints) {
            planner.action(action)?;
        }
        if planner.table.public_columns().next().is_none() {
            return Err(refuse(ErrorCode::CantRemoveAllFields, &[]));
        }
        for name in redundant_indexes(&planner.table) {
            planner.drop_index(name.as_str(), false)?;
        }
        planner.table.renumber();
        planner.retype_partitions(table)?;
        repartitions.iter().try_for_each(|action| planner.action(action))?;
        planner.check_result(table)?;
        Ok(planner)
    }

    /// The rules that apply to the result of all clauses.
    fn check_result(&self, old: &TableInfo) -> Result<(), DdlError> {
        definitions(self.actions).try_for_each(|definition| check_generated(&self.table, definition))?;
        // A column may have become generated behind one that reads it. Other changes are allowed on such a table.
        if definitions(self.actions).next().is_some() {
            self.check_order()?;
        }
        if self.table.primary_key_columns().iter().any(|column| self.declared_null.contains(&column.name)) {
            return Err(crate::define::primary_cant_be_null());
        }
        for action in self.actions.iter().filter(|_| self.table.primary_key_columns().is_empty()) {
            let AlterAction::OrderBy(items) = action else { continue };
            if let Some(name) = items.iter().find_map(|item| self.missing_column(&item.expr)) {
                return Err(refuse(ErrorCode::BadFieldError, &[&name, &"order clause"]));
            }
        }
        check_changed_table(old, &self.table)
    }

    /// A column that the expression reads and the table does not have.
    fn missing_column(&self, expr: &ast::Expr) -> Option<String> {
        dependencies(expr).into_keys().find(|name| self.table.public_column(name).is_none())
    }

    /// Plans a change of the table as it is in `self.table`: to be called before that is brought up to date.
    fn job(&mut self, kind: JobKind) {
        let undo = self.undo_of(&kind);
        self.steps.push(Planned::Change(SubJob::new(kind, undo)));
    }

    fn set(&mut self, setting: TableSetting) {
        self.job(JobKind::ChangeSetting { setting: setting.clone() });
        setting.apply(&mut self.table);
    }

    fn note(&mut self, code: ErrorCode, message: String) {
        self.steps.push(Planned::Other(AlterStep::Note { code, message }));
    }

    fn action(&mut self, action: &AlterAction) -> Result<(), DdlError> {
        match action {
            AlterAction::AddColumn { if_not_exists, column, position } => {
                self.add_column(column, position.as_ref(), *if_not_exists)
            }
            AlterAction::AddColumns { columns, constraints } => {
                for column in columns {
                    self.add_column(column, None, false)?;
                }
                constraints.iter().try_for_each(|constraint| self.add_constraint(constraint))
            }
            AlterAction::AddConstraint(constraint) => self.add_constraint(constraint),
            AlterAction::DropColumn { if_exists, name } => self.drop_column(name, *if_exists),
            AlterAction::DropIndex { if_exists, name } => self.drop_index(name, *if_exists),
            AlterAction::DropPrimaryKey => self.drop_index("PRIMARY", false),
            AlterAction::DropForeignKey { if_exists, name } => self.drop_foreign_key(name, *if_exists),
            AlterAction::DropConstraint(name) => self.drop_constraint(name),
            AlterAction::ModifyColumn { if_exists, column, position } => {
                self.modify_column(&column.name, column, position.as_ref(), *if_exists)
            }
            AlterAction::ChangeColumn { if_exists, old_name, column, position } => {
                self.modify_column(old_name, column, position.as_ref(), *if_exists)
            }
            AlterAction::SetDefault { column, value, parenthesised } => {
                let mut changed = self.column(column)?.clone();
                set_default(&self.ctx.define, &mut changed, value, *parenthesised)?;
                self.replace_column(column, changed)
            }
            AlterAction::DropDefault(column) => {
                let mut changed = self.column(column)?.clone();
                changed.default_value = None;
                changed.default_bytes = None;
                changed.default_is_expr = false;
                changed.default_sequence = None;
                // Even a nullable column then requires a value.
                let is_computed = changed.is_generated() || changed.is_auto_increment();
                changed.field_type.flags.set(TypeFlags::NO_DEFAULT_VALUE, !is_computed);
                self.replace_column(column, changed)
            }
            AlterAction::RenameColumn { from, to } => {
                let mut changed = self.column(from)?.clone();
                if changed.name != CiName::new(to.as_str()) {
                    self.check_rename(&changed.name)?;
                }
                check_identifier(to)?;
                changed.name = CiName::new(to.as_str());
                self.replace_column(from, changed)
            }
            AlterAction::AlterCheck { name, enforced } => self.alter_check(name, *enforced),
            AlterAction::DropCheck(name) => self.drop_check(name),
            AlterAction::RenameIndex { from, to } => self.rename_index(from, to),
            AlterAction::AlterIndex { name, visible } => self.alter_index(name, *visible),
            AlterAction::RenameTable(target) => self.rename_table(target),
            AlterAction::ConvertCharset { charset, collation } => {
                let collation = resolve_charset(
                    charset.as_deref(),
                    collation.as_deref(),
                    self.database.default_collation(),
                )?;
                self.convert_charset(collation)
            }
            AlterAction::Options(options) => match action.column_visibility() {
                Some((name, visible)) => {
                    let changed = ColumnInfo { invisible: !visible, ..self.column(name)?.clone() };
                    self.replace_column(name, changed)
                }
                None => self.options(options),
            },
            // Accepted and meaningless here.
            AlterAction::OrderBy(_)
            | AlterAction::Keys(_)
            | AlterAction::Online(_)
            | AlterAction::Validation(_)
            | AlterAction::Force
            | AlterAction::TiFlashReplica(_) => Ok(()),
            AlterAction::Cache(is_on) => {
                let wanted = if *is_on { Caching::On } else { Caching::Off };
                if self.table.caching != wanted && !self.table.id.is_temporary() {
                    self.set(TableSetting::Caching(Caching::Switching));
                    self.set(TableSetting::Caching(wanted));
                }
                Ok(())
            }
            AlterAction::PartitionBy(by) => self.partition_by(by),
            AlterAction::Tablespace(_) => Err(refuse(ErrorCode::UnsupportedDdlOperation, &[&"TABLESPACE"])),
            AlterAction::UpdateIndexes(indexes) => self.update_indexes(indexes),
            AlterAction::PlacePartition { partition, policy } => {
                if self.table.partition.is_none() {
                    return Err(refuse(ErrorCode::PartitionMgmtOnNonpartitioned, &[]));
                }
                self.table.named_partitions([partition.as_str()]).map_err(DdlError::Rejected)?;
                self.set(TableSetting::PartitionPlacement(partition.as_str().into(), named_policy(policy)));
                Ok(())
            }
            AlterAction::RemoveTtl => {
                self.set(TableSetting::Ttl(None));
                Ok(())
            }
            AlterAction::RemovePartitioning => self.remove_partitioning(),
            AlterAction::FirstPartition(_)
            | AlterAction::LastPartition(_)
            | AlterAction::AddPartitions(_)
            | AlterAction::AddPartitionCount(_)
            | AlterAction::DropPartitions { .. }
            | AlterAction::TruncatePartitions(_)
            | AlterAction::CoalescePartitions(_)
            | AlterAction::ReorganizePartitions { .. }
            | AlterAction::ExchangePartition { .. }
            | AlterAction::MaintainPartitions { .. } => self.change_partitions(action),
        }
    }

    fn column(&self, name: &str) -> Result<&ColumnInfo, DdlError> {
        self.table.public_column(name).ok_or_else(|| unknown_column(name, &self.table))
    }

    fn add_constraint(&mut self, constraint: &TableConstraint) -> Result<(), DdlError> {
        match constraint {
            TableConstraint::Index(definition) => self.add_index_definition(definition),
            TableConstraint::ForeignKey(_) if self.table.partition.is_some() => {
                Err(refuse(ErrorCode::ForeignKeyOnPartitioned, &[]))
            }
            TableConstraint::ForeignKey(key) => {
                let mut info = foreign_key_info(&self.ctx.define, &mut self.table, key)?;
                if key.name.is_none() {
                    info.name = next_foreign_key_name(&self.table, &self.dropped_foreign_keys());
                }
                if !has_index(&self.table, &info.columns) {
                    self.add_index(&implicit_index(&self.table, key, &info), Some(IndexInfo::IMPLICIT))?;
                }
                self.job(JobKind::AddForeignKey { foreign_key: info.clone() });
                let undo = JobKind::DropForeignKey { name: info.name.clone() };
                self.steps.push(Planned::Other(AlterStep::VerifyForeignKey { key: info.clone(), undo }));
                if let Some((old, new)) = inherited_index(&self.table, key, &info) {
                    self.rename_index(old.as_str(), new.as_str())?;
                }
                self.table.foreign_keys.push(info);
                Ok(())
            }
            TableConstraint::Check(check) => self.add_check(check, None),
        }
    }

    fn dropped_foreign_keys(&self) -> Vec<&CiName> {
        let dropped = self.steps.iter().filter_map(Planned::change).filter_map(|kind| match kind {
            JobKind::DropForeignKey { name } => Some(name),
            _ => None,
        });
        dropped.collect()
    }

    /// Whether a foreign key, a CHECK constraint and a unique key have this name.
    fn constraints_named(&self, name: &str) -> [bool; 3] {
        let is_handle = self.table.pk_is_handle && name.eq_ignore_ascii_case("primary");
        [
            self.table.foreign_keys.iter().any(|key| key.name.matches(name)),
            self.table.checks.iter().any(|check| check.name.matches(name)),
            is_handle || self.table.index(name).is_some_and(|index| index.unique),
        ]
    }

    fn drop_constraint(&mut self, name: &str) -> Result<(), DdlError> {
        match self.constraints_named(name) {
            [true, false, false] => self.drop_foreign_key(name, false),
            [false, true, false] => self.drop_check(name),
            [false, false, true] => self.drop_index(name, false),
            [false, false, false] => Err(refuse(ErrorCode::ConstraintNotFound, &[&name])),
            _ => Err(raise(codes::AMBIGUOUS_CONSTRAINT, &[&name])),
        }
    }

    fn drop_foreign_key(&mut self, name: &str, if_exists: bool) -> Result<(), DdlError> {
        let Some(key) = self.table.foreign_keys.iter().find(|key| key.name.matches(name)) else {
            return self.missing(name, if_exists);
        };
        let name = key.name.clone();
        self.job(JobKind::DropForeignKey { name: name.clone() });
        self.table.foreign_keys.retain(|other| other.name != name);
        Ok(())
    }

    fn missing(&mut self, name: &str, if_exists: bool) -> Result<(), DdlError> {
        let error = cant_drop(name);
        if if_exists {
            self.note(ErrorCode::CantDropFieldOrKey, error.message);
            return Ok(());
        }
        Err(DdlError::Rejected(error))
    }

    /// CONVERT TO CHARACTER SET. Columns in indexes are changed one by one, and their indexes with them: these are
    /// sorted by the collation. So are columns whose values may not be those of the new set, or on which other values
    /// rely. For the others it is only a word.
    fn convert_charset(&mut self, collation: Collation) -> Result<(), DdlError> {
        for column in self.table.public_columns().cloned().collect::<Vec<_>>() {
            if !is_converted(&column.field_type) {
                continue;
            }
            if let DefaultValue::Literal(text) = column.default()
                && collation.charset().accepts(text).is_err()
            {
                return Err(refuse(ErrorCode::InvalidDefault, &[&column.name]));
            }
            let duplicate = |field_type: &FieldType| duplicate_element(column.name.as_str(), field_type);
            if duplicate(&column.field_type).is_none()
                && let Some(error) = duplicate(&column.field_type.clone().with_collation(collation))
            {
                return Err(DdlError::Rejected(error));
            }
            if let Some(code) = wider_text(&column.field_type, collation.charset()) {
                let length = FieldType::new(code).length;
                self.retype_column(&column, FieldType { code, length, ..column.field_type.clone() })?;
            }
        }
        let is_indexed = |column: &ColumnInfo| {
            self.table.indices.iter().any(|index| index.columns.iter().any(|part| part.name == column.name))
        };
        let converted = |column: &&ColumnInfo| {
            let own = &column.field_type;
            // An ENUM or SET is stored as a number, which changes only if it is computed.
            let changes = || match own.is_text() {
                true => is_indexed(column) || !keeps_values(own, collation.charset()),
                false => column.is_generated() && crate::reorg::is_kept(&self.table, column),
            };
            is_converted(own)
                && own.collation.current() != collation
                && (changes() || self.assigns_rows(&column.name) || self.is_relied_on(&column.name))
        };
        let rewritten: Vec<ColumnInfo> = self.table.public_columns().filter(converted).cloned().collect();
        for column in rewritten {
            let field_type = column.field_type.clone().with_collation(collation);
            self.retype_column(&column, field_type)?;
        }
        self.job(JobKind::AlterTableCharset {
            charset: collation.charset().name().to_owned(),
            collation: collation.name().to_owned(),
            convert_columns: true,
        });
        let columns = self.table.columns.iter_mut().filter(|column| !is_hidden_key(column));
        for own in columns.map(|column| &mut column.field_type) {
            if is_converted(own) && own.collation.current() != collation {
                *own = own.clone().with_collation(collation);
            }
        }
        Ok(())
    }

    fn rename_table(&mut self, target: &ast::ObjectName) -> Result<(), DdlError> {
        let new_schema_id = match &target.schema {
            None => self.database.id,
            Some(schema) => (self.ctx.database_id)(schema).ok_or_else(|| {
                reject(ErrorCode::BadDbError, format!("Unknown database '{}'", schema.as_str()))
            })?,
        };
        let rename = TableRename {
            table_id: self.table.id,
            old_schema_id: self.database.id,
            new_schema_id,
            old_name: self.table.name.clone(),
            new_name: CiName::new(target.name.as_str()),
        };
        self.job(JobKind::RenameTables { renames: vec![rename] });
        Ok(())
    }

    fn options(&mut self, options: &[TableOption]) -> Result<(), DdlError> {
        check_options(&self.ctx.define, self.table.name.as_str(), options)?;
        for option in options {
            match option {
                TableOption::Comment(comment) => {
                    let comment = table_comment(&self.ctx.define, self.table.name.as_str(), comment)?;
                    self.job(JobKind::AlterTableComment { comment });
                }
                TableOption::ShardRowIdBits(bits) if !self.table.is_clustered() => {
                    self.set(TableSetting::ShardRowIdBits((*bits).min(SHARD_BITS_MAX.into())))
                }
                TableOption::AutoRandomBase(next) if self.table.auto_random().is_some() => {
                    self.job(JobKind::RebaseAutoIncrement { next: *next })
                }
                TableOption::AutoIdCache(1) if self.table.auto_id_cache != 1 => {
                    let message = "Can't Alter AUTO_ID_CACHE between 1 and non-1, \
                                   the underlying implementation is different";
                    return Err(reject(ErrorCode::UnknownError, message.to_owned()));
                }
                TableOption::AutoIncrement(next) => self.job(JobKind::RebaseAutoIncrement { next: *next }),
                TableOption::PlacementPolicy(name) => self.set(TableSetting::Placement(named_policy(name))),
                TableOption::Charset(_)
                | TableOption::Collate(_)
                | TableOption::Engine(_)
                | TableOption::AutoIdCache(_)
                | TableOption::AutoRandomBase(_)
                | TableOption::ShardRowIdBits(_)
                | TableOption::PreSplitRegions(_)
                | TableOption::RowFormat(_)
                | TableOption::KeyBlockSize(_)
                | TableOption::Other { .. } => {}
            }
        }
        let ttl = build_ttl(&self.table, options)?;
        if ttl != self.table.ttl {
            self.set(TableSetting::Ttl(ttl));
        }
        if options.iter().any(|option| matches!(option, TableOption::Charset(_) | TableOption::Collate(_))) {
            let collation = collation_of_options(options, self.table.default_collation())?;
            self.job(JobKind::AlterTableCharset {
                charset: collation.charset().name().to_owned(),
                collation: collation.name().to_owned(),
                convert_columns: false,
            });
        }
        Ok(())
    }
}

/// The default collation that a statement leaves a table with.
fn final_collation(
    database: &DbInfo,
    table: &TableInfo,
    actions: &[AlterAction],
) -> Result<Collation, DdlError> {
    check_same_charset(actions.iter().flat_map(|action| match action {
        AlterAction::ConvertCharset { charset, .. } => charset.as_deref().into_iter().collect(),
        AlterAction::Options(options) => charsets(options).collect(),
        _ => Vec::new(),
    }))?;
    actions.iter().try_fold(table.default_collation(), |before, action| match action {
        AlterAction::ConvertCharset { charset, collation } => {
            resolve_charset(charset.as_deref(), collation.as_deref(), database.default_collation())
        }
        AlterAction::Options(options) => collation_of_options(options, before),
        _ => Ok(before),
    })
}

/// The type that a TEXT column needs to hold as many characters in a wider character set.
fn wider_text(old: &FieldType, new: Charset) -> Option<TypeCode> {
    match old.code {
        _ if !old.is_text() || new.max_bytes() <= old.charset().max_bytes() => None,
        TypeCode::TinyBlob => Some(TypeCode::Blob),
        TypeCode::Blob => Some(TypeCode::MediumBlob),
        TypeCode::MediumBlob => Some(TypeCode::LongBlob),
        _ => None,
    }
}

/// Whether all stored text of a column is, byte for byte, a stored value in another character set.
fn keeps_values(column: &FieldType, new: Charset) -> bool {
    let old = column.charset();
    match new {
        // BINARY is padded with zero bytes, and the length of a binary string counts bytes.
        Charset::Binary if !column.is_blob() => false,
        _ if old == new || old == Charset::Ascii => true,
        Charset::Binary => old.is_utf8(),
        // Characters beyond the first plane have four bytes in every set.
        _ => new.is_unicode() && (new.max_bytes() == 4 || old.max_bytes() < 4),
    }
}

/// Whether CONVERT TO CHARACTER SET applies to a column.
fn is_converted(column: &FieldType) -> bool {
    column.has_charset() && !column.is_binary_string()
}

fn unknown_column(name: &str, table: &TableInfo) -> DdlError {
    reject(ErrorCode::BadFieldError, format!("Unknown column '{name}' in '{}'", table.name))
}

fn no_such_key(name: &str, table: &TableInfo) -> DdlError {
    reject(ErrorCode::KeyDoesNotExist, format!("Key '{name}' doesn't exist in table '{}'", table.name))
}
