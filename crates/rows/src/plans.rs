//! The properties of a plan that decide when it reads and how it locks.

use tidewater_expr::Expr;
use tidewater_expr::pushdown::can_push_down_bound;
use tidewater_planner::{Assignment, Insert, InsertSource, JoinKind, LockWait, PhysicalPlan};
use tidewater_statement::Planned;
use tidewater_sysvars::Isolation;
use tidewater_types::{Datum, FieldType, TypeFlags, deeper};

use crate::call_order::writes_between_calls;
use crate::view_checks::has_queries;
use crate::writer;

/// Whether a statement may use rows that its plan does not name: through foreign keys, triggers or stored functions.
pub fn reaches_other_rows(planned: &Planned) -> bool {
    runs_programs(planned) || has_relatives(planned)
}

/// Whether foreign keys may have the statement look at other rows, which it has to see as they are now.
pub(crate) fn has_relatives(planned: &Planned) -> bool {
    Facts::of(planned).has_relatives
}

pub(crate) fn runs_programs(planned: &Planned) -> bool {
    Facts::of(planned).runs_programs
}

/// Whether a statement may read rows without locking them, which InnoDB would do only after it has locked others.
pub(crate) fn reads_after_locking(planned: &Planned, isolation: Isolation) -> bool {
    let has_subquery = || match &*planned.plan.root {
        PhysicalPlan::Insert(_) | PhysicalPlan::Delete(_) => false,
        PhysicalPlan::Update(_) if isolation != Isolation::ReadCommitted => false,
        _ => planned.plan.traits.stored_tables.len() > 1,
    };
    isolation != Isolation::Serializable && (runs_programs(planned) || has_subquery())
}

/// Whether a locking clause has SKIP LOCKED.
pub(crate) fn skips_locked(planned: &Planned) -> bool {
    Facts::of(planned).skips_locked
}

/// The types of the rows that an UPDATE or DELETE reads.
pub(crate) fn input_types(planned: &Planned) -> &[FieldType] {
    &Facts::of(planned).input_types
}

/// Whether an UPDATE or DELETE must remember its rows, to change each once or to lock them at its end.
pub(crate) fn notes_rows(planned: &Planned) -> bool {
    Facts::of(planned).notes_rows
}

/// Whether a statement writes only the session's temporary tables, as a read-only transaction may.
pub(crate) fn writes_only_temporary(planned: &Planned) -> bool {
    Facts::of(planned).writes_only_temporary
}

/// Whether a statement is a plain INSERT whose unique keys all contain a generated value, so that it has no duplicates.
pub(crate) fn generates_keys(planned: &Planned) -> bool {
    Facts::of(planned).generates_keys
}

/// Whether a statement may assign a user variable.
pub(crate) fn may_assign_variables(planned: &Planned) -> bool {
    Facts::of(planned).may_assign_variables
}

/// Whether a statement may draw random numbers, or take or release a named lock.
pub(crate) fn may_be_volatile(planned: &Planned) -> bool {
    Facts::of(planned).may_be_volatile
}

/// Computed once for each plan.
struct Facts {
    has_relatives: bool,
    runs_programs: bool,
    skips_locked: bool,
    notes_rows: bool,
    writes_only_temporary: bool,
    generates_keys: bool,
    may_assign_variables: bool,
    may_be_volatile: bool,
    input_types: Vec<FieldType>,
}

impl Facts {
    fn of(planned: &Planned) -> &Self {
        planned.derived(|| {
            let (written, input): (Vec<_>, _) = match &*planned.plan.root {
                PhysicalPlan::Insert(node) => (vec![&node.table], None),
                PhysicalPlan::Update(node) => {
                    (node.targets.iter().map(|own| &own.table).collect(), Some(&node.child))
                }
                PhysicalPlan::Delete(node) => {
                    (node.targets.iter().map(|own| &own.table).collect(), Some(&node.child))
                }
                _ => (Vec::new(), None),
            };
            let tables: Vec<_> = planned.tables().chain(written.iter().map(|own| &own.source.info)).collect();
            let traits = &planned.plan.traits;
            let runs_programs = traits.calls_functions || tables.iter().any(|table| !table.triggers.is_empty());
            Self {
                has_relatives: tables.iter().any(|table| writer::has_relatives(&planned.schema, table.id)),
                runs_programs,
                skips_locked: traits.takes_locks && has_skip_locked(&planned.plan.root),
                notes_rows: input.is_some_and(|input| may_repeat_rows(input))
                    || writes_between_calls(&planned.plan),
                writes_only_temporary: !written.is_empty()
                    && written.iter().all(|own| own.source.info.id.is_of_session()),
                generates_keys: matches!(&*planned.plan.root, PhysicalPlan::Insert(node) if has_generated_keys(node)),
                may_assign_variables: runs_programs || may_have(&planned.plan.root, Expr::sets_variable),
                may_be_volatile: runs_programs || may_have(&planned.plan.root, |expr| !expr.is_deterministic()),
                input_types: input.map(|input| input.field_types()).unwrap_or_default(),
            }
        })
    }
}

fn has_generated_keys(node: &Insert) -> bool {
    let info = &node.table.source.info;
    let is_absent =
        |value: &Option<Expr>| matches!(value, None | Some(Expr::Literal { value: Datum::Null, .. }));
    let is_generated = |offset: usize| {
        info.columns[offset].field_type.flags.contains(TypeFlags::AUTO_INCREMENT)
            && match (node.columns.iter().position(|column| *column == offset), &node.source) {
                (None, _) => true,
                (Some(position), InsertSource::Values(rows)) => {
                    rows.iter().all(|row| row.get(position).is_none_or(is_absent))
                }
                (Some(_), InsertSource::Query(_)) => false,
            }
    };
    let mut unique = info.indices.iter().filter(|index| index.unique);
    !(node.replace || node.ignore)
        && node.on_duplicate.is_empty()
        && info.triggers.is_empty()
        && info.handle_column().is_none_or(|column| is_generated(column.offset))
        && unique.all(|index| index.columns.iter().any(|part| is_generated(part.offset)))
}

/// Whether an expression of a plan may pass a test. It is exact only for statements with VALUES or unique keys, to
/// which the cost of saving the session's state would matter.
fn may_have(plan: &PhysicalPlan, test: fn(&Expr) -> bool) -> bool {
    let assigns = |assignment: &Assignment| assignment.value.as_ref().is_some_and(test);
    match plan {
        PhysicalPlan::Insert(node) => match &node.source {
            InsertSource::Values(rows) if node.reads.is_none() => {
                rows.iter().flatten().flatten().any(test) || node.on_duplicate.iter().any(assigns)
            }
            _ => true,
        },
        PhysicalPlan::Update(node) => {
            node.targets.iter().any(|target| target.assignments.iter().any(assigns))
                || may_have(&node.child, test)
        }
        PhysicalPlan::Delete(node) => may_have(&node.child, test),
        PhysicalPlan::Selection(node) => {
            node.conditions.iter().any(test) || deeper(|| may_have(&node.child, test))
        }
        PhysicalPlan::Projection(node) => {
            node.exprs.iter().any(test) || deeper(|| may_have(&node.child, test))
        }
        PhysicalPlan::PointGet(_) | PhysicalPlan::BatchPointGet(_) => false,
        _ => true,
    }
}

fn has_skip_locked(plan: &PhysicalPlan) -> bool {
    let wait = match plan {
        PhysicalPlan::SelectLock(node) => Some(node.wait),
        PhysicalPlan::PointGet(node) => node.lock,
        PhysicalPlan::BatchPointGet(node) => node.lock,
        _ => None,
    };
    wait == Some(LockWait::SkipLocked)
        || plan.children().into_iter().any(|child| deeper(|| has_skip_locked(child)))
}

/// Whether a plan is one scan of a table, with expressions that neither read nor change the session.
pub(crate) fn is_independent_scan(plan: &PhysicalPlan) -> bool {
    let exprs = match plan {
        PhysicalPlan::TableReader(_) => return true,
        PhysicalPlan::Selection(node) => &node.conditions[..],
        PhysicalPlan::Projection(node) => &node.exprs[..],
        PhysicalPlan::UnionScan(_) => &[],
        _ => return false,
    };
    exprs.iter().all(can_push_down_bound)
        && plan.children().into_iter().all(|child| deeper(|| is_independent_scan(child)))
}

/// Whether a plan may return a row of a table more than once, as a join does.
fn may_repeat_rows(mut plan: &PhysicalPlan) -> bool {
    let filters = |kind| matches!(kind, JoinKind::Semi | JoinKind::AntiSemi);
    loop {
        match plan {
            PhysicalPlan::TableReader(_) | PhysicalPlan::IndexReader(_) | PhysicalPlan::IndexLookUp(_) => {
                return false;
            }
            PhysicalPlan::Selection(_)
            | PhysicalPlan::Projection(_)
            | PhysicalPlan::UnionScan(_)
            | PhysicalPlan::Sort(_)
            | PhysicalPlan::TopN(_)
            | PhysicalPlan::Limit(_) => {}
            PhysicalPlan::HashJoin(join) | PhysicalPlan::MergeJoin(join) if filters(join.kind) => {}
            _ => return true,
        }
        let Some(child) = plan.children().into_iter().next() else { return true };
        plan = child;
    }
}

/// Whether a plan finds rows by unique keys and may reject some. An optimistic commit would not check those.
pub(crate) fn filters_points(plan: &PhysicalPlan) -> bool {
    match plan {
        PhysicalPlan::Selection(node) => matches!(reading(&node.child), Reading::Points),
        PhysicalPlan::Projection(node) => filters_points(&node.child),
        _ => false,
    }
}

/// What a statement that writes looks up in the state as of its start.
pub(crate) enum Reading {
    Nothing,
    /// Rows by unique keys, which it locks, whether there is a row or not.
    Points,
    Rows,
}

pub(crate) fn reading(plan: &PhysicalPlan) -> Reading {
    match plan {
        PhysicalPlan::Insert(node)
            if matches!(node.source, InsertSource::Values(_))
                && node.reads.is_none()
                && !has_queries(&node.table) =>
        {
            Reading::Nothing
        }
        PhysicalPlan::PointGet(_) | PhysicalPlan::BatchPointGet(_) => Reading::Points,
        PhysicalPlan::Update(node) => reading(&node.child),
        PhysicalPlan::Delete(node) => reading(&node.child),
        PhysicalPlan::Selection(node) => reading(&node.child),
        PhysicalPlan::Projection(node) => reading(&node.child),
        _ => Reading::Rows,
    }
}
