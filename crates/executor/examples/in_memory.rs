//! SQL over Arrow data in memory: the planner and the executor without a store.
//!
//! `in_memory FOLDER` times one query for each operator, with one thread and with two. It leaves its tables in the
//! folder, so that `cargo xtask bench operators` can give other engines the same data.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use rand::{RngExt, SeedableRng, rngs::StdRng};
use tidewater_catalog::{DbInfo, InfoSchema, InfoSchemaBuilder, TableInfo};
use tidewater_chunk::{Chunk, ChunkBuilder, MAX_CHUNK_ROWS, to_ipc};
use tidewater_codec::{DbId, TableId};
use tidewater_executor::{BoxedOperator, Builder, ExecContext, ExecError, Leaves, Values, Workers};
use tidewater_expr::StoredFunction;
use tidewater_parser::{ParserOptions, parse_one};
use tidewater_plan::{Generate, PhysicalPlan, ScanColumn, SelectLock, UnionScan};
use tidewater_planner::{PlanContext, PlannerVars};
use tidewater_stats::{BuildOptions, StatsBuilder, TableStats};
use tidewater_types::{Datum, Decimal, FieldType};
use tokio::time::Instant;

#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

type Outcome<T> = Result<T, Box<dyn std::error::Error>>;

const FACTS: i64 = 4_000_000;
const KEYS: i64 = 500_000;
/// The fastest of so many runs counts.
const RUNS: usize = 3;

/// Columns are called `c0`, `c1`, .. as in an IPC stream. Facts have a key, one of ten groups, a price, a discount and
/// a measure; dimensions a key and a value.
const QUERIES: &[(&str, &str)] = &[
    ("filter", "SELECT c0 FROM facts WHERE c4 < 0.1 AND c1 <> 3"),
    ("decimal arithmetic", "SELECT SUM(c2 * (1 - c3) * (1 + c3)) FROM facts"),
    ("few groups", "SELECT c1, COUNT(*), SUM(c2) FROM facts GROUP BY c1"),
    ("many groups", "SELECT c0, COUNT(*), SUM(c2) FROM facts GROUP BY c0"),
    ("hash join", "SELECT f.c4, d.c1 FROM facts f JOIN dimensions d ON f.c0 = d.c0"),
    ("sort", "SELECT c0, c4 FROM facts ORDER BY c4"),
    ("top-N", "SELECT c0, c4 FROM facts ORDER BY c4 DESC LIMIT 100"),
    ("window", "SELECT c0, RANK() OVER (PARTITION BY c1 ORDER BY c0) FROM facts"),
];

/// Tables in memory as the leaves of plans that only read.
#[derive(Clone)]
struct Tables {
    exec: ExecContext,
    rows: Arc<BTreeMap<TableId, Vec<Chunk>>>,
}

impl Leaves for Tables {
    fn exec(&self) -> &ExecContext {
        &self.exec
    }

    fn with_exec(&self, exec: &ExecContext) -> Self {
        Tables { exec: exec.clone(), ..self.clone() }
    }

    fn reader(&self, plan: &PhysicalPlan) -> Result<Option<BoxedOperator>, ExecError> {
        let PhysicalPlan::TableReader(reader) = plan else { return Ok(None) };
        let offset = |column: &ScanColumn| if let ScanColumn::Column(offset) = column { *offset } else { 0 };
        let offsets: Vec<usize> = reader.scan.columns.iter().map(offset).collect();
        let chunks = self.rows[&reader.table.info.id].iter().map(|chunk| chunk.project(&offsets)).collect();
        Ok(Some(Box::new(Values::new(&self.exec, plan.field_types(), chunks))))
    }

    fn lookup(&self, _: &PhysicalPlan, _: &[Vec<Datum>]) -> Result<Option<BoxedOperator>, ExecError> {
        Ok(None)
    }

    fn union_scan(&self, _: &UnionScan, rows: BoxedOperator, _: Option<Arc<[Vec<Datum>]>>) -> BoxedOperator {
        rows
    }

    fn select_lock(&self, _: &SelectLock, rows: BoxedOperator, _: u64) -> BoxedOperator {
        rows
    }

    fn call_function(
        &self,
        _: &ExecContext,
        _: &Generate,
        _: &Arc<StoredFunction>,
        _: BoxedOperator,
    ) -> Result<BoxedOperator, ExecError> {
        Err(ExecError::InvalidPlan { reason: "there are no stored functions" })
    }
}

/// What is known of the tables, and their rows.
struct Database {
    schema: InfoSchema,
    stats: BTreeMap<TableId, Arc<TableStats>>,
    tables: Tables,
}

fn generate(folder: &std::path::Path) -> Outcome<Database> {
    let mut random = StdRng::seed_from_u64(1);
    let (int, money) = (FieldType::int(), FieldType::decimal(12, 2));
    let cents = |cents| Datum::Decimal(Decimal::from_i128(cents, 2));
    let mut fact = |_| {
        let [key, group] = [KEYS, 10].map(|values| Datum::Int(random.random_range(0..values)));
        let [price, discount] = [10_000_000, 11].map(|values| cents(random.random_range(0..values)));
        vec![key, group, price, discount, Datum::Double(random.random())]
    };
    let mut dimension = |row| vec![Datum::Int(row * 7919 % KEYS), Datum::Int(row)];
    let tables: [(_, _, _, &mut dyn FnMut(i64) -> Vec<Datum>); 2] = [
        (
            "facts",
            FACTS,
            vec![int.clone(), int.clone(), money.clone(), money, FieldType::double()],
            &mut fact,
        ),
        ("dimensions", KEYS, vec![int.clone(), int], &mut dimension),
    ];
    let (mut schema, mut stats, mut rows) = (InfoSchemaBuilder::new(), BTreeMap::new(), BTreeMap::new());
    schema.put_database(DbInfo::new(DbId(1), "test"));
    for (id, (name, count, types, row)) in (2..).map(TableId).zip(tables) {
        let mut table = TableInfo::new(id, name);
        for (offset, field_type) in types.iter().enumerate() {
            table.add_column(format!("c{offset}").as_str(), field_type.clone());
        }
        let columns = table.columns.iter().map(|column| (column.id, column.field_type.clone())).collect();
        let mut summary =
            StatsBuilder::new(columns, Vec::new(), BuildOptions::default(), StdRng::seed_from_u64(1));
        let mut chunks = Vec::new();
        for first in (0..count).step_by(MAX_CHUNK_ROWS) {
            let mut chunk = ChunkBuilder::new(&types, MAX_CHUNK_ROWS);
            (first..count).take(MAX_CHUNK_ROWS).for_each(|number| chunk.push_row(&row(number)));
            chunks.push(chunk.finish());
        }
        chunks.iter().try_for_each(|chunk| summary.push(chunk))?;
        std::fs::write(folder.join(format!("{name}.arrows")), to_ipc(&chunks, &types))?;
        schema.put_table(DbId(1), table);
        stats.insert(id, Arc::new(summary.finish()));
        rows.insert(id, chunks);
    }
    let tables = Tables { exec: ExecContext::default(), rows: Arc::new(rows) };
    Ok(Database { schema: schema.build(1), stats, tables })
}

/// The number of rows of a query, and its seconds.
async fn run(database: &Database, query: &str, threads: usize) -> Outcome<(usize, f64)> {
    let began = Instant::now();
    let context = PlanContext {
        info_schema: &database.schema,
        stats: &database.stats,
        current_db: Some("test"),
        eval: &database.tables.exec.eval,
        param_types: &[],
        vars: PlannerVars { cop_push_down: false, ..PlannerVars::default() },
        dirty_tables: &|_| false,
        system_variable: &|_, _| None,
    };
    let plan = tidewater_planner::plan(&parse_one(query, &ParserOptions::default())?.statement, &context)?;
    let workers = Workers { joins: threads, aggregates: threads, sorts: threads };
    let mut operator = Builder::new(database.tables.clone(), workers).build(&plan.root)?;
    let chunks = tokio::spawn(async move { tidewater_executor::collect(&mut *operator).await }).await??;
    Ok((chunks.iter().map(Chunk::num_rows).sum(), began.elapsed().as_secs_f64()))
}

fn main() -> Outcome<()> {
    let database = generate(&std::env::args_os().nth(1).map_or_else(std::env::temp_dir, PathBuf::from))?;
    for threads in [1, 2] {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(threads).enable_time().build()?;
        for (name, query) in QUERIES {
            let (mut rows, mut fastest) = (0, f64::INFINITY);
            for _ in 0..RUNS {
                let (count, seconds) = runtime.block_on(run(&database, query, threads))?;
                (rows, fastest) = (count, fastest.min(seconds));
            }
            println!("{name}\t{threads}\t{rows}\t{fastest}\t{query}");
        }
    }
    Ok(())
}
