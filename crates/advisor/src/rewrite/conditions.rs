//! Finds the conditions that hide a column from its indexes, and proposes a fix for each.

use std::collections::BTreeMap;
use std::sync::Arc;

use tidewater_catalog::{ColumnInfo, TableInfo, quote_identifier};
use tidewater_expr::EvalContext;
use tidewater_parser::ast::{BinaryOp, ColumnName, Expr, SelectItem, TypeName};
use tidewater_parser::visit::{Visitor, walk};
use tidewater_planner::internal::{ColumnOrigins, plan_with_origins};
use tidewater_planner::{PlanContext, PlanFacts, TableRead};
use tidewater_tuning::internal::{ComparedAs, Conversion, conversions};
use tidewater_types::Collation;

use super::dates;
use super::new_index::NewIndex;
use super::syntax::{
    Test, columns, evaluated, integer, is_literal, is_pure, parsed, quoted, string, unqualified,
};
use crate::candidates::qualified;
use crate::{ProposedIndex, Query};

/// Each costs up to three plans.
const FIXES_MAX: usize = 32;
const SAMPLE_ROWS: usize = 1000;

const CONVERSION: &str = "type conversion";
const COLLATION: &str = "collation mismatch";
const FUNCTION: &str = "function on column";
const WILDCARD: &str = "leading wildcard";

/// A suspected cause with its remedy.
#[derive(Clone)]
pub(super) struct Fix {
    pub kind: &'static str,
    pub database: Arc<str>,
    pub table: Arc<TableInfo>,
    pub offset: usize,
    /// The text of the expression that is replaced, or that the index serves.
    pub expression: String,
    /// Its position among the expressions that [`walk`] visits.
    pub position: usize,
    pub replacement: Option<Expr>,
    pub index: Option<NewIndex>,
    pub reason: String,
    pub difference: Option<String>,
    /// Returns `share`, where statistics cannot.
    pub sample_query: Option<String>,
    /// The share of the rows that meet the condition.
    pub share: Option<f64>,
}

pub(super) fn fixes(cx: &PlanContext<'_>, query: &Query) -> Vec<Fix> {
    let mut statement = query.statement.clone();
    let planned = query.with_context(cx, cx.info_schema, |cx| plan_with_origins(&statement, cx));
    let Ok((plan, origins)) = planned else { return Vec::new() };
    let mut finder = Finder {
        cx,
        eval: EvalContext { warnings: Default::default(), ..cx.eval.clone() },
        origins,
        reads: PlanFacts::of(&plan.root).reads,
        conversions: conversions(&plan.root),
        visited: 0,
        ahead: BTreeMap::new(),
        fixes: Vec::new(),
    };
    walk(&mut statement, &mut finder);
    finder.fixes
}

struct Finder<'a> {
    cx: &'a PlanContext<'a>,
    eval: EvalContext,
    origins: ColumnOrigins,
    reads: Vec<TableRead>,
    conversions: Vec<Conversion>,
    visited: usize,
    /// Fixes whose position is not known yet, by the address of their expression.
    ahead: BTreeMap<usize, Fix>,
    fixes: Vec<Fix>,
}

/// A stored column in a condition.
struct Subject<'a> {
    /// As the statement names it.
    sql: String,
    read: &'a TableRead,
    column: &'a ColumnInfo,
}

impl Visitor for Finder<'_> {
    fn expression(&mut self, expr: &Expr) {
        let address = |expr: &Expr| std::ptr::from_ref(expr).addr();
        if self.fixes.len() < FIXES_MAX {
            if let Some((operand, fix)) = self.in_subquery(expr) {
                self.ahead.insert(address(operand), fix);
            }
            let fix = self.ahead.remove(&address(expr)).or_else(|| self.condition(expr));
            self.fixes.extend(fix.map(|fix| Fix {
                position: self.visited,
                expression: expr.to_string(),
                ..fix
            }));
        }
        self.visited += 1;
    }
}

impl Finder<'_> {
    fn condition(&self, condition: &Expr) -> Option<Fix> {
        let fixes = Test::readings(condition).into_iter().filter_map(|(expr, test)| {
            let subject = self.subject(expr)?;
            let is_own_table = |name: &ColumnName| {
                let same_qualifier = columns(expr)[0].table == name.table;
                same_qualifier
                    && self.origins.of(name).is_some_and(|(table, _)| table == subject.read.table.id)
            };
            if test.values().into_iter().flat_map(columns).any(is_own_table) {
                return None;
            }
            let fix = match expr {
                Expr::Column(_) => self.bare_column(&subject, condition, test),
                _ => self.inverted(&subject, condition, expr, test),
            };
            fix.or_else(|| self.date(&subject, expr, test))
                .or_else(|| indexed_expression(&subject, expr, test))
        });
        // Of the two sides of a join, an index helps the larger one.
        fixes.max_by_key(|fix| self.cx.stats.table_stats(fix.table.id).row_count as u64)
    }

    /// The only column in an expression.
    fn subject(&self, expr: &Expr) -> Option<Subject<'_>> {
        let names = columns(expr);
        let name = names.first().filter(|first| names.iter().all(|name| name == *first))?;
        let (table, offset) = self.origins.of(name)?;
        let read = self.reads.iter().find(|read| read.table.id == table)?;
        Some(Subject { sql: name.to_string(), read, column: read.table.columns.get(offset)? })
    }

    fn compared_as(&self, subject: &Subject<'_>) -> Option<ComparedAs> {
        let is_own = |own: &&Conversion| {
            own.table.info.id == subject.read.table.id && own.offset == subject.column.offset
        };
        self.conversions.iter().find(is_own).map(|own| own.compared_as)
    }

    /// In `a IN (SELECT b ...)`, the operand that must take the type of the other.
    fn in_subquery<'e>(&self, condition: &'e Expr) -> Option<(&'e Expr, Fix)> {
        let Expr::InSubquery { expr: left, query, negated: false } = condition else { return None };
        let [SelectItem::Expr { expr: right, .. }] = &query.as_select()?.items[..] else { return None };
        [(&**left, right), (right, &**left)].into_iter().find_map(|(column, other)| {
            let subject = self.subject(column).filter(|_| matches!(column, Expr::Column(_)))?;
            let fix = subject.conversion(self.compared_as(&subject)?, &subject.in_own_collation(other))?;
            Some((other, fix))
        })
    }

    fn bare_column(&self, subject: &Subject<'_>, condition: &Expr, test: Test<'_>) -> Option<Fix> {
        if let Test::Like(pattern) = test
            && let Some(pattern) = string(pattern)
        {
            return wildcard(subject, pattern);
        }
        self.converted(subject, condition, test, self.compared_as(subject)?)
    }

    fn converted(
        &self,
        subject: &Subject<'_>,
        condition: &Expr,
        test: Test<'_>,
        by: ComparedAs,
    ) -> Option<Fix> {
        let value = |value: &Expr| match evaluated(value, &self.eval) {
            Some((text, own)) if is_literal(value) && (!own.is_string() || string(value).is_some()) => {
                Some(quoted(&text))
            }
            _ => Some(subject.in_own_collation(value)),
        };
        let sql = test.sql(&subject.sql, &value)?;
        let ComparedAs::Text(collation) = by else {
            let mut fix = subject.conversion(by, &sql)?;
            if !test.is_equality() {
                fix.difference =
                    Some("The rows can differ: text is ordered by characters, so '9' > '10'.".to_owned());
            }
            return Some(fix);
        };
        if !test.is_equality() {
            return subject.conversion(by, &sql);
        }
        // The index finds the candidates, and the original condition decides among them.
        let mut fix = subject.conversion(by, &format!("{sql} AND ({condition})"))?;
        let own = subject.column.field_type.collation;
        let finds_all = collation.is_bin()
            && collation.charset() == own.charset()
            && (own.pad_space() || !collation.pad_space());
        fix.difference = (!finds_all).then(|| {
            format!(
                "Rows are left out if their values are equal in {} but not in {}, which can be a matter of case, \
                 accents or trailing spaces.",
                collation.name(),
                own.name()
            )
        });
        Some(fix)
    }

    /// Moves the computation from a string or integer column to the other side.
    fn inverted(&self, subject: &Subject<'_>, condition: &Expr, expr: &Expr, test: Test<'_>) -> Option<Fix> {
        let own = &subject.column.field_type;
        let is_column = |expr: &Expr| matches!(expr, Expr::Column(_));
        match expr {
            Expr::Collate { expr, collation } if own.is_text() && is_column(expr) => {
                self.converted(subject, condition, test, ComparedAs::Text(Collation::from_name(collation)?))
            }
            Expr::Cast { expr, to, .. } if own.is_text() && is_column(expr) => match to.name {
                TypeName::Binary if to.length.is_none() && test.is_equality() => {
                    self.converted(subject, condition, test, ComparedAs::Text(Collation::Binary))
                }
                TypeName::BigInt | TypeName::Double => {
                    self.converted(subject, condition, test, ComparedAs::Number)
                }
                _ => None,
            },
            Expr::Function(call)
                if matches!(call.name.as_str(), "lower" | "upper" | "lcase" | "ucase")
                    && matches!(&call.args[..], [Expr::Column(_)])
                    && own.is_text()
                    && own.collation.is_case_insensitive() =>
            {
                let sql = test.sql(&subject.sql, &|value| Some(value.to_string()))?;
                let difference = format!(
                    "The rows are the same, except for the few characters whose cases {} distinguishes.",
                    own.collation.name()
                );
                let reason = format!("{} Its collation ignores case anyway.", subject.hidden_by(expr));
                Some(Fix { difference: Some(difference), ..subject.fix(FUNCTION, reason, &sql)? })
            }
            Expr::Binary { left, op, right } => {
                let operand = match op {
                    _ if is_column(left) => integer(right, &self.eval)?,
                    BinaryOp::Plus | BinaryOp::Multiply if is_column(right) => integer(left, &self.eval)?,
                    _ => return None,
                };
                if own.is_text() && matches!((op, operand), (BinaryOp::Plus, 0) | (BinaryOp::Multiply, 1)) {
                    return self.converted(subject, condition, test, ComparedAs::Number);
                }
                let inverse = |value: &Expr| {
                    let value = integer(value, &self.eval)?;
                    match op {
                        BinaryOp::Plus => Some((value - operand).to_string()),
                        BinaryOp::Minus => Some((value + operand).to_string()),
                        BinaryOp::Multiply if operand > 0 && value % operand == 0 => {
                            Some((value / operand).to_string())
                        }
                        _ => None,
                    }
                };
                let sql = test.sql(&subject.sql, &inverse)?;
                let is_numeric = own.is_integer() && !matches!(test, Test::Like(_));
                subject.fix(FUNCTION, subject.hidden_by(expr), &sql).filter(|_| is_numeric)
            }
            _ => None,
        }
    }

    fn date(&self, subject: &Subject<'_>, expr: &Expr, test: Test<'_>) -> Option<Fix> {
        if !subject.column.field_type.is_time() {
            return None;
        }
        let (sql, difference) = dates::rewrite(expr, test, &subject.sql, &self.eval)?;
        let (kind, reason) = match expr {
            Expr::Column(_) => (CONVERSION, subject.converted_to("text for LIKE")),
            _ => (FUNCTION, subject.hidden_by(expr)),
        };
        Some(Fix { difference: Some(difference.to_owned()), ..subject.fix(kind, reason, &sql)? })
    }
}

fn wildcard(subject: &Subject<'_>, pattern: &str) -> Option<Fix> {
    let rest = pattern.trim_start_matches(['%', '_']);
    if rest.len() == pattern.len() || rest.is_empty() || !subject.column.field_type.is_string() {
        return None;
    }
    let (name, column) = (subject.name(), &subject.sql);
    let reason = format!("An index orders {name} by its first characters, which this pattern leaves open.");
    let sample_query = Some(subject.sample(&format!("AVG(({name} LIKE {}) IS TRUE)", quoted(pattern))));
    // Reversing would put an escape character after what it escapes.
    if !pattern.ends_with(['%', '_'])
        && !pattern.contains('\\')
        && let Some(index) = NewIndex::on_expression(subject.proposed(), format!("REVERSE({name})"))
    {
        let sql = format!("REVERSE({column}) LIKE {}", quoted(&pattern.chars().rev().collect::<String>()));
        let index = Some(index).filter(|index| !index.exists);
        return Some(Fix { index, sample_query, ..subject.fix(WILDCARD, reason, &sql)? });
    }
    let difference = "The rows differ: only values that begin with the text are found. No index can find text at \
                      any position.";
    let fix = subject.fix(WILDCARD, reason, &format!("{column} LIKE {}", quoted(rest)))?;
    Some(Fix { difference: Some(difference.to_owned()), sample_query, ..fix })
}

/// Leaves the condition as it is, and indexes its expression.
fn indexed_expression(subject: &Subject<'_>, expr: &Expr, test: Test<'_>) -> Option<Fix> {
    if matches!(expr, Expr::Column(_)) || !is_pure(expr) {
        return None;
    }
    let sql = unqualified(expr, subject.column.name.as_str()).to_string();
    let share = match test.sql(&sql, &|value| is_literal(value).then(|| value.to_string())) {
        Some(condition) => format!("AVG(({condition}) IS TRUE)"),
        None if test.is_equality() => format!("{} / COUNT(DISTINCT {sql})", test.values().len()),
        None => return None,
    };
    Some(Fix {
        index: Some(NewIndex::on_expression(subject.proposed(), sql).filter(|index| !index.exists)?),
        sample_query: Some(subject.sample(&share)),
        ..subject.suspect(FUNCTION, subject.hidden_by(expr))
    })
}

impl Subject<'_> {
    fn name(&self) -> String {
        quote_identifier(self.column.name.as_str(), '`')
    }

    fn proposed(&self) -> ProposedIndex {
        let (database, table) = (Arc::clone(&self.read.database), Arc::clone(&self.read.table));
        ProposedIndex { database, table, offsets: vec![self.column.offset] }
    }

    fn suspect(&self, kind: &'static str, reason: String) -> Fix {
        Fix {
            kind,
            database: Arc::clone(&self.read.database),
            table: Arc::clone(&self.read.table),
            offset: self.column.offset,
            expression: String::new(),
            position: 0,
            replacement: None,
            index: None,
            reason,
            difference: None,
            sample_query: None,
            share: None,
        }
    }

    /// A replacement, with an index on the column if there is none.
    fn fix(&self, kind: &'static str, reason: String, sql: &str) -> Option<Fix> {
        let (replacement, index) = (Some(parsed(sql)?), NewIndex::on_column(self.proposed()));
        Some(Fix { replacement, index, ..self.suspect(kind, reason) })
    }

    fn conversion(&self, by: ComparedAs, sql: &str) -> Option<Fix> {
        let (kind, reason, difference) = match by {
            ComparedAs::Number => (
                CONVERSION,
                self.converted_to("a number"),
                "The rows can differ: as numbers, '7', '07', '7.0' and '7x' are equal. As text, they are not."
                    .to_owned(),
            ),
            ComparedAs::Time => (
                CONVERSION,
                self.converted_to("a date or time"),
                "The rows can differ: as text, only the same spelling of a date or time is equal.".to_owned(),
            ),
            ComparedAs::Text(collation) => {
                let (name, own, used) = (self.name(), self.column.field_type.collation.name(), collation.name());
                (
                    COLLATION,
                    format!("An index orders {name} by {own}, but this comparison uses {used}."),
                    format!("The rows can differ: {own} can treat case, accents and trailing spaces unlike {used}."),
                )
            }
        };
        Some(Fix { difference: Some(difference), ..self.fix(kind, reason, sql)? })
    }

    fn converted_to(&self, target: &str) -> String {
        let (name, own) = (self.name(), self.column.field_type.to_sql().to_uppercase());
        format!("{name} is {own}, so each stored value is converted to {target}. No index has that order.")
    }

    fn hidden_by(&self, expr: &Expr) -> String {
        format!(
            "{expr} is computed for every row. An index on {} holds only the column's own values.",
            self.name()
        )
    }

    fn in_own_collation(&self, mut value: &Expr) -> String {
        while let Expr::Collate { expr, .. } = value {
            value = expr;
        }
        match self.column.field_type.collation {
            Collation::Binary => format!("CAST({value} AS BINARY)"),
            own => format!("CONVERT({value} USING {}) COLLATE {}", own.charset().name(), own.name()),
        }
    }

    /// Computes an aggregate over the first rows. An index would return them in the order of their values.
    fn sample(&self, aggregate: &str) -> String {
        let (name, table) = (self.name(), qualified(&self.read.database, &self.read.table));
        format!(
            "SELECT {aggregate} FROM (SELECT {name} FROM {table} USE INDEX () LIMIT {SAMPLE_ROWS}) AS sampled"
        )
    }
}
