//! How each read of a plan locks when ranges are locked, as InnoDB decides it.
//!
//! | The table is | Its reads lock |
//! | --- | --- |
//! | named by a locking clause | as the clause says |
//! | changed by the UPDATE or DELETE | exclusively |
//! | any other table of a write, or of a SERIALIZABLE query | shared |
//! | any other table of a query | nothing |
//!
//! At READ COMMITTED, only the reads of the other tables of [some writes](shares_rows) keep locks. Their scans lock the
//! rows that pass their filters, and the conditions of the nearest join. The reads of named and changed tables only
//! [probe](super::probes), and their statement locks the matching rows.

use std::sync::{Arc, OnceLock};

use tidewater_distsql::internal::{JoinedScan, Wanted};
use tidewater_expr::TableFunction;
use tidewater_planner::{
    BuildSide, IndexScan, JoinKind, LockWait, PhysicalPlan, PointAccess, ScanColumn, TableSource,
};
use tidewater_statement::Planned;
use tidewater_sysvars::Isolation;
use tidewater_txn::internal::ScanOrder;
use tidewater_types::deeper;

use super::{LockKind, address, plan_scans};
use crate::written_as::shares_rows;

/// By the address of the plan node, in its order.
#[derive(Clone, Default)]
pub(crate) struct ReadLocks(Option<Arc<[ReadLock]>>);

#[derive(Clone, Copy)]
pub(super) struct ReadLock {
    pub(super) node: usize,
    pub(super) kind: LockKind,
    pub(super) order: ScanOrder,
    pub(super) wanted: Wanted,
    /// It is a point read through an index that has all the columns that it returns.
    pub(super) is_covered: bool,
    /// It scans an index without fetching rows.
    pub(super) is_index_only: bool,
    /// The other input of a join reports what it locks, in place of its own reader.
    pub(super) is_joined: bool,
    /// False for a read that only probes.
    pub(super) keeps_locks: bool,
    /// At READ COMMITTED, it waits for the uncommitted writes that it passes.
    pub(super) probes: bool,
    /// The statement locks every row that it fetches through an index, so it need not probe them.
    pub(super) takes_fetched_rows: bool,
    /// It locks single rows too, which an optimistic statement cannot do.
    locks_rows: bool,
    is_point: bool,
}

/// What the nodes above say about a node.
#[derive(Clone, Default)]
struct Above<'p> {
    /// Later entries take precedence.
    targets: Vec<Target<'p>>,
    wanted: Wanted,
    /// A join above does not read it if its other input is empty.
    may_be_skipped: bool,
    /// Some of its rows may not reach the nearest locking clause or write.
    may_drop_rows: bool,
}

/// A table that a locking clause names or a statement changes.
#[derive(Clone, Copy)]
struct Target<'p> {
    table: &'p TableSource,
    kind: LockKind,
    /// Whether other references to the table under the same alias, as in a derived table, are locked alike.
    includes_namesakes: bool,
}

impl<'p> Target<'p> {
    /// Its derived tables lock exclusively too, because upgrades may deadlock.
    fn changed(table: &'p TableSource) -> Self {
        Self { table, kind: LockKind::EXCLUSIVE, includes_namesakes: true }
    }

    /// If no reader below `clause` is recognized as the table's own, locking too much is the safe choice.
    fn named(table: &'p TableSource, kind: LockKind, clause: &PhysicalPlan) -> Self {
        Self { table, kind, includes_namesakes: !reads_reference(clause, table) }
    }

    fn covers(&self, read: &TableSource) -> bool {
        is_same_reference(self.table, read)
            || (self.includes_namesakes
                && self.table.info.id == read.info.id
                && self.table.alias == read.alias)
    }
}

/// The planner allocates an alias for each mention of a table, and all nodes for that mention share it.
fn is_same_reference(one: &TableSource, other: &TableSource) -> bool {
    one.info.id == other.info.id && Arc::ptr_eq(&one.alias, &other.alias)
}

fn reads_reference(plan: &PhysicalPlan, table: &TableSource) -> bool {
    table_of(plan).is_some_and(|read| is_same_reference(read, table))
        || plan.children().into_iter().any(|child| deeper(|| reads_reference(child, table)))
}

fn table_of(node: &PhysicalPlan) -> Option<&TableSource> {
    match node {
        PhysicalPlan::PointGet(read) => Some(&read.table),
        PhysicalPlan::BatchPointGet(read) => Some(&read.table),
        PhysicalPlan::TableReader(read) => Some(&read.table),
        PhysicalPlan::IndexReader(read) => Some(&read.table),
        PhysicalPlan::IndexLookUp(read) => Some(&read.table),
        _ => None,
    }
}

impl ReadLocks {
    pub(crate) fn of(planned: &Planned, isolation: Isolation) -> Self {
        let root = &*planned.plan.root;
        let shares_others = || match isolation {
            Isolation::ReadCommitted => shares_rows(planned),
            Isolation::RepeatableRead => {
                matches!(root, PhysicalPlan::Insert(_) | PhysicalPlan::Update(_) | PhysicalPlan::Delete(_))
            }
            Isolation::Serializable => true,
        };
        Self::slot(planned, isolation).get_or_init(|| Self::find(root, isolation, shares_others())).clone()
    }

    /// Makes a new plan lock as a subquery of the write that runs it. LOAD DATA has no plan of its own.
    pub(crate) fn inherit(query: &Planned, write: Option<&Planned>, isolation: Isolation) {
        let shares = isolation != Isolation::ReadCommitted || write.is_none_or(shares_rows);
        Self::slot(query, isolation).get_or_init(|| Self::find(&query.plan.root, isolation, shares));
    }

    fn slot(planned: &Planned, isolation: Isolation) -> &OnceLock<Self> {
        let by_isolation: &[OnceLock<Self>; 3] = planned.derived(Default::default);
        &by_isolation[isolation as usize]
    }

    /// Whether the ranges that the plan scans do not cover all that it reads.
    pub(crate) fn locks_rows(&self) -> bool {
        self.0.iter().flat_map(|reads| reads.iter()).any(|read| read.locks_rows)
    }

    /// Whether any scan keeps locks.
    pub(super) fn has_scans(&self) -> bool {
        self.0.iter().flat_map(|reads| reads.iter()).any(|read| read.keeps_locks && !read.is_point)
    }

    pub(super) fn keeps_locks(&self, node: &PhysicalPlan) -> bool {
        self.get(node).is_some_and(|read| read.keeps_locks)
    }

    pub(super) fn has_joined(&self) -> bool {
        self.0.iter().flat_map(|reads| reads.iter()).any(|read| read.is_joined)
    }

    pub(super) fn get(&self, node: &PhysicalPlan) -> Option<ReadLock> {
        let reads = self.0.as_ref()?;
        reads.binary_search_by_key(&address(node), |read| read.node).ok().map(|at| reads[at])
    }

    pub(super) fn any_within(&self, plan: &PhysicalPlan) -> bool {
        let is_locked_below = || plan.children().into_iter().any(|child| deeper(|| self.any_within(child)));
        self.0.is_some() && (self.keeps_locks(plan) || is_locked_below())
    }

    fn find(root: &PhysicalPlan, isolation: Isolation, shares_others: bool) -> Self {
        let only_matches = isolation == Isolation::ReadCommitted;
        // As in InnoDB, an UPDATE that scans its only table skips a locked row unless the committed version matches.
        let is_semi_consistent = matches!(root, PhysicalPlan::Update(_)) && !shares_others;
        let changed: Vec<&TableSource> = match root {
            PhysicalPlan::Update(node) => node.targets.iter().map(|own| &own.table.source).collect(),
            PhysicalPlan::Delete(node) => node.targets.iter().map(|own| &own.table.source).collect(),
            _ => Vec::new(),
        };
        let implied = shares_others.then_some(LockKind::SHARED);
        let targets = changed.into_iter().map(Target::changed).collect();
        let (mut reads, mut stack) = (Vec::new(), vec![(root, Above { targets, ..Above::default() })]);
        let mut joined = Vec::new();
        while let Some((node, mut above)) = stack.pop() {
            if only_matches {
                let sides = [BuildSide::Left, BuildSide::Right].into_iter();
                joined.extend(sides.filter_map(|side| joined_scan(node, side)).map(address));
            }
            let (table, is_point) = match (node, table_of(node)) {
                (PhysicalPlan::PointGet(read), _) if read.lock.is_some() => continue,
                (PhysicalPlan::BatchPointGet(read), _) if read.lock.is_some() => continue,
                (_, Some(table)) => (table, !plan_scans(node)),
                (_, None) => {
                    if let PhysicalPlan::SelectLock(lock) = node {
                        let kind = LockKind::of(lock);
                        above
                            .targets
                            .extend(lock.targets.iter().map(|own| Target::named(&own.table, kind, node)));
                    }
                    let children = node.children().into_iter().enumerate();
                    stack
                        .extend(children.map(|(position, child)| (&**child, above.of_child(node, position))));
                    continue;
                }
            };
            let named = above.targets.iter().rfind(|own| own.covers(table));
            let kind = named.map(|own| own.kind).or(implied);
            let probes = only_matches
                && !(is_semi_consistent && matches!(node, PhysicalPlan::TableReader(_)))
                && kind.is_some_and(|kind| kind.wait != LockWait::SkipLocked)
                && (shares_others || named.is_some_and(|own| is_same_reference(own.table, table)));
            let keeps_locks = !(only_matches && named.is_some());
            if !(keeps_locks || probes) {
                continue;
            }
            // The locking clause itself locks the rows that it does not skip.
            let kind = kind.filter(|kind| {
                !(table.info.id.is_temporary() || (is_point && kind.wait == LockWait::SkipLocked))
            });
            let locks_rows =
                keeps_locks && (only_matches || is_point || matches!(node, PhysicalPlan::IndexLookUp(_)));
            reads.extend(kind.map(|kind| ReadLock {
                node: address(node),
                kind,
                order: scan_order(node),
                wanted: match above.wanted {
                    Wanted::All if above.may_be_skipped => Wanted::AllOrNone,
                    wanted => wanted,
                },
                is_covered: is_covered(node),
                is_index_only: matches!(node, PhysicalPlan::IndexReader(_)),
                is_joined: joined.contains(&address(node)),
                keeps_locks,
                probes,
                takes_fetched_rows: !above.may_drop_rows
                    && matches!(node, PhysicalPlan::IndexLookUp(read) if read.table_cop.is_empty()),
                locks_rows,
                is_point,
            }));
        }
        reads.sort_by_key(|read| read.node);
        Self((!reads.is_empty()).then(|| reads.into()))
    }
}

/// The limits above the lists of keys in a plan, by the address of the node. They apply at every isolation level.
#[derive(Clone, Default)]
pub(super) struct PointLimits(Option<Arc<[(usize, u64)]>>);

impl PointLimits {
    pub(super) fn of(planned: &Planned) -> Self {
        planned.derived(|| Self::find(&planned.plan.root)).clone()
    }

    pub(super) fn get(&self, node: &PhysicalPlan) -> Option<u64> {
        self.0.as_ref()?.iter().find(|(known, _)| *known == address(node)).map(|(_, rows)| *rows)
    }

    fn find(root: &PhysicalPlan) -> Self {
        let (mut limits, mut stack) = (Vec::new(), vec![(root, Above::default())]);
        while let Some((node, above)) = stack.pop() {
            if matches!(node, PhysicalPlan::BatchPointGet(_)) {
                limits.extend(above.wanted.rows().map(|rows| (address(node), rows)));
            }
            let children = node.children().into_iter().enumerate();
            stack.extend(children.map(|(position, child)| (&**child, above.of_child(node, position))));
        }
        Self((!limits.is_empty()).then(|| limits.into()))
    }
}

/// The scan on one side of a hash or merge join, if it can be compared with the other side in advance.
fn joined_scan(node: &PhysicalPlan, side: BuildSide) -> Option<&PhysicalPlan> {
    let (PhysicalPlan::HashJoin(join) | PhysicalPlan::MergeJoin(join)) = node else { return None };
    let build = if join.kind.is_semi() { BuildSide::Right } else { join.build };
    let other = if side == BuildSide::Left { &join.right } else { &join.left };
    // Reading ahead would change the order of calls, except in an input that is read completely anyway.
    let is_other_hashed = matches!(node, PhysicalPlan::HashJoin(_)) && build != side;
    if !is_other_hashed && calls_functions(other) {
        return None;
    }
    JoinedScan::of(join, side).map(|scan| scan.reader)
}

fn calls_functions(plan: &PhysicalPlan) -> bool {
    matches!(plan, PhysicalPlan::Generate(node) if matches!(node.function, TableFunction::Stored(_)))
        || plan.children().into_iter().any(|child| deeper(|| calls_functions(child)))
}

/// Unless the query needs an order, InnoDB reads an index in the direction in which it was declared.
fn scan_order(node: &PhysicalPlan) -> ScanOrder {
    let of_index = |scan: &IndexScan| scan.desc || (!scan.keep_order && scan.index.descending.contains(&0));
    let is_descending = match node {
        PhysicalPlan::TableReader(read) => read.scan.desc,
        PhysicalPlan::IndexReader(read) => of_index(&read.scan),
        PhysicalPlan::IndexLookUp(read) => of_index(&read.index_scan),
        _ => false,
    };
    if is_descending { ScanOrder::Descending } else { ScanOrder::Ascending }
}

fn is_covered(node: &PhysicalPlan) -> bool {
    let (table, access, columns) = match node {
        PhysicalPlan::PointGet(read) => (&read.table.info, &read.access, &read.columns),
        PhysicalPlan::BatchPointGet(read) => (&read.table.info, &read.access, &read.columns),
        _ => return false,
    };
    let PointAccess::Index(index) = access else { return false };
    let handle = if table.is_clustered() { table.primary_key_columns() } else { Vec::new() };
    columns.iter().all(|column| match column {
        ScanColumn::Column(offset) => {
            index.columns.iter().any(|part| part.offset == *offset && !part.is_prefix())
                || handle.iter().any(|own| own.offset == *offset && table.entries_keep(index, own))
        }
        ScanColumn::RowId | ScanColumn::Partition => true,
    })
}

impl Above<'_> {
    fn of_child(&self, parent: &PhysicalPlan, position: usize) -> Self {
        let is_semi = |kind| !matches!(kind, JoinKind::Inner | JoinKind::LeftOuter | JoinKind::RightOuter);
        // A subquery may name a target table again.
        let is_subquery = match parent {
            PhysicalPlan::MaxOneRow(_) => true,
            PhysicalPlan::HashAgg(node) | PhysicalPlan::StreamAgg(node) => node.group_by.is_empty(),
            PhysicalPlan::HashJoin(join) | PhysicalPlan::MergeJoin(join) => {
                position == 1 && is_semi(join.kind)
            }
            PhysicalPlan::IndexJoin(join) => position == 1 && is_semi(join.kind),
            PhysicalPlan::Apply(apply) => position == 1 && is_semi(apply.kind),
            _ => false,
        };
        let wanted = match parent {
            PhysicalPlan::Limit(limit) => Wanted::Exactly(limit.offset.saturating_add(limit.count)),
            PhysicalPlan::TopN(top) if top.presorted > 0 => {
                Wanted::AtLeast(top.offset.saturating_add(top.count))
            }
            PhysicalPlan::Projection(_) | PhysicalPlan::UnionScan(_) => self.wanted,
            PhysicalPlan::Selection(_) | PhysicalPlan::SelectLock(_) | PhysicalPlan::UnionAll(_) => {
                self.wanted.filtered()
            }
            PhysicalPlan::IndexJoin(_) | PhysicalPlan::Apply(_) if position == 0 => self.wanted.filtered(),
            PhysicalPlan::Apply(apply) if apply.kind == JoinKind::Inner => self.wanted.filtered(),
            // The first row decides whether any exists.
            PhysicalPlan::Apply(apply)
                if is_semi(apply.kind) && apply.conditions.is_empty() && apply.null_aware_keys.is_empty() =>
            {
                Wanted::AtLeast(1)
            }
            _ => Wanted::All,
        };
        // Only a union scan returns the transaction's own rows.
        let adds_own_rows = matches!(parent, PhysicalPlan::UnionScan(_))
            || parent.children().get(position).is_some_and(|child| !plan_scans(child));
        let wanted = if adds_own_rows { wanted } else { wanted.filtered() };
        let may_be_skipped =
            self.may_be_skipped || matches!(parent, PhysicalPlan::HashJoin(_) | PhysicalPlan::MergeJoin(_));
        let targets = if is_subquery { Vec::new() } else { self.targets.clone() };
        let may_drop_rows = match parent {
            PhysicalPlan::SelectLock(_) | PhysicalPlan::Update(_) | PhysicalPlan::Delete(_) => false,
            PhysicalPlan::Projection(_) | PhysicalPlan::Sort(_) | PhysicalPlan::UnionScan(_) => {
                self.may_drop_rows
            }
            _ => true,
        };
        Self { targets, wanted, may_be_skipped, may_drop_rows }
    }
}
