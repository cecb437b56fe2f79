//! WITH RECURSIVE: a common table expression that reads itself.
//!
//! Its query is a chain of unions: first operands that do not name the table, then operands that do. The first
//! ones decide names and types. The others are bound with the table's name standing for the rows that the
//! round before found.

use std::sync::Arc;

use tidewater_expr::internal::{as_result, recursive_value};
use tidewater_expr::{ColumnRef, Expr};
use tidewater_parser::ast;
use tidewater_types::{Datum, ErrorCode, FieldType, SqlError, TypeCode, TypeFlags, deeper};

use super::aggregate::is_aggregated;
use super::common_table::{CommonTable, Mentions};
use super::select_list::listed_exprs;
use super::{Binder, Bound, ScopeColumn};
use crate::PlanError;
use crate::estimate::ROUND_ROWS_EXPECTED;
use crate::logical::{Logical, Recursion};

/// Rounds of a recursion unless `cte_max_recursion_depth` says otherwise.
const ROUNDS_MAX: u64 = 1000;

/// What a recursive table's name stands for inside its own query.
#[derive(Clone)]
pub(super) struct WorkingRows {
    table: u64,
    columns: Vec<(Arc<str>, FieldType)>,
    /// The columns of the first rows, which decide the coercibility of strings.
    anchors: Vec<Expr>,
}

impl Binder<'_> {
    /// The query of a table that reads itself.
    pub(super) fn bind_recursion(&mut self, common: &CommonTable) -> Result<Bound, PlanError> {
        self.bind_recursive_query(common, &common.definition.query)
    }

    fn bind_recursive_query(&mut self, common: &CommonTable, query: &ast::Query) -> Result<Bound, PlanError> {
        let query = super::updatable_view::unparenthesized(query);
        if let Some(query) = super::locking::with_locks_on_last_block(query) {
            return self.deeper(|binder| binder.bind_recursive_query(common, &query));
        }
        let refused = |code: ErrorCode, reason: &str| {
            let table = &common.name;
            let text = format!("Recursive Common Table Expression '{table}' should {reason}");
            PlanError::Sql(SqlError::new(code, text))
        };
        let ast::QueryBody::SetOperation(set) = &query.body else {
            return Err(refused(ErrorCode::CteRecursiveRequiresUnion, "contain a UNION"));
        };
        let reads_itself = |body: &ast::QueryBody| mentioned_in(body, &common.name);
        let first_step = set.rest.iter().position(|operand| reads_itself(&operand.body)).unwrap_or(0);
        let (others, steps) = set.rest.split_at(first_step);
        if reads_itself(&set.first) || !steps.iter().all(|operand| reads_itself(&operand.body)) {
            return Err(refused(
                ErrorCode::CteRecursiveRequiresNonrecursiveFirst,
                "have one or more non-recursive query blocks followed by one or more recursive ones",
            ));
        }
        if set.rest.iter().any(|operand| operand.operator != ast::SetOperator::Union) {
            return Err(refused(ErrorCode::CteRecursiveRequiresUnion, "contain a UNION"));
        }
        for step in steps {
            let body = without_locks(&step.body);
            check_reference(body, &common.name)?;
            let is_restricted = match body {
                ast::QueryBody::Select(select) => select.distinct,
                ast::QueryBody::Query(query) => query.limit.is_some() || !query.order_by.is_empty(),
                _ => false,
            };
            if is_restricted {
                let what =
                    "ORDER BY / LIMIT / SELECT DISTINCT in recursive query block of Common Table Expression";
                self.reject(PlanError::Unsupported(what.to_owned()))?;
            }
            if let ast::QueryBody::Select(select) = body
                && (is_aggregated(select) || listed_exprs(select).any(super::window::has_window))
            {
                let reason = "contain neither aggregation nor window functions in recursive query block";
                let text = format!("Recursive Common Table Expression '{}' can {reason}", common.name);
                return Err(PlanError::Sql(SqlError::new(ErrorCode::CteRecursiveForbidsAggregation, text)));
            }
        }
        if !query.order_by.is_empty() {
            self.reject(PlanError::Unsupported(
                "ORDER BY over UNION in recursive Common Table Expression".to_owned(),
            ))?;
        }
        let in_sight = self.common_table_count();
        if let Some(with) = &query.with {
            self.push_common_tables(with, &Mentions::in_query(query))?;
        }
        let bound = self.bind_parts(common, set, others, steps);
        let bound = self.finish_common_tables(in_sight, bound)?;
        let bound = if query.order_by.is_empty() { bound } else { self.sort_output(bound, &query.order_by)? };
        self.bind_limit(bound, query.limit.as_ref())
    }

    /// Rejects a reference to a recursive table in a subquery of its own definition.
    pub(super) fn check_recursive_subqueries(&mut self, common: &CommonTable) -> Result<(), PlanError> {
        let (mut bodies, mut exprs) = (vec![&common.definition.query.body], Vec::new());
        while let Some(body) = bodies.pop() {
            match body {
                ast::QueryBody::Select(select) => {
                    exprs.extend(listed_exprs(select).chain(&select.selection).chain(&select.having))
                }
                ast::QueryBody::SetOperation(set) => {
                    bodies.extend(set.rest.iter().map(|operand| &operand.body).chain([&set.first]))
                }
                ast::QueryBody::Query(query) => bodies.push(&query.body),
                ast::QueryBody::Values(_) | ast::QueryBody::Table(_) => {}
            }
        }
        while let Some(expr) = exprs.pop() {
            if expr.query().is_some_and(|query| mentions_table(query, &common.name)) {
                return self.reject_with(ErrorCode::InvalidRequiresSingleReference, &[&common.name]);
            }
            exprs.extend(expr.children());
        }
        Ok(())
    }

    fn bind_parts(
        &mut self,
        common: &CommonTable,
        set: &ast::SetOperation,
        others: &[ast::SetOperand],
        steps: &[ast::SetOperand],
    ) -> Result<Bound, PlanError> {
        let first = match others {
            [] => self.bind_body(&set.first)?,
            _ => self.bind_chain(&set.first, others)?,
        };
        self.bind_steps(common, first, steps)
    }

    fn bind_steps(
        &mut self,
        common: &CommonTable,
        first: Bound,
        steps: &[ast::SetOperand],
    ) -> Result<Bound, PlanError> {
        let types: Vec<FieldType> =
            first.columns.iter().map(|column| type_of_rounds(&column.column.field_type)).collect();
        let table = self.next_column_id();
        self.set_next_column_id(table + 1);
        let names = first.columns.iter().map(|column| Arc::clone(&column.name));
        let anchors: Vec<Expr> = first.columns.iter().map(|own| Expr::Column(own.column.clone())).collect();
        let working = WorkingRows {
            table,
            columns: names.zip(types.iter().cloned()).collect(),
            anchors: anchors.clone(),
        };
        self.common_tables.push(common.within_itself(self.common_tables.len(), working));
        let mut operands = Vec::new();
        for step in steps {
            let bound = self.bind_body(&step.body)?;
            if bound.columns.len() != types.len() {
                return Err(PlanError::SetColumnCounts);
            }
            let stored = self.stored_in(bound, common, &first, &types);
            operands.push(self.operand(stored, &types));
        }
        self.common_tables.pop();
        let step = match operands.len() {
            1 => operands.remove(0),
            _ => Logical::Union { schema: self.columns_of(&types), children: operands },
        };
        let schema = self.columns_like(&types, &anchors);
        let columns = schema.iter().zip(&first.columns);
        let columns = columns
            .map(|(column, first)| ScopeColumn::computed(column.clone(), Arc::clone(&first.name)))
            .collect();
        let recursion = Recursion {
            first: self.operand(first, &types),
            step,
            table,
            schema,
            distinct: steps.iter().any(|step| !step.all),
            rounds_max: self.rounds_max(),
        };
        Ok(Bound { plan: Logical::Recursion(Box::new(recursion)), columns })
    }

    /// Converts the rows of a recursive query block, so that a value that does not fit its column is an error.
    fn stored_in(&mut self, step: Bound, common: &CommonTable, first: &Bound, types: &[FieldType]) -> Bound {
        let store = |(position, own): (usize, &ScopeColumn)| {
            let declared = common.definition.columns.get(position).map(|name| name.0.as_str());
            let name = declared.unwrap_or(&first.columns[position].name);
            recursive_value(Expr::Column(own.column.clone()), name, &types[position])
        };
        let exprs: Vec<Expr> = step.columns.iter().enumerate().map(store).collect();
        if exprs.iter().all(|expr| matches!(expr, Expr::Column(_))) {
            return step;
        }
        let schema: Vec<ColumnRef> =
            exprs.iter().map(|expr| self.computed_column(expr.field_type())).collect();
        let columns = schema.iter().zip(step.columns);
        let columns = columns.map(|(column, own)| ScopeColumn::computed(column.clone(), own.name)).collect();
        Bound { plan: Logical::Projection { child: Box::new(step.plan), exprs, schema }, columns }
    }

    /// A reference to the recursive table inside its own query.
    pub(super) fn read_working_rows(&mut self, working: &WorkingRows) -> Bound {
        let types: Vec<FieldType> =
            working.columns.iter().map(|(_, field_type)| field_type.clone()).collect();
        let schema = self.columns_like(&types, &working.anchors);
        let names = working.columns.iter().map(|(name, _)| Arc::clone(name));
        let columns = schema.iter().cloned().zip(names);
        let columns = columns.map(|(column, name)| ScopeColumn::computed(column, name)).collect();
        let plan = Logical::WorkingTable {
            ndv: Vec::new(),
            table: working.table,
            positions: (0..schema.len()).collect(),
            rows: ROUND_ROWS_EXPECTED,
            keys: Vec::new(),
            schema,
        };
        Bound { plan, columns }
    }

    fn columns_of(&mut self, types: &[FieldType]) -> Vec<ColumnRef> {
        types.iter().map(|field_type| self.computed_column(field_type.clone())).collect()
    }

    /// Columns of these types that claim their collations as strongly as `anchors` do.
    fn columns_like(&mut self, types: &[FieldType], anchors: &[Expr]) -> Vec<ColumnRef> {
        let columns = self.columns_of(types);
        for (column, anchor) in columns.iter().zip(anchors) {
            self.computed.note_claims(column, [anchor]);
        }
        columns
    }

    fn rounds_max(&mut self) -> u64 {
        // The first rows decide the widths of the columns.
        self.cacheable &= self.template.as_ref().is_some_and(|own| own.ignores_lengths(self.cx.param_types));
        match (self.cx.system_variable)(None, "cte_max_recursion_depth") {
            Some((Datum::Int(rounds), _)) => u64::try_from(rounds).unwrap_or(0),
            Some((Datum::UInt(rounds), _)) => rounds,
            _ => ROUNDS_MAX,
        }
    }
}

/// The body within parentheses that add nothing but locking clauses.
fn without_locks(mut body: &ast::QueryBody) -> &ast::QueryBody {
    while let ast::QueryBody::Query(query) = body
        && let ast::Query { with: None, body: inner, order_by, limit: None, into: None, .. } = &**query
        && order_by.is_empty()
    {
        body = inner;
    }
    body
}

/// A column of the first operand as all rounds have it: later rows may hold NULL, and longer texts.
fn type_of_rounds(field_type: &FieldType) -> FieldType {
    let mut field_type = field_type.clone();
    if matches!(field_type.code, TypeCode::Enum | TypeCode::Set) {
        field_type = as_result(field_type);
    }
    field_type.flags.remove(TypeFlags::NOT_NULL);
    if field_type.is_string() && !field_type.is_blob() {
        field_type = FieldType { length: -1, ..FieldType::string() }.with_collation(field_type.collation);
    }
    field_type
}

/// Whether a query's FROM clauses name a table, and not one of its own WITH that has the same name.
pub(super) fn mentions_table(query: &ast::Query, name: &str) -> bool {
    let mut own = query.with.iter().flat_map(|with| &with.tables);
    !own.any(|table| table.name.eq_ignore_case(name)) && mentioned_in(&query.body, name)
}

fn mentioned_in(body: &ast::QueryBody, name: &str) -> bool {
    match body {
        ast::QueryBody::Select(select) => select.from.iter().any(|table| is_or_has(table, name)),
        ast::QueryBody::SetOperation(set) => {
            mentioned_in(&set.first, name) || set.rest.iter().any(|operand| mentioned_in(&operand.body, name))
        }
        ast::QueryBody::Query(query) => deeper(|| mentions_table(query, name)),
        ast::QueryBody::Table(table) => table.schema.is_none() && table.name.eq_ignore_case(name),
        ast::QueryBody::Values(_) => false,
    }
}

fn is_or_has(table: &ast::TableRef, name: &str) -> bool {
    match table {
        ast::TableRef::Table(factor) => factor.name.schema.is_none() && factor.name.name.eq_ignore_case(name),
        ast::TableRef::Derived(derived) => deeper(|| mentions_table(&derived.query, name)),
        ast::TableRef::Json(_) => false,
        ast::TableRef::Join(join) => deeper(|| is_or_has(&join.left, name) || is_or_has(&join.right, name)),
    }
}

/// A round sees only the rows of the one before: joined with themselves, or missing from an outer join, they would
/// give other rows than the whole table does.
fn check_reference(step: &ast::QueryBody, name: &str) -> Result<(), PlanError> {
    let ast::QueryBody::Select(select) = step else { return Ok(()) };
    let refuse = |code| Err(PlanError::Sql(SqlError::with(code, &[&name])));
    let (mut tables, mut references): (Vec<&ast::TableRef>, _) = (select.from.iter().collect(), 0);
    while let Some(table) = tables.pop() {
        match table {
            ast::TableRef::Join(join) => {
                let padded = match join.kind {
                    ast::JoinKind::Left => Some(&join.right),
                    ast::JoinKind::Right => Some(&join.left),
                    _ => None,
                };
                if padded.is_some_and(|padded| is_or_has(padded, name)) {
                    return refuse(ErrorCode::CteRecursiveForbiddenJoinOrder);
                }
                tables.extend([&join.left, &join.right]);
            }
            ast::TableRef::Table(_) => references += usize::from(is_or_has(table, name)),
            derived if is_or_has(derived, name) => return refuse(ErrorCode::InvalidRequiresSingleReference),
            _ => {}
        }
    }
    if references > 1 { refuse(ErrorCode::InvalidRequiresSingleReference) } else { Ok(()) }
}
