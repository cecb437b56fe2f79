//! The search for the cheapest tree of joins, top down (Graefe: "The Cascades framework for query optimization", 1995;
//! DeHaan, Tompa: "Optimal top-down join enumeration", SIGMOD 2007).
//!
//! A *group* is a connected set of leaves. Its rows are estimated once. Its alternatives are its cuts into two
//! connected parts, each with a hash join and with index joins. It keeps a *winner* for each property that is required
//! of it: all rows, or the first rows of an order, which a top-N above the other winner can enforce.
//!
//! A greedy tree gives each of its groups a first winner. An alternative is dropped as soon as its own work and what is
//! known of its parts costs more than the winner so far. When the steps of this search or the statement's budget are
//! spent, the winners so far stand.

use std::collections::HashMap;

use super::graph::Graph;
use super::{Set, members};
use crate::budget::Budget;
use crate::optimizer::cost;

/// Connected sets that one search may look at, which takes a few milliseconds.
const STEPS_MAX: usize = 100_000;

/// Steps between two looks at the budget.
const STEPS_PER_LOOK: usize = 64;

/// Joins of leaves.
#[derive(Clone, Debug)]
pub(super) enum Tree {
    Leaf(usize),
    Join(Box<Tree>, Box<Tree>),
}

/// What a search has found, and how much it has looked at.
pub(super) struct Found {
    pub(super) tree: Tree,
    pub(super) cost: f64,
    pub(super) groups: usize,
    pub(super) joins: usize,
}

/// What is required of a group.
#[derive(Clone, Copy)]
enum Required {
    AllRows,
    /// Those that a limit takes, in the order of the leftmost leaf.
    FirstRows,
}

#[derive(Clone, Copy)]
struct Winner {
    cost: f64,
    /// The left side; 0 for a leaf.
    left: Set,
}

#[derive(Clone, Copy)]
struct Group {
    rows: f64,
    /// By [`Required`].
    winners: [Option<Winner>; 2],
    is_explored: [bool; 2],
}

struct Memo<'g> {
    graph: &'g Graph,
    groups: HashMap<Set, Group, foldhash::fast::FixedState>,
    budget: &'g Budget<'g>,
    /// The groups that the budget knows of.
    counted: usize,
    steps: usize,
    joins: usize,
}

/// The cheapest tree that begins with the `leading` leaves, if there are any. Connected sets of more than `leaves_max`
/// leaves are joined greedily.
pub(super) fn search(graph: &Graph, leading: &[usize], leaves_max: usize, budget: &Budget<'_>) -> Found {
    let mut memo = Memo { graph, groups: HashMap::default(), budget, counted: 0, steps: 0, joins: 0 };
    let (all, mut required) = (graph.all(), Required::AllRows);
    let singles = || members(all).map(|leaf| 1 << leaf);
    if leading.is_empty() {
        memo.join_greedily(singles().collect());
        let mut parts = Vec::new();
        for component in components(graph) {
            let is_found =
                component.count_ones() as usize <= leaves_max && memo.best(component, required).is_some();
            parts.extend(if is_found {
                vec![component]
            } else {
                singles().filter(|leaf| leaf & component != 0).collect()
            });
        }
        if parts.len() > 1 && parts.len() < graph.nodes.len() {
            memo.join_greedily(parts);
        }
    } else {
        memo.join_in_order(leading);
    }
    let mut cost = memo.winner(all, required).map_or(0.0, |winner| winner.cost);
    if let Some((share, is_ordered)) =
        graph.wanted.filter(|_| leading.is_empty() && graph.nodes.len() <= leaves_max)
    {
        let rows = graph.rows(all);
        cost += if is_ordered { cost::top_n(rows, rows * share) } else { 0.0 };
        memo.steps = 0;
        if let Some(first) = memo.best(all, Required::FirstRows).filter(|first| *first < cost) {
            (cost, required) = (first, Required::FirstRows);
        }
    }
    memo.count_groups();
    Found { tree: memo.tree(all, required), cost, groups: memo.groups.len(), joins: memo.joins }
}

impl Memo<'_> {
    fn group(&mut self, set: Set) -> &mut Group {
        let graph = self.graph;
        self.groups.entry(set).or_insert_with(|| {
            let node = Some(&graph.nodes[set.trailing_zeros() as usize]).filter(|_| set.is_power_of_two());
            let costs = [node.map(|node| node.cost), node.and_then(|node| node.leading_cost)];
            let winners = costs.map(|cost| Some(Winner { cost: cost?, left: 0 }));
            Group { rows: graph.rows(set), winners, is_explored: [node.is_some(); 2] }
        })
    }

    fn count_groups(&mut self) {
        self.budget.spend(self.groups.len() - self.counted);
        self.counted = self.groups.len();
    }

    /// Whether the search may take another step.
    fn step(&mut self) -> bool {
        if self.steps.is_multiple_of(STEPS_PER_LOOK) {
            self.count_groups();
        }
        self.steps += 1;
        self.steps <= STEPS_MAX && !self.budget.is_spent()
    }

    fn winner(&mut self, set: Set, required: Required) -> Option<Winner> {
        self.group(set).winners[required as usize]
    }

    /// The cost of a group's winner, after all its alternatives were looked at.
    fn best(&mut self, set: Set, required: Required) -> Option<f64> {
        if !std::mem::replace(&mut self.group(set).is_explored[required as usize], true) {
            match required {
                Required::AllRows => {
                    let first = set & set.wrapping_neg();
                    self.explore(set, first, first);
                }
                Required::FirstRows => members(set).for_each(|leaf| self.try_last_lookup(set, 1 << leaf)),
            }
        }
        Some(self.winner(set, required)?.cost)
    }

    /// Tries `part`, and each connected set that grows from it by leaves that are not `excluded`, as one side of a cut.
    /// Each is met once (Moerkotte, Neumann, VLDB 2006).
    fn explore(&mut self, set: Set, part: Set, excluded: Set) {
        self.try_cut(part, set & !part);
        let neighbors = self.graph.neighbors(part) & set & !excluded;
        let mut more = neighbors;
        while more != 0 && self.step() {
            self.explore(set, part | more, excluded | neighbors);
            more = (more - 1) & neighbors;
        }
    }

    fn try_cut(&mut self, one: Set, other: Set) {
        if other != 0 && reach(self.graph, other) == other {
            self.try_joins(one, other, |memo, side| memo.best(side, Required::AllRows));
        }
    }

    /// Prices the ways to join two sets, whose own costs `cost_of` tells.
    fn try_joins(&mut self, one: Set, other: Set, cost_of: fn(&mut Self, Set) -> Option<f64>) {
        let (graph, set) = (self.graph, one | other);
        let [one_rows, other_rows, rows] = [one, other, set].map(|set| self.group(set).rows);
        let mut sides = [(one, other, one_rows, other_rows), (other, one, other_rows, one_rows)];
        // The smaller side on the right, where hash joins build.
        if one_rows < other_rows {
            sides.reverse();
        }
        let mut is_hashed = false;
        for (left, right, left_rows, right_rows) in
            sides.into_iter().filter(|(left, right, ..)| graph.allows(*left, *right))
        {
            if !std::mem::replace(&mut is_hashed, true) {
                self.try_join(
                    set,
                    left,
                    graph.hash_cost(left, right, [left_rows, right_rows, rows]),
                    &[right, left],
                    cost_of,
                );
            }
            if let Some(work) = graph.index_cost(left, right, left_rows, rows) {
                self.try_join(set, left, work, &[left], cost_of);
            }
        }
    }

    /// One alternative, with its own work and the inputs that it reads whole.
    fn try_join(
        &mut self,
        set: Set,
        left: Set,
        work: f64,
        inputs: &[Set],
        cost_of: fn(&mut Self, Set) -> Option<f64>,
    ) {
        self.joins += 1;
        let bound = self.winner(set, Required::AllRows).map(|winner| winner.cost);
        let mut cost = work;
        for input in inputs {
            let Some(of_input) =
                bound.is_none_or(|bound| cost < bound).then(|| cost_of(self, *input)).flatten()
            else {
                return;
            };
            cost += of_input;
        }
        self.offer(set, Required::AllRows, Winner { cost, left });
    }

    /// An index join keeps the order of its outer side, and reads no further than the limit above.
    fn try_last_lookup(&mut self, set: Set, leaf: Set) {
        let (graph, left) = (self.graph, set & !leaf);
        let Some((share, _)) = graph.wanted.filter(|_| self.step() && graph.allows(left, leaf)) else {
            return;
        };
        let [left_rows, rows] = [left, set].map(|set| (self.group(set).rows * share).max(1.0));
        if let Some(work) = graph.index_cost(left, leaf, left_rows, rows)
            && let Some(below) = self.best(left, Required::FirstRows)
        {
            self.joins += 1;
            self.offer(set, Required::FirstRows, Winner { cost: below + work, left });
        }
    }

    fn offer(&mut self, set: Set, required: Required, candidate: Winner) {
        let winner = &mut self.group(set).winners[required as usize];
        if winner.is_none_or(|winner| candidate.cost < winner.cost) {
            *winner = Some(candidate);
        }
    }

    /// Joins two sets as they are.
    fn join(&mut self, one: Set, other: Set) -> Set {
        self.try_joins(one, other, |memo, side| Some(memo.winner(side, Required::AllRows)?.cost));
        one | other
    }

    /// Joins the pair that gives the fewest rows, again and again. A step only adds the pairs of the set that it makes.
    fn join_greedily(&mut self, parts: Vec<Set>) {
        let graph = self.graph;
        let (mut waiting, mut placed, mut pairs) = (parts, Vec::new(), Vec::new());
        waiting.reverse();
        loop {
            while let Some(new) = waiting.pop() {
                let neighbors = graph.neighbors(new);
                let possible =
                    placed.iter().filter(|old| graph.allows(**old, new) || graph.allows(new, **old));
                pairs.extend(possible.map(|old| (rank(graph, *old, new, neighbors), *old, new)));
                placed.push(new);
            }
            let Some((_, one, other)) = pairs.iter().copied().min() else { return };
            let joined = self.join(one, other);
            pairs.retain(|(_, one, other)| (one | other) & joined == 0);
            placed.retain(|set| set & joined == 0);
            waiting.push(joined);
        }
    }

    /// Joins the named leaves in their order, then again and again the leaf that gives the fewest rows.
    fn join_in_order(&mut self, leading: &[usize]) {
        let graph = self.graph;
        let mut named = leading.iter().map(|leaf| 1 << leaf);
        let mut set: Set = named.next().unwrap_or(1);
        loop {
            let others = members(graph.all() & !set).map(|leaf| 1 << leaf);
            let cheapest = || others.min_by_key(|leaf| rank(graph, *leaf, set, graph.neighbors(set)));
            let Some(next) = named.next().or_else(cheapest) else { return };
            // No other alternative is offered, so each join stands as the hint says it.
            let cost = self.winner(set, Required::AllRows).map_or(0.0, |winner| winner.cost);
            self.offer(set | next, Required::AllRows, Winner { cost, left: set });
            set |= next;
        }
    }

    fn tree(&mut self, set: Set, required: Required) -> Tree {
        match self
            .winner(set, required)
            .expect("the greedy tree or a cheaper one gave each part a winner")
            .left
        {
            0 => Tree::Leaf(set.trailing_zeros() as usize),
            left => {
                let right = self.tree(set & !left, Required::AllRows);
                Tree::Join(Box::new(self.tree(left, required)), Box::new(right))
            }
        }
    }
}

impl Tree {
    pub(super) fn set(&self) -> Set {
        match self {
            Tree::Leaf(leaf) => 1 << leaf,
            Tree::Join(left, right) => left.set() | right.set(),
        }
    }
}

/// How good a greedy step is: products come last. Positive numbers sort as their bits do.
fn rank(graph: &Graph, one: Set, other: Set, neighbors_of_other: Set) -> (bool, u64) {
    let joins =
        |(needs, _): &(Set, f64)| needs & one != 0 && needs & other != 0 && needs & !(one | other) == 0;
    match neighbors_of_other & one != 0 || graph.edges.iter().any(joins) {
        true => (false, graph.rows(one | other).to_bits()),
        false => (true, (size(graph, one) * size(graph, other)).to_bits()),
    }
}

/// The rows of a set that may be joined without a condition; one that waits to be attached has to wait.
fn size(graph: &Graph, set: Set) -> f64 {
    if graph.attached(set).is_some() { 1e100 } else { graph.rows(set) }
}

/// The leaves of a set that conditions within it lead to from its first one.
fn reach(graph: &Graph, set: Set) -> Set {
    let (mut reached, mut newest) = (0, set & set.wrapping_neg());
    while newest != 0 {
        reached |= newest;
        newest = graph.neighbors(newest) & set & !reached;
    }
    reached
}

fn components(graph: &Graph) -> Vec<Set> {
    let (mut left, mut all) = (graph.all(), Vec::new());
    while left != 0 {
        let component = reach(graph, left);
        all.push(component);
        left &= !component;
    }
    all
}

#[cfg(test)]
mod tests;
