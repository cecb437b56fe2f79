//! Comparisons that convert a string column, so that the order of its indexes is of no use. EXPLAIN reports them as
//! MySQL's warning 1739.

use tidewater_catalog::{IndexInfo, TableInfo};
use tidewater_expr::Expr;
use tidewater_parser::ast::{self, IndexHintKind, IndexHintScope, Statement, TableFactor};
use tidewater_parser::visit::{Visitor, walk};
use tidewater_planner::{CopNode, CopOp, JoinKey, JoinKind, PhysicalPlan, Reader, TableSource};
use tidewater_statement::WarningList;
use tidewater_types::{Collation, ErrorDefinition, EvalType, Warning, WarningLevel, deeper};

use crate::column_use::{Uses, is_same_reference};

const INDEX_NOT_APPLICABLE: ErrorDefinition = ErrorDefinition::new(
    1739,
    b"HY000",
    "Cannot use %s access on index '%s' due to type or collation conversion on field '%s'",
);

/// A comparison of a string column in another type or collation.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Conversion {
    /// The table.
    pub table: TableSource,
    /// The column's offset in it.
    pub offset: usize,
    /// How it is compared.
    pub compared_as: ComparedAs,
    is_equality: bool,
    other: Other,
}

/// The type in which a string column is compared.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ComparedAs {
    /// DOUBLE.
    Number,
    /// A date or time.
    Time,
    /// Text with a collation other than its own.
    Text(Collation),
}

/// Where the other operand comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Other {
    Constant,
    InnerJoin,
    OuterJoin,
}

/// Returns the conversions in the conditions and join keys of a plan, whether or not the columns have indexes.
pub fn conversions(root: &PhysicalPlan) -> Vec<Conversion> {
    Search::run(root).found
}

/// Adds warning 1739 for each index and kind of access that a conversion rules out.
pub fn warn_of_conversions(warnings: &WarningList, statement: &Statement, root: &PhysicalPlan) {
    let Search { found, point_reads, .. } = Search::run(root);
    if found.is_empty() {
        return;
    }
    let mut written = Written::default();
    walk(&mut statement.clone(), &mut written);
    // MySQL considers only ranges for an UPDATE or DELETE of one table.
    let has_lookups =
        written.tables.len() > 1 || !matches!(statement, Statement::Update(_) | Statement::Delete(_));
    let mut reported = Vec::new();
    for access in ["ref", "range"] {
        for Conversion { table, offset, compared_as, is_equality, other } in &found {
            let column = &table.info.columns[*offset].name;
            if written.cast_columns.iter().any(|name| column.matches(name)) {
                continue;
            }
            let mut indexes: Vec<_> = written.usable_indexes(table).collect();
            indexes.sort_by_key(|index| (!index.primary, !index.unique));
            if access == "ref" {
                indexes.retain(|index| has_lookups && *is_equality && index.columns[0].offset == *offset);
            } else {
                // Equal bytes are equal in any collation, so a range still finds them.
                let finds_bytes = *is_equality && matches!(compared_as, ComparedAs::Text(by) if by.is_bin());
                let is_moot = finds_bytes || point_reads.iter().any(|read| is_same_reference(read, table));
                indexes.retain(|index| !is_moot && index.columns.iter().any(|part| part.offset == *offset));
                indexes.truncate(match other {
                    Other::Constant => usize::MAX,
                    Other::InnerJoin => 1,
                    Other::OuterJoin => 0,
                });
            }
            for index in indexes {
                let error = INDEX_NOT_APPLICABLE.with(&[&access, &index.name, column]);
                let key = (&table.alias, error.message.clone());
                if !reported.contains(&key) {
                    reported.push(key);
                    warnings.push(Warning {
                        level: WarningLevel::Warning,
                        code: error.code,
                        message: error.message,
                    });
                }
            }
        }
    }
}

/// What the statement says and its plan does not.
#[derive(Default)]
struct Written {
    tables: Vec<TableFactor>,
    /// The plan has the same cast whether it was written or implied.
    cast_columns: Vec<String>,
}

impl Visitor for Written {
    fn table(&mut self, table: &mut TableFactor) {
        self.tables.push(table.clone());
    }

    fn expression(&mut self, expr: &ast::Expr) {
        if let ast::Expr::Cast { expr, .. } | ast::Expr::ConvertUsing { expr, .. } = expr
            && let ast::Expr::Column(column) = &**expr
        {
            self.cast_columns.push(column.name.0.clone());
        }
    }
}

impl Written {
    fn usable_indexes<'t>(&self, table: &'t TableSource) -> impl Iterator<Item = &'t IndexInfo> {
        let is_named =
            |own: &&TableFactor| own.alias.as_ref().unwrap_or(&own.name.name).eq_ignore_case(&table.alias);
        let hints = self.tables.iter().find(is_named).map_or(&[][..], |own| &own.index_hints);
        let info: &TableInfo = &table.info;
        info.ordered_indices().filter(move |index| {
            let hints =
                hints.iter().filter(|hint| matches!(hint.scope, IndexHintScope::All | IndexHintScope::Join));
            let (ignored, listed): (Vec<_>, Vec<_>) =
                hints.partition(|hint| hint.kind == IndexHintKind::Ignore);
            let names = |hint: &&ast::IndexHint| hint.indexes.iter().any(|name| index.name.matches(name));
            !index.invisible && !ignored.iter().any(names) && (listed.is_empty() || listed.iter().any(names))
        })
    }
}

struct Search {
    uses: Uses,
    found: Vec<Conversion>,
    point_reads: Vec<TableSource>,
}

impl Search {
    fn run(root: &PhysicalPlan) -> Self {
        let mut search = Self { uses: Uses::of(root), found: Vec::new(), point_reads: Vec::new() };
        search.add(root);
        search
    }

    fn add(&mut self, plan: &PhysicalPlan) {
        plan.children().into_iter().for_each(|child| deeper(|| self.add(child)));
        if let Some(reader) = Reader::of(plan) {
            self.add_steps(reader.steps);
        }
        match plan {
            PhysicalPlan::PointGet(node) => self.point_reads.push(node.table.clone()),
            PhysicalPlan::IndexLookUp(node) => self.add_steps(&node.table_cop),
            PhysicalPlan::Selection(node) => self.add_conditions(&node.conditions),
            PhysicalPlan::HashJoin(join) | PhysicalPlan::MergeJoin(join) => {
                self.add_join(join.kind, &join.keys, &join.other_conditions);
            }
            PhysicalPlan::IndexJoin(join) => self.add_join(join.kind, &join.keys, &join.other_conditions),
            _ => {}
        }
    }

    fn add_steps(&mut self, steps: &[CopNode]) {
        for step in steps {
            if let CopOp::Selection(conditions) = &step.op {
                self.add_conditions(conditions);
            }
        }
    }

    fn add_join(&mut self, kind: JoinKind, keys: &[JoinKey], conditions: &[Expr]) {
        let is_inner = matches!(kind, JoinKind::Inner | JoinKind::Semi);
        let other = if is_inner { Other::InnerJoin } else { Other::OuterJoin };
        for key in keys {
            // All rows of a preserved side are read anyway.
            let left = (is_inner || kind == JoinKind::RightOuter).then_some(&key.left);
            let right = (kind != JoinKind::RightOuter).then_some(&key.right);
            for side in left.into_iter().chain(right) {
                for (table, offset, compared_as) in self.converted(side, key.collation) {
                    self.found.push(Conversion { table, offset, compared_as, is_equality: true, other });
                }
            }
        }
        if is_inner {
            self.add_conditions(conditions);
        }
    }

    fn add_conditions(&mut self, conditions: &[Expr]) {
        let mut pending: Vec<_> = conditions.iter().rev().collect();
        while let Some(condition) = pending.pop() {
            let Expr::Function(call) = condition else { continue };
            let sides = match call.function.name {
                "and" | "or" | "not" => {
                    pending.extend(call.args.iter().rev());
                    continue;
                }
                "eq" | "nulleq" | "ne" | "lt" | "le" | "gt" | "ge" => 2,
                "in" | "like" => 1,
                _ => continue,
            };
            let is_equality = matches!(call.function.name, "eq" | "nulleq" | "in") && call.args.len() == 2;
            for (position, side) in call.args.iter().enumerate().take(sides) {
                for (table, offset, compared_as) in self.converted(side, call.collation) {
                    let mut others = Vec::new();
                    for (_, operand) in call.args.iter().enumerate().filter(|(own, _)| *own != position) {
                        operand.columns(&mut |column| others.push(column.unique_id));
                    }
                    let is_own =
                        |id: &u64| self.uses.stored(*id).any(|(own, _)| is_same_reference(own, &table));
                    if !others.iter().any(is_own) {
                        let is_constant = others.is_empty() && !condition.is_correlated();
                        let other = if is_constant { Other::Constant } else { Other::InnerJoin };
                        self.found.push(Conversion { table, offset, compared_as, is_equality, other });
                    }
                }
            }
        }
    }

    /// The stored string columns that one operand of a comparison converts.
    fn converted(&self, operand: &Expr, collation: Collation) -> Vec<(TableSource, usize, ComparedAs)> {
        let cast = operand.as_call("cast").or_else(|| operand.as_call("cast_compared"));
        let Some(Expr::Column(column)) = cast.map_or(Some(operand), |call| call.args.first()) else {
            return Vec::new();
        };
        let own = column.field_type.collation;
        let compared_as = match operand.field_type_ref().eval_type() {
            _ if !column.field_type.is_string() => return Vec::new(),
            EvalType::Real => ComparedAs::Number,
            EvalType::DateTime | EvalType::Duration => ComparedAs::Time,
            EvalType::String if collation != own && own != Collation::Binary => ComparedAs::Text(collation),
            _ => return Vec::new(),
        };
        self.uses
            .stored(column.unique_id)
            .map(|(table, offset)| (table.clone(), offset, compared_as))
            .collect()
    }
}
