//! CREATE TABLE, also by another table's description or from a query's rows.

use std::sync::Arc;

use tidewater_catalog::{ColumnInfo, DbInfo, JobKind, TableInfo};
use tidewater_codec::{Handle, IndexId, Key, TableId, physical_key};
use tidewater_ddl::define::{build_table_like, build_table_with};
use tidewater_ddl::{JobOptions, StagedTable, foreign_keys};
use tidewater_parser::ast::{self, ObjectName, Temporary};
use tidewater_types::{Datum, ErrorCode, SqlError};

use super::Plans;
use super::temporary::COPY;
use crate::context::Arguments;
use crate::database::TableSplit;
use crate::error::{from_ddl, from_txn, sql_error, wrong_object};
use crate::privileges::Rights;
use crate::query::Planned;
use crate::result::OkResult;
use crate::session::Session;
use crate::temporary::{check_definition, unsupported_on_temporary};
use crate::variables::ScatterNew;

/// Partitions of a table that tests cut into tiny regions.
const TINY_SPLIT_MAX: usize = 3;
/// Cuts of PRE_SPLIT_REGIONS in all partitions together.
const BORDERS_MAX: usize = 8192;

impl Session {
    pub(crate) async fn create_table(
        &mut self,
        create: &ast::CreateTable,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let mut plans = Plans::default();
        loop {
            match self.create_table_once(create, sql).await {
                Err(error) if plans.again_if(create.if_not_exists, &error) => {}
                result => return result.inspect(|_| self.warn_of_options(&create.name, &create.options)),
            }
        }
    }

    async fn create_table_once(
        &mut self,
        create: &ast::CreateTable,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        self.transaction.refuse_writes_in_stale_read()?;
        check_definition(create)?;
        let schema = self.env.db.schema();
        let database = self.writable_database(&schema, create.name.schema.as_deref())?;
        let is_local = create.scope() == Temporary::Local;
        if let Some(like) = &create.like {
            let home = self.env.names().database_name(like.schema.as_deref())?;
            if database.name.matches(&home) && like.name.eq_ignore_case(&create.name.name) {
                return Err(SqlError::with(ErrorCode::NonuniqTable, &[&like.name.as_str()]));
            }
        }
        let exists = if is_local {
            self.env.privileges().check_database(database.name.lower(), Rights::CREATE_TEMPORARY_TABLES)?;
            self.transaction.temporary.find(database.name.lower(), &create.name.name).is_some()
        } else {
            self.check_right(&database, &create.name.name, Rights::CREATE, "CREATE")?;
            schema.table(database.name.lower(), &create.name.name).is_some()
        };
        if exists {
            let message = format!("Table '{}.{}' already exists", database.name, create.name.name.as_str());
            if create.if_not_exists {
                self.env.statement.warnings.push_note(ErrorCode::TableExistsError.number(), message);
                return Ok(self.env.ok());
            }
            // A fault of the definition comes first: it would still be there after a DROP.
            if create.like.is_none() && create.query.is_none() {
                self.define_table(&database, create, &[])?;
            }
            return Err(sql_error(ErrorCode::TableExistsError, message));
        }
        let create = &*self.with_collations_named(create);
        let mut table = match &create.like {
            Some(like) => {
                let (home, like) =
                    self.env.names().known_table(&self.transaction.newest_schema(&self.env), like)?;

                if like.is_view() || like.sequence.is_some() {
                    return Err(wrong_object(format!("'{}.{}' is not BASE TABLE", database.name, like.name)));
                }
                if !like.is_virtual() && !like.id.is_of_session() {
                    self.env.privileges().check_table(&home, like.name.lower(), Rights::SELECT, "SELECT")?;
                }
                if create.temporary && like.partition.is_some() {
                    return Err(SqlError::with(ErrorCode::PartitionNoTemporary, &[]));
                }
                build_table_like(&like, &create.name.name)
            }
            None => match &create.query {
                Some(_) => return self.create_table_as(create, &database, sql).await,
                None => self.define_table(&database, create, &[])?,
            },
        };
        if create.temporary {
            table.ttl = None;
        }
        self.place_new_table(&mut table, create, &database)?;
        if is_local {
            self.transaction.add_temporary_table(&database, table)?;
            return Ok(self.env.ok());
        }
        foreign_keys::check_new_table_with(
            self.env.vars.hot.foreign_key_checks.into(),
            &schema,
            &database,
            &table,
        )
        .map_err(from_ddl)?;
        self.number_table(&mut table, create.scope()).await?;
        let id = table.id;
        let kind = JobKind::CreateTable { table: Box::new(table.clone()) };
        self.run_job(kind, &database, Some(&table), sql).await?;
        self.split_new_table(id).await?;
        Ok(self.env.ok())
    }

    /// A table that names no placement policy gets that of its database.
    fn place_new_table(
        &self,
        table: &mut TableInfo,
        create: &ast::CreateTable,
        home: &DbInfo,
    ) -> Result<(), SqlError> {
        let named = create.options.iter().rev().find_map(|option| match option {
            ast::TableOption::PlacementPolicy(name) => Some(name),
            _ => None,
        });
        match named {
            _ if create.temporary && table.placement_policy.is_some() => {
                return Err(unsupported_on_temporary("placement"));
            }
            Some(name) => table.placement_policy = tidewater_catalog::named_policy(name),
            None if create.like.is_some() || create.temporary => {}
            None => table.placement_policy.clone_from(&home.placement_policy),
        }
        self.check_policies(table.placement_policies())
    }

    fn define_table(
        &self,
        database: &DbInfo,
        create: &ast::CreateTable,
        selected: &[ColumnInfo],
    ) -> Result<TableInfo, SqlError> {
        let mut context = self.define_context(database);
        let table = build_table_with(&context, create, selected).map_err(from_ddl)?;
        if !table.is_common_handle || self.env.vars.by_name("tidb_enable_clustered_index") != "INT_ONLY" {
            return Ok(table);
        }
        context.clustered = false;
        build_table_with(&context, create, selected).map_err(from_ddl)
    }

    /// CREATE TABLE .. AS SELECT: the columns the query adds, then its rows.
    async fn create_table_as(
        &mut self,
        create: &ast::CreateTable,
        database: &Arc<DbInfo>,
        sql: &str,
    ) -> Result<OkResult, SqlError> {
        let Some(query) = &create.query else { return Ok(self.env.ok()) };
        let statement = ast::Statement::Query(query.clone());
        let context = self.env.statement(&self.transaction, self.env.statement.arguments.clone());
        let planned = self.plan_statement(&statement, &context)?;
        let selected: Vec<_> = planned.fields.iter().map(|field| self.selected_column(field)).collect();
        let mut table = self.define_table(database, create, &selected)?;
        if create.temporary {
            table.ttl = None;
        }
        // While it is filled, the new table must neither hide nor be hidden by a table that the query can name.
        let is_taken = self
            .transaction
            .newest_schema(&self.env)
            .table(database.name.lower(), &create.name.name)
            .is_some();
        let name = if is_taken { COPY } else { create.name.name.as_str() };
        let target = ObjectName { schema: Some(database.name.as_str().into()), name: name.into() };
        if create.scope() == Temporary::Local {
            self.transaction
                .add_temporary_table(database, TableInfo { name: name.into(), ..table.clone() })?;
            let filled = self.fill_new_table(create, query, &planned, &target).await;
            match self.transaction.temporary.find(database.name.lower(), name).map(|own| own.id) {
                Some(id) if filled.is_ok() => {
                    self.transaction.temporary.describe(database, TableInfo { id, ..table })
                }
                _ => _ = self.transaction.drop_temporary_table(&self.env, &target)?,
            }
            return filled;
        }
        self.place_new_table(&mut table, create, database)?;
        foreign_keys::check_new_table_with(
            self.env.vars.hot.foreign_key_checks.into(),
            &self.env.db.schema(),
            database,
            &table,
        )
        .map_err(from_ddl)?;
        self.number_table(&mut table, create.scope()).await?;
        let _staged = StagedTable::create(self.env.db.ddl(), database.id, &table).await.map_err(from_ddl)?;
        self.transaction.metadata.staged =
            Some((database.id, Arc::new(TableInfo { name: name.into(), ..table.clone() })));
        let filled = self.fill_new_table(create, query, &planned, &target).await;
        self.transaction.metadata.staged = None;
        match filled {
            Ok(_) => Box::pin(self.publish_staged_table(database, &table, sql)).await?,
            Err(_) => self.transaction.rollback(&self.env).await,
        }
        filled
    }

    async fn publish_staged_table(
        &mut self,
        database: &DbInfo,
        table: &TableInfo,
        sql: &str,
    ) -> Result<(), SqlError> {
        let mut options = JobOptions::default();
        options.is_staged = true;
        let kind = JobKind::CreateTable { table: Box::new(table.clone()) };
        self.run_job_with(kind, database, Some(table), options, sql).await?;
        // Until now other sessions could delete parent rows without seeing these children.
        for key in &table.foreign_keys {
            if self.env.vars.hot.foreign_key_checks
                && let Err(error) = self.verify_foreign_key(table.id, key).await
            {
                self.run_undo(JobKind::DropTable, database, table, sql).await?;
                return Err(error);
            }
        }
        Ok(())
    }

    /// An id that no table of this kind has.
    pub(super) async fn new_table_id(&self, temporary: Temporary) -> Result<TableId, SqlError> {
        let id = TableId(self.new_id().await?);
        Ok(if temporary == Temporary::Global { id.temporary() } else { id })
    }

    /// Writes the rows of CREATE TABLE .. AS SELECT, and commits them, as every statement does that changes the schema
    /// for all.
    async fn fill_new_table(
        &mut self,
        create: &ast::CreateTable,
        query: &ast::Query,
        planned: &Planned,
        target: &ObjectName,
    ) -> Result<OkResult, SqlError> {
        let insert = ast::Insert {
            hints: Vec::new(),
            replace: create.on_duplicate == ast::LoadConflict::Replace,
            priority: None,
            ignore: create.on_duplicate == ast::LoadConflict::Ignore,
            table: target.clone(),
            partitions: Vec::new(),
            columns: Some(
                planned.fields.iter().map(|field| ast::ColumnName::bare(field.name.as_str())).collect(),
            ),
            source: ast::InsertSource::Query(Box::new(query.clone())),
            row_alias: None,
            on_duplicate: Vec::new(),
        };
        let arguments = Arguments { values: self.env.statement.arguments.clone(), key: None };
        let renamed =
            |error: SqlError| SqlError { message: error.message.replace(COPY, &create.name.name), ..error };
        let ok = Box::pin(crate::dml::run(self, &ast::Statement::Insert(Box::new(insert)), arguments))
            .await
            .map_err(renamed)?;
        if create.scope() != Temporary::Local {
            self.transaction.commit(&self.env).await?;
        }
        Ok(ok)
    }

    /// Cuts a new table into regions, as the settings say. Tests run every statement over many small ones.
    pub(super) async fn split_new_table(&mut self, table: TableId) -> Result<(), SqlError> {
        if table.is_temporary() {
            return Ok(());
        }
        let schema = self.env.db.schema();
        // Another statement may have dropped it already.
        let Some(info) = schema.table_by_id(table) else { return Ok(()) };
        let mut keys: Vec<Key> = info.physical_tables().map(physical_key::table_prefix).collect();
        keys.extend(shard_borders(info));
        match self.env.db.options.split_tables {
            TableSplit::Never if info.pre_split_regions == 0 => return Ok(()),
            TableSplit::Never | TableSplit::Apart => {
                match self.env.db.client().split_regions(keys).await {
                    Ok(new) => self.scatter_new_table(table, &new).await,
                    // The table is there in any case, only less well spread.
                    Err(error) => {
                        tracing::warn!(%error, table = table.0, "a new table got no region of its own");
                    }
                }
                return Ok(());
            }
            TableSplit::Tiny => {}
        }
        for physical in info.physical_tables().take(TINY_SPLIT_MAX) {
            keys.push(physical_key::row_prefix(physical));
            for handle in [2, 3, 5, 8, 13, 50, 100, 1000] {
                keys.push(physical_key::row_key(physical, &Handle::Int(handle)));
            }
            for index in 1..=3 {
                keys.push(physical_key::index_prefix(physical, IndexId(index)));
            }
        }
        let new = self.env.db.client().split_regions(keys).await.map_err(|error| from_txn(&error))?;
        self.scatter_new_table(table, &new).await;
        Ok(())
    }

    async fn scatter_new_table(&self, table: TableId, regions: &[u64]) {
        let group = match self.env.vars.hot.scatter_new {
            ScatterNew::No => return,
            ScatterNew::ByTable => table.0.to_string(),
            ScatterNew::Together => String::new(),
        };
        self.scatter_regions(regions, group).await;
    }
}

/// PRE_SPLIT_REGIONS: the keys between the shards of a table's rows.
fn shard_borders(table: &TableInfo) -> Vec<Key> {
    let Some(sharding) = table.auto_random().or(table.row_id_sharding()) else { return Vec::new() };
    let handle = |number: u64| {
        let Some(column) = table.auto_increment_column().filter(|_| table.is_common_handle) else {
            return Some(Handle::Int(number as i64));
        };
        let (value, mut key) = (
            if column.field_type.is_unsigned() { Datum::UInt(number) } else { Datum::Int(number as i64) },
            Vec::new(),
        );
        tidewater_codec::datum::encode_key_datum(&value, &column.field_type, &mut key).ok()?;
        Some(Handle::Common(key.into()))
    };
    let handles: Vec<_> = sharding.borders(table.pre_split_regions).filter_map(handle).collect();
    table
        .physical_tables()
        .flat_map(|place| handles.iter().map(move |handle| physical_key::row_key(place, handle)))
        .take(BORDERS_MAX)
        .collect()
}
