//! ADD, DROP, MODIFY, CHANGE and RENAME COLUMN, and SET and DROP DEFAULT.

use tidewater_catalog::{CiName, ColumnChange, ColumnInfo, ColumnPosition, JobKind, SubJob, TableInfo};
use tidewater_codec::ColumnId;

use tidewater_parser::ast::{self, BinaryOp, ColumnDef, Expr, IndexKind};
use tidewater_types::internal::portable_name;
use tidewater_types::{
    Charset, ConvertContext, Datum, ErrorCode, FieldType, SqlError, SqlMode, TimeZone, TypeCode, TypeFlags,
    convert_from, deeper,
};

use super::{Planned, Planner, unknown_column};
use crate::define::{
    ColumnParts, DefineContext, build_column, check_auto_random_change, check_indexed_type,
    check_key_lengths, check_place, column_key, dependencies, evaluate, is_hidden_key, outgrows_hidden_keys,
    parse_expression, refuse, store_literal,
};
use crate::error::{DdlError, reject};
use crate::reorg::{
    changes_values, is_kept, needs_reorganization, recomputes, replaces_values, zoned_values,
};

impl Planner<'_> {
    pub(super) fn add_column(
        &mut self,
        definition: &ColumnDef,
        position: Option<&ast::ColumnPosition>,
        if_not_exists: bool,
    ) -> Result<(), DdlError> {
        if self.table.column(&definition.name).is_some() {
            let message = format!("Duplicate column name '{}'", definition.name.as_str());
            if if_not_exists {
                self.note(ErrorCode::DupFieldname, message);
                return Ok(());
            }
            return Err(reject(ErrorCode::DupFieldname, message));
        }
        check_place(&self.ctx.define, self.table.name.as_str(), definition)?;
        if self.table.columns.len() >= crate::define::COLUMNS_MAX {
            return Err(refuse(ErrorCode::TooManyFields, &[]));
        }
        let (mut column, parts) = build_column(&self.ctx.define, definition, self.collation)?;
        if column.is_auto_increment() {
            self.rebuild();
        }
        self.note_definition(definition, &parts);
        let default = column
            .default_value
            .as_deref()
            .filter(|_| column.default_is_expr && column.default_sequence.is_none());
        // There is no empty geometry for existing rows: the copy fails if it finds a row.
        let lacks_value = column.field_type.code == TypeCode::Geometry
            && column.default() == tidewater_catalog::DefaultValue::Missing;
        if lacks_value
            || default.and_then(parse_expression).is_some_and(|expr| !dependencies(&expr).is_empty())
        {
            self.rebuild();
        } else {
            let is_required_expression = default.is_some() && column.field_type.is_not_null();
            if !set_origin_default(&self.ctx.define, &mut column)? {
                (column.origin_default, column.origin_default_bytes) = (None, None);
                self.rebuild();
            }
            // The expression gives NULL, so this copy also fails if it finds a row.
            if is_required_expression
                && column.origin_default.is_none()
                && column.origin_default_bytes.is_none()
            {
                self.rebuild();
            }
        }
        let position = self.position(position)?;
        let name = column.name.clone();
        self.place_column(column.clone(), &position);
        self.check_order()?;
        // A stored generated column is computed for each reader first, and then written into the rows.
        let stored = column.generated_stored.then(|| column.clone());
        column.generated_stored = false;
        self.job(JobKind::AddColumn { column: Box::new(column), position });
        if let Some(column) = stored {
            let change = Some(Box::new(self.column_change()));
            self.job(JobKind::ModifyColumn {
                old_name: name.clone(),
                column: Box::new(ColumnInfo { change, ..column }),
                position: ColumnPosition::Unchanged,
                changing_column: None,
            });
        }
        if parts.primary.is_some() {
            self.add_index_definition(&column_key(IndexKind::Primary, definition))?;
        }
        if parts.unique {
            self.add_index_definition(&column_key(IndexKind::Unique, definition))?;
        }
        parts.checks.iter().try_for_each(|check| self.add_check(check, Some(name.as_str())))
    }

    /// Records what can be judged only when all clauses are known.
    fn note_definition(&mut self, definition: &ColumnDef, parts: &ColumnParts) {
        if parts.explicit_null {
            self.declared_null.push(definition.name.as_str().into());
        }
        // A later clause may add the missing column. Only a copy makes both appear at once.
        if definition.options.iter().any(|option| match option {
            ast::ColumnOption::Generated { expr, .. } => self.missing_column(expr).is_some(),
            _ => false,
        }) {
            self.rebuild();
        }
    }

    /// A column that this statement adds, and then makes NOT NULL for a primary key, has no NULL in the old rows.
    pub(super) fn fill_if_new(&mut self, changed: &mut ColumnInfo) {
        for step in &mut self.steps {
            if let Planned::Change(SubJob { kind: JobKind::AddColumn { column, .. }, .. }) = step
                && column.name == changed.name
                && column.origin_default.is_none()
                && column.origin_default_bytes.is_none()
                && !column.default_is_expr
            {
                set_implicit_origin_default(column);
                set_implicit_origin_default(changed);
            }
        }
    }

    /// Keeps the working copy in step with the jobs planned so far.
    pub(super) fn place_column(&mut self, mut column: ColumnInfo, position: &ColumnPosition) {
        self.table.max_column_id += 1;
        column.id = ColumnId(self.table.max_column_id);
        let at = position_offset(&self.table, position).unwrap_or(self.table.columns.len());
        self.table.columns.insert(at, column);
        self.table.renumber();
    }

    /// Puts a column where the statement wants it.
    fn move_column(&mut self, id: ColumnId, position: &ColumnPosition) -> Result<(), DdlError> {
        if *position == ColumnPosition::Unchanged {
            return Ok(());
        }
        let Some(at) = self.table.columns.iter().position(|column| column.id == id) else { return Ok(()) };
        let column = self.table.columns.remove(at);
        self.table.renumber();
        let to = position_offset(&self.table, position).unwrap_or(at);
        self.table.columns.insert(to, column);
        self.table.renumber();
        self.check_order()
    }

    /// Refuses a table in which a generated column stands before one that it reads and that is generated, too: they are
    /// computed in their order.
    pub(super) fn check_order(&self) -> Result<(), DdlError> {
        let generated: Vec<&ColumnInfo> =
            self.table.public_columns().filter(|column| column.is_generated()).collect();
        let reads_later = |(at, column): (usize, &&ColumnInfo)| {
            generated[at + 1..].iter().any(|later| depends(column, &later.name))
        };
        if generated.iter().enumerate().any(reads_later) {
            return Err(refuse(ErrorCode::GeneratedColumnNonPrior, &[]));
        }
        Ok(())
    }

    pub(super) fn position(
        &self,
        position: Option<&ast::ColumnPosition>,
    ) -> Result<ColumnPosition, DdlError> {
        Ok(match position {
            None => ColumnPosition::Unchanged,
            Some(ast::ColumnPosition::First) => ColumnPosition::First,
            Some(ast::ColumnPosition::After(name)) => ColumnPosition::After(self.column(name)?.name.clone()),
        })
    }

    pub(super) fn drop_column(&mut self, name: &str, if_exists: bool) -> Result<(), DdlError> {
        let Some(column) = self.table.public_column(name) else {
            return self.missing(name, if_exists);
        };
        let column = column.name.clone();
        let in_handle = self.table.primary_key_columns().iter().any(|key| key.name == column);
        if in_handle && self.table.is_clustered() {
            self.rebuild();
        }
        if self.table.ttl.as_ref().is_some_and(|ttl| ttl.column == column) {
            return Err(refuse(ErrorCode::TtlColumnCannotDrop, &[&column]));
        }
        self.check_dependent(&column)?;
        self.check_no_partitions_by(&column)?;
        // Indexes lose the column; those on nothing else go with it.
        let indices: Vec<CiName> = self
            .table
            .public_indices()
            .filter(|index| index.columns.iter().any(|part| part.name == column))
            .map(|index| index.name.clone())
            .collect();
        for index in indices {
            self.take_from_index(&index, &column)?;
        }
        self.release_checks(&column, true)?;
        self.job(JobKind::DropColumn { name: column.clone() });
        self.table.columns.retain(|other| other.name != column);
        self.table.renumber();
        Ok(())
    }

    pub(super) fn modify_column(
        &mut self,
        old_name: &str,
        definition: &ColumnDef,
        position: Option<&ast::ColumnPosition>,
        if_exists: bool,
    ) -> Result<(), DdlError> {
        if self.table.public_column(old_name).is_none() {
            let error = unknown_column(old_name, &self.table);
            if if_exists {
                self.note(ErrorCode::BadFieldError, error.to_string());
                return Ok(());
            }
            return Err(error);
        }
        check_place(&self.ctx.define, self.table.name.as_str(), definition)?;
        let old = self.column(old_name)?.clone();
        let renamed = !old.name.matches(&definition.name);
        if renamed && self.table.column(&definition.name).is_some() {
            return Err(reject(
                ErrorCode::DupFieldname,
                format!("Duplicate column name '{}'", definition.name.as_str()),
            ));
        }
        if renamed {
            self.check_rename(&old.name)?;
        }

        let (mut column, parts) = build_column(&self.ctx.define, definition, self.collation)?;
        self.note_definition(definition, &parts);
        // Newer weights of the same collation mean new keys: only who names the collation gets them.
        if column.field_type.collation == old.field_type.collation.current()
            && (self.is_in_handle(&old) || definition.data_type.collation.is_none())
        {
            column.field_type.collation = old.field_type.collation;
        }
        column.id = old.id;
        if !recomputes(&old, &column) {
            // The columns and indexes that are computed from it stay as they are.
            column.generated_zone.clone_from(&old.generated_zone);
        }
        column.origin_default.clone_from(&old.origin_default);
        column.origin_default_bytes.clone_from(&old.origin_default_bytes);
        let is_virtual = |column: &ColumnInfo| column.is_generated() && !column.generated_stored;
        if is_virtual(&old) != is_virtual(&column) {
            return Err(reject(
                ErrorCode::UnsupportedActionOnGeneratedColumn,
                "'Changing the STORED status' is not supported for generated columns.",
            ));
        }
        if self.table.primary_key_columns().iter().any(|key| key.id == old.id) {
            column.field_type.flags |= TypeFlags::NOT_NULL | TypeFlags::PRI_KEY;
        }
        // The copy assigns numbers to the rows that contain NULL or 0.
        let is_numbered =
            column.is_auto_increment() && !old.is_auto_increment() && !self.table.id.is_temporary();
        if old.is_generated() != column.is_generated() || is_numbered {
            self.rebuild();
        }
        self.remove_prefixes(&old, &column.field_type);
        // An integer key that needs a copy becomes an index here, and is then checked as one.
        self.check_retype(&old, &column);
        check_indexed_type(&self.table, &old.name, &column)?;
        check_auto_random_change(&old, &column)?;
        if matches!(position, Some(ast::ColumnPosition::After(name)) if old.name.matches(name)) {
            return Err(unknown_column(old_name, &self.table));
        }
        let position = self.position(position)?;
        let change = Some(Box::new(self.change_of(&old, &column.field_type)));
        self.job(JobKind::ModifyColumn {
            old_name: old.name.clone(),
            column: Box::new(ColumnInfo { change, ..column.clone() }),
            position: position.clone(),
            changing_column: None,
        });
        if let Some(slot) = self.table.columns.iter_mut().find(|other| other.id == old.id) {
            let offset = slot.offset;
            *slot = column.clone();
            slot.offset = offset;
        }
        self.move_column(old.id, &position)?;
        self.follow_rename(&old.name, &column.name);
        if old.field_type != column.field_type {
            check_key_lengths(&self.table, &column.name)?;
        }
        if parts.primary.is_some() {
            self.add_index_definition(&column_key(IndexKind::Primary, definition))?;
        }
        if parts.unique {
            self.add_index_definition(&column_key(IndexKind::Unique, definition))?;
        }
        parts.checks.iter().try_for_each(|check| self.add_check(check, Some(column.name.as_str())))
    }

    /// Makes indexes cover the whole column if its new type has no prefixes, or becomes as short as theirs. A prefix
    /// that stayed would apply again when the column is widened.
    fn remove_prefixes(&mut self, old: &ColumnInfo, new: &FieldType) {
        let is_shortened = !new.is_blob()
            && (old.field_type.is_blob() || new.length < old.field_type.length)
            && !self.table.id.is_temporary();
        let mut changed = false;
        for part in self.table.indices.iter_mut().flat_map(|index| &mut index.columns) {
            // As in MySQL, a prefix of a column without characters is refused.
            let is_obsolete = !new.is_string() || (is_shortened && (1..=part.length).contains(&new.length));
            if part.name == old.name && part.is_prefix() && is_obsolete {
                (part.length, changed) = (tidewater_catalog::FULL_LENGTH, true);
            }
        }
        if changed {
            self.rebuild();
        }
    }

    /// Indexes and TTL go on to name a column that has a new name.
    fn follow_rename(&mut self, old: &CiName, new: &CiName) {
        for part in self
            .table
            .indices
            .iter_mut()
            .flat_map(|index| &mut index.columns)
            .filter(|part| part.name == *old)
        {
            part.name = new.clone();
        }
        for name in
            self.table.foreign_keys.iter_mut().flat_map(|key| &mut key.columns).filter(|name| **name == *old)
        {
            *name = new.clone();
        }
        if let Some(mut ttl) = self.table.ttl.clone().filter(|ttl| ttl.column == *old && old != new) {
            ttl.column = new.clone();
            self.set(tidewater_catalog::TableSetting::Ttl(Some(ttl)));
        }
    }

    fn is_in_handle(&self, column: &ColumnInfo) -> bool {
        self.table.is_clustered() && self.table.primary_key_columns().iter().any(|key| key.id == column.id)
    }

    /// Refuses a new name for a column that expressions of the table name.
    pub(super) fn check_rename(&mut self, name: &CiName) -> Result<(), DdlError> {
        self.check_dependent(name)?;
        self.check_no_partitions_by(name)?;
        self.release_checks(name, false)
    }

    /// Refuses to take a column away from those that are computed from it.
    fn check_dependent(&mut self, name: &CiName) -> Result<(), DdlError> {
        let actions = self.actions;
        // A new column can take the name of one that is only renamed.
        let is_redefined = |column: &ColumnInfo| {
            let renames = |action: &ast::AlterAction| matches!(action, ast::AlterAction::RenameColumn { from, .. } if column.name.matches(from));
            super::definitions(actions).any(|new| column.name.matches(&new.name))
                && !actions.iter().any(renames)
        };
        // The new definition is checked at the end. No client may see the table between the two changes.
        if self
            .table
            .public_columns()
            .any(|other| is_redefined(other) && (depends(other, name) || default_reads(other, name)))
        {
            self.rebuild();
        }
        if self
            .table
            .public_columns()
            .any(|other| !is_redefined(other) && other.name != *name && default_reads(other, name))
        {
            return Err(refuse(ErrorCode::DependentByDefaultGeneratedValue, &[name, &self.table.name]));
        }
        let stays = |column: &&ColumnInfo| column.state.is_public() && !is_redefined(column);
        let mut dependent = self.table.columns.iter().filter(stays).filter(|other| depends(other, name));
        match dependent.next() {
            None => Ok(()),
            Some(column) if is_hidden_key(column) => Err(DdlError::Rejected(SqlError {
                code: ErrorCode::DependentByFunctionalIndex.number(),
                ..SqlError::new(
                    ErrorCode::UnknownError,
                    format!(
                        "Column '{name}' has a functional index dependency and cannot be dropped or renamed."
                    ),
                )
            })),
            Some(_) => Err(refuse(ErrorCode::DependentByGeneratedColumn, &[name])),
        }
    }

    /// Has the table rebuilt if values change that stand in the keys of its rows, or on which others rely.
    fn check_retype(&mut self, old: &ColumnInfo, column: &ColumnInfo) {
        let (from, to) = (&old.field_type, &column.field_type);

        let has_other_values =
            replaces_values(from, to, Some(&self.column_change())) || recomputes(old, column);
        // The same values may be another text, as with more digits of a second.
        let reads_otherwise = has_other_values
            || (from.code == TypeCode::Bit && from.length != to.length)
            || from.decimals.max(0) != to.decimals.max(0)
            || (from.code != to.code && self.table.columns.iter().any(computes_json))
            || ((from.flags | to.flags).contains(TypeFlags::ZEROFILL) && from != to);
        // Only a copy keeps the values that writers have computed in their own time zones.
        let loses_zones = old.generated_stored
            && !has_other_values
            && needs_reorganization(from, to)
            && zoned_values(&self.table).iter().any(|&at| self.table.columns[at].id == old.id);
        // Only a copy finds the rows for which a virtual column has no value.
        let may_be_null =
            has_other_values && !self.table.id.is_temporary() && self.feeds_required_virtual(column);
        if loses_zones
            || may_be_null
            || outgrows_hidden_keys(&self.table, column)
            || (needs_reorganization(from, to) && self.is_in_handle(old))
            || (has_other_values && self.is_in_handle(old))
            || (reads_otherwise && (self.is_relied_on(&old.name) || self.assigns_rows(&old.name)))
        {
            self.rebuild();
        }
    }

    /// Whether a column is a virtual one that is NOT NULL, or such a column is computed from it.
    fn feeds_required_virtual(&self, column: &ColumnInfo) -> bool {
        let mut affected = vec![column];
        // Generated columns read only those before them.
        for other in self.table.public_columns() {
            if affected.iter().any(|input| depends(other, &input.name)) {
                affected.push(other);
            }
        }
        affected.iter().any(|own| own.is_virtual_generated() && own.field_type.is_not_null())
    }

    /// Whether stored values, index entries, places of rows or CHECK constraints follow from a column, be it through
    /// virtual ones.
    pub(super) fn is_relied_on(&self, name: &CiName) -> bool {
        let mut names = vec![name];
        // Generated columns read only those before them.
        for other in self.table.columns.iter().filter(|other| other.state.is_public()) {
            if names.iter().any(|name| depends(other, name)) {
                if is_kept(&self.table, other) || self.assigns_rows(&other.name) {
                    return true;
                }
                names.push(&other.name);
            }
        }
        let mut checked =
            self.table.checks.iter().filter(|check| check.enforced).flat_map(|check| &check.columns);
        checked.any(|column| names.contains(&column))
    }

    /// Gives a column another type, and leaves all else.
    pub(super) fn retype_column(&mut self, old: &ColumnInfo, field_type: FieldType) -> Result<(), DdlError> {
        let change = Some(Box::new(self.change_of(old, &field_type)));
        let mut column = ColumnInfo { field_type, change, ..old.clone() };
        // A default is recorded in UTF-8, and a binary string keeps the bytes of the old character set.
        if old.field_type.is_text()
            && !old.field_type.charset().is_utf8()
            && column.field_type.is_binary_string()
            && let Some(text) = column.default_value.take_if(|text| !old.default_is_expr && !text.is_empty())
        {
            column.default_bytes = Some(old.field_type.charset().encode(text.as_bytes()).into_owned());
        }
        self.check_retype(old, &column);
        self.replace_column(old.name.as_str(), column)
    }

    /// The rules by which a change of type converts, as for INSERT: values that do not fit fail it in strict mode, and
    /// are cut with a warning otherwise. Zero dates are such values in strict mode only.
    pub(super) fn column_change(&self) -> ColumnChange {
        let convert = &self.ctx.define.convert;
        let mut sql_mode = convert.sql_mode;
        if !convert.strict {
            sql_mode.remove(SqlMode::NO_ZERO_DATE | SqlMode::NO_ZERO_IN_DATE);
        }
        let time_zone = portable_name(&convert.time_zone);
        ColumnChange { sql_mode, time_zone, now_micros: convert.now_micros }
    }

    /// The rules for one column. Dates that are only checked for NULL stay, although the SQL mode may refuse them.
    fn change_of(&self, old: &ColumnInfo, new: &FieldType) -> ColumnChange {
        let mut rules = self.column_change();
        if new.is_time() && !old.is_generated() && !changes_values(&old.field_type, new) {
            rules.sql_mode.remove(SqlMode::NO_ZERO_DATE | SqlMode::NO_ZERO_IN_DATE);
            rules.sql_mode.insert(SqlMode::ALLOW_INVALID_DATES);
        }
        rules
    }

    /// A column whose description changes and whose stored values stay.
    pub(super) fn replace_column(&mut self, old_name: &str, column: ColumnInfo) -> Result<(), DdlError> {
        let old = self.column(old_name)?.name.clone();
        if old != column.name && self.table.column(column.name.lower()).is_some() {
            return Err(reject(ErrorCode::DupFieldname, format!("Duplicate column name '{}'", column.name)));
        }
        self.job(JobKind::ModifyColumn {
            old_name: old.clone(),
            column: Box::new(column.clone()),
            position: ColumnPosition::Unchanged,
            changing_column: None,
        });
        self.follow_rename(&old, &column.name);
        let name = column.name.clone();
        if let Some(slot) = self.table.columns.iter_mut().find(|other| other.name == old) {
            *slot = column;
        }
        check_key_lengths(&self.table, &name)
    }
}

/// Whether a column is computed from another. Descriptions of version 0.1 do not list what it is computed from.
pub(crate) fn depends(generated: &ColumnInfo, column: &CiName) -> bool {
    generated.is_generated()
        && match &generated.dependencies {
            Some(columns) => columns.contains_key(column.lower()),
            None => reads(&generated.generated_expr, column),
        }
}

/// Whether a generated column may build a JSON value, which records the type of the column that it came from.
fn computes_json(column: &ColumnInfo) -> bool {
    let text = column.generated_expr.to_lowercase();
    column.is_generated()
        && (column.field_type.code == TypeCode::Json
            || ["json_array", "json_object", "json_set", "json_insert", "json_replace", "as json"]
                .iter()
                .any(|name| text.contains(name)))
}

/// Whether the DEFAULT of a column is computed from another.
fn default_reads(defaulted: &ColumnInfo, column: &CiName) -> bool {
    matches!(defaulted.default(), tidewater_catalog::DefaultValue::Expression(text) if reads(text, column))
}

/// Whether the text of an expression names a column.
fn reads(expression: &str, column: &CiName) -> bool {
    fn finds(expr: &Expr, column: &CiName) -> bool {
        matches!(expr, Expr::Column(found) if column.matches(&found.name))
            || expr.children().into_iter().any(|child| finds(child, column))
    }
    parse_expression(expression).is_some_and(|expr| finds(&expr, column))
}

/// Sets the value of the column in existing rows: its DEFAULT, or for NOT NULL the type's implicit one. Returns false
/// if that may differ from the value that a new row gets.
fn set_origin_default(ctx: &DefineContext<'_>, column: &mut ColumnInfo) -> Result<bool, DdlError> {
    use tidewater_catalog::DefaultValue;
    match column.default() {
        DefaultValue::Literal(_) => {
            column.origin_default.clone_from(&column.default_value);
            column.origin_default_bytes.clone_from(&column.default_bytes);
        }
        DefaultValue::CurrentTimestamp => {
            let zone = match column.field_type.code {
                TypeCode::Timestamp => TimeZone::utc(),
                _ => ctx.convert.time_zone.clone(),
            };
            let now = zone.local_time(ctx.convert.now_micros).truncate(column.field_type.fsp());
            column.origin_default = Some(now.format(column.field_type.fsp()));
        }
        DefaultValue::Missing => set_implicit_origin_default(column),
        DefaultValue::Expression(text) => {
            let (value, from) = computed_default(ctx, text)?;
            let has_quotient = parse_expression(text).is_some_and(|expr| divides(&expr));
            let context =
                ConvertContext { column: column.name.as_str().into(), row: 1, ..ctx.convert.clone() };
            let mut value = convert_from(
                &value,
                Some(&from).filter(|from| !from.is_string() || from.is_vector()),
                &column.field_type,
                &context,
            )
            .map_err(|error| DdlError::Rejected(error.to_sql_error(&context.column, context.row)))?;
            if let (Datum::Time(local), TypeCode::Timestamp) = (&value, column.field_type.code) {
                let in_utc = ctx.convert.time_zone.local_to_timestamp(*local);
                value = Datum::Time(in_utc.map_err(|_| refuse(ErrorCode::InvalidDefault, &[&column.name]))?);
            }
            let mut stored = ColumnInfo { default_value: None, default_is_expr: false, ..column.clone() };
            if !value.is_null() {
                store_literal(&mut stored, &value);
            }
            column.origin_default = stored.default_value;
            column.origin_default_bytes = stored.default_bytes;
            // The constant lacks the hidden digits of a quotient and the bytes of another character set. Its text lacks
            // the types within a JSON document.
            let is_recoded =
                column.field_type.is_binary_string() && from.is_text() && from.charset() != Charset::Utf8mb4;
            let in_utc =
                ConvertContext { time_zone: TimeZone::utc(), ..ConvertContext::new(SqlMode::empty()) };
            let is_kept = column.field_type.code != TypeCode::Json && column.field_type.code != TypeCode::Set
                || column.origin_default_datum(&in_utc) == value;
            return Ok(is_kept && !is_recoded && !has_quotient);
        }
        DefaultValue::Null | DefaultValue::AutoIncrement => {}
    }
    Ok(true)
}

fn divides(expr: &Expr) -> bool {
    match expr {
        Expr::Binary { op: BinaryOp::Divide, .. } => true,
        Expr::Chain(chain) if chain.rest.iter().any(|(op, _)| *op == BinaryOp::Divide) => true,
        _ => expr.children().into_iter().any(|child| deeper(|| divides(child))),
    }
}

/// The one value that a DEFAULT has for all rows that are there: 1674 if it has another one for each.
fn computed_default(
    ctx: &DefineContext<'_>,
    text: &str,
) -> Result<(Datum, tidewater_types::FieldType), DdlError> {
    let expr = parse_expression(text).ok_or_else(|| refuse(ErrorCode::InvalidDefault, &[&text]))?;
    if varies(&expr) {
        return Err(unsafe_default());
    }
    evaluate(ctx, &expr)
}

/// The error for a default that [`varies`], and that existing rows would need.
pub(crate) fn unsafe_default() -> DdlError {
    let message = "Statement is unsafe because it uses a system function that may return a different value \
                   on the slave";
    DdlError::Rejected(SqlError { code: 1674, ..SqlError::new(ErrorCode::UnknownError, message) })
}

/// Whether an expression has another value for each row, or for each who asks.
pub(crate) fn varies(expr: &Expr) -> bool {
    const FUNCTIONS: [&str; 16] = [
        "connection_id",
        "current_role",
        "current_user",
        "database",
        "found_rows",
        "last_insert_id",
        "nextval",
        "rand",
        "random_bytes",
        "row_count",
        "schema",
        "session_user",
        "system_user",
        "user",
        "uuid",
        "uuid_short",
    ];
    matches!(expr, Expr::Function(call) if FUNCTIONS.contains(&call.name.to_ascii_lowercase().as_str()))
        || expr.children().into_iter().any(|child| deeper(|| varies(child)))
}

/// Rows without a value for the column hold the type's implicit default.
pub(crate) fn set_implicit_origin_default(column: &mut ColumnInfo) {
    match tidewater_table::implicit_default(&column.field_type) {
        Datum::Bytes(bytes) if column.field_type.is_binary_string() => {
            column.origin_default_bytes = Some(bytes);
        }
        _ if column.field_type.code == TypeCode::Bit => column.origin_default_bytes = Some(vec![0]),
        zero => column.origin_default = Some(tidewater_table::datum_text(&zero, &column.field_type)),
    }
}

/// Where a column at this position comes to stand.
pub(crate) fn position_offset(table: &TableInfo, position: &ColumnPosition) -> Option<usize> {
    match position {
        ColumnPosition::Unchanged => None,
        ColumnPosition::First => Some(0),
        ColumnPosition::After(name) => table.column(name.lower()).map(|column| column.offset + 1),
    }
}
