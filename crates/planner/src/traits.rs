//! What running a plan involves, found in one walk when it is made.

use tidewater_codec::TableId;
use tidewater_expr::{Expr, TableFunction};
use tidewater_plan::{PhysicalPlan, PointAccess, TableSource};
use tidewater_types::deeper;

/// Facts about a whole plan, by which a session chooses its snapshot, its locks and the thread to run it on.
#[derive(Clone, Debug, Default)]
pub struct PlanTraits {
    /// It reads one key of the store, so that it needs no timestamp.
    pub reads_one_key: bool,
    /// It has a locking read.
    pub takes_locks: bool,
    /// It reads a table that is computed, such as those of `information_schema`.
    pub reads_virtual_tables: bool,
    /// It calls a function that may take as long as it likes.
    pub may_wait: bool,
    /// It calls a stored function, which its session has to run.
    pub calls_functions: bool,
    /// The most rows that one of its operators or scans is expected to give.
    pub rows_max: f64,
    /// The stored tables that it reads, each once.
    pub stored_tables: Vec<TableId>,
    /// Those of them that it reads by ranges.
    pub scanned_tables: Vec<TableId>,
}

impl PlanTraits {
    pub(crate) fn of(root: &PhysicalPlan) -> Self {
        let mut traits = Self { reads_one_key: reads_one_key(root), ..Self::default() };
        traits.add(root);
        for tables in [&mut traits.stored_tables, &mut traits.scanned_tables] {
            tables.sort_unstable();
            tables.dedup();
        }
        traits
    }

    fn add(&mut self, plan: &PhysicalPlan) {
        self.rows_max = self.rows_max.max(plan.rows());
        match plan {
            PhysicalPlan::PointGet(node) => {
                self.stored_tables.push(node.table.info.id);
                self.takes_locks |= node.lock.is_some();
            }
            PhysicalPlan::BatchPointGet(node) => {
                self.stored_tables.push(node.table.info.id);
                self.takes_locks |= node.lock.is_some();
            }
            PhysicalPlan::TableReader(node) => self.add_scan(&node.table, node.scan.base.rows),
            PhysicalPlan::IndexReader(node) => self.add_scan(&node.table, node.scan.base.rows),
            PhysicalPlan::IndexLookUp(node) => self.add_scan(&node.table, node.index_scan.base.rows),
            PhysicalPlan::VirtualTableScan(_) => self.reads_virtual_tables = true,
            PhysicalPlan::SelectLock(_) => self.takes_locks = true,
            PhysicalPlan::Generate(node) => {
                self.calls_functions |= matches!(node.function, TableFunction::Stored(_))
            }
            PhysicalPlan::Projection(node) => self.may_wait |= node.exprs.iter().any(Expr::may_wait),
            PhysicalPlan::Selection(node) => self.may_wait |= node.conditions.iter().any(Expr::may_wait),
            _ => {}
        }
        plan.children().into_iter().for_each(|child| deeper(|| self.add(child)));
    }

    fn add_scan(&mut self, table: &TableSource, rows: f64) {
        self.stored_tables.push(table.info.id);
        self.scanned_tables.push(table.info.id);
        self.rows_max = self.rows_max.max(rows);
    }
}

fn reads_one_key(mut plan: &PhysicalPlan) -> bool {
    loop {
        plan = match plan {
            // Through an index it reads two.
            PhysicalPlan::PointGet(node) => return !matches!(node.access, PointAccess::Index(_)),
            PhysicalPlan::Projection(node) => &node.child,
            PhysicalPlan::Selection(node) => &node.child,
            PhysicalPlan::Limit(node) => &node.child,
            _ => return false,
        };
    }
}
