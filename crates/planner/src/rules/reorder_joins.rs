//! The order of inner joins, by expected sizes.
//!
//! A chain of inner joins is taken apart into its leaves and all their conditions, and put together anew: by dynamic
//! programming over sets of leaves (Moerkotte, Neumann: "Analysis of two existing and one new dynamic programming
//! algorithm for the generation of optimal bushy join trees", VLDB 2006, algorithm DPsub) for few leaves, greedily for
//! many. The cost of a tree is the number of rows all its joins give; sets without a condition between them are joined
//! last, however few rows they are expected to have: where that estimate is wrong, a product grows with its square.
//! A projection between joins, as views and decorrelation leave them, moves above the chain.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::JoinKind;
use tidewater_types::deeper;

use super::{RuleContext, apply_below};
use crate::PlanError;
use crate::estimate::Estimator;
use crate::expr_tools::{as_call, column_ids, never_fails, substitute};
use crate::logical::{Join, Logical};

/// A set of leaves is a bit mask, so there are at most this many. In a longer chain the last joins stay as they are.
const LEAVES_MAX: usize = 60;

pub(crate) fn apply(mut plan: Logical, cx: &mut RuleContext<'_>) -> Result<Logical, PlanError> {
    if is_movable(&plan) && leaves(&plan) <= LEAVES_MAX {
        let schema = plan.schema();
        let mut group = Group::default();
        group.collect(plan);
        for leaf in &mut group.leaves {
            let inner = deeper(|| apply(leaf.take(), cx))?;
            *leaf = inner;
        }
        let shown = group.shown(&schema);
        let joined = group.join(cx);
        return Ok(match shown {
            Some(exprs) => Logical::Projection { child: Box::new(joined), exprs, schema },
            None => joined,
        });
    }
    apply_below(&mut plan, cx, apply)?;
    Ok(plan)
}

/// The members of the chain of inner joins that begins here.
fn leaves(plan: &Logical) -> usize {
    match plan {
        Logical::Join(join) if is_movable_join(join) => {
            deeper(|| leaves(&join.left)) + deeper(|| leaves(&join.right))
        }
        Logical::Selection { child, .. } if is_movable(child) => leaves(child),
        Logical::Projection { child, exprs, schema } if can_lift(child, exprs, schema) => leaves(child),
        _ => 1,
    }
}

fn is_movable(plan: &Logical) -> bool {
    matches!(plan, Logical::Join(join) if join.kind == JoinKind::Inner && !join.straight && !join.apply)
}

/// Whether a projection above a join may be computed later. Only columns that it hands on and arithmetic on decimals
/// qualify: anything else might warn or fail for rows that the join would have dropped.
fn can_lift(child: &Logical, exprs: &[Expr], schema: &[ColumnRef]) -> bool {
    let is_its_type = |(expr, column): (&Expr, &ColumnRef)| {
        let (own, shown) = (expr.field_type(), &column.field_type);
        (own.code, own.decimals, own.collation, own.is_unsigned())
            == (shown.code, shown.decimals, shown.collation, shown.is_unsigned())
    };
    is_movable(child) && exprs.iter().all(never_fails) && exprs.iter().zip(schema).all(is_its_type)
}

#[derive(Default)]
struct Group {
    leaves: Vec<Logical>,
    conditions: Vec<Expr>,
    /// What the columns of lifted projections stand for, in terms of the leaves.
    lifted: BTreeMap<u64, Expr>,
}

/// A tree over some leaves.
#[derive(Clone)]
struct Candidate {
    /// Its joins without a condition.
    products: usize,
    cost: f64,
    rows: f64,
    /// The two sets it joins; none for a leaf.
    parts: Option<(u64, u64)>,
}

impl Group {
    fn collect(&mut self, plan: Logical) {
        match plan {
            Logical::Join(join) if is_movable_join(&join) => {
                let join = *join;
                self.conditions.extend(join.conditions);
                deeper(|| self.collect(join.left));
                deeper(|| self.collect(join.right));
            }
            Logical::Selection { child, conditions } if is_movable(&child) => {
                self.conditions.extend(conditions);
                self.collect(*child);
            }
            Logical::Projection { child, exprs, schema } if can_lift(&child, &exprs, &schema) => {
                let by: BTreeMap<u64, Expr> =
                    schema.iter().map(|column| column.unique_id).zip(exprs).collect();
                self.conditions
                    .iter_mut()
                    .chain(self.lifted.values_mut())
                    .for_each(|expr| substitute(expr, &by));
                for (id, expr) in by {
                    self.lifted.entry(id).or_insert(expr);
                }
                self.collect(*child);
            }
            other => self.leaves.push(other),
        }
    }

    /// What gives the columns of the chain, if projections were lifted out of it.
    fn shown(&self, schema: &[ColumnRef]) -> Option<Vec<Expr>> {
        let expr = |column: &ColumnRef| {
            self.lifted.get(&column.unique_id).cloned().unwrap_or_else(|| Expr::Column(column.clone()))
        };
        (!self.lifted.is_empty()).then(|| schema.iter().map(expr).collect())
    }

    /// Several equalities between the same two leaves are not independent when they make up a key of one: then each row
    /// of the other side meets at most one. The first of them gets the right share, the others keep everything.
    fn with_key_joins(
        &self,
        mut edges: Vec<(u64, f64)>,
        leaf_ids: &[BTreeSet<u64>],
        leaf_rows: &[f64],
    ) -> Vec<(u64, f64)> {
        let mut seen = BTreeSet::new();
        for first in 0..edges.len() {
            let pair = edges[first].0;
            if pair.count_ones() != 2 || !self.is_equality(first) || !seen.insert(pair) {
                continue;
            }
            let same: Vec<usize> = (first..edges.len())
                .filter(|other| edges[*other].0 == pair && self.is_equality(*other))
                .collect();
            if same.len() < 2 {
                continue;
            }
            let joined: BTreeSet<u64> =
                same.iter().flat_map(|position| column_ids(&self.conditions[*position])).collect();
            for leaf in (0..self.leaves.len()).filter(|leaf| pair & (1 << leaf) != 0) {
                let own: BTreeSet<u64> = joined.intersection(&leaf_ids[leaf]).copied().collect();
                if !self.leaves[leaf].unique_keys().iter().any(|key| key.is_subset(&own)) {
                    continue;
                }
                let all = match &self.leaves[leaf] {
                    Logical::DataSource(source) => source.stats.row_count.max(1.0),
                    _ => leaf_rows[leaf],
                };
                let product: f64 = same.iter().map(|position| edges[*position].1).product();
                edges[first].1 = product.max(1.0 / all);
                for position in &same[1..] {
                    edges[*position].1 = 1.0;
                }
                break;
            }
        }
        edges
    }

    /// The leaves that LEADING names, in its order. A hint of a block around gives all leaves one place.
    fn leading(&self) -> Vec<usize> {
        let mut by_depth: BTreeMap<usize, BTreeMap<usize, usize>> = BTreeMap::new();
        for (position, leaf) in self.leaves.iter().enumerate() {
            leaf.for_each(&mut |node| {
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

    fn is_equality(&self, position: usize) -> bool {
        matches!(as_call(&self.conditions[position]), Some(("eq", [Expr::Column(_), Expr::Column(_)])))
    }

    fn join(self, cx: &mut RuleContext<'_>) -> Logical {
        let count = self.leaves.len();
        let mut estimator = Estimator::new(cx.eval);
        self.leaves.iter().for_each(|leaf| estimator.note_columns(leaf));
        let leaf_rows: Vec<f64> = self.leaves.iter().map(|leaf| estimator.rows(leaf).max(1.0)).collect();
        let leaf_ids: Vec<BTreeSet<u64>> = self.leaves.iter().map(Logical::column_ids).collect();
        // Each condition as the set of leaves it needs, and the share of rows it keeps.
        let edges: Vec<(u64, f64)> = self
            .conditions
            .iter()
            .map(|condition| {
                let ids = column_ids(condition);
                let leaves = (0..count).filter(|leaf| !leaf_ids[*leaf].is_disjoint(&ids));
                (leaves.fold(0, |set, leaf| set | 1 << leaf), estimator.selectivity(condition))
            })
            .collect();
        let edges = self.with_key_joins(edges, &leaf_ids, &leaf_rows);
        let merged = merge(&edges);
        let tree = if let [first, others @ ..] = &self.leading()[..] {
            led(*first, others, &leaf_rows, &merged)
        } else if count <= cx.vars.join_reorder_threshold.max(2) {
            exhaustive(&leaf_rows, &merged)
        } else {
            greedy(&leaf_rows, &merged)
        };
        let mut leaves: Vec<Option<Logical>> = self.leaves.into_iter().map(Some).collect();
        let mut conditions: Vec<Option<(Expr, u64)>> =
            self.conditions.into_iter().zip(edges).map(|(expr, (set, _))| Some((expr, set))).collect();
        build(&tree, &mut leaves, &mut conditions)
    }
}

fn is_movable_join(join: &Join) -> bool {
    join.kind == JoinKind::Inner && !join.straight && !join.apply
}

/// One edge for each set of leaves: the search looks at all of them again and again.
fn merge(edges: &[(u64, f64)]) -> Vec<(u64, f64)> {
    let mut merged: BTreeMap<u64, f64> = BTreeMap::new();
    for (needs, share) in edges.iter().filter(|(needs, _)| needs.count_ones() > 1) {
        *merged.entry(*needs).or_insert(1.0) *= share;
    }
    merged.into_iter().collect()
}

/// A finished tree.
enum Tree {
    Leaf(usize),
    Join(Box<Tree>, Box<Tree>),
}

impl Tree {
    fn set(&self) -> u64 {
        match self {
            Tree::Leaf(leaf) => 1 << leaf,
            Tree::Join(left, right) => left.set() | right.set(),
        }
    }
}

/// The rows of a set: the product of its leaves' and of the conditions inside.
fn rows_of(set: u64, leaf_rows: &[f64], edges: &[(u64, f64)]) -> f64 {
    let product: f64 = leaf_rows
        .iter()
        .enumerate()
        .filter(|(leaf, _)| set & (1 << leaf) != 0)
        .map(|(_, rows)| rows)
        .product();
    let kept: f64 = edges
        .iter()
        .filter(|(needs, _)| needs & !set == 0 && needs.count_ones() > 1)
        .map(|(_, share)| share)
        .product();
    (product * kept).max(1.0)
}

fn connected(left: u64, right: u64, edges: &[(u64, f64)]) -> bool {
    edges.iter().any(|(needs, _)| needs & left != 0 && needs & right != 0 && needs & !(left | right) == 0)
}

fn exhaustive(leaf_rows: &[f64], edges: &[(u64, f64)]) -> Tree {
    let count = leaf_rows.len();
    let all = (1u64 << count) - 1;
    let mut best: Vec<Option<Candidate>> = vec![None; 1 << count];
    for leaf in 0..count {
        best[1 << leaf] = Some(Candidate { products: 0, cost: 0.0, rows: leaf_rows[leaf], parts: None });
    }
    for set in 1..=all {
        if set.count_ones() < 2 {
            continue;
        }
        let rows = rows_of(set, leaf_rows, edges);
        let mut found: Option<Candidate> = None;
        let mut left = (set - 1) & set;
        while left != 0 {
            let right = set & !left;
            if left > right
                && let (Some(l), Some(r)) = (&best[left as usize], &best[right as usize])
            {
                let products = l.products + r.products + usize::from(!connected(left, right, edges));
                let cost = l.cost + r.cost + rows + 0.01 * (l.rows + r.rows);
                if found.as_ref().is_none_or(|found| (products, cost) < (found.products, found.cost)) {
                    // The smaller side on the right, where hash joins build.
                    let parts = if l.rows >= r.rows { (left, right) } else { (right, left) };
                    found = Some(Candidate { products, cost, rows, parts: Some(parts) });
                }
            }
            left = (left - 1) & set;
        }
        best[set as usize] = found;
    }
    fn tree(set: u64, best: &[Option<Candidate>]) -> Tree {
        match best[set as usize].as_ref().and_then(|candidate| candidate.parts) {
            Some((left, right)) => Tree::Join(Box::new(tree(left, best)), Box::new(tree(right, best))),
            None => Tree::Leaf(set.trailing_zeros() as usize),
        }
    }
    tree(all, &best)
}

/// Joins the pair that gives the fewest rows, again and again. What a pair gives is computed once: a step only
/// adds the pairs of the tree that it makes.
fn greedy(leaf_rows: &[f64], edges: &[(u64, f64)]) -> Tree {
    let mut trees: Vec<Option<(Tree, f64)>> =
        leaf_rows.iter().enumerate().map(|(leaf, rows)| Some((Tree::Leaf(leaf), *rows))).collect();
    // Whether the two are apart (joined by no condition), and the rows they give together.
    let pair = |left: &Tree, right: &Tree| {
        let (left, right) = (left.set(), right.set());
        (!connected(left, right, edges), rows_of(left | right, leaf_rows, edges))
    };
    let mut pairs: Vec<(bool, f64, usize, usize)> = Vec::new();
    let add_pairs = |trees: &[Option<(Tree, f64)>], with: usize, pairs: &mut Vec<_>| {
        let Some((own, _)) = &trees[with] else { return };
        for (at, other) in trees[..with].iter().enumerate() {
            if let Some((other, _)) = other {
                let (apart, rows) = pair(other, own);
                pairs.push((apart, rows, at, with));
            }
        }
    };
    (0..trees.len()).for_each(|tree| add_pairs(&trees, tree, &mut pairs));
    let fewest = |a: &&(bool, f64, usize, usize), b: &&(bool, f64, usize, usize)| {
        a.0.cmp(&b.0).then(a.1.total_cmp(&b.1)).then((a.2, a.3).cmp(&(b.2, b.3)))
    };
    while let Some(&(_, rows, i, j)) = pairs.iter().min_by(fewest) {
        let (Some((left, left_rows)), Some((right, right_rows))) = (trees[i].take(), trees[j].take()) else {
            break;
        };
        pairs.retain(|(_, _, a, b)| ![i, j].contains(a) && ![i, j].contains(b));
        let (left, right) = if left_rows >= right_rows { (left, right) } else { (right, left) };
        trees.push(Some((Tree::Join(Box::new(left), Box::new(right)), rows)));
        add_pairs(&trees, trees.len() - 1, &mut pairs);
    }
    trees.pop().flatten().map_or(Tree::Leaf(0), |(tree, _)| tree)
}

/// Joins the named leaves in their order, then again and again the leaf that gives the fewest rows.
fn led(first: usize, others: &[usize], leaf_rows: &[f64], edges: &[(u64, f64)]) -> Tree {
    let (mut tree, mut named) = (Tree::Leaf(first), others.iter().copied());
    loop {
        let set = tree.set();
        // Positive numbers sort as their bits do.
        let price = |leaf: &usize| {
            (!connected(set, 1 << leaf, edges), rows_of(set | 1 << leaf, leaf_rows, edges).to_bits())
        };
        let cheapest = || (0..leaf_rows.len()).filter(|leaf| set & 1 << leaf == 0).min_by_key(price);
        let Some(next) = named.next().or_else(cheapest) else { return tree };
        tree = Tree::Join(Box::new(tree), Box::new(Tree::Leaf(next)));
    }
}

/// The joins of a tree; each condition goes to the lowest join that has its columns.
fn build(tree: &Tree, leaves: &mut [Option<Logical>], conditions: &mut [Option<(Expr, u64)>]) -> Logical {
    match tree {
        Tree::Leaf(leaf) => leaves[*leaf].take().expect("each leaf stands in the tree once"),
        Tree::Join(left, right) => {
            let set = tree.set();
            let left = deeper(|| build(left, leaves, conditions));
            let right = deeper(|| build(right, leaves, conditions));
            let own = conditions
                .iter_mut()
                .filter(|condition| condition.as_ref().is_some_and(|(_, needs)| needs & !set == 0))
                .filter_map(Option::take)
                .map(|(expr, _)| expr)
                .collect();
            Join::inner(left, right, own)
        }
    }
}
