//! Joins taken apart, and put together again.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::{ColumnRef, EvalContext, Expr};
use tidewater_plan::JoinKind;
use tidewater_types::deeper;

use super::graph::Graph;
use super::memo::Tree;
use super::{LEAVES_MAX, Set, members};
use crate::PlanError;
use crate::equality::{equal_columns, equated_columns, is_same_form};
use crate::estimate::Estimator;
use crate::expr_tools::{call, column_ids, never_fails, substitute};
use crate::hints::JoinMethod;
use crate::logical::{Join, Logical};

/// Joins whose order may change.
#[derive(Default)]
pub(super) struct Chain {
    pub(super) leaves: Vec<Leaf>,
    /// Of the inner joins, each with the leaves that it names.
    pub(super) conditions: Vec<(Expr, Set)>,
    /// Columns of several leaves that are all equal, in place of the conditions that say so.
    pub(super) classes: Vec<Vec<(usize, ColumnRef)>>,
    /// What the columns of lifted projections stand for, in terms of the leaves.
    lifted: BTreeMap<u64, Expr>,
    schema: Vec<ColumnRef>,
}

pub(super) struct Leaf {
    pub(super) plan: Logical,
    /// The ids of the columns that it brings.
    pub(super) ids: BTreeSet<u64>,
    pub(super) attachment: Option<Attachment>,
}

/// How a leaf is joined that was the right side of an outer, semi or anti join.
pub(super) struct Attachment {
    /// That join. Its sides have the columns of the real ones, and no rows.
    pub(super) join: Join,
    /// The other leaves that its conditions name.
    pub(super) needs: Set,
    /// Those that were its left side.
    pub(super) written: Set,
}

impl Chain {
    /// Takes the plan apart, if it begins with joins whose order may change.
    pub(super) fn of(plan: &mut Logical, vars: &crate::PlannerVars) -> Option<Self> {
        let Logical::Join(join) = &*plan else { return None };
        if join.straight || join.apply {
            return None;
        }
        // Hints for joins are written with the order in mind that outer joins have in the text.
        let (mut shape, mut has_hints) = (Shape::default(), false);
        shape.count(plan, true, &mut has_hints);
        let attaches = vars.cost_factors.reorders_outer_joins
            && !has_hints
            && shape.leaves > 2
            && shape.leaves <= LEAVES_MAX;
        if !attaches {
            shape = Shape::default();
            shape.count(plan, false, &mut has_hints);
        }
        if shape.leaves < 2 || shape.leaves > LEAVES_MAX || shape.inner_joins == 0 && !shape.has_semi_join {
            return None;
        }
        let mut chain = Chain { schema: plan.schema(), ..Chain::default() };
        chain.collect(plan.take(), attaches);
        chain.resolve();
        Some(chain)
    }

    /// Gives the leaves that it has added.
    fn collect(&mut self, plan: Logical, attaches: bool) -> Set {
        match plan {
            Logical::Join(join) if is_inner(&join) => {
                let Join { left, right, conditions, .. } = *join;
                self.conditions.extend(conditions.into_iter().map(|condition| (condition, 0)));
                deeper(|| self.collect(left, attaches)) | deeper(|| self.collect(right, attaches))
            }
            Logical::Join(mut join) if attaches && is_attachable(&join) => {
                if join.kind == JoinKind::RightOuter {
                    std::mem::swap(&mut join.left, &mut join.right);
                    join.kind = JoinKind::LeftOuter;
                }
                let [left, plan] = [&mut join.left, &mut join.right].map(|side| {
                    let columns = Logical::Dual { rows: 0, schema: side.schema() };
                    std::mem::replace(side, columns)
                });
                let written = deeper(|| self.collect(left, attaches));
                let mut ids = plan.column_ids();
                ids.extend(join.mark.iter().map(|mark| mark.unique_id));
                written
                    | self.add(Leaf {
                        plan,
                        ids,
                        attachment: Some(Attachment { join: *join, needs: 0, written }),
                    })
            }
            Logical::Selection { child, conditions } if passes(&child, &conditions) => {
                self.conditions.extend(conditions.into_iter().map(|condition| (condition, 0)));
                self.collect(*child, attaches)
            }
            Logical::Projection { child, exprs, schema } if can_lift(&child, &exprs, &schema) => {
                let by: BTreeMap<u64, Expr> =
                    schema.iter().map(|column| column.unique_id).zip(exprs).collect();
                self.lifted.values_mut().for_each(|expr| substitute(expr, &by));
                for (id, expr) in by {
                    self.lifted.entry(id).or_insert(expr);
                }
                self.collect(*child, attaches)
            }
            plan => self.add(Leaf { ids: plan.column_ids(), plan, attachment: None }),
        }
    }

    fn add(&mut self, leaf: Leaf) -> Set {
        self.leaves.push(leaf);
        1 << (self.leaves.len() - 1)
    }

    /// Writes all conditions in terms of the leaves, and finds which of these each one names.
    fn resolve(&mut self) {
        let homes: BTreeMap<u64, usize> = self
            .leaves
            .iter()
            .enumerate()
            .flat_map(|(at, leaf)| leaf.ids.iter().map(move |id| (*id, at)))
            .collect();
        let resolve = |expr: &mut Expr| {
            if !self.lifted.is_empty() {
                substitute(expr, &self.lifted);
            }
            column_ids(expr).iter().filter_map(|id| homes.get(id)).fold(0, |set, leaf| set | 1u64 << leaf)
        };
        for (condition, needs) in &mut self.conditions {
            *needs = resolve(condition);
        }
        let mut plain: Set = 0;
        for (at, leaf) in self.leaves.iter_mut().enumerate() {
            let Some(Attachment { join, needs, .. }) = &mut leaf.attachment else {
                plain |= 1 << at;
                continue;
            };
            let pairs = join.null_aware.iter_mut().flat_map(|(left, right)| [left, right]);
            *needs =
                join.conditions.iter_mut().chain(pairs).fold(0, |set, expr| set | resolve(expr)) & !(1 << at);
        }
        let may_be_in_class = |needs: Set| needs & !plain == 0 && needs.count_ones() == 2;
        let candidates = self.conditions.iter().filter(|(_, needs)| may_be_in_class(*needs));
        let classes = equal_columns(candidates.map(|(condition, _)| condition));
        self.conditions
            .retain(|(condition, needs)| !may_be_in_class(*needs) || equated_columns(condition).is_none());
        let placed = |class: BTreeMap<u64, ColumnRef>| {
            class.into_iter().map(|(id, column)| (homes[&id], column)).collect()
        };
        self.classes = classes.into_iter().map(placed).collect();
    }

    /// Whether hints let a leaf be joined with the others by a method.
    pub(super) fn allows(&self, leaf: &Leaf, method: JoinMethod) -> bool {
        let other = self.leaves.iter().find(|other| !std::ptr::eq(*other, leaf)).unwrap_or(leaf);
        leaf.plan.join_hints(&other.plan).iter().all(|hint| hint.allows(method))
    }

    /// The leaves that LEADING names, in its order. A hint of a block around gives all leaves one place.
    pub(super) fn leading(&self) -> Vec<usize> {
        let mut by_depth: BTreeMap<usize, BTreeMap<usize, usize>> = BTreeMap::new();
        for (position, leaf) in self.leaves.iter().enumerate() {
            leaf.plan.for_each(&mut |node| {
                let Logical::DataSource(source) = node else { return };
                for (depth, place) in &source.hints.leads {
                    by_depth.entry(*depth).or_default().insert(position, *place);
                }
            });
        }
        let in_order = |places: BTreeMap<usize, usize>| {
            let leaves: BTreeMap<_, _> = places.iter().map(|(leaf, place)| (*place, *leaf)).collect();
            (leaves.len() == places.len()).then(|| leaves.into_values().collect())
        };
        by_depth.into_values().find_map(in_order).unwrap_or_default()
    }

    /// The joins of a tree, below the projections that were lifted.
    pub(super) fn build(
        mut self,
        tree: &Tree,
        graph: &Graph,
        eval: &EvalContext,
    ) -> Result<Logical, PlanError> {
        let joined = self.build_tree(tree, graph, eval)?;
        if self.lifted.is_empty() {
            return Ok(joined);
        }
        let shown = |column: &ColumnRef| {
            self.lifted.get(&column.unique_id).cloned().unwrap_or(Expr::Column(column.clone()))
        };
        let exprs = self.schema.iter().map(shown).collect();
        Ok(Logical::Projection { child: Box::new(joined), exprs, schema: self.schema })
    }

    /// Each condition goes to the lowest join that has its columns.
    fn build_tree(&mut self, tree: &Tree, graph: &Graph, eval: &EvalContext) -> Result<Logical, PlanError> {
        let (left, right) = match tree {
            Tree::Leaf(leaf) => return Ok(self.leaves[*leaf].plan.take()),
            Tree::Join(left, right) => (left, right),
        };
        let (left_set, right_set) = (left.set(), right.set());
        let set = left_set | right_set;
        let left = deeper(|| self.build_tree(left, graph, eval))?;
        let right = deeper(|| self.build_tree(right, graph, eval))?;
        let mut own = self.equalities(left_set, right_set, eval)?;
        own.extend(
            self.conditions.extract_if(.., |(_, needs)| *needs & !set == 0).map(|(condition, _)| condition),
        );
        let lone = members(right_set).next().filter(|_| right_set.is_power_of_two());
        let attachment = lone.and_then(|leaf| self.leaves[leaf].attachment.take());
        let pairs = graph.rows(left_set) * graph.rows(right_set);
        Ok(match attachment {
            Some(Attachment { join, .. }) => {
                // What inner joins ask of an attached leaf they ask of padded rows, too.
                let rows_per_pair = own.is_empty().then(|| graph.rows(set) / pairs);
                Logical::Join(Box::new(Join { left, right, rows_per_pair, ..join })).filtered(own)
            }
            None => {
                let mut joined = Join::inner(left, right, own);
                if let Logical::Join(join) = &mut joined {
                    join.rows_per_pair = Some(graph.rows(set) / pairs);
                }
                joined
            }
        })
    }

    /// What makes the members of each class on the two sides equal. Within a side of several leaves they are so
    /// already, and one stands for all.
    fn equalities(&self, left: Set, right: Set, eval: &EvalContext) -> Result<Vec<Expr>, PlanError> {
        let mut equalities = Vec::new();
        for class in &self.classes {
            let of_side = |side: Set| {
                let own: Vec<_> = class.iter().filter(|(leaf, _)| side & 1 << leaf != 0).collect();
                let count = if own.iter().all(|(leaf, _)| *leaf == own[0].0) { own.len() } else { 1 };
                own.into_iter().take(count).map(|(_, column)| column).collect::<Vec<_>>()
            };
            let (left, right) = (of_side(left), of_side(right));
            let (Some(first_left), Some(first_right)) = (left.first(), right.first()) else { continue };
            let pairs = left
                .iter()
                .map(|own| (own, first_right))
                .chain(right[1..].iter().map(|own| (first_left, own)));
            for (left, right) in pairs {
                equalities.push(call(
                    "eq",
                    vec![Expr::Column((*left).clone()), Expr::Column((*right).clone())],
                    eval,
                )?);
            }
        }
        Ok(equalities)
    }
}

impl Attachment {
    /// The rows that come out for each one of the tree that a leaf with so many rows is attached to.
    pub(super) fn rows_per_row(&self, leaf: &Logical, rows: f64, estimator: &Estimator<'_>) -> f64 {
        let rows = estimator.rows_per_left_row(&self.join, rows);
        let joined = self.join.right_keys(estimator.eval);
        if leaf.unique_keys().iter().any(|key| key.is_subset(&joined)) { rows.min(1.0) } else { rows }
    }
}

/// What a chain would consist of.
#[derive(Default)]
struct Shape {
    leaves: usize,
    inner_joins: usize,
    has_semi_join: bool,
}

impl Shape {
    fn count(&mut self, plan: &Logical, attaches: bool, has_hints: &mut bool) {
        let mut leaf = |leaf: &Logical, leaves: &mut usize| {
            *leaves += 1;
            *has_hints |= leaf.has_join_hints() || has_leads(leaf);
        };
        match plan {
            Logical::Join(join) if is_inner(join) => {
                self.inner_joins += 1;
                deeper(|| self.count(&join.left, attaches, has_hints));
                deeper(|| self.count(&join.right, attaches, has_hints));
            }
            Logical::Join(join) if attaches && is_attachable(join) => {
                let is_right = join.kind == JoinKind::RightOuter;
                let (kept, attached) =
                    if is_right { (&join.right, &join.left) } else { (&join.left, &join.right) };
                self.has_semi_join |= matches!(join.kind, JoinKind::Semi | JoinKind::AntiSemi);
                leaf(attached, &mut self.leaves);
                deeper(|| self.count(kept, attaches, has_hints));
            }
            Logical::Selection { child, conditions } if passes(child, conditions) => {
                self.count(child, attaches, has_hints)
            }
            Logical::Projection { child, exprs, schema } if can_lift(child, exprs, schema) => {
                self.count(child, attaches, has_hints)
            }
            _ => leaf(plan, &mut self.leaves),
        }
    }
}

fn has_leads(plan: &Logical) -> bool {
    match plan {
        Logical::DataSource(source) => !source.hints.leads.is_empty(),
        _ => plan.children().first().is_some_and(|child| deeper(|| has_leads(child))),
    }
}

fn is_inner(join: &Join) -> bool {
    join.kind == JoinKind::Inner && !join.straight && !join.apply
}

fn is_attachable(join: &Join) -> bool {
    let pairs = join.null_aware.iter().flat_map(|(left, right)| [left, right]);
    !join.straight && !join.apply && join.conditions.iter().chain(pairs).all(Expr::is_deterministic)
}

fn is_movable(plan: &Logical) -> bool {
    matches!(plan, Logical::Join(join) if is_inner(join))
}

/// Whether the conditions of a selection above a join may count as the join's.
fn passes(child: &Logical, conditions: &[Expr]) -> bool {
    is_movable(child) && conditions.iter().all(Expr::is_deterministic)
}

/// Whether a projection above a join may be computed later. Only columns that it hands on and arithmetic on decimals
/// qualify: anything else might warn or fail for rows that the join would have dropped.
fn can_lift(child: &Logical, exprs: &[Expr], schema: &[ColumnRef]) -> bool {
    let is_its_type =
        |(expr, column): (&Expr, &ColumnRef)| is_same_form(expr.field_type_ref(), &column.field_type);
    // A view that a hint names is joined as a whole.
    is_movable(child)
        && !child.has_join_hints()
        && exprs.iter().all(never_fails)
        && exprs.iter().zip(schema).all(is_its_type)
}
