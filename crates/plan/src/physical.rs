//! Physical plans: what the executor builds operators from.
//!
//! A plan is an immutable tree of [`PhysicalPlan`] nodes behind `Arc`, so that the plan cache may share it. Every
//! expression in it has its column indexes resolved: [`ColumnRef::index`] is the position in the *input chunk* of the
//! expression's owner (for joins: the left child's columns followed by the right child's).
//!
//! Work that the store's coprocessor does is not in the tree itself: a reader ([`TableReader`], [`IndexReader`],
//! [`IndexLookUp`]) holds its scan and a pipeline of [`CopNode`]s that run above the scan, in order, on each region.

mod distribution;
mod dml;
mod exchange;
mod operators;
mod readers;
mod scan_method;

use std::sync::Arc;

use tidewater_expr::ColumnRef;
use tidewater_types::FieldType;

pub use distribution::*;
pub use dml::*;
pub use exchange::*;
pub use operators::*;
pub use readers::*;
pub use scan_method::*;

/// The columns a node gives, in order.
pub type Schema = Arc<[ColumnRef]>;

/// What every node has.
#[derive(Clone, Debug)]
pub struct PlanBase {
    /// The node's number in the plan, as EXPLAIN shows it behind the operator's name.
    pub id: u32,
    /// How many rows the planner expects it to give.
    pub rows: f64,
    /// What the planner expects it to cost, with all nodes below.
    pub cost: f64,
    /// The columns it gives.
    pub schema: Schema,
    /// Where it runs.
    pub distribution: Distribution,
}

impl PlanBase {
    /// The types of the node's columns.
    pub fn field_types(&self) -> Vec<FieldType> {
        self.schema.iter().map(|column| column.field_type.clone()).collect()
    }
}

/// One node of a plan.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each variant wraps the documented struct of its name")]
pub enum PhysicalPlan {
    PointGet(PointGet),
    BatchPointGet(BatchPointGet),
    TableReader(TableReader),
    IndexReader(IndexReader),
    IndexLookUp(IndexLookUp),
    UnionScan(UnionScan),
    VirtualTableScan(VirtualTableScan),
    Selection(Selection),
    Projection(Projection),
    HashAgg(Aggregation),
    StreamAgg(Aggregation),
    Sort(Sort),
    TopN(TopN),
    Limit(Limit),
    HashJoin(HashJoin),
    /// Both inputs ascend by the keys.
    MergeJoin(HashJoin),
    IndexJoin(IndexJoin),
    Apply(Apply),
    UnionAll(UnionAll),
    Expand(Expand),
    RecursiveUnion(RecursiveUnion),
    WorkingTable(WorkingTable),
    With(With),
    Generate(Generate),
    Window(Window),
    TableDual(TableDual),
    MaxOneRow(MaxOneRow),
    SelectLock(SelectLock),
    Insert(Box<Insert>),
    Update(Box<Update>),
    Delete(Box<Delete>),
}

/// The same expression for every kind of node.
macro_rules! of_any_node {
    ($plan:expr, $node:ident => $value:expr) => {
        match $plan {
            PhysicalPlan::PointGet($node) => $value,
            PhysicalPlan::BatchPointGet($node) => $value,
            PhysicalPlan::TableReader($node) => $value,
            PhysicalPlan::IndexReader($node) => $value,
            PhysicalPlan::IndexLookUp($node) => $value,
            PhysicalPlan::UnionScan($node) => $value,
            PhysicalPlan::VirtualTableScan($node) => $value,
            PhysicalPlan::Selection($node) => $value,
            PhysicalPlan::Projection($node) => $value,
            PhysicalPlan::HashAgg($node) => $value,
            PhysicalPlan::StreamAgg($node) => $value,
            PhysicalPlan::Sort($node) => $value,
            PhysicalPlan::TopN($node) => $value,
            PhysicalPlan::Limit($node) => $value,
            PhysicalPlan::HashJoin($node) => $value,
            PhysicalPlan::MergeJoin($node) => $value,
            PhysicalPlan::IndexJoin($node) => $value,
            PhysicalPlan::Apply($node) => $value,
            PhysicalPlan::UnionAll($node) => $value,
            PhysicalPlan::Expand($node) => $value,
            PhysicalPlan::RecursiveUnion($node) => $value,
            PhysicalPlan::WorkingTable($node) => $value,
            PhysicalPlan::With($node) => $value,
            PhysicalPlan::Generate($node) => $value,
            PhysicalPlan::Window($node) => $value,
            PhysicalPlan::TableDual($node) => $value,
            PhysicalPlan::MaxOneRow($node) => $value,
            PhysicalPlan::SelectLock($node) => $value,
            PhysicalPlan::Insert($node) => $value,
            PhysicalPlan::Update($node) => $value,
            PhysicalPlan::Delete($node) => $value,
        }
    };
}

impl PhysicalPlan {
    /// What every node has.
    pub fn base(&self) -> &PlanBase {
        of_any_node!(self, node => &node.base)
    }

    /// The same, for the planner to fill in.
    pub fn base_mut(&mut self) -> &mut PlanBase {
        of_any_node!(self, node => &mut node.base)
    }

    /// The columns the node gives.
    pub fn schema(&self) -> &Schema {
        &self.base().schema
    }

    /// The types of the node's columns.
    pub fn field_types(&self) -> Vec<FieldType> {
        self.base().field_types()
    }

    /// The expected number of rows.
    pub fn rows(&self) -> f64 {
        self.base().rows
    }

    /// Whether it is a reader whose ranges are the keys of the [`IndexJoin`] around it.
    pub fn is_looked_up(&self) -> bool {
        let ranges = match self {
            Self::TableReader(node) => &node.scan.ranges,
            Self::IndexReader(node) => &node.scan.ranges,
            Self::IndexLookUp(node) => &node.index_scan.ranges,
            _ => return false,
        };
        matches!(ranges, crate::Ranges::Lookup { .. })
    }

    /// The nodes below, left to right.
    pub fn children(&self) -> Vec<&Arc<PhysicalPlan>> {
        match self {
            Self::PointGet(_)
            | Self::BatchPointGet(_)
            | Self::TableReader(_)
            | Self::IndexReader(_)
            | Self::IndexLookUp(_)
            | Self::VirtualTableScan(_)
            | Self::WorkingTable(_)
            | Self::TableDual(_) => Vec::new(),
            Self::UnionScan(node) => vec![&node.child],
            Self::Selection(node) => vec![&node.child],
            Self::Projection(node) => vec![&node.child],
            Self::HashAgg(node) | Self::StreamAgg(node) => vec![&node.child],
            Self::Sort(node) => vec![&node.child],
            Self::TopN(node) => vec![&node.child],
            Self::Limit(node) => vec![&node.child],
            Self::HashJoin(node) | Self::MergeJoin(node) => vec![&node.left, &node.right],
            Self::IndexJoin(node) => vec![&node.outer, &node.inner],
            Self::Apply(node) => vec![&node.outer, &node.inner],
            Self::UnionAll(node) => node.children.iter().collect(),
            Self::Expand(node) => vec![&node.child],
            Self::RecursiveUnion(node) => vec![&node.first, &node.step],
            Self::With(node) => node.tables.iter().map(|(_, table)| table).chain([&node.child]).collect(),
            Self::Generate(node) => vec![&node.child],
            Self::Window(node) => vec![&node.child],
            Self::MaxOneRow(node) => vec![&node.child],
            Self::SelectLock(node) => vec![&node.child],
            Self::Insert(node) => {
                let source = match &node.source {
                    InsertSource::Values(_) => None,
                    InsertSource::Query(child) => Some(child),
                };
                source.into_iter().chain(node.reads.as_ref().map(|reads| &reads.plan)).collect()
            }
            Self::Update(node) => vec![&node.child],
            Self::Delete(node) => vec![&node.child],
        }
    }

    /// The same nodes as [`Self::children`], for rewriting a plan.
    pub fn children_mut(&mut self) -> Vec<&mut Arc<PhysicalPlan>> {
        match self {
            Self::PointGet(_)
            | Self::BatchPointGet(_)
            | Self::TableReader(_)
            | Self::IndexReader(_)
            | Self::IndexLookUp(_)
            | Self::VirtualTableScan(_)
            | Self::WorkingTable(_)
            | Self::TableDual(_) => Vec::new(),
            Self::UnionScan(UnionScan { child, .. })
            | Self::Selection(Selection { child, .. })
            | Self::Projection(Projection { child, .. })
            | Self::HashAgg(Aggregation { child, .. })
            | Self::StreamAgg(Aggregation { child, .. })
            | Self::Sort(Sort { child, .. })
            | Self::TopN(TopN { child, .. })
            | Self::Limit(Limit { child, .. })
            | Self::Expand(Expand { child, .. })
            | Self::Generate(Generate { child, .. })
            | Self::Window(Window { child, .. })
            | Self::MaxOneRow(MaxOneRow { child, .. })
            | Self::SelectLock(SelectLock { child, .. }) => vec![child],
            Self::HashJoin(node) | Self::MergeJoin(node) => vec![&mut node.left, &mut node.right],
            Self::IndexJoin(node) => vec![&mut node.outer, &mut node.inner],
            Self::Apply(node) => vec![&mut node.outer, &mut node.inner],
            Self::UnionAll(node) => node.children.iter_mut().collect(),
            Self::RecursiveUnion(node) => vec![&mut node.first, &mut node.step],
            Self::With(node) => {
                node.tables.iter_mut().map(|(_, table)| table).chain([&mut node.child]).collect()
            }
            Self::Insert(node) => {
                let source = match &mut node.source {
                    InsertSource::Values(_) => None,
                    InsertSource::Query(child) => Some(child),
                };
                source.into_iter().chain(node.reads.as_mut().map(|reads| &mut reads.plan)).collect()
            }
            Self::Update(node) => vec![&mut node.child],
            Self::Delete(node) => vec![&mut node.child],
        }
    }

    /// The operator's name as EXPLAIN prints it (without its number).
    pub fn name(&self) -> &'static str {
        match self {
            Self::PointGet(_) => "Point_Get",
            Self::BatchPointGet(_) => "Batch_Point_Get",
            Self::TableReader(_) => "TableReader",
            Self::IndexReader(_) => "IndexReader",
            Self::IndexLookUp(_) => "IndexLookUp",
            Self::UnionScan(_) => "UnionScan",
            Self::VirtualTableScan(_) => "MemTableScan",
            Self::Selection(_) => "Selection",
            Self::Projection(_) => "Projection",
            Self::HashAgg(_) => "HashAgg",
            Self::StreamAgg(_) => "StreamAgg",
            Self::Sort(_) => "Sort",
            Self::TopN(_) => "TopN",
            Self::Limit(_) => "Limit",
            Self::HashJoin(_) => "HashJoin",
            Self::MergeJoin(_) => "MergeJoin",
            Self::IndexJoin(_) => "IndexJoin",
            Self::Apply(_) => "Apply",
            Self::UnionAll(_) => match self.as_exchange().map(|exchange| exchange.kind) {
                Some(ExchangeType::PassThrough) => "TableReader",
                Some(_) => "ExchangeReceiver",
                None => "Union",
            },
            Self::Expand(_) => "Expand",
            Self::RecursiveUnion(_) => "CTE",
            Self::WorkingTable(_) => "CTETable",
            Self::With(_) => "Sequence",
            Self::Generate(_) => "TableFunction",
            Self::Window(_) => "Window",
            Self::TableDual(_) => "TableDual",
            Self::MaxOneRow(_) => "MaxOneRow",
            Self::SelectLock(_) => "SelectLock",
            Self::Insert(_) => "Insert",
            Self::Update(_) => "Update",
            Self::Delete(_) => "Delete",
        }
    }
}
