//! Plan fragments in their wire form.

use std::sync::Arc;

use prost::Message;
use tidewater_catalog::{
    ColumnInfo, EntryText, HandleKind, IndexColumn, IndexInfo, PARTITION_ID_COLUMN, ROW_ID_COLUMN, TableInfo,
};
use tidewater_codec::datum;
use tidewater_columnar::replica::{FLAG_ANY_ORDER, FLAG_COLUMNAR, SEARCH_WIDTH_SHIFT};
use tidewater_executor::ExecContext;
use tidewater_expr::internal::Dependencies;
use tidewater_expr::internal::FLAG_MARKS_PASSES;
use tidewater_expr::{Expr, pushdown};
use tidewater_plan::{CopNode, CopOp, IndexScan, PushdownTarget, ScanColumn, SortItem, TableScan};
use tidewater_proto::tipb;
use tidewater_types::internal::portable_name;
use tidewater_types::{
    Collation, ConvertContext, FieldType, SqlMode, TimeZone, TypeCode, TypeFlags, Warnings,
};

use crate::accounting::Accounting;
use crate::context::{AnswerEncoding, ReadContext, StoreProtocol};
use crate::error::ReadError;
use crate::tikv;

const FLAG_IGNORE_TRUNCATE: u64 = 1;
const FLAG_TRUNCATE_AS_WARNING: u64 = 2;
const FLAG_IN_UPDATE_OR_DELETE: u64 = 16;
const FLAG_IN_SELECT: u64 = 32;
const FLAG_IGNORE_ZERO_IN_DATE: u64 = 128;
const FLAG_DIVISION_BY_ZERO_AS_WARNING: u64 = 256;

/// A pipeline under construction: the scan, then what runs above it.
pub struct DagBuilder<'a> {
    ctx: &'a ExecContext,
    protocol: StoreProtocol,
    executors: Vec<tipb::Executor>,
    summaries: Summaries,
    /// Types of the columns that are wanted.
    output: Vec<FieldType>,
    /// The type of the last executor's first column.
    first: FieldType,
    /// One of the expressions depends on the current date.
    reads_date: bool,
    columnar_flags: u64,
    /// Where the plan's columns are among those of the last executor, if they differ. TiKV cannot project every type.
    positions: Option<Vec<usize>>,
}

/// A request, and how to read its answers.
#[derive(Clone, Debug)]
pub struct Fragment {
    /// The encoded DAG request.
    pub data: bytes::Bytes,
    /// Types of the columns in an answer.
    pub types: Arc<[FieldType]>,
    /// Nobody wants the columns: there is one because the public encodings count rows by their values.
    pub rows_only: bool,
    /// The same request may be made again, and its answers are small for the work they take.
    pub is_worth_keeping: bool,
}

impl Fragment {
    /// Makes a columnar scan return changed rows in their places, instead of at the end of each page.
    pub(crate) fn keep_columnar_order(&mut self) {
        // The store reports a request that is nested too deeply to decode.
        let Ok(mut dag) = tipb::DagRequest::decode(self.data.clone()) else { return };
        dag.flags &= !FLAG_ANY_ORDER;
        self.data = dag.encode_to_vec().into();
    }
}

/// In which form an index gives the strings of a clustered primary key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandleForm {
    /// The texts, for whoever reads the columns.
    Values,
    /// The sort keys that the row's key is made of. Every entry has them, and nothing needs to be weighed again.
    Keys,
}

impl HandleForm {
    /// The planner asks no index for texts that it does not have, but may count its entries by the handle.
    pub(crate) fn for_reading(index: &IndexInfo) -> Self {
        match index.entry_text() {
            EntryText::WithHandle => Self::Values,
            EntryText::IndexOnly => Self::Keys,
        }
    }
}

/// Whether stores report what each step did (EXPLAIN ANALYZE).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Summaries {
    /// Yes.
    Collect,
    /// No.
    Omit,
}

impl<'a> DagBuilder<'a> {
    /// Begins with a scan of rows.
    pub fn table_scan(
        ctx: &'a ReadContext,
        table: &'a TableInfo,
        scan_plan: &TableScan,
    ) -> Result<Self, ReadError> {
        let (protocol, ctx) = (ctx.protocol, &ctx.exec);
        let mut columns = Vec::with_capacity(scan_plan.columns.len());
        for column in scan_plan.columns.iter() {
            columns.push(column_for(protocol, ctx, table, column)?);
        }
        if columns.is_empty() && counts_by_values(protocol) {
            for column in handle_columns(table) {
                columns.push(column_for(protocol, ctx, table, &column)?);
            }
        }
        let is_tikv = protocol.target == PushdownTarget::Tikv;
        let positions = if is_tikv { tikv::remove_duplicates(&mut columns) } else { None };
        let first = columns.first().map_or_else(FieldType::int, column_type);
        let scan = tipb::Executor {
            tp: tipb::ExecType::TypeTableScan.into(),
            tbl_scan: Some(tipb::TableScan {
                table_id: table.id.0,
                columns,
                desc: scan_plan.desc,
                primary_column_ids: primary_column_ids(table),
                primary_prefix_column_ids: if is_tikv { tikv::lossy_key_columns(table) } else { Vec::new() },
                keep_order: scan_plan.keep_order,
            }),
            executor_id: scan_plan.base.id.to_string(),
            ..tipb::Executor::default()
        };
        let output = scan_plan.base.field_types();
        Ok(DagBuilder {
            ctx,
            protocol,
            executors: vec![scan],
            summaries: Summaries::Omit,
            output,
            first,
            reads_date: false,
            columnar_flags: columnar_flags(scan_plan),
            positions,
        })
    }

    /// Begins with a scan of an index.
    ///
    /// The wire form lists all columns of the index in key order, then the handle's; a projection picks those wanted.
    pub fn index_scan(
        ctx: &'a ReadContext,
        table: &'a TableInfo,
        scan: &IndexScan,
    ) -> Result<Self, ReadError> {
        Self::entries(ctx, table, scan, HandleForm::for_reading(&scan.index))
    }

    /// Begins with a scan of an index for the handles of its entries, which [`HandleReader::of_entries`] reads.
    ///
    /// [`HandleReader::of_entries`]: crate::HandleReader::of_entries
    pub fn handle_scan(
        ctx: &'a ReadContext,
        table: &'a TableInfo,
        scan: &IndexScan,
    ) -> Result<Self, ReadError> {
        Self::entries(ctx, table, scan, HandleForm::Keys)
    }

    fn entries(
        ctx: &'a ReadContext,
        table: &'a TableInfo,
        scan: &IndexScan,
        form: HandleForm,
    ) -> Result<Self, ReadError> {
        let (protocol, ctx) = (ctx.protocol, &ctx.exec);
        let is_tikv = protocol.target == PushdownTarget::Tikv;
        if is_tikv {
            tikv::check_index(table, &scan.index)?;
        }
        let (listed, key_columns) = (entry_columns(table, scan), scan.index.columns.len());
        let mut columns = Vec::with_capacity(listed.len());
        for column in &listed {
            columns.push(column_for(protocol, ctx, table, column)?);
        }
        if form == HandleForm::Keys {
            for column in columns.iter_mut().skip(key_columns) {
                // Bytes are given as they stand in the key.
                column.collation = -i32::from(Collation::Binary.id());
            }
        }
        let primary_column_ids = primary_column_ids(table);
        // TiKV counts entries by their handles: the keys of some indexes are not of their column's type.
        let first =
            columns.get(if is_tikv { key_columns } else { 0 }).map_or_else(FieldType::int, column_type);
        let executor = tipb::Executor {
            tp: tipb::ExecType::TypeIndexScan.into(),
            idx_scan: Some(tipb::IndexScan {
                table_id: table.id.0,
                index_id: scan.index.id.0,
                columns,
                desc: scan.desc,
                // TiKV would take the range of a prefix, or of NULL, for a single key.
                unique: Some(scan.index.unique && !is_tikv),
                primary_column_ids,
                counts_spaces: !is_tikv && scan.index.entry_text() == EntryText::IndexOnly,
            }),
            executor_id: scan.base.id.to_string(),
            ..tipb::Executor::default()
        };
        let output = scan.base.field_types();
        let executors = vec![executor];
        let mut builder = DagBuilder {
            ctx,
            protocol,
            executors,
            summaries: Summaries::Omit,
            output,
            first,
            reads_date: false,
            columnar_flags: 0,
            positions: None,
        };
        builder.pick(scan, &listed)?;
        Ok(builder)
    }

    fn pick(&mut self, scan: &IndexScan, listed: &[ScanColumn]) -> Result<(), ReadError> {
        let (mut exprs, mut positions) = (Vec::with_capacity(scan.columns.len()), Vec::new());
        for (column, reference) in scan.columns.iter().zip(scan.base.schema.iter()) {
            let position = position_in_entry(&scan.index, listed, column);
            let index =
                position.ok_or_else(|| ReadError::NotPushable { expression: reference.name.to_string() })?;
            exprs.push(Expr::Column(tidewater_expr::ColumnRef { index, ..reference.clone() }));
            positions.push(index);
        }
        if self.protocol.target == PushdownTarget::Tikv {
            self.positions =
                Some(if positions.is_empty() { vec![scan.index.columns.len()] } else { positions });
            return Ok(());
        }
        let is_identity = positions.into_iter().eq(0..listed.len());
        // Without columns nobody looks at those that come.
        if is_identity || (exprs.is_empty() && counts_by_values(self.protocol)) {
            return Ok(());
        }
        let exprs = self.exprs(&exprs)?;
        self.executors.push(tipb::Executor {
            tp: tipb::ExecType::TypeProjection.into(),
            projection: Some(tipb::Projection { exprs }),
            ..tipb::Executor::default()
        });
        Ok(())
    }

    /// Asks for execution summaries.
    pub fn summaries(mut self, summaries: Summaries) -> Self {
        self.summaries = summaries;
        self
    }

    /// Lets the stores use a vector index, and keep this many candidates while they search it.
    pub(crate) fn search_width(mut self, width: u64) -> Self {
        self.columnar_flags |= width.min(u64::MAX >> SEARCH_WIDTH_SHIFT) << SEARCH_WIDTH_SHIFT;
        self
    }

    /// Adds the steps above the scan.
    pub fn steps(mut self, nodes: &[CopNode]) -> Result<Self, ReadError> {
        for node in nodes {
            self.reads_date |= reads_date(&node.op);
            let mut executor = self.step(&node.op)?;
            executor.executor_id = node.base.id.to_string();
            self.executors.push(executor);
            if !matches!(node.op, CopOp::Projection(_) | CopOp::Aggregation { .. } | CopOp::Sample { .. }) {
                continue;
            }
            (self.output, self.positions) = (node.base.field_types(), None);
            if let Some(field_type) = self.output.first() {
                self.first = field_type.clone();
            }
        }
        Ok(self)
    }

    /// Adds a limit.
    pub fn limit(mut self, rows: u64) -> Self {
        self.executors.push(limit(rows));
        self
    }

    fn step(&self, op: &CopOp) -> Result<tipb::Executor, ReadError> {
        Ok(match op {
            CopOp::Selection(conditions) => tipb::Executor {
                tp: tipb::ExecType::TypeSelection.into(),
                selection: Some(tipb::Selection { conditions: self.exprs(conditions)? }),
                ..tipb::Executor::default()
            },
            CopOp::Projection(exprs) => {
                let mut exprs = self.exprs(exprs)?;
                if exprs.is_empty() && counts_by_values(self.protocol) {
                    exprs.push(self.expr(&Expr::int(1))?);
                }
                tipb::Executor {
                    tp: tipb::ExecType::TypeProjection.into(),
                    projection: Some(tipb::Projection { exprs }),
                    ..tipb::Executor::default()
                }
            }
            CopOp::Aggregation { aggregates, group_by, streamed } => {
                let mut agg_func = Vec::with_capacity(aggregates.len());
                for call in aggregates {
                    let mut call = call.clone();
                    call.args = call.args.into_iter().map(|arg| self.input(arg)).collect::<Result<_, _>>()?;
                    let functions = pushdown::aggregate_to_tipb_in(&call, self.protocol.target.dialect());
                    agg_func.extend(
                        functions.ok_or_else(|| ReadError::NotPushable { expression: call.to_string() })?,
                    );
                }
                let tp =
                    if *streamed { tipb::ExecType::TypeStreamAgg } else { tipb::ExecType::TypeAggregation };
                tipb::Executor {
                    tp: tp.into(),
                    aggregation: Some(tipb::Aggregation {
                        group_by: self.exprs(group_by)?,
                        agg_func,
                        streamed: *streamed,
                    }),
                    ..tipb::Executor::default()
                }
            }
            CopOp::TopN { by, limit } => tipb::Executor {
                tp: tipb::ExecType::TypeTopN.into(),
                top_n: Some(tipb::TopN { order_by: self.by_items(by)?, limit: *limit }),
                ..tipb::Executor::default()
            },
            CopOp::Limit(rows) => limit(*rows),
            CopOp::Sample { spec, seed } => {
                let index = |parts: &Vec<usize>| tipb::sample::Index {
                    columns: parts.iter().map(|at| *at as u32).collect(),
                };
                let (indices, rows_max) = (spec.indices.iter().map(index).collect(), spec.rows_max as u32);
                tipb::Executor {
                    tp: tipb::ExecType::TypeSample.into(),
                    sample: Some(tipb::Sample { indices, rows_max, rate: spec.rate, seed: *seed }),
                    ..tipb::Executor::default()
                }
            }
        })
    }

    fn by_items(&self, items: &[SortItem]) -> Result<Vec<tipb::ByItem>, ReadError> {
        items
            .iter()
            .map(|item| Ok(tipb::ByItem { expr: Some(self.expr(&item.expr)?), desc: item.desc }))
            .collect()
    }

    fn exprs(&self, exprs: &[Expr]) -> Result<Vec<tipb::Expr>, ReadError> {
        exprs.iter().map(|expr| self.expr(expr)).collect()
    }

    fn expr(&self, expr: &Expr) -> Result<tipb::Expr, ReadError> {
        let bound = self.input(expr.clone())?;
        pushdown::to_tipb_in(&bound, self.protocol.target.dialect()).ok_or_else(|| not_pushable(expr))
    }

    /// An expression of the plan as one over the last executor's columns.
    fn input(&self, expr: Expr) -> Result<Expr, ReadError> {
        let expr = bind(expr, self.ctx)?;
        let Some(positions) = &self.positions else { return Ok(expr) };
        Ok(expr.transform(&mut |expr| match expr {
            Expr::Column(column) => {
                Expr::Column(tidewater_expr::ColumnRef { index: positions[column.index], ..column })
            }
            other => other,
        }))
    }

    /// The request, with the summaries that are needed. Cached summaries have valid row counts but stale times.
    pub(crate) fn encode_for(self, ctx: &ReadContext, accounting: &Accounting) -> Fragment {
        let is_worth_keeping = self.is_worth_keeping()
            && ctx.cop_stats.as_ref().is_none_or(|stats| stats.row_counts().is_some());
        Fragment { is_worth_keeping, ..self.summaries(accounting.summaries(ctx)).encode() }
    }

    /// The request.
    pub fn encode(self) -> Fragment {
        let eval = &self.ctx.eval;
        let dag = tipb::DagRequest {
            flags: self.flags() | self.columnar_flags,
            collect_execution_summaries: self.summaries == Summaries::Collect,
            max_allowed_packet: eval.max_allowed_packet as u64,
            max_warning_count: WARNINGS_MAX,
            div_precision_increment: Some(u32::from(eval.div_precision_increment)),
            ..tipb::DagRequest::default()
        };
        let rows_only = self.output.is_empty() && counts_by_values(self.protocol);
        let types = if rows_only { vec![self.first.clone()] } else { self.output.clone() };
        let dag = match self.protocol.target {
            PushdownTarget::Tidewater => tipb::DagRequest {
                flags: dag.flags | FLAG_MARKS_PASSES,
                time_zone_name: portable_name(&eval.time_zone),
                sql_mode: eval.sql_mode.bits(),
                // Without it, equal requests of different statements share cached responses.
                now_micros: if self.reads_date { eval.now_micros } else { 0 },
                own_dialect: true,
                output_offsets: if rows_only { vec![0] } else { Vec::new() },
                ..dag
            },
            // Nothing that TiKV evaluates depends on the time zone or `sql_mode`. With NO_ZERO_DATE, it would fail to
            // read a stored zero date.
            PushdownTarget::Tikv => tipb::DagRequest {
                output_offsets: match &self.positions {
                    Some(positions) => positions.iter().map(|position| *position as u32).collect(),
                    None => (0..types.len() as u32).collect(),
                },
                ..dag
            },
        };
        let is_worth_keeping = self.is_worth_keeping();
        let mut dag = tipb::DagRequest { executors: self.executors, ..dag };
        ask_for(self.protocol, &types, &mut dag);
        Fragment { data: dag.encode_to_vec().into(), types: types.into(), rows_only, is_worth_keeping }
    }
}
impl DagBuilder<'_> {
    /// Filters, aggregations and top-Ns reduce what they read; a limit makes that cheap, and a statement's own time
    /// makes it unique.
    fn is_worth_keeping(&self) -> bool {
        let is =
            |wanted: &[tipb::ExecType]| self.executors.iter().any(|executor| wanted.contains(&executor.tp()));
        use tipb::ExecType as T;
        self.summaries == Summaries::Omit
            && !(self.reads_date && self.protocol.target == PushdownTarget::Tidewater)
            && is(&[T::TypeSelection, T::TypeAggregation, T::TypeStreamAgg, T::TypeTopN])
            && !is(&[T::TypeLimit])
    }

    fn flags(&self) -> u64 {
        let eval = &self.ctx.eval;
        let mut flags = if eval.in_dml { FLAG_IN_UPDATE_OR_DELETE } else { FLAG_IN_SELECT };
        if eval.ignore_errors {
            flags |= FLAG_IGNORE_TRUNCATE;
        }
        // Ours knows by itself what is an error in which statement.
        let is_lenient = !eval.in_dml || eval.ignore_errors || !eval.sql_mode.is_strict();
        if self.protocol.target == PushdownTarget::Tikv && is_lenient {
            flags |= FLAG_TRUNCATE_AS_WARNING | FLAG_IGNORE_ZERO_IN_DATE | FLAG_DIVISION_BY_ZERO_AS_WARNING;
        }
        flags
    }
}

fn columnar_flags(scan: &TableScan) -> u64 {
    match (scan.reads_columns(), scan.keep_order) {
        (false, _) => 0,
        (true, true) => FLAG_COLUMNAR,
        (true, false) => FLAG_COLUMNAR | FLAG_ANY_ORDER,
    }
}

/// Whether an expression of a step depends on the current date.
fn reads_date(op: &CopOp) -> bool {
    match op {
        CopOp::Selection(exprs) | CopOp::Projection(exprs) => exprs.iter().any(depends_on_date),
        CopOp::Aggregation { aggregates, group_by, .. } => {
            group_by.iter().chain(aggregates.iter().flat_map(|call| call.inputs())).any(depends_on_date)
        }
        CopOp::TopN { by, .. } => by.iter().any(|item| depends_on_date(&item.expr)),
        CopOp::Limit(_) | CopOp::Sample { .. } => false,
    }
}

fn depends_on_date(expr: &Expr) -> bool {
    Dependencies::of(expr).contains(Dependencies::DATE)
}

/// Says in which encoding the answers are to come.
fn ask_for(protocol: StoreProtocol, types: &[FieldType], dag: &mut tipb::DagRequest) {
    match (protocol.target, protocol.answers) {
        (PushdownTarget::Tikv, _) if tikv::needs_datums(types) => {
            dag.set_encode_type(tipb::EncodeType::TypeDefault)
        }
        (PushdownTarget::Tidewater, AnswerEncoding::Arrow) => dag.arrow_ipc = true,
        (_, AnswerEncoding::Datums) => dag.set_encode_type(tipb::EncodeType::TypeDefault),
        (PushdownTarget::Tikv, AnswerEncoding::Arrow) | (_, AnswerEncoding::Chunk) => {
            dag.set_encode_type(tipb::EncodeType::TypeChunk);
            dag.chunk_memory_layout = Some(tipb::ChunkMemoryLayout::default());
        }
    }
}

/// Whether answers may come in an encoding that has no rows without values.
fn counts_by_values(protocol: StoreProtocol) -> bool {
    protocol != StoreProtocol::default()
}

fn not_pushable(expr: &Expr) -> ReadError {
    ReadError::NotPushable { expression: expr.to_string() }
}

/// The type a column's values are answered in.
fn column_type(info: &tipb::ColumnInfo) -> FieldType {
    let code = u8::try_from(info.tp).ok().and_then(|code| TypeCode::try_from(code).ok());
    let mut field_type = FieldType::new(code.unwrap_or(TypeCode::LongLong));
    field_type.flags = TypeFlags::from_bits_truncate(info.flag as u32);
    (field_type.length, field_type.decimals) = (info.column_len, info.decimal);
    field_type.elements = info.elems.clone().into();
    field_type
}

/// Warnings one answer may carry: as many as a statement keeps. It only counts the others.
const WARNINGS_MAX: u64 = 1024;

/// A store knows no parameters and no outer rows: their values go along.
fn bind(expr: Expr, ctx: &ExecContext) -> Result<Expr, ReadError> {
    let mut failed = None;
    let bound = expr.transform(&mut |expr| match &expr {
        Expr::Parameter { field_type, .. } | Expr::Correlated { field_type, .. } => {
            match expr.eval_datum(&ctx.eval) {
                Ok(value) => Expr::Literal { value, field_type: field_type.clone() },
                Err(error) => {
                    failed = Some(ReadError::NotPushable { expression: error.to_string() });
                    expr
                }
            }
        }
        _ => expr,
    });
    failed.map_or(Ok(bound), Err)
}

fn limit(rows: u64) -> tipb::Executor {
    tipb::Executor {
        tp: tipb::ExecType::TypeLimit.into(),
        limit: Some(tipb::Limit { limit: rows }),
        ..tipb::Executor::default()
    }
}

/// The columns of an index entry: those of the index in key order, the handle's, and the partition if it is wanted.
pub(crate) fn entry_columns(table: &TableInfo, scan: &IndexScan) -> Vec<ScanColumn> {
    let key = scan.index.columns.iter().map(|part| ScanColumn::Column(part.offset));
    let partition = scan.columns.iter().find(|column| **column == ScanColumn::Partition).cloned();
    key.chain(handle_columns(table)).chain(partition).collect()
}

/// The first of the [`entry_columns`] that has the whole value of a column, and not only a prefix.
pub(crate) fn position_in_entry(
    index: &IndexInfo,
    listed: &[ScanColumn],
    column: &ScanColumn,
) -> Option<usize> {
    let is_whole = |at| {
        index.columns.get(at).is_none_or(|part: &IndexColumn| part.length == tidewater_catalog::FULL_LENGTH)
    };
    (0..listed.len()).find(|at| listed[*at] == *column && is_whole(*at))
}

/// The columns a row's handle is made of.
pub(crate) fn handle_columns(table: &TableInfo) -> Vec<ScanColumn> {
    match table.handle() {
        HandleKind::RowId => vec![ScanColumn::RowId],
        HandleKind::IntColumn(column) => vec![ScanColumn::Column(column.offset)],
        HandleKind::Common(index) => {
            index.columns.iter().map(|part| ScanColumn::Column(part.offset)).collect()
        }
    }
}

pub(crate) fn primary_column_ids(table: &TableInfo) -> Vec<i64> {
    match table.handle() {
        HandleKind::Common(index) => {
            index.columns.iter().map(|part| table.columns[part.offset].id.0).collect()
        }
        HandleKind::RowId | HandleKind::IntColumn(_) => Vec::new(),
    }
}

/// [`scan_column`] in the form that the stores of a protocol need.
fn column_for(
    protocol: StoreProtocol,
    ctx: &ExecContext,
    table: &TableInfo,
    column: &ScanColumn,
) -> Result<tipb::ColumnInfo, ReadError> {
    let mut info = scan_column(ctx, table, column)?;
    if let (PushdownTarget::Tikv, ScanColumn::Column(offset)) = (protocol.target, column) {
        let column = &table.columns[*offset];
        info.collation = -i32::from(tikv::scan_collation(&column.field_type).id());
        info.default_val = default_value(&TimeZone::utc(), column)?;
        // Rows lack their virtual columns, and TiKV fails at a missing column that is NOT NULL.
        info.flag &= !(TypeFlags::NOT_NULL.bits() as i32);
    }
    Ok(info)
}

/// A column as the store is told.
pub(crate) fn scan_column(
    ctx: &ExecContext,
    table: &TableInfo,
    column: &ScanColumn,
) -> Result<tipb::ColumnInfo, ReadError> {
    match column {
        ScanColumn::RowId => {
            let mut info = type_info(&FieldType::new(TypeCode::LongLong).not_null());
            info.column_id = ROW_ID_COLUMN.0;
            info.pk_handle = true;
            Ok(info)
        }
        ScanColumn::Partition => {
            let mut info = type_info(&FieldType::new(TypeCode::LongLong).not_null());
            info.column_id = PARTITION_ID_COLUMN.0;
            Ok(info)
        }
        ScanColumn::Column(offset) => {
            let column = &table.columns[*offset];
            let mut info = type_info(&column.field_type);
            info.column_id = column.id.0;
            info.pk_handle =
                matches!(table.handle(), HandleKind::IntColumn(handle) if handle.id == column.id);
            info.default_val = default_value(&ctx.eval.time_zone, column)?;
            Ok(info)
        }
    }
}

/// What rows written before the column existed have in it.
fn default_value(time_zone: &TimeZone, column: &ColumnInfo) -> Result<Option<bytes::Bytes>, ReadError> {
    if column.origin_default.is_none() && column.origin_default_bytes.is_none() {
        return Ok(None);
    }
    let value = column.origin_default_datum(&lenient(time_zone));
    if value.is_null() {
        return Ok(None);
    }
    let mut bytes = Vec::new();
    datum::encode_value_datum(&value, &column.field_type, &mut bytes)?;
    Ok(Some(bytes.into()))
}

/// For stored texts: nothing fails, nothing warns.
pub(crate) fn lenient(time_zone: &TimeZone) -> ConvertContext {
    ConvertContext {
        sql_mode: SqlMode::empty(),
        strict: false,
        time_zone: time_zone.clone(),
        now_micros: 0,
        warnings: Warnings::default(),
        ..ConvertContext::default()
    }
}

fn type_info(field_type: &FieldType) -> tipb::ColumnInfo {
    tipb::ColumnInfo {
        tp: i32::from(u8::from(field_type.code)),
        // Negative: ordered by the collation, not by bytes.
        collation: -i32::from(field_type.collation.id()),
        column_len: field_type.length,
        decimal: field_type.decimals,
        flag: field_type.flags.bits() as i32,
        elems: field_type.elements.to_vec(),
        ..tipb::ColumnInfo::default()
    }
}
