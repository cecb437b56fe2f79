//! The search against trying all trees.

use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use tidewater_types::clock::{ManualClock, WallClock};

use super::super::graph::{Attached, Node};
use super::*;
use crate::PlannerVars;
use crate::optimizer::Lookup;

/// With the default budget, in no time.
fn search(graph: &Graph, leading: &[usize], leaves_max: usize) -> Found {
    super::search(graph, leading, leaves_max, &Budget::new(&PlannerVars::default(), &ManualClock::new(0)))
}

/// A connected graph with some cycles, indexes and attached leaves.
fn random_graph(count: usize, dice: &mut SmallRng) -> Graph {
    let mut graph = Graph::default();
    for leaf in 0..count {
        let rows = 10f64.powf(dice.random_range(0.0..6.0));
        graph.nodes.push(Node { rows, cost: rows * dice.random_range(1.0..20.0), ..Node::default() });
        let is_attached = leaf > 0 && dice.random_bool(0.2);
        for link in 0..if leaf == 0 { 0 } else { dice.random_range(1..=2 - usize::from(is_attached)) } {
            let other = dice.random_range(0..leaf);
            for (own, other) in [(leaf, other), (other, leaf)] {
                let node = &mut graph.nodes[own];
                (node.neighbors, node.keyed) = (node.neighbors | 1 << other, node.keyed | 1 << other);
                if dice.random_bool(0.6) {
                    node.lookups.push(vec![(
                        vec![1 << other],
                        Lookup::of_rows(node.rows, dice.random_range(1.0..9.0)),
                    )]);
                }
            }
            if is_attached && link == 0 {
                let (rows_per_row, builds) = (dice.random_range(0.01..3.0), dice.random());
                graph.nodes[leaf].attached = Some(Attached {
                    needs: 1 << other,
                    written: (1 << leaf) - 1,
                    rows_per_row,
                    builds,
                    filters_left: false,
                });
            } else {
                graph.edges.push((
                    1 << leaf | 1 << other,
                    1.0 / rows.max(graph.nodes[other].rows) * dice.random_range(0.1..5.0),
                ));
            }
        }
    }
    graph
}

/// The costs of the ways to join two sets with these costs of their own.
fn ways(
    graph: &Graph,
    (left, left_cost): (Set, f64),
    (right, right_cost): (Set, f64),
) -> impl Iterator<Item = f64> {
    let rows = [left, right, left | right].map(|set| graph.rows(set));
    let hashed = left_cost + right_cost + graph.hash_cost(left, right, rows);
    graph.index_cost(left, right, rows[0], rows[2]).map(|work| left_cost + work).into_iter().chain([hashed])
}

fn brute_force(graph: &Graph, set: Set) -> f64 {
    if set.is_power_of_two() {
        return graph.nodes[set.trailing_zeros() as usize].cost;
    }
    let cuts = (1..set).filter(|left| left & !set == 0).map(|left| (left, set & !left));
    let joinable =
        cuts.filter(|(left, right)| graph.allows(*left, *right) && graph.neighbors(*left) & right != 0);
    let costs = joinable.flat_map(|(left, right)| {
        ways(graph, (left, brute_force(graph, left)), (right, brute_force(graph, right)))
    });
    costs.fold(f64::INFINITY, f64::min)
}

fn cost_of(graph: &Graph, tree: &Tree) -> f64 {
    let Tree::Join(left, right) = tree else { return graph.nodes[tree.set().trailing_zeros() as usize].cost };
    assert!(graph.allows(left.set(), right.set()) && left.set() & right.set() == 0, "{tree:?}");
    ways(graph, (left.set(), cost_of(graph, left)), (right.set(), cost_of(graph, right)))
        .fold(f64::INFINITY, f64::min)
}

#[test]
fn the_winner_is_the_cheapest_of_all_trees() {
    for seed in 0..300 {
        let mut dice = SmallRng::seed_from_u64(seed);
        let graph = random_graph(dice.random_range(2..=6), &mut dice);
        let (found, cheapest) = (search(&graph, &[], 12), brute_force(&graph, graph.all()));
        assert_eq!(found.tree.set(), graph.all());
        for cost in [found.cost, cost_of(&graph, &found.tree)] {
            assert!((cost / cheapest - 1.0).abs() < 1e-9, "seed {seed}: {cost} for {cheapest}");
        }
    }
}

#[test]
fn a_search_out_of_budget_is_no_worse_than_the_greedy_tree() {
    for seed in 0..3 {
        let graph = random_graph(30, &mut SmallRng::seed_from_u64(seed));
        let (found, greedy) = (search(&graph, &[], 60), search(&graph, &[], 0));
        assert_eq!(found.tree.set(), graph.all());
        assert!(cost_of(&graph, &found.tree) <= greedy.cost * (1.0 + 1e-9) && found.joins <= 4 * STEPS_MAX);
    }
}

/// A millisecond passes with each look.
struct Running(ManualClock);

impl WallClock for Running {
    fn now_micros(&self) -> i64 {
        self.0.now_micros()
    }

    fn steady_micros(&self) -> i64 {
        self.0.advance_micros(1_000);
        self.0.steady_micros()
    }
}

#[test]
fn groups_and_time_each_end_a_search() {
    let graph = random_graph(12, &mut SmallRng::seed_from_u64(1));
    let (whole, greedy) = (search(&graph, &[], 12), search(&graph, &[], 0));
    let few_groups = PlannerVars { search_groups: 40, ..PlannerVars::default() };
    for vars in [few_groups, PlannerVars { search_time_ms: 2, ..PlannerVars::default() }] {
        let clock = Running(ManualClock::new(0));
        let budget = Budget::new(&vars, &clock);
        let found = super::search(&graph, &[], 12, &budget);
        assert!(budget.is_spent() && found.joins * 2 < whole.joins, "{} of {}", found.joins, whole.joins);
        assert_eq!(found.tree.set(), graph.all());
        assert!(cost_of(&graph, &found.tree) <= greedy.cost * (1.0 + 1e-9));
    }
}
