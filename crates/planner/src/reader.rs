//! One view of the five operators that read a stored table.

use tidewater_catalog::IndexInfo;
use tidewater_expr::Expr;
use tidewater_plan::{
    CopNode, IndexScan, PhysicalPlan, PlanBase, PointAccess, Ranges, ScanColumn, ScanMethod, TableSource,
};

/// How an operator reads a stored table.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub struct Reader<'p> {
    /// The table.
    pub table: &'p TableSource,
    /// The index; `None` if rows are read by their clustered key or row id.
    pub index: Option<&'p IndexInfo>,
    /// The keys that are read.
    pub keys: ReadKeys<'p>,
    /// The scan or point read, before any filter.
    pub scan: &'p PlanBase,
    /// The columns of `scan`, in step with its schema.
    pub columns: &'p [ScanColumn],
    /// The steps that the store runs above `scan`.
    pub steps: &'p [CopNode],
    /// Whether rows are returned in key order.
    pub keep_order: bool,
    /// Whether keys are read in descending order.
    pub desc: bool,
    /// Which copy of the table is read.
    pub method: ScanMethod<'p>,
}

/// The keys that a [`Reader`] reads.
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum ReadKeys<'p> {
    /// All keys.
    All,
    /// Complete unique keys.
    Points(&'p [Vec<Expr>]),
    /// Ranges of keys.
    Ranges(&'p Ranges),
}

impl<'p> Reader<'p> {
    /// Returns `None` unless the operator itself reads a stored table.
    pub fn of(plan: &'p PhysicalPlan) -> Option<Self> {
        let points = |table, access: &'p PointAccess, keys, columns| Self {
            table,
            index: if let PointAccess::Index(index) = access { Some(index) } else { None },
            keys: ReadKeys::Points(keys),
            scan: plan.base(),
            columns,
            steps: &[],
            keep_order: false,
            desc: false,
            method: ScanMethod::Rows,
        };
        Some(match plan {
            PhysicalPlan::PointGet(node) => {
                points(&node.table, &node.access, std::slice::from_ref(&node.key), &node.columns[..])
            }
            PhysicalPlan::BatchPointGet(node) => Self {
                keep_order: node.keep_order,
                desc: node.desc,
                ..points(&node.table, &node.access, &node.keys[..], &node.columns[..])
            },
            PhysicalPlan::TableReader(node) => Self {
                table: &node.table,
                index: None,
                keys: if node.scan.is_full { ReadKeys::All } else { ReadKeys::Ranges(&node.scan.ranges) },
                scan: &node.scan.base,
                columns: &node.scan.columns,
                steps: &node.cop,
                keep_order: node.scan.keep_order,
                desc: node.scan.desc,
                method: node.scan.method(),
            },
            PhysicalPlan::IndexReader(node) => Self::of_index(&node.table, &node.scan, &node.cop),
            PhysicalPlan::IndexLookUp(node) => Self::of_index(&node.table, &node.index_scan, &node.index_cop),
            _ => return None,
        })
    }

    fn of_index(table: &'p TableSource, scan: &'p IndexScan, steps: &'p [CopNode]) -> Self {
        Self {
            table,
            index: Some(&scan.index),
            keys: if scan.is_full { ReadKeys::All } else { ReadKeys::Ranges(&scan.ranges) },
            scan: &scan.base,
            columns: &scan.columns,
            steps,
            keep_order: scan.keep_order,
            desc: scan.desc,
            method: scan.row_store_reason().map_or(ScanMethod::Rows, ScanMethod::RowsBecause),
        }
    }

    /// Whether no condition restricts the keys.
    pub fn is_full(&self) -> bool {
        matches!(self.keys, ReadKeys::All)
    }

    /// Returns the name of the index that finds or orders the rows, including a clustered `PRIMARY`.
    pub fn key_name(&self) -> Option<&'p str> {
        if let ScanMethod::VectorIndex(name) = self.method {
            return Some(name);
        }
        let uses_primary = self.table.info.is_clustered() && (self.keep_order || !self.is_full());
        self.index.map(|index| index.name.as_str()).or(uses_primary.then_some("PRIMARY"))
    }
}
