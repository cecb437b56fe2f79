//! WITH: common table expressions.
//!
//! One that is named once is bound in the place of its name, like a derived table. One that is named more often is
//! bound once, and a [`With`] node around its query computes its rows for all places. Were it bound anew for each, a
//! chain of tables that each read the one before twice would cost 2^n. Only one that passes on many rows of a
//! single table, or a join that multiplies rows, is: each place then has the tables' indexes and its own filters.
//! A volatile table that MySQL materializes is also shared if its only place is read repeatedly.

use std::cell::{Ref, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use tidewater_expr::Expr;
use tidewater_parser::ast;
use tidewater_types::FieldType;

use super::from::{From, name_derived};
use super::recursion::{self, mentions_table};
use super::variables::varies_by_itself;
use super::{Binder, Bound, ScopeColumn};
use crate::PlanError;
use crate::estimate::Estimator;
use crate::logical::{Logical, With};
use crate::query_blocks::first_hints;

/// Once a statement has grown to so many expressions, tables are shared whatever hints say.
const INLINED_STEPS_MAX: usize = 20_000;

/// Fewer rows of a table are computed once, however little that takes.
const INLINED_ROWS_MIN: f64 = 1000.0;

/// A common table expression in sight.
#[derive(Clone)]
pub(super) struct CommonTable {
    pub(super) name: String,
    pub(super) definition: Rc<ast::CommonTable>,
    pub(super) recursive: bool,
    /// How many common tables its own query sees.
    pub(super) visible: usize,
    /// How many query blocks stand around its WITH: its query sees no others.
    blocks: usize,
    /// Whether several places read it.
    is_shared: bool,
    /// The tables of its WITH that are computed once.
    shared: Rc<RefCell<Vec<SharedTable>>>,
    /// Within the recursive part of its own query: the rows of the round before.
    pub(super) working: Option<recursion::WorkingRows>,
}

/// A table that several places read.
struct SharedTable {
    definition: Rc<ast::CommonTable>,
    number: u64,
    columns: Vec<ScopeColumn>,
    /// Keys by positions of columns.
    keys: Vec<Vec<usize>>,
    rows: f64,
    /// Distinct values of each column.
    ndv: Vec<Option<f64>>,
    plan: Logical,
}

/// How often names without a database stand in FROM clauses, by their lower case.
#[derive(Default)]
pub(super) struct Mentions(BTreeMap<String, usize>);

impl Mentions {
    pub(super) fn in_query(query: &ast::Query) -> Self {
        let mut mentions = Mentions::default();
        query.visit_tables(&mut |name, _| mentions.note(name));
        mentions
    }

    /// In the tables of a WITH; the rest of the statement is to be added.
    pub(super) fn of_with(with: &ast::With) -> Self {
        let mut mentions = Mentions::default();
        with.tables.iter().for_each(|table| table.query.visit_tables(&mut |name, _| mentions.note(name)));
        mentions
    }

    pub(super) fn add_table(&mut self, table: &ast::TableRef) {
        table.visit_tables(&mut |name, _| self.note(name));
    }

    pub(super) fn add_expr(&mut self, expr: &ast::Expr) {
        expr.visit_tables(&mut |name, _| self.note(name));
    }

    fn note(&mut self, name: &ast::ObjectName) {
        if name.schema.is_none() {
            *self.0.entry(name.name.lower()).or_default() += 1;
        }
    }

    fn count(&self, name: &ast::Ident) -> usize {
        self.0.get(&name.lower()).copied().unwrap_or(0)
    }
}

impl CommonTable {
    /// The table as the recursive part of its own query sees it.
    pub(super) fn within_itself(&self, visible: usize, working: recursion::WorkingRows) -> CommonTable {
        CommonTable { visible, working: Some(working), shared: Rc::default(), ..self.clone() }
    }
}

/// The query of the shared table with this number, if it belongs to a WITH of these tables.
pub(super) fn shared_plan(tables: &[CommonTable], number: u64) -> Option<Ref<'_, Logical>> {
    tables.iter().find_map(|common| {
        let found = Ref::filter_map(common.shared.borrow(), |shared| {
            shared.iter().find(|table| table.number == number).map(|table| &table.plan)
        });
        found.ok()
    })
}

impl Binder<'_> {
    /// Puts the tables of a WITH clause in sight. The caller removes them again, by [`Self::finish_common_tables`].
    pub(super) fn push_common_tables(
        &mut self,
        with: &ast::With,
        mentions: &Mentions,
    ) -> Result<(), PlanError> {
        let (shared, mut names) = (Rc::default(), BTreeSet::new());
        for table in &with.tables {
            if !names.insert(table.name.lower()) {
                self.reject(PlanError::NotUniqueTable(table.name.0.clone()))?;
            }
            self.check_inner_options(&table.query.body)?;
            // In its own query the name means a stored table, or the rows of a recursion.
            let own = Mentions::in_query(&table.query).count(&table.name);
            self.common_tables.push(CommonTable {
                name: table.name.0.clone(),
                definition: Rc::new(table.clone()),
                recursive: with.recursive,
                visible: self.common_tables.len(),
                blocks: self.outer.len(),
                is_shared: mentions.count(&table.name) > own + 1,
                shared: Rc::clone(&shared),
                working: None,
            });
        }
        Ok(())
    }

    /// How many common tables are in sight.
    pub(super) fn common_table_count(&self) -> usize {
        self.common_tables.len()
    }

    /// Takes the tables beyond the first `count` out of sight. They are of one WITH, whose query was bound.
    pub(super) fn finish_common_tables(
        &mut self,
        count: usize,
        bound: Result<Bound, PlanError>,
    ) -> Result<Bound, PlanError> {
        let shared = self.common_tables.get(count).map(|first| first.shared.take()).unwrap_or_default();
        self.common_tables.truncate(count);
        let mut bound = bound?;
        if !shared.is_empty() {
            let tables = shared.into_iter().map(|table| (table.number, table.plan)).collect();
            bound.plan.replace_with(|child| Logical::With(Box::new(With { tables, child })));
        }
        Ok(bound)
    }

    pub(super) fn bind_common_table(
        &mut self,
        position: usize,
        alias: &ast::Ident,
    ) -> Result<From, PlanError> {
        let common = self.common_tables[position].clone();
        // A subquery runs for each row around it, and the step of a recursion in each round.
        let is_read_repeatedly = self.outer.len() > common.blocks
            || self.common_tables[position + 1..].iter().any(|later| later.working.is_some());
        let bound = match &common.working {
            Some(working) => self.read_working_rows(working),
            None if common.is_shared && !self.is_inlined(&common) => self
                .read_shared(&common, |binder, plan| {
                    binder.steps < INLINED_STEPS_MAX && binder.is_large_and_plain(plan)
                })?,
            None if is_read_repeatedly => self.read_shared(&common, |_, plan| !must_run_once(plan))?,
            None => self.bind_definition(&common)?,
        };
        name_derived(bound.plan, bound.columns, alias, &common.definition.columns)
    }

    fn is_inlined(&self, common: &CommonTable) -> bool {
        let is_hinted = first_hints(&common.definition.query).iter().any(|hint| hint.name == "merge");
        (is_hinted || self.cx.vars.inline_common_tables) && self.steps < INLINED_STEPS_MAX
    }

    /// The table's own query. It sees the tables before it only, and the blocks around its WITH.
    fn bind_definition(&mut self, common: &CommonTable) -> Result<Bound, PlanError> {
        let hidden = self.common_tables.split_off(common.visible);
        let inner = self.outer.split_off(common.blocks.min(self.outer.len()));
        let subquery_reads = self.subquery_reads.take();
        let bound = self.deeper(|binder| {
            if common.recursive {
                binder.check_recursive_subqueries(common)?;
            }
            if common.recursive && mentions_table(&common.definition.query, &common.name) {
                binder.bind_recursion(common)
            } else {
                binder.bind_query(&common.definition.query)
            }
        });
        self.outer.extend(inner);
        self.subquery_reads = subquery_reads;
        self.common_tables.truncate(common.visible);
        self.common_tables.extend(hidden);
        let mut bound = bound?;
        self.add_exact_columns(&common.definition.query, &mut bound);
        self.classify_calls(&common.definition.query, &mut bound)?;
        Ok(bound)
    }

    /// Reads the table's shared rows, unless its plan `stays_in_place`.
    fn read_shared(
        &mut self,
        common: &CommonTable,
        stays_in_place: fn(&Self, &Logical) -> bool,
    ) -> Result<Bound, PlanError> {
        let find = || {
            let shared = common.shared.borrow();
            shared.iter().position(|table| Rc::ptr_eq(&table.definition, &common.definition))
        };
        let position = match find() {
            Some(position) => position,
            None => {
                let mut bound = self.bind_definition(common)?;
                if stays_in_place(self, &bound.plan) {
                    return Ok(bound);
                }
                // A reader that is materialized could not require them afterward.
                self.require_read_calls(&mut bound)?;
                let table = self.share(common, bound);
                let mut shared = common.shared.borrow_mut();
                shared.push(table);
                shared.len() - 1
            }
        };
        let shared = common.shared.borrow();
        let table = &shared[position];
        let mut columns = table.columns.clone();
        for column in &mut columns {
            let own = self.computed_column(column.column.field_type.clone());
            let source = tidewater_expr::Expr::Column(std::mem::replace(&mut column.column, own));
            self.computed.note_claims(&column.column, [&source]);
            column.exact = column.exact.take().map(|exact| Box::new(self.computed_column(exact.field_type)));
        }
        let exact = columns.iter().filter_map(|column| column.exact.as_deref().cloned());
        let schema: Vec<_> = columns.iter().map(|column| column.column.clone()).chain(exact).collect();
        let id = |position: &usize| schema[*position].unique_id;
        let keys = table.keys.iter().map(|key| key.iter().map(id).collect()).collect();
        let plan = Logical::WorkingTable {
            table: table.number,
            positions: (0..schema.len()).collect(),
            rows: table.rows,
            keys,
            ndv: schema
                .iter()
                .zip(&table.ndv)
                .filter_map(|(column, ndv)| Some((column.unique_id, (*ndv)?)))
                .collect(),
            schema,
        };
        Ok(Bound { plan, columns })
    }

    /// Whether it only passes on many rows of one table, or joins tables into more rows than they have. A copy of them
    /// saves little, and has no indexes.
    fn is_large_and_plain(&self, plan: &Logical) -> bool {
        let (mut is_plain, mut has_join, mut stored) = (true, false, 0.0);
        plan.for_each(&mut |node| {
            is_plain &= node.exprs().into_iter().all(Expr::is_deterministic)
                && match node {
                    Logical::DataSource(source) => {
                        stored += source.stats.row_count;
                        !source.stats.pseudo
                    }
                    Logical::Join(join) => {
                        has_join = true;
                        !join.apply
                    }
                    node => matches!(node, Logical::Selection { .. } | Logical::Projection { .. }),
                };
        });
        let rows_min = INLINED_ROWS_MIN + if has_join { stored } else { 0.0 };
        is_plain && Estimator::of_finished(plan, self.cx.eval).rows(plan) >= rows_min
    }

    /// Keeps a table for all places that read it.
    fn share(&mut self, common: &CommonTable, mut bound: Bound) -> SharedTable {
        let columns = bound.columns.clone();
        let exact = columns.iter().filter_map(|column| column.exact.as_deref().cloned());
        bound.columns.extend(exact.map(|column| ScopeColumn::computed(column, "")));
        let types: Vec<FieldType> =
            bound.columns.iter().map(|column| column.column.field_type.clone()).collect();
        let plan = self.operand(bound, &types);
        let ids: Vec<u64> = plan.schema().iter().map(|column| column.unique_id).collect();
        let positions = |key: &BTreeSet<u64>| {
            key.iter().map(|id| ids.iter().position(|own| own == id)).collect::<Option<Vec<usize>>>()
        };
        let keys = plan.unique_keys().iter().filter_map(positions).collect();
        let mut estimator = Estimator::new(self.cx.eval);
        estimator.note_columns(&plan);
        let rows = estimator.rows(&plan);
        let ndv = ids.iter().map(|id| Some(estimator.column_ndv(*id)?.min(rows))).collect();
        let number = self.next_column_id();
        self.set_next_column_id(number + 1);
        SharedTable { definition: Rc::clone(&common.definition), number, columns, keys, rows, ndv, plan }
    }
}

/// Whether a second run can return other rows, and MySQL would not merge the table into its reader.
fn must_run_once(plan: &Logical) -> bool {
    use Logical as L;
    let (mut is_volatile, mut is_mergeable) = (false, true);
    plan.for_each(&mut |node| {
        is_volatile |= node.exprs().into_iter().any(varies_by_itself);
        is_mergeable &= !node.exprs().into_iter().any(Expr::sets_variable)
            && matches!(
                node,
                L::DataSource(_) | L::Join(_) | L::Selection { .. } | L::Projection { .. } | L::Sort { .. }
            );
    });
    is_volatile && !is_mergeable
}
