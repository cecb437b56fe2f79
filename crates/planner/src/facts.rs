//! What statement statistics count of a plan.

use std::sync::Arc;

use tidewater_catalog::TableInfo;
use tidewater_codec::IndexId;
use tidewater_plan::ranges::shape;
use tidewater_plan::{PhysicalPlan, Ranges};
use tidewater_types::deeper;

use crate::{ReadKeys, Reader};

/// The tables that a plan reads, and its contribution to MySQL's `Select_*` and `Sort_*` counters.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct PlanFacts {
    /// One entry per reader of a stored table.
    pub reads: Vec<TableRead>,
    /// Whether a table is scanned without an index.
    pub no_index_used: bool,
    /// Full scans of the first table of a join, or of a single table.
    pub select_scan: u32,
    /// Range scans of such a table. An equality lookup is not a range scan.
    pub select_range: u32,
    /// Full scans of the other tables of a join.
    pub select_full_join: u32,
    /// Range scans of the other tables of a join.
    pub select_full_range_join: u32,
    /// Sorts whose input includes a full scan.
    pub sort_scan: u32,
    /// The other sorts.
    pub sort_range: u32,
    /// Hash tables of groups, and materialized common table expressions.
    pub temporary_tables: u32,
}

/// One reader of a stored table.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct TableRead {
    /// The table's database.
    pub database: Arc<str>,
    /// The table.
    pub table: Arc<TableInfo>,
    /// See [`Reader::key_name`].
    pub index: Option<Arc<str>>,
    /// The index, unless it is the clustered key.
    pub index_id: Option<IndexId>,
    /// Whether no condition restricts the keys.
    pub is_full_scan: bool,
    /// The number of the scan or point read in the plan.
    pub scan_id: u32,
}

#[derive(Clone, Copy)]
enum Position {
    First,
    Joined,
}

impl PlanFacts {
    /// Collects the facts in one walk.
    pub fn of(root: &PhysicalPlan) -> Self {
        let mut facts = Self::default();
        facts.add(root, Position::First);
        facts
    }

    fn add(&mut self, plan: &PhysicalPlan, position: Position) {
        if let Some(reader) = Reader::of(plan) {
            return self.add_read(&reader, position);
        }
        let first_read = self.reads.len();
        let is_join = matches!(
            plan,
            PhysicalPlan::HashJoin(_) | PhysicalPlan::MergeJoin(_) | PhysicalPlan::IndexJoin(_)
        );
        for (at, child) in plan.children().into_iter().enumerate() {
            deeper(|| self.add(child, if is_join && at > 0 { Position::Joined } else { position }));
        }
        match plan {
            PhysicalPlan::Sort(_) | PhysicalPlan::TopN(_) => {
                if self.reads[first_read..].iter().any(|read| read.is_full_scan) {
                    self.sort_scan += 1;
                } else {
                    self.sort_range += 1;
                }
            }
            PhysicalPlan::HashAgg(node) if !node.group_by.is_empty() => self.temporary_tables += 1,
            PhysicalPlan::RecursiveUnion(_) => self.temporary_tables += 1,
            PhysicalPlan::With(node) => self.temporary_tables += node.tables.len() as u32,
            _ => {}
        }
    }

    fn add_read(&mut self, reader: &Reader<'_>, position: Position) {
        let (scans, ranges) = match position {
            Position::First => (&mut self.select_scan, &mut self.select_range),
            Position::Joined => (&mut self.select_full_join, &mut self.select_full_range_join),
        };
        *scans += u32::from(reader.is_full());
        *ranges += u32::from(match reader.keys {
            ReadKeys::All | ReadKeys::Ranges(Ranges::Lookup { .. }) => false,
            ReadKeys::Points(keys) => keys.len() > 1,
            ReadKeys::Ranges(Ranges::Static(ranges)) => !matches!(&ranges[..], [only] if only.is_point()),
            ReadKeys::Ranges(Ranges::Dynamic(ranges)) => {
                shape(&ranges.columns, &ranges.conditions).bounds > 0
            }
        });
        self.no_index_used |= reader.is_full() && reader.key_name().is_none();
        self.reads.push(TableRead {
            database: Arc::clone(&reader.table.database),
            table: Arc::clone(&reader.table.info),
            index: reader.key_name().map(Arc::from),
            index_id: reader.index.map(|index| index.id),
            is_full_scan: reader.is_full(),
            scan_id: reader.scan.id,
        });
    }
}
