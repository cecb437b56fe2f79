//! What the search knows of a chain: the rows of each set of leaves, and what it costs to join two sets.

use std::collections::{BTreeMap, BTreeSet};

use tidewater_expr::{ColumnRef, Expr};
use tidewater_plan::JoinKind;
use tidewater_types::FieldType;

use super::chain::Chain;
use super::used_keys::UsedKeys;
use super::{Set, members};
use crate::PlanError;
use crate::cost_factors::{CostFactors, Priced};
use crate::estimate::Estimator;
use crate::expr_tools::column_ids;
use crate::hints::JoinMethod;
use crate::logical::Logical;
use crate::optimizer::{
    Lookup, Optimizer, Required, can_order, compared_as, cost, drops_unmatched, has_runtime_filter,
    looked_up_column, table_of,
};
use crate::rules::RuleContext;

/// A leaf stays above its written left side unless that costs so much more: a limit passes an outer join on top.
const MOVE_FACTOR: f64 = 1.1;
/// Of a method that a hint forbids.
const FORBIDDEN_FACTOR: f64 = 1e6;
/// The shares of larger classes are worked out from those of pairs.
const CLASS_EXACT_MAX: usize = 5;

/// Leaves, and the conditions between them.
#[derive(Default)]
pub(super) struct Graph {
    pub(super) nodes: Vec<Node>,
    /// The leaves that conditions name, and the share of rows that these keep.
    pub(super) edges: Vec<(Set, f64)>,
    /// The leaves of the two operands of each equality that names more than two. It is a key only of a join that has
    /// one operand on each side.
    wide_keys: Vec<[Set; 2]>,
    classes: Vec<Class>,
    /// Pairs of leaves with several equalities, and by how much these are less selective than independent ones.
    composite_keys: Vec<(Set, f64)>,
    used_keys: Vec<UsedKeys>,
    /// The share of all rows that a limit takes, if there is one, and whether it takes them in an order.
    pub(super) wanted: Option<(f64, bool)>,
    factors: CostFactors,
}

/// One leaf.
#[derive(Default)]
pub(super) struct Node {
    pub(super) rows: f64,
    /// Of reading it whole; 0 where every plan has to.
    pub(super) cost: f64,
    /// The leaves whose runtime filters reach its column scan.
    pub(super) filtered_by: Set,
    /// The cost beyond `cost` that such filters reduce. The join above pays it.
    pub(super) cost_after_filters: f64,
    /// Of reading only the rows that a limit takes, if it can lead index joins for that.
    pub(super) leading_cost: Option<f64>,
    /// The leaves that a condition joins it to.
    pub(super) neighbors: Set,
    /// Those of them with which it has keys to hash.
    pub(super) keyed: Set,
    /// For each of its indexes and each column: the sets of leaves of which one gives the value, and the price.
    pub(super) lookups: Vec<Vec<(Vec<Set>, Lookup)>>,
    pub(super) avoids_hash: bool,
    pub(super) attached: Option<Attached>,
}

/// The right side of an outer, semi or anti join.
pub(super) struct Attached {
    pub(super) needs: Set,
    pub(super) written: Set,
    pub(super) rows_per_row: f64,
    /// A hash table is of its rows, however many they are.
    pub(super) builds: bool,
    /// Left rows without a match are dropped.
    pub(super) filters_left: bool,
}

/// Equal columns.
struct Class {
    /// The leaf of each, the one with the fewest values first.
    leaves: Vec<usize>,
    set: Set,
    /// In a small class, for each subset of the columns: the share of rows in which they are equal. In a large one,
    /// for each column: the share in which it equals one with fewer values.
    shares: Vec<f64>,
}

impl Graph {
    pub(super) fn new(
        chain: &Chain,
        wanted: Option<Required>,
        cx: &RuleContext<'_>,
    ) -> Result<Self, PlanError> {
        let mut estimator = Estimator::new(cx.eval);
        chain.leaves.iter().for_each(|leaf| estimator.note_columns(&leaf.plan));
        let mut graph = Graph { factors: cx.vars.cost_factors, ..Graph::default() };
        for leaf in &chain.leaves {
            let rows = estimator.rows(&leaf.plan).max(1.0);
            let attached = leaf.attachment.as_ref().map(|attachment| Attached {
                needs: if wanted.is_some() { attachment.written } else { attachment.needs },
                written: attachment.written,
                rows_per_row: attachment.rows_per_row(&leaf.plan, rows, &estimator),
                builds: attachment.join.kind != JoinKind::LeftOuter,
                filters_left: drops_unmatched(attachment.join.kind)[0],
            });
            let avoids_hash = !chain.allows(leaf, JoinMethod::Hash);
            graph.nodes.push(Node { rows, attached, avoids_hash, ..Node::default() });
        }
        let keys = graph.add_conditions(chain, &estimator);
        graph.used_keys = UsedKeys::of(chain, &graph, &estimator);
        if chain.leaves.len() > 2 {
            graph.price_leaves(chain, &keys, wanted, Optimizer::of_tables(estimator, cx.vars, cx.budget))?;
        }
        Ok(graph)
    }

    /// Gives, by the id of a column, what it has to equal: the type of each such value, and the leaves that it is of.
    fn add_conditions(&mut self, chain: &Chain, estimator: &Estimator<'_>) -> Keys {
        let mut keys = Keys::new();
        let mut edges: BTreeMap<Set, f64> = BTreeMap::new();
        for class in &chain.classes {
            self.classes.push(Class::new(class, estimator));
            for ((leaf, column), (other, value)) in
                class.iter().flat_map(|own| class.iter().map(move |other| (own, other)))
            {
                if leaf != other {
                    self.connect(1 << leaf | 1 << other, true);
                    keys.entry(column.unique_id).or_default().push((value.field_type.clone(), 1 << other));
                }
            }
        }
        let leaves_of = |expr: &Expr| {
            let ids = column_ids(expr);
            (0..chain.leaves.len())
                .filter(|at| !chain.leaves[*at].ids.is_disjoint(&ids))
                .fold(0, |set, at| set | 1u64 << at)
        };
        // Tells whether the condition is a key, and notes it for the leaves that may be looked up by it.
        let mut add_key = |condition: &Expr, inner: Set| {
            let Expr::Function(call) = condition else { return false };
            let (name @ ("eq" | "nulleq"), [one, other]) = (call.function.name, &call.args[..]) else {
                return false;
            };
            let sides = [(one, leaves_of(one)), (other, leaves_of(other))];
            let is_key = sides[0].1 != 0 && sides[1].1 != 0 && sides[0].1 & sides[1].1 == 0;
            for [(own, own_set), (value, set)] in [sides, [sides[1], sides[0]]] {
                if let Some(column) =
                    looked_up_column(own, name == "nulleq").filter(|_| is_key && own_set & inner != 0)
                {
                    keys.entry(column.unique_id).or_default().push((compared_as(value, call.collation), set));
                }
            }
            is_key
        };
        let plain = (0..self.nodes.len())
            .filter(|at| self.nodes[*at].attached.is_none())
            .fold(0, |set, at| set | 1 << at);
        for (condition, needs) in chain.conditions.iter().filter(|(_, needs)| needs.count_ones() > 1) {
            let inputs = members(*needs).map(|leaf| &chain.leaves[leaf].ids);
            *edges.entry(*needs).or_insert(1.0) *= estimator.share_between(condition, inputs);
            let is_key = add_key(condition, plain);
            if needs.count_ones() == 2 {
                self.connect(*needs, is_key);
            } else if is_key && let Expr::Function(call) = condition {
                self.connect(*needs, false);
                self.wide_keys.push([leaves_of(&call.args[0]), leaves_of(&call.args[1])]);
            }
        }
        for (at, attachment) in
            chain.leaves.iter().enumerate().filter_map(|(at, leaf)| Some((at, leaf.attachment.as_ref()?)))
        {
            // NOT IN has to see the NULLs of all rows.
            let inner = if attachment.join.null_aware.is_empty() { 1 << at } else { 0 };
            let key_count =
                attachment.join.conditions.iter().filter(|condition| add_key(condition, inner)).count();
            members(attachment.needs)
                .for_each(|other| self.connect(1 << at | 1 << other, key_count > 0 || inner == 0));
        }
        self.edges = edges.into_iter().collect();
        self.correct_for_keys(chain);
        keys
    }

    fn connect(&mut self, set: Set, is_key: bool) {
        for leaf in members(set) {
            let node = &mut self.nodes[leaf];
            node.neighbors |= set & !(1 << leaf);
            node.keyed |= if is_key { set & !(1 << leaf) } else { 0 };
        }
    }

    /// Several equalities between two leaves are not independent when they make up a key of one: then each row of the
    /// other meets one of its rows.
    fn correct_for_keys(&mut self, chain: &Chain) {
        let count = if self.classes.len() > 1 { self.nodes.len() } else { 0 };
        for (one, other) in (0..count).flat_map(|one| (0..one).map(move |other| (one, other))) {
            let pair: Set = 1 << one | 1 << other;
            let shared =
                || self.classes.iter().zip(&chain.classes).filter(|(class, _)| class.set & pair == pair);
            if shared().count() < 2 {
                continue;
            }
            let joined: BTreeSet<u64> =
                shared().flat_map(|(_, columns)| columns).map(|(_, own)| own.unique_id).collect();
            let size = |leaf: usize| match chain.leaves[leaf].plan.projected_table() {
                Some(source) => source.stats.row_count.max(1.0),
                None => self.nodes[leaf].rows,
            };
            let has_key = |leaf: &usize| {
                chain.leaves[*leaf].plan.unique_keys().iter().any(|key| key.is_subset(&joined))
            };
            let declared = [one, other].into_iter().filter(has_key).map(size).reduce(f64::max);
            // Large tables often declare no keys. The columns still have no more combinations than there are rows.
            let assumed = Some(size(one).max(size(other))).filter(|rows| *rows > cost::ROW_PRICED_MAX);
            let Some(keys) = declared.or(assumed) else { continue };
            let independent: f64 = shared().map(|(class, _)| class.share(pair)).product();
            self.composite_keys.push((pair, (1.0 / keys / independent).max(1.0)));
        }
        self.composite_keys.sort_by(|one, other| other.1.total_cmp(&one.1));
    }

    /// The corrections for composite keys within a set. Of three leaves that share a key, only two pairs count.
    fn key_factors(&self, set: Set) -> impl Iterator<Item = f64> {
        let mut linked: Vec<Set> = Vec::new();
        self.composite_keys.iter().filter(move |(pair, _)| pair & !set == 0).filter_map(
            move |&(pair, factor)| {
                let is_new = linked.iter().all(|leaves| pair & !leaves != 0);
                let merged = linked
                    .extract_if(.., |leaves| *leaves & pair != 0)
                    .fold(pair, |all, leaves| all | leaves);
                linked.push(merged);
                is_new.then_some(factor)
            },
        )
    }

    fn price_leaves(
        &mut self,
        chain: &Chain,
        keys: &Keys,
        wanted: Option<Required>,
        mut prices: Optimizer<'_>,
    ) -> Result<(), PlanError> {
        let all = self.rows(self.all());
        let wanted = wanted.filter(|wanted| wanted.share_of(all) < 1.0);
        self.wanted = wanted.as_ref().map(|wanted| (wanted.share_of(all), wanted.has_order()));
        for (node, leaf) in
            self.nodes.iter_mut().zip(&chain.leaves).filter(|(_, leaf)| table_of(&leaf.plan).is_some())
        {
            let (cost, after_filters) = prices.leaf_costs(&leaf.plan)?;
            node.cost = cost;
            if let Some(after) = after_filters {
                let values = leaf.ids.iter().filter_map(|id| keys.get(id)).flatten();
                let unfiltered = values
                    .filter(|(value, _)| !has_runtime_filter(value))
                    .fold(0, |all: Set, (_, set)| all | set);
                node.filtered_by = node.keyed & !unfiltered;
                (node.cost, node.cost_after_filters) = (node.cost - after, after);
            }
            if let Some(wanted) =
                wanted.as_ref().filter(|wanted| node.attached.is_none() && can_order(&leaf.plan, wanted))
            {
                let rows_wanted = Some(node.rows * wanted.share_of(all));
                node.leading_cost = Some(prices.table_cost(&leaf.plan, &wanted.taking(rows_wanted))?);
            }
            if !chain.allows(leaf, JoinMethod::Index) {
                continue;
            }
            for index in prices.lookups(&leaf.plan) {
                let parts = index.into_iter().map(|part| {
                    let values = keys.get(&shown_as(&leaf.plan, part.column.unique_id)).into_iter().flatten();
                    let sets = values.filter(|(value, _)| part.takes(value)).map(|(_, set)| *set);
                    (sets.chain(part.is_constant.then_some(0)).collect::<Vec<_>>(), part.lookup)
                });
                node.lookups.push(parts.take_while(|(sets, _)| !sets.is_empty()).collect());
            }
        }
        Ok(())
    }

    pub(super) fn all(&self) -> Set {
        (1 << self.nodes.len()) - 1
    }

    pub(super) fn neighbors(&self, set: Set) -> Set {
        members(set).fold(0, |all, leaf| all | self.nodes[leaf].neighbors) & !set
    }

    /// How a set is attached, if it is such a leaf alone.
    pub(super) fn attached(&self, set: Set) -> Option<&Attached> {
        self.nodes[set.trailing_zeros() as usize].attached.as_ref().filter(|_| set.is_power_of_two())
    }

    /// The rows of a set, in whatever order it is joined.
    pub(super) fn rows(&self, set: Set) -> f64 {
        if set.is_power_of_two() {
            return self.nodes[set.trailing_zeros() as usize].rows;
        }
        // As logarithms: the rows of 60 tables multiply beyond what a number holds.
        let of_leaves = members(set).map(|leaf| {
            let node = &self.nodes[leaf];
            node.attached.as_ref().map_or(node.rows, |attached| attached.rows_per_row)
        });
        let of_edges = self.edges.iter().filter(|(needs, _)| needs & !set == 0).map(|(_, share)| *share);
        let of_classes = self.classes.iter().filter(|class| (class.set & set).count_ones() > 1);
        let factors = of_leaves.chain(of_edges).chain(of_classes.map(|class| class.share(set)));
        let factors =
            factors.chain(self.key_factors(set)).chain(self.used_keys.iter().map(|used| used.factor(set)));
        let rows =
            if set.count_ones() > 16 { factors.map(f64::ln).sum::<f64>().exp() } else { factors.product() };
        if rows.is_nan() { 1.0 } else { rows.clamp(1.0, 1e100) }
    }

    /// Whether a join may have these sides: an attached leaf stands on the right, of a tree with what it needs.
    pub(super) fn allows(&self, left: Set, right: Set) -> bool {
        self.attached(left).is_none()
            && self.attached(right).is_none_or(|attached| attached.needs & !left == 0)
    }

    /// The work of a hash join, given the rows of the left side, of the right side, and of the join.
    pub(super) fn hash_cost(&self, left: Set, right: Set, [left_rows, right_rows, rows]: [f64; 3]) -> f64 {
        let builds_right =
            right_rows <= left_rows || self.attached(right).is_some_and(|attached| attached.builds);
        let share = |own: Set, other: Set, own_rows: f64, other_rows: f64| {
            let is_filtered = self.leaf(own).is_some_and(|node| node.filtered_by & other != 0)
                && self.attached(other).is_none_or(|attached| attached.filters_left);
            if is_filtered { cost::filtered_share(own_rows, other_rows, rows) } else { 1.0 }
        };
        let shares = (share(left, right, left_rows, right_rows), share(right, left, right_rows, left_rows));
        let inputs = self.cost_after_filters(left) * shares.0 + self.cost_after_filters(right) * shares.1;
        let (left_rows, right_rows) = (left_rows * shares.0, right_rows * shares.1);
        let (build, probe) = if builds_right { (right_rows, left_rows) } else { (left_rows, right_rows) };
        let separates = |one: Set, other: Set| one & !left == 0 && other & !right == 0;
        let has_keys = members(right).any(|leaf| self.nodes[leaf].keyed & left != 0)
            || self.wide_keys.iter().any(|&[one, other]| separates(one, other) || separates(other, one));
        let work =
            cost::hash_join(build, probe, rows) + if has_keys { 0.0 } else { cost::all_pairs(build, probe) };
        let is_forbidden = |side: Set| self.leaf(side).is_some_and(|node| node.avoids_hash);
        let factor = if is_forbidden(left) || is_forbidden(right) { FORBIDDEN_FACTOR } else { 1.0 };
        inputs + work * factor * self.factors.of(Priced::HashJoin) * self.move_factor(left, right)
    }

    /// The work of an index join that gives so many rows, if the right side is a leaf with an index for it.
    pub(super) fn index_cost(&self, left: Set, right: Set, left_rows: f64, rows: f64) -> Option<f64> {
        let node = self.leaf(right)?;
        let costs = node.lookups.iter().filter_map(|index| {
            let known = index.iter().take_while(|(sets, _)| sets.iter().any(|set| set & !left == 0));
            let is_joined =
                known.clone().any(|(sets, _)| sets.iter().any(|set| *set != 0 && set & !left == 0));
            Some(known.last().filter(|_| is_joined)?.1.cost(left_rows, rows))
        });
        let work =
            costs.reduce(f64::min)? * self.factors.of(Priced::IndexJoin) * self.move_factor(left, right);
        Some(self.cost_after_filters(left) + work)
    }

    fn leaf(&self, set: Set) -> Option<&Node> {
        set.is_power_of_two().then(|| &self.nodes[set.trailing_zeros() as usize])
    }

    fn cost_after_filters(&self, set: Set) -> f64 {
        self.leaf(set).map_or(0.0, |node| node.cost_after_filters)
    }

    fn move_factor(&self, left: Set, right: Set) -> f64 {
        if self.attached(right).is_some_and(|attached| attached.written & !left != 0) {
            MOVE_FACTOR
        } else {
            1.0
        }
    }
}

type Keys = BTreeMap<u64, Vec<(FieldType, Set)>>;

/// The id under which a leaf gives a column of its table.
fn shown_as(leaf: &Logical, id: u64) -> u64 {
    let Logical::Aggregation(agg) = leaf else { return id };
    let key = agg.group_by.iter().find(|(key, _)| matches!(key, Expr::Column(key) if key.unique_id == id));
    key.map_or(u64::MAX, |(_, column)| column.unique_id)
}

impl Class {
    fn new(columns: &[(usize, ColumnRef)], estimator: &Estimator<'_>) -> Self {
        let ndv = |column: &ColumnRef| estimator.column_ndv(column.unique_id).unwrap_or(UNKNOWN_NDV).max(1.0);
        let mut columns: Vec<_> = columns.iter().collect();
        columns.sort_by(|one, other| ndv(&one.1).total_cmp(&ndv(&other.1)));
        let exact = |subset: Set| {
            let own: Vec<&ColumnRef> = members(subset).map(|at| &columns[at].1).collect();
            let known: Vec<f64> =
                own.iter().filter_map(|column| estimator.column_ndv(column.unique_id)).collect();
            match own.len() {
                0 | 1 => 1.0,
                // Columns of which nothing is known are taken to have values of the others.
                count => estimator.equal_share(&own).unwrap_or_else(|| {
                    known
                        .iter()
                        .copied()
                        .reduce(f64::max)
                        .unwrap_or(UNKNOWN_NDV)
                        .max(1.0)
                        .powi(1 - count as i32)
                }),
            }
        };
        let shares = match columns.len() {
            count @ ..=CLASS_EXACT_MAX => (0..1 << count).map(exact).collect(),
            _ => columns.iter().map(|(_, column)| 1.0 / ndv(column)).collect(),
        };
        let leaves: Vec<usize> = columns.iter().map(|(leaf, _)| *leaf).collect();
        Class { set: leaves.iter().fold(0, |set, leaf| set | 1 << leaf), leaves, shares }
    }

    /// The share of a set's rows in which its columns are equal.
    fn share(&self, set: Set) -> f64 {
        let inside =
            self.leaves.iter().enumerate().filter(|(_, leaf)| set & 1 << *leaf != 0).map(|(at, _)| at);
        match self.leaves.len() {
            ..=CLASS_EXACT_MAX => self.shares[inside.fold(0, |subset, at| subset | 1 << at)],
            _ => inside.skip(1).map(|at| self.shares[at]).product(),
        }
    }
}

/// Values of a column of which nothing is known.
const UNKNOWN_NDV: f64 = tidewater_stats::PSEUDO_EQUAL_RATE;
