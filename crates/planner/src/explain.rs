//! EXPLAIN: a plan as rows of five columns, as TiDB prints them.

use std::fmt::Write;

use tidewater_expr::{AggregateCall, AggregateMode, ColumnRef, Expr, WindowCall, datum_text};
use tidewater_plan::*;
use tidewater_stats::{KeyRange, StatsProvider};
use tidewater_types::{Datum, deeper};

use crate::materialized::{ADDED_ROWS, REMOVED_ROWS};
use crate::ranges::Ranges;

/// One row of EXPLAIN.
#[derive(Clone, Debug, PartialEq)]
pub struct ExplainRow {
    /// The operator with its number, drawn as a tree.
    pub id: String,
    /// The operator's number, to find its run-time statistics.
    pub plan_id: u32,
    /// Expected rows.
    pub est_rows: f64,
    /// Expected cost, with that of the operators below.
    pub est_cost: f64,
    /// `root`, `cop[tikv]`, `cop[tiflash]` or `mpp[tiflash]`.
    pub task: &'static str,
    /// Table, index, partition.
    pub access_object: String,
    /// The rest.
    pub operator_info: String,
    /// How the input is divided among workers; empty where one task gets all of it.
    pub distribution: String,
}

/// What [`explain_with`] adds to the rows and hides in them.
#[derive(Clone, Copy, Default)]
#[non_exhaustive]
pub struct ExplainOptions<'a> {
    /// If given, scans of tables without statistics are marked `stats:pseudo`.
    pub stats: Option<&'a dyn StatsProvider>,
    /// Prints `?` for literals.
    pub redact: bool,
    /// The node being printed is below an exchange.
    in_fragment: bool,
}

impl<'a> ExplainOptions<'a> {
    /// Returns options that mark the scans of tables without statistics.
    pub fn with_stats(stats: &'a dyn StatsProvider) -> Self {
        Self { stats: Some(stats), ..Self::default() }
    }

    fn literal(&self, value: impl ToString) -> String {
        if self.redact { "?".to_owned() } else { value.to_string() }
    }

    fn limit(&self, offset: u64, count: u64) -> String {
        format!("offset:{}, count:{}", self.literal(offset), self.literal(count))
    }

    fn mark_pseudo(&self, info: &mut String, table: &TableSource) {
        if self.stats.is_some_and(|stats| stats.table_stats(table.info.id).pseudo) {
            info.push_str(", stats:pseudo");
        }
    }

    /// The frame, the offsets and the separator of a window function are literals too.
    fn window_call(&self, call: &WindowCall) -> String {
        let text = call.to_string();
        match text.split_once('(') {
            Some((name, args)) if self.redact && args != ")" => format!("{name}(?)"),
            _ => text,
        }
    }
}

/// A plan as EXPLAIN shows it.
pub fn explain(plan: &PhysicalPlan) -> Vec<ExplainRow> {
    explain_with(plan, &ExplainOptions::default())
}

/// Like [`explain`], with options.
pub fn explain_with(plan: &PhysicalPlan, options: &ExplainOptions<'_>) -> Vec<ExplainRow> {
    let mut rows = Vec::new();
    draw(&node(options, plan, ""), String::new(), Place::Root, &mut rows);
    rows
}

/// What is drawn for a node.
struct Drawn {
    name: String,
    plan_id: u32,
    rows: f64,
    cost: f64,
    task: &'static str,
    object: String,
    info: String,
    distribution: String,
    children: Vec<Drawn>,
}

enum Place {
    Root,
    Middle,
    Last,
}

fn draw(node: &Drawn, indent: String, place: Place, rows: &mut Vec<ExplainRow>) {
    deeper(|| draw_here(node, indent, place, rows));
}

fn draw_here(node: &Drawn, indent: String, place: Place, rows: &mut Vec<ExplainRow>) {
    let (branch, below) = match place {
        Place::Root => ("", ""),
        Place::Middle => ("├─", "│ "),
        Place::Last => ("└─", "  "),
    };
    rows.push(ExplainRow {
        id: format!("{indent}{branch}{}", node.name),
        plan_id: node.plan_id,
        est_rows: node.rows,
        est_cost: node.cost,
        task: node.task,
        access_object: node.object.clone(),
        operator_info: node.info.clone(),
        distribution: node.distribution.clone(),
    });
    let indent = format!("{indent}{below}");
    for (position, child) in node.children.iter().enumerate() {
        let place = if position + 1 == node.children.len() { Place::Last } else { Place::Middle };
        draw(child, indent.clone(), place, rows);
    }
}

const ROOT: &str = "root";
const STORE: &str = "cop[tikv]";
const REPLICA: &str = "cop[tiflash]";
const MPP: &str = "mpp[tiflash]";

fn drawn(options: &ExplainOptions<'_>, name: &str, base: &PlanBase, role: &str) -> Drawn {
    Drawn {
        name: format!("{name}_{}{role}", base.id),
        plan_id: base.id,
        rows: base.rows,
        cost: base.cost,
        task: if options.in_fragment { MPP } else { ROOT },
        object: String::new(),
        info: String::new(),
        distribution: match &base.distribution {
            Distribution::Single => String::new(),
            Distribution::InTurn => "in turn".to_owned(),
            Distribution::ByKeys(keys) => format!("hash({})", list(options, keys)),
            Distribution::ByJoinKeys => "hash".to_owned(),
            Distribution::Broadcast => "broadcast or hash".to_owned(),
            Distribution::AsInput { has_whole_groups: true } => "as input, whole groups".to_owned(),
            Distribution::AsInput { has_whole_groups: false } => "as input".to_owned(),
        },
        children: Vec::new(),
    }
}

fn node(options: &ExplainOptions<'_>, plan: &PhysicalPlan, role: &str) -> Drawn {
    deeper(|| match (plan.as_exchange(), plan) {
        (Some(own), _) => exchange(options, &own, role),
        (_, PhysicalPlan::TableReader(reader)) if options.in_fragment => {
            table_pipeline(options, &reader.table, &reader.scan, &reader.cop, role)
        }
        _ => node_here(options, plan, role),
    })
}

/// A receiver above its sender. On the SQL node, TiDB calls the receiver a table reader.
fn exchange(options: &ExplainOptions<'_>, exchange: &StoreExchange<'_>, role: &str) -> Drawn {
    let below = &ExplainOptions { in_fragment: true, ..*options };
    let base = PlanBase { distribution: Distribution::Single, ..exchange.base.clone() };
    let mut receiver =
        drawn(options, if options.in_fragment { "ExchangeReceiver" } else { "TableReader" }, &base, role);
    let mut sender = drawn(below, "ExchangeSender", &PlanBase { id: exchange.sender_id(), ..base }, "");
    sender.info = format!("ExchangeType: {}", exchange.kind.name());
    if let ExchangeType::Hash(keys) = exchange.kind {
        let column = |key: &Expr| {
            let own = key.field_type_ref();
            let collation = if own.is_string() { own.collation.name() } else { "binary" };
            format!("[name: {}, collate: {collation}]", text(options, key))
        };
        let _ =
            write!(sender.info, ", Hash Cols: {}", keys.iter().map(column).collect::<Vec<_>>().join(", "));
    }
    sender.children.push(node(below, exchange.child, ""));
    if !options.in_fragment {
        receiver.info = format!("data:{}", sender.name);
    }
    receiver.children.push(sender);
    receiver
}

fn node_here(options: &ExplainOptions<'_>, plan: &PhysicalPlan, role: &str) -> Drawn {
    let mut out = drawn(options, plan.name(), plan.base(), role);
    match plan {
        PhysicalPlan::PointGet(get) => {
            out.object = point_object(&get.table, &get.access);
            out.info = match (&get.access, get.key.as_slice()) {
                (PointAccess::Handle, [key]) => format!("handle:{}", text(options, key)),
                _ => String::new(),
            };
            add_lock(&mut out.info, get.lock);
        }
        PhysicalPlan::BatchPointGet(get) => {
            out.object = point_object(&get.table, &get.access);
            let keys: Vec<String> = get.keys.iter().map(|key| list(options, key)).collect();
            if matches!(get.access, PointAccess::Handle) {
                out.info = format!("handle:[{}], ", keys.join(" "));
            }
            let _ = write!(out.info, "keep order:{}, desc:{}", get.keep_order, get.desc);
            add_lock(&mut out.info, get.lock);
        }
        PhysicalPlan::TableReader(reader) => {
            let inner = table_pipeline(options, &reader.table, &reader.scan, &reader.cop, "");
            out.info = format!("data:{}", inner.name);
            out.object = partitions(options, &reader.table);
            out.children.push(inner);
        }
        PhysicalPlan::IndexReader(reader) => {
            let inner = index_pipeline(options, &reader.table, &reader.scan, &reader.cop, "");
            out.info = format!("index:{}", inner.name);
            out.object = partitions(options, &reader.table);
            out.children.push(inner);
        }
        PhysicalPlan::IndexLookUp(reader) => {
            out.object = partitions(options, &reader.table);
            if let Some((offset, count)) = reader.limit {
                out.info = format!("limit embedded({})", options.limit(offset, count));
            }
            out.children.push(index_pipeline(
                options,
                &reader.table,
                &reader.index_scan,
                &reader.index_cop,
                "(Build)",
            ));
            let mut rows =
                pipeline(options, row_id_scan(options, &reader.table, &reader.table_scan), &reader.table_cop);
            rows.name.push_str("(Probe)");
            out.children.push(rows);
        }
        PhysicalPlan::UnionScan(scan) => {
            out.info = list(options, &scan.conditions);
            out.children.push(node(options, &scan.child, ""));
        }
        PhysicalPlan::VirtualTableScan(scan) => out.object = table_object(&scan.table),
        PhysicalPlan::Selection(selection) => {
            out.info = list(options, &selection.conditions);
            out.children.push(node(options, &selection.child, ""));
        }
        PhysicalPlan::Projection(projection) => {
            out.info = list_as(options, &projection.exprs, &projection.base.schema);
            out.children.push(node(options, &projection.child, ""));
        }
        PhysicalPlan::HashAgg(agg) | PhysicalPlan::StreamAgg(agg) => {
            out.info = aggregation(options, &agg.aggregates, &agg.group_by, &agg.base.schema);
            out.children.push(node(options, &agg.child, ""));
        }
        PhysicalPlan::Sort(sort) => {
            out.info = order(options, &sort.by);
            out.children.push(node(options, &sort.child, ""));
        }
        PhysicalPlan::TopN(top) => {
            out.info = format!("{}, {}", order(options, &top.by), options.limit(top.offset, top.count));
            if top.presorted > 0 {
                let _ = write!(out.info, ", presorted:{}", order(options, &top.by[..top.presorted]));
            }
            out.children.push(node(options, &top.child, ""));
        }
        PhysicalPlan::Limit(limit) => {
            out.info = options.limit(limit.offset, limit.count);
            out.children.push(node(options, &limit.child, ""));
        }
        PhysicalPlan::HashJoin(join) | PhysicalPlan::MergeJoin(join) => {
            out.info =
                join_info(options, join.kind, &join.keys, &join.null_aware_keys, &join.other_conditions);
            let (left, right) = match join.build {
                BuildSide::Left => ("(Build)", "(Probe)"),
                BuildSide::Right => ("(Probe)", "(Build)"),
            };
            out.children.push(node(options, &join.left, left));
            out.children.push(node(options, &join.right, right));
            // The build side is drawn first, as it runs first.
            if join.build == BuildSide::Right {
                out.children.reverse();
            }
        }
        PhysicalPlan::IndexJoin(join) => {
            let mut info = join.kind.name().to_owned();
            let _ = write!(info, ", inner:{}_{}", join.inner.name(), join.inner.base().id);
            let _ = write!(info, ", outer key:{}", list(options, &join.lookup_keys));
            if !join.order.is_empty() {
                info.push_str(", keep order:true");
            }
            keys(options, &mut info, &join.keys, "equal cond");
            conditions(options, &mut info, &join.other_conditions);
            out.info = info;
            out.children.push(node(options, &join.outer, "(Build)"));
            out.children.push(node(options, &join.inner, "(Probe)"));
        }
        PhysicalPlan::Apply(apply) => {
            let mut info = if apply.conditions.is_empty() && apply.null_aware_keys.is_empty() {
                format!("CARTESIAN {}", apply.kind.name())
            } else {
                apply.kind.name().to_owned()
            };
            keys(options, &mut info, &apply.null_aware_keys, "equal");
            conditions(options, &mut info, &apply.conditions);
            out.info = info;
            out.children.push(node(options, &apply.outer, "(Build)"));
            out.children.push(node(options, &apply.inner, "(Probe)"));
        }
        PhysicalPlan::UnionAll(union) => {
            out.children.extend(union.children.iter().map(|child| node(options, child, "")));
        }
        PhysicalPlan::Expand(expand) => {
            out.info = format!("level-projection:{}", expand.levels.len());
            out.children.push(node(options, &expand.child, ""));
        }
        PhysicalPlan::RecursiveUnion(recursion) => {
            out.info = format!("recursive CTE_{}", recursion.table);
            out.children.push(node(options, &recursion.first, "(Seed Part)"));
            out.children.push(node(options, &recursion.step, "(Recursive Part)"));
        }
        PhysicalPlan::With(with) => {
            let tables =
                with.tables.iter().map(|(number, table)| node(options, table, &format!("(CTE_{number})")));
            out.children.extend(tables);
            out.children.push(node(options, &with.child, "(Main Query)"));
        }
        PhysicalPlan::Window(window) => {
            let columns = &window.base.schema[window.child.schema().len()..];
            let calls: Vec<_> = window
                .calls
                .iter()
                .zip(columns)
                .map(|(call, column)| format!("{}->{}", options.window_call(call), column.name))
                .collect();
            let partition = (!window.partition_by.is_empty())
                .then(|| format!("partition by {}", list(options, &window.partition_by)));
            let sorted = (!window.order_by.is_empty())
                .then(|| format!("order by {}", order(options, &window.order_by)));
            let over: Vec<String> = partition.into_iter().chain(sorted).collect();
            out.info = format!("{} over({})", calls.join(", "), over.join(" "));
            if window.keep_order && !out.distribution.is_empty() {
                out.distribution.push_str(", merged");
            }
            out.children.push(node(options, &window.child, ""));
        }
        PhysicalPlan::Generate(generate) => {
            out.info = format!("{}({})", generate.function, list(options, &generate.args));
            if generate.outer {
                out.info.push_str(", outer");
            }
            out.children.push(node(options, &generate.child, ""));
        }
        PhysicalPlan::WorkingTable(scan) => {
            out.info = match scan.table {
                ADDED_ROWS => "rows added since the view was refreshed".to_owned(),
                REMOVED_ROWS => "rows removed since the view was refreshed".to_owned(),
                number => format!("scan on CTE_{number}"),
            }
        }
        PhysicalPlan::TableDual(dual) => out.info = format!("rows:{}", dual.count),
        PhysicalPlan::MaxOneRow(one) => out.children.push(node(options, &one.child, "")),
        PhysicalPlan::SelectLock(lock) => {
            out.info = if lock.shared { "for share" } else { "for update" }.to_owned();
            match lock.wait {
                LockWait::Default => {}
                LockWait::NoWait => out.info.push_str(" nowait"),
                LockWait::SkipLocked => out.info.push_str(" skip locked"),
                LockWait::Seconds(seconds) => {
                    let _ = write!(out.info, " wait {seconds}");
                }
            }
            out.children.push(node(options, &lock.child, ""));
        }
        PhysicalPlan::Insert(insert) => {
            out.info = "N/A".to_owned();
            if let InsertSource::Query(child) = &insert.source {
                out.children.push(node(options, child, ""));
            }
            if let Some(reads) = &insert.reads {
                out.children.push(node(options, &reads.plan, "(On Duplicate)"));
            }
        }
        PhysicalPlan::Update(update) => {
            out.info = "N/A".to_owned();
            out.children.push(node(options, &update.child, ""));
        }
        PhysicalPlan::Delete(delete) => {
            out.info = "N/A".to_owned();
            out.children.push(node(options, &delete.child, ""));
        }
    }
    out
}

fn add_lock(info: &mut String, lock: Option<LockWait>) {
    if lock.is_some() {
        if !info.is_empty() {
            info.push_str(", ");
        }
        info.push_str("lock");
    }
}

fn table_pipeline(
    options: &ExplainOptions<'_>,
    table: &TableSource,
    scan: &TableScan,
    cop: &[CopNode],
    role: &str,
) -> Drawn {
    let name = if scan.is_full { "TableFullScan" } else { "TableRangeScan" };
    let mut out = drawn_scan(options, name, &scan.base);
    out.object = table_object(table);
    if options.in_fragment {
        out.task = MPP;
        if table.partitions.is_some() {
            let _ = write!(out.object, ", {}", partitions(options, table));
        }
    } else if scan.reads_columns() {
        out.task = REPLICA;
    }
    if !scan.is_full {
        out.info = format!("range:{}, ", ranges(options, &scan.ranges));
    }
    keep_order(&mut out.info, scan.keep_order, scan.desc);
    options.mark_pseudo(&mut out.info, table);
    match scan.method() {
        ScanMethod::RowsBecause(reason) => add_row_store_reason(&mut out.info, reason),
        ScanMethod::ColumnsByKey => out.info.push_str(", divided by key"),
        ScanMethod::VectorIndex(name) => add_vector_index(options, &mut out, table, name, cop),
        _ => {}
    }
    let mut out = pipeline(options, out, cop);
    out.name.push_str(role);
    out
}

fn drawn_scan(options: &ExplainOptions<'_>, name: &str, base: &PlanBase) -> Drawn {
    Drawn { task: STORE, distribution: String::new(), ..drawn(options, name, base, "") }
}

fn add_row_store_reason(info: &mut String, reason: &str) {
    let _ = write!(info, ", columnar replica not used:{reason}");
}

fn add_vector_index(
    options: &ExplainOptions<'_>,
    scan: &mut Drawn,
    table: &TableSource,
    name: &str,
    cop: &[CopNode],
) {
    if let Some((index, ..)) = table.info.vector_indexes().find(|(index, ..)| index.name.matches(name)) {
        let _ = write!(scan.object, ", index:{}", index_text(table, index));
    }
    if let Some(CopOp::TopN { by, limit }) = cop.last().map(|step| &step.op) {
        let _ = write!(scan.info, ", annIndex:{}, limit:{}", order(options, by), options.literal(limit));
    }
}

fn row_id_scan(options: &ExplainOptions<'_>, table: &TableSource, scan: &TableScan) -> Drawn {
    let mut out = drawn_scan(options, "TableRowIDScan", &scan.base);
    out.object = table_object(table);
    keep_order(&mut out.info, false, false);
    options.mark_pseudo(&mut out.info, table);
    out
}

fn index_pipeline(
    options: &ExplainOptions<'_>,
    table: &TableSource,
    scan: &IndexScan,
    cop: &[CopNode],
    role: &str,
) -> Drawn {
    let name = if scan.is_full { "IndexFullScan" } else { "IndexRangeScan" };
    let mut out = drawn_scan(options, name, &scan.base);
    out.object = format!("{}, index:{}", table_object(table), index_text(table, &scan.index));
    if !scan.is_full {
        out.info = format!("range:{}, ", ranges(options, &scan.ranges));
    }
    keep_order(&mut out.info, scan.keep_order, scan.desc);
    options.mark_pseudo(&mut out.info, table);
    if let Some(reason) = scan.row_store_reason() {
        add_row_store_reason(&mut out.info, reason);
    }
    let mut out = pipeline(options, out, cop);
    out.name.push_str(role);
    out
}

fn keep_order(info: &mut String, keep: bool, desc: bool) {
    let _ = write!(info, "keep order:{keep}");
    if desc {
        info.push_str(", desc");
    }
}

/// The steps of a pipeline, the last one on top.
fn pipeline(options: &ExplainOptions<'_>, scan: Drawn, cop: &[CopNode]) -> Drawn {
    let mut top = scan;
    for step in cop {
        let (name, info) = match &step.op {
            CopOp::Selection(conditions) => ("Selection", list(options, conditions)),
            CopOp::Projection(exprs) => ("Projection", list_as(options, exprs, &step.base.schema)),
            CopOp::Aggregation { aggregates, group_by, streamed } => (
                if *streamed { "StreamAgg" } else { "HashAgg" },
                aggregation(options, aggregates, group_by, &step.base.schema),
            ),
            CopOp::TopN { by, limit } => {
                ("TopN", format!("{}, {}", order(options, by), options.limit(0, *limit)))
            }
            CopOp::Sample { spec, .. } => ("Sample", format!("rows:{}", spec.rows_max)),
            CopOp::Limit(limit) => ("Limit", options.limit(0, *limit)),
        };
        let mut next = drawn(options, name, &step.base, "");
        next.task = top.task;
        next.info = info;
        next.children.push(top);
        top = next;
    }
    top
}

fn partitions(options: &ExplainOptions<'_>, table: &TableSource) -> String {
    if options.redact
        && table.partitions.as_ref().is_some_and(|own| matches!(own.left, PartitionsLeft::Deferred(_)))
    {
        return "partition:decided by [?]".to_owned();
    }
    table.partition_names().map_or_else(String::new, |names| format!("partition:{names}"))
}

fn table_object(table: &TableSource) -> String {
    format!("table:{}", table.alias)
}

fn point_object(table: &TableSource, access: &PointAccess) -> String {
    match access {
        PointAccess::Handle => table_object(table),
        PointAccess::CommonHandle(index) => {
            format!("{}, clustered index:{}", table_object(table), index_text(table, index))
        }
        PointAccess::Index(index) => format!("{}, index:{}", table_object(table), index_text(table, index)),
    }
}

fn index_text(_table: &TableSource, index: &tidewater_catalog::IndexInfo) -> String {
    let columns: Vec<&str> = index.columns.iter().map(|part| part.name.as_str()).collect();
    format!("{}({})", index.name, columns.join(", "))
}

fn ranges(options: &ExplainOptions<'_>, ranges: &Ranges) -> String {
    match ranges {
        Ranges::Static(ranges) => {
            let all: Vec<String> = ranges.iter().take(64).map(|one| range(options, one)).collect();
            all.join(", ")
        }
        Ranges::Dynamic(dynamic) => format!("decided by [{}]", list(options, &dynamic.conditions)),
        Ranges::Lookup { .. } => "decided by the outer rows".to_owned(),
    }
}

fn range(options: &ExplainOptions<'_>, range: &KeyRange) -> String {
    let side = |values: &[Datum], unbounded: &str| -> String {
        if values.is_empty() {
            return unbounded.to_owned();
        }
        values.iter().map(|one| options.literal(value(one))).collect::<Vec<_>>().join(" ")
    };
    let low = if range.low_inclusive && !range.low.is_empty() { '[' } else { '(' };
    let high = if range.high_inclusive && !range.high.is_empty() { ']' } else { ')' };
    let open = if range.low.is_empty() { '[' } else { low };
    format!("{open}{},{}{high}", side(&range.low, "NULL"), side(&range.high, "+inf"))
}

fn value(value: &Datum) -> String {
    match value {
        Datum::Bytes(bytes) => format!("\"{}\"", String::from_utf8_lossy(bytes)),
        other => datum_text(other, &crate::binder::type_of_datum(other)),
    }
}

fn text(options: &ExplainOptions<'_>, expr: &Expr) -> String {
    if !options.redact {
        return expr.to_string();
    }
    let mut redacted = expr.clone();
    redacted.rewrite(&mut |part| {
        if matches!(part, Expr::Literal { .. }) {
            *part = Expr::column(0, part.field_type(), "?");
        }
    });
    redacted.to_string()
}

pub(crate) fn list(options: &ExplainOptions<'_>, exprs: &[Expr]) -> String {
    exprs.iter().map(|expr| text(options, expr)).collect::<Vec<_>>().join(", ")
}

/// Expressions with the columns they become.
fn list_as(options: &ExplainOptions<'_>, exprs: &[Expr], schema: &[ColumnRef]) -> String {
    let all: Vec<String> = exprs
        .iter()
        .zip(schema)
        .map(|(expr, column)| match expr {
            Expr::Column(source) if source.name == column.name => text(options, expr),
            other => format!("{}->{}", text(options, other), column.name),
        })
        .collect();
    all.join(", ")
}

pub(crate) fn order(options: &ExplainOptions<'_>, by: &[SortItem]) -> String {
    let all: Vec<String> = by
        .iter()
        .map(|item| format!("{}{}", text(options, &item.expr), if item.desc { ":desc" } else { "" }))
        .collect();
    all.join(", ")
}

fn aggregation(
    options: &ExplainOptions<'_>,
    aggregates: &[AggregateCall],
    group_by: &[Expr],
    schema: &[ColumnRef],
) -> String {
    let mut parts = Vec::new();
    if !group_by.is_empty() {
        parts.push(format!("group by:{}", list(options, group_by)));
    }
    let mut position = 0;
    let mut functions = Vec::new();
    for call in aggregates {
        let distinct = if call.distinct { "distinct " } else { "" };
        let shown = schema.get(position).map_or("", |column| &column.name);
        functions.push(format!("{}({distinct}{})->{shown}", call.function.name(), list(options, &call.args)));
        position += if call.mode == AggregateMode::Partial { call.partial_types().len() } else { 1 };
    }
    if !functions.is_empty() {
        parts.push(format!("funcs:{}", functions.join(", funcs:")));
    }
    parts.join(", ")
}

fn join_info(
    options: &ExplainOptions<'_>,
    kind: JoinKind,
    equal: &[JoinKey],
    null_aware: &[JoinKey],
    others: &[Expr],
) -> String {
    let mut info = String::new();
    if equal.is_empty() && null_aware.is_empty() {
        info.push_str("CARTESIAN ");
    } else if !null_aware.is_empty() {
        info.push_str("Null-aware ");
    }
    info.push_str(kind.name());
    keys(options, &mut info, equal, "equal");
    keys(options, &mut info, null_aware, "equal");
    conditions(options, &mut info, others);
    info
}

fn keys(options: &ExplainOptions<'_>, info: &mut String, keys: &[JoinKey], word: &str) {
    if keys.is_empty() {
        return;
    }
    let all: Vec<String> = keys
        .iter()
        .map(|key| {
            let name = if key.null_safe { "nulleq" } else { "eq" };
            format!("{name}({}, {})", text(options, &key.left), text(options, &key.right))
        })
        .collect();
    let _ = write!(info, ", {word}:[{}]", all.join(" "));
}

fn conditions(options: &ExplainOptions<'_>, info: &mut String, others: &[Expr]) {
    if !others.is_empty() {
        let _ = write!(info, ", other cond:{}", list(options, others));
    }
}
