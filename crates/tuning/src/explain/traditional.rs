//! `EXPLAIN FORMAT=TRADITIONAL`: a plan in MySQL's twelve columns, with one row per table.
//!
//! Query blocks are derived from the physical plan, not from the text. A subquery that was rewritten into a join is
//! shown as a join, and a join input that is grouped or limited is shown as a derived table.

use std::collections::BTreeMap;

use tidewater_analyze::Statistics;
use tidewater_expr::TableFunction;
use tidewater_planner::{
    BuildSide, HashJoin, IndexJoin, InsertSource, JoinKind, PhysicalPlan, Reader, TableSource,
};
use tidewater_statement::{ResultTable, Row, optional, text, text_type};
use tidewater_stats::StatsProvider;
use tidewater_types::{Datum, FieldType, deeper};

use super::table_access::{Access, Extra, partitions};
use crate::column_use::{Uses, is_same_reference};

pub(super) fn table(statistics: &Statistics, plan: Option<&PhysicalPlan>) -> ResultTable {
    let columns = [
        ("id", FieldType::uint()),
        ("select_type", text_type()),
        ("table", text_type()),
        ("partitions", text_type()),
        ("type", text_type()),
        ("possible_keys", text_type()),
        ("key", text_type()),
        ("key_len", text_type()),
        ("ref", text_type()),
        ("rows", FieldType::uint()),
        ("filtered", FieldType { length: 5, decimals: 2, ..FieldType::double() }),
        ("Extra", text_type()),
    ];
    ResultTable::new(&columns, plan.map(|plan| rows(statistics, plan)).unwrap_or_default())
}

fn rows(statistics: &Statistics, plan: &PhysicalPlan) -> Vec<Row> {
    let mut walk = Walk {
        statistics,
        uses: Uses::of(plan),
        lines: Vec::new(),
        blocks: 0,
        common_tables: BTreeMap::new(),
        written: Vec::new(),
        index_join: None,
    };
    walk.block(plan, "PRIMARY");
    walk.lines.sort_by_key(|(block, _)| block.id);
    let row = |(block, access): (Block, Access)| {
        let list =
            |items: Vec<String>, separator| optional((!items.is_empty()).then(|| items.join(separator)));
        let (keys, lengths) = access.keys.into_iter().map(|(name, bytes)| (name, bytes.to_string())).unzip();
        vec![
            Datum::UInt(block.id),
            text(if walk.blocks == 1 && block.select_type == "PRIMARY" {
                "SIMPLE"
            } else {
                block.select_type
            }),
            optional(access.table),
            list(access.partitions, ","),
            optional(access.kind),
            list(access.possible_keys, ","),
            list(keys, ","),
            list(lengths, ","),
            list(access.refs, ","),
            access.rows.map_or(Datum::Null, |rows| {
                Datum::UInt(rows.min(access.rows_max.unwrap_or(rows)).round().max(1.0) as u64)
            }),
            access.rows.map_or(Datum::Null, |_| Datum::Double((access.filtered * 1e4).round() / 100.0)),
            list(access.extra.iter().map(Extra::to_string).collect(), "; "),
        ]
    };
    walk.lines.into_iter().map(row).collect()
}

struct Walk<'p> {
    statistics: &'p Statistics,
    uses: Uses,
    lines: Vec<(Block, Access)>,
    blocks: u64,
    /// The block that computes each materialized common table expression.
    common_tables: BTreeMap<u64, u64>,
    /// The tables that the statement changes, each with its verb.
    written: Vec<(&'p TableSource, &'static str)>,
    /// The join whose inner side is being visited.
    index_join: Option<&'p IndexJoin>,
}

#[derive(Clone, Copy)]
struct Block {
    id: u64,
    select_type: &'static str,
}

/// The lines of a subtree to which the operators above it add their notes.
enum Output {
    /// MySQL notes sorting at the first table of a join, and conditions at the last.
    Tables { first: usize, last: usize },
    /// The blocks of a UNION, which has no line unless its result is processed further.
    Union(Vec<u64>),
}

impl<'p> Walk<'p> {
    fn new_block(&mut self, select_type: &'static str) -> Block {
        self.blocks += 1;
        Block { id: self.blocks, select_type }
    }

    fn block(&mut self, plan: &'p PhysicalPlan, select_type: &'static str) -> u64 {
        let block = self.new_block(select_type);
        self.visit(plan, block);
        block.id
    }

    fn push(&mut self, block: Block, access: Access) -> Output {
        let line = self.lines.len();
        self.lines.push((block, access));
        Output::Tables { first: line, last: line }
    }

    fn lines_of(&mut self, output: Output) -> (usize, usize) {
        match output {
            Output::Tables { first, last } => (first, last),
            Output::Union(blocks) => {
                let ids: Vec<_> = blocks.iter().map(u64::to_string).collect();
                let block = self.new_block("UNION RESULT");
                let result = self.push(block, Access::scan(format!("<union{}>", ids.join(",")), None));
                self.lines_of(result)
            }
        }
    }

    fn visit(&mut self, plan: &'p PhysicalPlan, block: Block) -> Output {
        let Some((table, mut access)) = self.table_read(plan) else {
            return deeper(|| self.operator(plan, block));
        };
        // Tools would cut an empty table into chunks if they saw the planner's default size. The rows written to a
        // table without statistics are a better estimate.
        let (id, stats) = (table.info.id, self.statistics.table_stats(table.info.id));
        if stats.pseudo && !id.is_temporary() && !matches!(plan, PhysicalPlan::BatchPointGet(_)) {
            let scale = self.statistics.modified_rows(id.into()) as f64 / stats.row_count;
            access.rows = access.rows.map(|rows| rows * scale);
        }
        let written = self.written.iter().find(|(written, _)| is_same_reference(written, table));
        self.push(Block { select_type: written.map_or(block.select_type, |(_, verb)| verb), ..block }, access)
    }

    /// Describes a reader, or an index merge, which is a UNION or join of readers of one table reference.
    fn table_read(&self, plan: &'p PhysicalPlan) -> Option<(&'p TableSource, Access)> {
        let (mut pending, mut readers, mut table) = (vec![plan], Vec::new(), None);
        let method = match plan {
            PhysicalPlan::UnionAll(_) => "union",
            PhysicalPlan::IndexJoin(_) => "intersect",
            _ => return Some((Reader::of(plan)?.table, Access::of(&self.uses, plan, self.index_join)?)),
        };
        while let Some(node) = pending.pop() {
            match Reader::of(node) {
                Some(reader) if is_same_reference(table.get_or_insert(reader.table), reader.table) => {
                    readers.push(node)
                }
                None if matches!(node, PhysicalPlan::TableDual(dual) if dual.count == 0) => {}
                _ if node.children().is_empty() => return None,
                _ => pending.extend(node.children().into_iter().rev().map(|child| &**child)),
            }
        }
        let parts = readers.into_iter().filter(|reader| !reader.is_looked_up());
        let mut merged = Access::merged(
            parts.filter_map(|reader| Access::of(&self.uses, reader, None)).collect(),
            method,
        )?;
        if let PhysicalPlan::IndexJoin(join) = plan {
            merged.rows = Some(join.outer.rows());
        }
        Some((table?, merged))
    }

    fn operator(&mut self, plan: &'p PhysicalPlan, block: Block) -> Output {
        match plan {
            PhysicalPlan::TableDual(dual) => self.push(
                block,
                Access::note(if dual.count == 0 { "Impossible WHERE" } else { "No tables used" }),
            ),
            PhysicalPlan::VirtualTableScan(scan) => {
                self.push(block, Access::scan(&scan.table.alias, Some(plan.rows())))
            }
            PhysicalPlan::WorkingTable(scan) => match self.common_tables.get(&scan.table) {
                Some(id) => self.push(block, derived(*id, plan)),
                None => self.push(block, Access::note("No tables used")),
            },
            PhysicalPlan::Selection(node) if !is_materialized(&node.child) => {
                let (first, last) = self.input(&node.child, block);
                self.lines[last].1.filter(node.child.rows(), plan.rows(), Extra::Where);
                Output::Tables { first, last }
            }
            PhysicalPlan::Sort(node) => self.noted(&node.child, block, Extra::Filesort),
            PhysicalPlan::TopN(node) => self.noted(&node.child, block, Extra::Filesort),
            PhysicalPlan::HashAgg(node) if !node.group_by.is_empty() => {
                self.noted(&node.child, block, Extra::Temporary)
            }
            PhysicalPlan::HashJoin(join) => self.hash_join(join, block, Extra::HashJoin),
            PhysicalPlan::MergeJoin(join) => self.hash_join(join, block, Extra::MergeJoin),
            PhysicalPlan::IndexJoin(join) => {
                let outer = self.input(&join.outer, block);
                let around = self.index_join.replace(join);
                let notes = (!join.other_conditions.is_empty()).then_some(Extra::Where);
                let output = self.joined(outer, &join.inner, block, join.kind, notes);
                self.index_join = around;
                output
            }
            PhysicalPlan::Apply(apply) => {
                let output = self.visit(&apply.outer, block);
                let select_type =
                    if apply.is_cacheable { "DEPENDENT SUBQUERY" } else { "UNCACHEABLE SUBQUERY" };
                self.block(&apply.inner, select_type);
                output
            }
            PhysicalPlan::UnionAll(_) => self.union(plan, block),
            PhysicalPlan::RecursiveUnion(node) => {
                let own = if block.select_type == "DERIVED" { block } else { self.new_block("DERIVED") };
                self.common_tables.insert(node.table, own.id);
                self.visit(&node.first, own);
                let step = self.new_block("UNION");
                let output = self.noted(&node.step, step, Extra::Source("Recursive".to_owned()));
                if own.id == block.id { output } else { self.push(block, derived(own.id, plan)) }
            }
            PhysicalPlan::With(node) => {
                for (number, table) in &node.tables {
                    let id = self.block(table, "DERIVED");
                    self.common_tables.insert(*number, id);
                }
                self.visit(&node.child, block)
            }
            PhysicalPlan::Generate(node) if matches!(node.function, TableFunction::JsonTable(_)) => {
                let first = self.lines.len();
                if !matches!(*node.child, PhysicalPlan::TableDual(_)) {
                    self.input(&node.child, block);
                }
                let mut access = Access::scan("json_table", Some(plan.rows() / node.child.rows().max(1.0)));
                access.extra.insert(Extra::Source("Table function: json_table".to_owned()));
                self.push(block, access);
                Output::Tables { first, last: self.lines.len() - 1 }
            }
            PhysicalPlan::Insert(_) | PhysicalPlan::Update(_) | PhysicalPlan::Delete(_) => {
                self.write(plan, block)
            }
            _ => self.visit(plan.children()[0], block),
        }
    }

    fn write(&mut self, plan: &'p PhysicalPlan, block: Block) -> Output {
        match plan {
            PhysicalPlan::Update(node) => {
                self.written.extend(node.targets.iter().map(|target| (&target.table.source, "UPDATE")))
            }
            PhysicalPlan::Delete(node) => {
                self.written.extend(node.targets.iter().map(|target| (&target.table.source, "DELETE")))
            }
            PhysicalPlan::Insert(node) => {
                let (table, select_type) =
                    (&node.table.source, if node.replace { "REPLACE" } else { "INSERT" });
                let access = Access { partitions: partitions(table), ..Access::scan(&table.alias, None) };
                let output = self.push(Block { select_type, ..block }, access);
                if let InsertSource::Query(query) = &node.source {
                    self.visit(query, block);
                }
                if let Some(reads) = &node.reads {
                    self.block(&reads.plan, "DEPENDENT SUBQUERY");
                }
                return output;
            }
            _ => {}
        }
        self.visit(plan.children()[0], block)
    }

    fn noted(&mut self, plan: &'p PhysicalPlan, block: Block, note: Extra) -> Output {
        let output = self.visit(plan, block);
        let (first, last) = self.lines_of(output);
        self.lines[first].1.extra.insert(note);
        Output::Tables { first, last }
    }

    fn union(&mut self, plan: &'p PhysicalPlan, block: Block) -> Output {
        let (operands, mut blocks) = (plan.children(), vec![block.id]);
        self.visit(operands[0], block);
        let select_type =
            if block.select_type.starts_with("DEPENDENT") { "DEPENDENT UNION" } else { "UNION" };
        blocks.extend(operands[1..].iter().map(|operand| self.block(operand, select_type)));
        Output::Union(blocks)
    }

    fn hash_join(&mut self, join: &'p HashJoin, block: Block, method: Extra) -> Output {
        // MySQL lists the preserved side of an outer join first, and otherwise the build side.
        let is_right_first = match join.kind {
            JoinKind::Inner => {
                is_scalar(&join.left) || (join.build == BuildSide::Right && !is_scalar(&join.right))
            }
            kind => kind == JoinKind::RightOuter,
        };
        let (first, second) =
            if is_right_first { (&join.right, &join.left) } else { (&join.left, &join.right) };
        let has_conditions =
            !(join.keys.is_empty() && join.null_aware_keys.is_empty() && join.other_conditions.is_empty());
        if is_scalar(second) || join.kind.has_mark() {
            let output = if has_conditions && !join.kind.has_mark() {
                self.noted(first, block, Extra::Where)
            } else {
                self.visit(first, block)
            };
            self.block(second, "SUBQUERY");
            return output;
        }
        let outer = self.input(first, block);
        let notes = has_conditions.then_some(Extra::Where).into_iter().chain([method]);
        let output = self.joined(outer, second, block, join.kind, notes);
        // As in MySQL, the product of `rows` and `filtered` over all tables is the size of the join.
        if let Output::Tables { last, .. } = output
            && has_conditions
        {
            self.lines[last].1.filter(first.rows() * second.rows(), join.base.rows, Extra::Where);
        }
        output
    }

    fn joined(
        &mut self,
        (first, before): (usize, usize),
        inner: &'p PhysicalPlan,
        block: Block,
        kind: JoinKind,
        notes: impl IntoIterator<Item = Extra>,
    ) -> Output {
        if kind.has_mark() {
            self.block(inner, "DEPENDENT SUBQUERY");
            return Output::Tables { first, last: before };
        }
        let (entry, last) = self.input(inner, block);
        self.lines[entry].1.extra.extend(notes);
        let semi = match kind {
            JoinKind::Semi => Some(Extra::FirstMatch(self.lines[before].1.table.clone().unwrap_or_default())),
            JoinKind::AntiSemi => Some(Extra::NotExists),
            _ => None,
        };
        self.lines[last].1.extra.extend(semi);
        Output::Tables { first, last }
    }

    /// Visits an input of a join, and returns its first and last line.
    fn input(&mut self, plan: &'p PhysicalPlan, block: Block) -> (usize, usize) {
        let output = if is_materialized(plan) && self.table_read(below_filters(plan)).is_none() {
            let output = self.push(block, derived(self.blocks + 1, plan));
            self.block(plan, "DERIVED");
            output
        } else {
            self.visit(plan, block)
        };
        self.lines_of(output)
    }
}

fn derived(block: u64, plan: &PhysicalPlan) -> Access {
    Access::scan(format!("<derived{block}>"), Some(plan.rows()))
}

fn below_filters(mut plan: &PhysicalPlan) -> &PhysicalPlan {
    while matches!(plan, PhysicalPlan::Projection(_) | PhysicalPlan::Selection(_) | PhysicalPlan::Sort(_)) {
        plan = plan.children()[0];
    }
    plan
}

/// Whether the rows are the result of a query block rather than those of joined tables.
fn is_materialized(plan: &PhysicalPlan) -> bool {
    use PhysicalPlan::{HashAgg, Limit, MaxOneRow, StreamAgg, TopN, UnionAll, Window};
    matches!(
        below_filters(plan),
        HashAgg(_) | StreamAgg(_) | Limit(_) | TopN(_) | Window(_) | UnionAll(_) | MaxOneRow(_)
    )
}

fn is_scalar(plan: &PhysicalPlan) -> bool {
    match below_filters(plan) {
        PhysicalPlan::HashAgg(node) | PhysicalPlan::StreamAgg(node) => node.group_by.is_empty(),
        other => matches!(other, PhysicalPlan::MaxOneRow(_)),
    }
}
