//! A session on an in-memory store, for statements that need no operators, counters or stored programs.

use std::sync::Arc;

use futures::future::BoxFuture;
use tidewater_catalog::{DbInfo, InfoSchema, InfoSchemaBuilder, TableInfo};
use tidewater_codec::{DbId, TableId};
use tidewater_ddl::define::{DefineContext, build_table};
use tidewater_executor::MemoryTracker;
use tidewater_expr::{EvalContext, Expr, SequenceCall};
use tidewater_kv::{MemoryEngine, Node, NodeConfig};
use tidewater_parser::ast::Statement;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_pd::{MemoryStorage, PdConfig, PlacementDriver};
use tidewater_planner::TableSource;
use tidewater_planner::{PlanContext, PlannerVars, plan};
use tidewater_proto::{StoreConnector, StoreService, TransportError};
use tidewater_statement::{Interrupt, Planned};
use tidewater_stats::PseudoStats;
use tidewater_sysvars::{GlobalVariables, Isolation, SessionVariables};
use tidewater_table::{AutoId, AutoIdKind};
use tidewater_txn::{Snapshot, TxnClient, TxnConfig, TxnKind, TxnOptions};
use tidewater_types::clock::SystemClock;
use tidewater_types::{Datum, FieldType, SqlError};

use crate::{
    Call, DmlError, Effects, Hooks, Host, Operators, Scope, WriteContext, WriteSession, WriteTransaction,
};

/// Their ids count from 1.
const TABLES: [&str; 4] = [
    "CREATE TABLE parent (id INT PRIMARY KEY, n TINYINT)",
    "CREATE TABLE child (id INT PRIMARY KEY, p INT, FOREIGN KEY (p) REFERENCES parent (id) ON DELETE CASCADE)",
    "CREATE TABLE docs (id INT PRIMARY KEY, n INT, body LONGBLOB)",
    "CREATE TABLE notes (id INT PRIMARY KEY, m INT, note JSON)",
];

struct InProcess(Arc<Node>);

#[async_trait::async_trait]
impl StoreConnector for InProcess {
    async fn connect(&self, _: &str) -> Result<Arc<dyn StoreService>, TransportError> {
        Ok(self.0.clone())
    }
}

pub(super) async fn store() -> Arc<TxnClient> {
    let pd =
        PlacementDriver::open(PdConfig::default(), Arc::new(MemoryStorage::new()), Arc::new(SystemClock))
            .unwrap();
    let node = Node::open(NodeConfig::default(), Arc::new(MemoryEngine::new()), pd.clone()).await.unwrap();
    TxnClient::new(pd, Arc::new(InProcess(node)), TxnConfig::default()).into()
}

fn parse(sql: &str) -> Statement {
    parse_one(sql, &ParserOptions::default()).unwrap().statement
}

pub(super) struct TestSession {
    pub(super) open: WriteTransaction,
    pub(super) interrupt: Interrupt,
    pub(super) conflicts: u32,
    pub(super) scope: Scope,
    schema: Arc<InfoSchema>,
    vars: SessionVariables,
}

impl TestSession {
    pub(super) async fn begin(client: &TxnClient) -> Self {
        let (database, mut schema) = (DbInfo::new(DbId(1), "shop"), InfoSchemaBuilder::new());
        schema.put_database(database.clone());
        for (id, sql) in (1..).zip(TABLES) {
            let Statement::CreateTable(create) = parse(sql) else { unreachable!() };
            let context = DefineContext { convert: Default::default(), database: &database, clustered: true };
            schema.put_table(
                database.id,
                TableInfo { id: TableId(id), ..build_table(&context, &create).unwrap() },
            );
        }
        let txn =
            client.begin(TxnOptions { kind: TxnKind::Pessimistic, ..TxnOptions::default() }).await.unwrap();
        let (memory, interrupt) = (MemoryTracker::unlimited("test").reservation(), Interrupt::default());
        Self {
            open: WriteTransaction::new(txn, Isolation::RepeatableRead, memory, interrupt.clone()),
            interrupt,
            conflicts: 0,
            scope: Scope::Transaction,
            schema: Arc::new(schema.build(1)),
            vars: SessionVariables::new(&GlobalVariables::new("test")),
        }
    }

    /// Returns the number of affected rows.
    pub(super) async fn run(&mut self, sql: &str) -> Result<u64, SqlError> {
        let eval = EvalContext {
            in_dml: true,
            ignore_errors: sql.contains("IGNORE"),
            sql_mode: self.vars.hot.sql_mode,
            ..EvalContext::default()
        };
        let planned = self.plan(sql, &eval);
        let context = WriteContext::new(&eval, &[], self.scope);
        Ok(crate::write(self, &planned, &context, &Effects::save(&planned, &context)).await?.affected)
    }

    pub(super) fn plan(&self, sql: &str, eval: &EvalContext) -> Planned {
        let context = PlanContext {
            info_schema: &self.schema,
            stats: &PseudoStats,
            current_db: Some("shop"),
            eval,
            param_types: &[],
            vars: PlannerVars::default(),
            dirty_tables: &|_| false,
            system_variable: &|_, _| None,
        };
        Planned::new(plan(&parse(sql), &context).unwrap(), Arc::clone(&self.schema))
    }

    /// Takes the rows inserted, updated and deleted, by table id.
    pub(super) fn changes(&mut self) -> Vec<(i64, [u64; 3])> {
        let changes = self.open.take_changes();
        changes.tables().iter().map(|of| (of.table.0, [of.inserted, of.updated, of.deleted])).collect()
    }
}

impl WriteSession for TestSession {
    fn transaction(&mut self) -> Option<&mut WriteTransaction> {
        Some(&mut self.open)
    }

    fn vars(&self) -> &SessionVariables {
        &self.vars
    }

    fn interrupt(&self) -> &Interrupt {
        &self.interrupt
    }

    fn shared_schema(&self) -> Arc<InfoSchema> {
        Arc::clone(&self.schema)
    }

    fn check_definitions(&self, _: &Planned) -> Result<(), DmlError> {
        Ok(())
    }

    fn check_unused(&self, _: &TableInfo) -> Result<(), SqlError> {
        Ok(())
    }

    fn note_conflict(&mut self) {
        self.conflicts += 1;
    }

    fn counter_of(&self, _: &TableSource, _: AutoIdKind) -> Result<Arc<AutoId>, SqlError> {
        unreachable!()
    }

    fn operators(&self, _: &Planned, _: &WriteContext<'_>, _: Snapshot, _: Hooks) -> Box<dyn Operators> {
        unreachable!()
    }

    fn plan_view_check(&self, _: &Expr, _: &WriteContext<'_>) -> Result<Option<(Planned, u64)>, SqlError> {
        unreachable!()
    }

    fn run_triggers<'a>(
        &'a mut self,
        _: &'a TableInfo,
        _: &'a str,
        _: &'a [Datum],
        _: &'a mut [Datum],
    ) -> BoxFuture<'a, Result<Vec<usize>, DmlError>> {
        unreachable!()
    }

    fn call_function<'a>(
        &'a mut self,
        _: Call,
        _: Host,
        _: &'a [TableId],
    ) -> BoxFuture<'a, Result<Datum, DmlError>> {
        unreachable!()
    }

    fn call_sequence<'a>(
        &'a mut self,
        _: (&'a str, &'a str),
        _: SequenceCall,
        _: &'a [(Datum, FieldType)],
        _: Option<TableId>,
    ) -> BoxFuture<'a, Result<Datum, SqlError>> {
        unreachable!()
    }
}
