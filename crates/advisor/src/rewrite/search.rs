//! Selects the fixes that make the plan read fewer rows.
//!
//! Some help only together, as in an OR. So all are applied first, and then each that is not needed is removed.

use std::collections::BTreeMap;

use tidewater_catalog::{InfoSchemaBuilder, TableInfo};
use tidewater_parser::ast::{Expr, Statement};
use tidewater_parser::visit::{Visitor, walk};
use tidewater_planner::{self as planner, CopNode, CopOp, PhysicalPlan, PlanContext, PlanError, Reader};
use tidewater_types::deeper;

use super::Cause;
use super::conditions::Fix;
use crate::Query;

/// A change matters if it divides the rows that are read by this factor, and saves this many.
const FACTOR_MIN: f64 = 2.0;
const SAVED_ROWS_MIN: f64 = 100.0;

struct Outcome {
    statement: Statement,
    /// For each fix.
    create_indexes: Vec<Option<String>>,
    rows: f64,
}

pub(super) fn causes(
    cx: &PlanContext<'_>,
    query: &Query,
    suspects: Vec<Fix>,
) -> Result<Vec<Cause>, PlanError> {
    let mut fixes = Vec::new();
    for fix in suspects {
        if apply(cx, query, std::slice::from_ref(&fix))?.is_some() {
            fixes.push(fix);
        }
    }
    if fixes.is_empty() {
        return Ok(Vec::new());
    }
    // The last are removed first, which prefers fixes that need no index and keep the result.
    fixes.sort_by_key(|fix| (fix.index.is_some(), fix.difference.is_some()));
    let (Some(before), Some(mut after)) = (apply(cx, query, &[])?, apply(cx, query, &fixes)?) else {
        return Ok(Vec::new());
    };
    let best_rows = after.rows;
    if !matters(before.rows, best_rows) {
        return Ok(Vec::new());
    }
    let indexes = (0..fixes.len()).rev().map(|position| (position, Removal::Index));
    for (position, removal) in indexes.chain((0..fixes.len()).rev().map(|position| (position, Removal::Fix)))
    {
        let mut fewer = fixes.clone();
        match removal {
            Removal::Index if fewer[position].index.take().is_none() => continue,
            Removal::Index => {}
            Removal::Fix => drop(fewer.remove(position)),
        }
        if let Some(outcome) = apply(cx, query, &fewer)?
            && matters(before.rows, outcome.rows)
            && !matters(outcome.rows, best_rows)
        {
            (fixes, after) = (fewer, outcome);
        }
    }
    let rewritten = fixes.iter().any(|fix| fix.replacement.is_some()).then(|| after.statement.to_string());
    let sampled_rows = |fix: &Fix| Some(fix.share? * cx.stats.table_stats(fix.table.id).row_count);
    let rows_after = fixes.iter().filter_map(sampled_rows).fold(after.rows, f64::max);
    let causes = fixes.into_iter().zip(after.create_indexes).map(|(fix, create_index)| {
        let mut advice = match (&fix.replacement, &create_index) {
            (Some(replacement), None) => format!("Write {replacement} instead."),
            (Some(replacement), Some(_)) => format!("Create the index, and write {replacement} instead."),
            (None, _) => "Create an index on the expression.".to_owned(),
        };
        if cx.stats.table_stats(fix.table.id).pseudo {
            advice.push_str(" The table has no statistics; run ANALYZE TABLE for a reliable estimate.");
        }
        Cause {
            kind: fix.kind,
            database: fix.database.to_string(),
            table: fix.table.name.to_string(),
            column: Some(fix.table.columns[fix.offset].name.to_string()),
            expression: fix.expression,
            reason: fix.reason,
            advice,
            rewritten: rewritten.clone(),
            create_index,
            difference: fix.difference,
            rows_before: before.rows,
            rows_after,
        }
    });
    Ok(causes.collect())
}

#[derive(Clone, Copy)]
enum Removal {
    Index,
    Fix,
}

fn matters(rows_before: f64, rows_after: f64) -> bool {
    rows_before >= rows_after * FACTOR_MIN && rows_before - rows_after >= SAVED_ROWS_MIN
}

/// Returns `None` if the result cannot be planned.
fn apply(cx: &PlanContext<'_>, query: &Query, fixes: &[Fix]) -> Result<Option<Outcome>, PlanError> {
    cx.eval.check_killed()?;
    let mut statement = query.statement.clone();
    // A replacement moves the positions after it.
    let replacements: BTreeMap<_, _> =
        fixes.iter().filter_map(|fix| Some((fix.position, fix.replacement.as_ref()?))).collect();
    for (position, replacement) in replacements.into_iter().rev() {
        walk(&mut statement, &mut Replace { remaining: Some(position), replacement });
    }
    let (mut tables, mut added, mut create_indexes) = (BTreeMap::new(), Vec::new(), Vec::new());
    for fix in fixes {
        let index = fix.index.as_ref().filter(|index| !added.contains(index));
        added.extend(index);
        create_indexes.push(index.zip(cx.info_schema.database(&fix.database)).map(|(index, database)| {
            let copy = || (database.id, TableInfo::clone(&index.column.table));
            index.add_to(&mut tables.entry(fix.table.id).or_insert_with(copy).1)
        }));
    }
    let changed = (!tables.is_empty()).then(|| {
        let mut builder = InfoSchemaBuilder::from_schema(cx.info_schema);
        for (database, table) in tables.into_values() {
            builder.put_table(database, table);
        }
        builder.build(cx.info_schema.version())
    });
    let plan = query
        .with_context(cx, changed.as_ref().unwrap_or(cx.info_schema), |cx| planner::plan(&statement, cx));
    Ok(plan.ok().map(|plan| Outcome { statement, create_indexes, rows: rows_read(&plan.root) }))
}

struct Replace<'e> {
    /// The expressions to pass first.
    remaining: Option<usize>,
    replacement: &'e Expr,
}

impl Visitor for Replace<'_> {
    fn rewrite_expression(&mut self, expr: &mut Expr) {
        if self.remaining == Some(0) {
            *expr = self.replacement.clone();
        }
        self.remaining = self.remaining.and_then(|count| count.checked_sub(1));
    }
}

/// The estimated rows of all scans. Costs would be misleading: the planner can only guess what a hidden column keeps.
fn rows_read(plan: &PhysicalPlan) -> f64 {
    if let Some(reader) = Reader::of(plan) {
        return match reader.steps.first() {
            Some(CopNode { op: CopOp::Limit(count), .. }) => reader.scan.rows.min(*count as f64),
            _ => reader.scan.rows,
        };
    }
    deeper(|| match plan {
        PhysicalPlan::Apply(node) => {
            rows_read(&node.outer) + node.outer.rows().max(1.0) * rows_read(&node.inner)
        }
        _ => plan.children().into_iter().map(|child| rows_read(child)).sum(),
    })
}
