//! ALTER TABLE of a table that only its session knows: the rows are copied into a new one, which takes its place.

use std::sync::Arc;

use tidewater_catalog::{ColumnInfo, DbInfo, TableInfo, quote_identifier};
use tidewater_ddl::{AlterContext, plan_copy};
use tidewater_parser::ast::{AlterAction, ObjectName};
use tidewater_parser::parse_one;
use tidewater_types::{ErrorCode, SqlError, TypeFlags};

use crate::context::Arguments;
use crate::dispatch::from_parse;
use crate::error::{from_ddl, no_such_table};
use crate::result::OkResult;
use crate::session::Session;
use crate::temporary::check_action;

/// The name of the new table while it is filled. No statement can make a table whose name ends in a blank.
pub(super) const COPY: &str = "#sql-copy ";

impl Session {
    /// `None` if the session has no table of this name.
    pub(super) async fn alter_temporary_table(
        &mut self,
        name: &ObjectName,
        actions: &[AlterAction],
    ) -> Result<Option<OkResult>, SqlError> {
        let schema = self.env.db.schema();
        let Ok(home) = self.env.names().database_name(name.schema.as_deref()) else { return Ok(None) };
        let Some(old) = self.transaction.temporary.find(&home, &name.name).map(Arc::clone) else {
            return Ok(None);
        };
        actions.iter().try_for_each(check_action)?;
        let database = self.writable_database(&schema, name.schema.as_deref())?;
        let (mut target, mut changes) = (name, Vec::new());
        for action in actions {
            match action {
                AlterAction::RenameTable(to) => target = to,
                _ => changes.push(action.clone()),
            }
        }
        let target_database = self.writable_database(&schema, target.schema.as_deref())?;
        if self
            .transaction
            .temporary
            .find(target_database.name.lower(), &target.name)
            .is_some_and(|own| own.id != old.id)
        {
            return Err(SqlError::with(ErrorCode::TableExistsError, &[&target.name.as_str()]));
        }
        let mut copy = {
            let context = AlterContext {
                define: self.define_context(&database),
                database_id: &|_| None,
                table: &|other| Err(no_such_table(&home, &other.name)),
            };
            plan_copy(&context, &database, &old, &changes).map_err(from_ddl)?
        };
        (copy.table.name, copy.table.ttl) = (target.name.as_str().into(), None);
        let rows = self.copy_temporary_rows(&database, &old, &copy.table).await?;
        let id = self
            .transaction
            .temporary
            .find(&home, COPY)
            .map(|own| own.id)
            .ok_or_else(|| no_such_table(&home, COPY))?;
        self.transaction.drop_temporary_table(&self.env, name)?;
        self.transaction.temporary.describe(&target_database, TableInfo { id, ..copy.table });
        for (code, message) in copy.notes {
            self.env.statement.warnings.push_note(code.number(), message);
        }
        let warnings = self.env.statement.warnings.count();
        let info = format!("Records: {rows}  Duplicates: 0  Warnings: {warnings}");
        Ok(Some(OkResult { affected_rows: rows, info, ..self.env.ok() }))
    }

    /// Leaves the table [`COPY`] with all rows, or nothing.
    async fn copy_temporary_rows(
        &mut self,
        database: &DbInfo,
        old: &TableInfo,
        new: &TableInfo,
    ) -> Result<u64, SqlError> {
        let quote = |name: &str| quote_identifier(name, '`');
        let source = |column: &ColumnInfo| old.public_columns().find(|own| own.id == column.id);
        let mut filled = TableInfo { name: COPY.into(), ..new.clone() };
        for column in filled.columns.iter_mut().filter(|column| source(column).is_none()) {
            if column.field_type.flags.contains(TypeFlags::NO_DEFAULT_VALUE) {
                column.field_type.flags.remove(TypeFlags::NO_DEFAULT_VALUE);
                column.default_value.clone_from(&column.origin_default);
                column.default_bytes.clone_from(&column.origin_default_bytes);
            }
        }
        let written = new.public_columns().filter(|column| !column.is_generated());
        let (targets, sources): (Vec<_>, Vec<_>) = written
            .filter_map(|own| Some((quote(own.name.as_str()), quote(source(own)?.name.as_str()))))
            .unzip();
        if targets.is_empty() {
            return Err(SqlError::with(ErrorCode::CantRemoveAllFields, &[]));
        }
        let home = quote(database.name.as_str());
        let (into, from) = (quote(COPY), quote(old.name.as_str()));
        let sql = format!(
            "INSERT INTO {home}.{into} ({}) SELECT {} FROM {home}.{from}",
            targets.join(","),
            sources.join(",")
        );
        let insert = parse_one(&sql, &Default::default()).map_err(|error| from_parse(&error))?.statement;
        self.transaction.add_temporary_table(database, filled)?;
        let mode = self.env.vars.by_name("sql_mode").to_owned();
        let is_numbered = |column: &ColumnInfo| column.field_type.flags.contains(TypeFlags::AUTO_INCREMENT);
        // Only a column that is numbered from now on has its zeros replaced.
        if new.public_columns().any(|own| is_numbered(own) && source(own).is_some_and(is_numbered)) {
            let keeping_zeros = format!("{mode},NO_AUTO_VALUE_ON_ZERO");
            self.env.vars.set_known("sql_mode", keeping_zeros.trim_start_matches(','));
        }
        let copied = async {
            let ok = Box::pin(crate::dml::run(self, &insert, Arguments::default())).await?;
            self.transaction.commit(&self.env).await?;
            Ok(ok.affected_rows)
        };
        let copied = copied.await;
        self.env.vars.set_known("sql_mode", &mode);
        if copied.is_err() {
            self.transaction.rollback(&self.env).await;
            self.transaction.drop_temporary_table(
                &self.env,
                &ObjectName { schema: Some(database.name.as_str().into()), name: COPY.into() },
            )?;
        }
        copied
    }
}
