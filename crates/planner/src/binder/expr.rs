//! Expressions.

use std::rc::Rc;
use std::sync::Arc;

use tidewater_expr::internal::{
    WIDE_INTEGER_LENGTH, align_in_condition, byte_length, character_length, in_shared_collation,
    shared_collation, times_beside_dates, value_type,
};
use tidewater_expr::{Coercibility, ColumnRef, Expr, ExprError, build_cast};
use tidewater_parser::ast;
use tidewater_types::{Collation, ErrorCode, EvalType, FieldType, SqlMode, TypeCode, TypeFlags, deeper};

use super::literal::{charset, integer_literal};
use super::result_type::{ComputedColumns, with_type};
use super::scope::column_text;
use super::{Binder, Env, Scope};
use crate::PlanError;
use crate::expr_tools::{COPIED_CALLS_MAX, call_count};

/// Whether an expression computes a value from operands that may be parameters of a template.
fn is_computation(expr: &ast::Expr) -> bool {
    use ast::{BinaryOp::*, Expr as E};
    matches!(
        expr,
        E::Function(_)
            | E::Case(_)
            | E::Cast { .. }
            | E::Collate { .. }
            | E::Binary { op: Plus | Minus | Multiply, .. }
    )
}

/// In a condition, a FLOAT(M,D) column is compared in its declared digits. An expression over it is not.
fn in_declared_digits(env: &Env<'_>, written: [&ast::Expr; 2], mut comparison: Expr) -> Expr {
    if (env.is_condition() || env.clause == "having clause")
        && written.iter().any(|side| matches!(side, ast::Expr::Column(_)))
    {
        align_in_condition(&mut comparison);
    }
    comparison
}

impl Binder<'_> {
    /// Binds an expression that is one value.
    pub(crate) fn bind_expr(&mut self, env: &mut Env<'_>, expr: &ast::Expr) -> Result<Expr, PlanError> {
        self.step()?;
        let first_column = self.next_column_id();
        let is_outermost = self.template.is_some() && !self.is_computing && is_computation(expr);
        self.is_computing |= is_outermost;
        let bound = deeper(|| self.bind_expr_here(env, expr));
        self.is_computing &= !is_outermost;
        let bound = bound?;
        if is_outermost && let Some(template) = &mut self.template {
            self.cacheable &= template.note_computed(&bound);
        }
        if self.next_column_id() > first_column && env.rollup.is_none() {
            self.guard_subqueries(&mut env.plan, &bound, first_column)?;
        }
        if self.newest_call >= first_column {
            self.guard_calls(&mut env.plan, &bound, first_column)?;
        }
        Ok(bound)
    }

    fn bind_expr_here(&mut self, env: &mut Env<'_>, expr: &ast::Expr) -> Result<Expr, PlanError> {
        use ast::Expr as E;
        match expr {
            E::Literal(literal) => self.bind_literal(literal),
            E::Column(name) => self.bind_column(env, name).inspect(|named| self.computed.note_name(named)),
            E::UserVariable(name) => self.bind_user_variable(env, name),
            E::SystemVariable(variable) => self.bind_system_variable(variable),
            E::Assign { name, value } => self.bind_assignment(env, name, value),
            E::Parameter(index) => self.bind_parameter(*index),
            E::Default(Some(name)) => self.bind_default(env, name),
            E::Default(None) => Err(super::strict::syntax_error(expr)),
            E::Values(name) => self.bind_values(env, name),
            E::Unary { op, expr } => self.bind_unary(env, *op, expr),
            E::Binary { left, op, right } => self.bind_binary(env, left, *op, right),
            E::Chain(chain) => {
                let mut value = self.bind_expr(env, &chain.first)?;
                for (position, (op, written)) in chain.rest.iter().enumerate() {
                    let mut operand = self.bind_expr(env, written)?;
                    // A result so far is no parameter, and neither is the chain.
                    self.type_parameters([
                        (if position == 0 { &chain.first } else { expr }, &mut value),
                        (written, &mut operand),
                    ]);
                    value = self.call(operator_name(*op), vec![value, operand])?;
                }
                Ok(value)
            }
            E::IsNull { expr, negated } => {
                let arg = self.bind_expr(env, expr)?;
                let is_null = self.call("isnull", vec![arg])?;
                self.negate_if(is_null, *negated)
            }
            E::IsTruth { expr, truth, negated } => {
                let arg = self.bind_expr(env, expr)?;
                let call = match truth {
                    ast::Truth::True => self.call("istrue", vec![arg])?,
                    ast::Truth::False => self.call("isfalse", vec![arg])?,
                    ast::Truth::Unknown => self.call("isnull", vec![arg])?,
                };
                self.negate_if(call, *negated)
            }
            E::Between { expr, low, high, negated } => {
                let written: [&ast::Expr; 3] = [expr, low, high];
                let value = self.bind_row(env, expr)?;
                let (low, high) = (self.bind_row(env, low)?, self.bind_row(env, high)?);
                let inside = if value.len() == 1 && low.len() == 1 && high.len() == 1 {
                    let mut args = [value, low, high].concat();
                    self.type_compared_parameter(expr, &mut args);
                    self.convert_numbers(&env.scope, "between", &mut args, written);
                    self.compare("between", args)?
                } else {
                    self.reject(PlanError::OperandColumns(1))?;
                    let above = self.compare_rows(ast::BinaryOp::Ge, value.clone(), low)?;
                    let below = self.compare_rows(ast::BinaryOp::Le, value, high)?;
                    self.call("and", vec![above, below])?
                };
                self.negate_if(inside, *negated)
            }
            E::InList { expr, list, negated } => self.bind_in_list(env, expr, list, *negated),
            E::InSubquery { expr, query, negated } => self.bind_in_subquery(env, expr, query, *negated),
            E::Quantified { left, op, quantifier, query } => {
                self.bind_quantified(env, left, *op, *quantifier, query)
            }
            E::Exists(query) => self.bind_exists(env, query),
            E::Subquery(query) => {
                let mut columns = self.bind_scalar_subquery(env, query)?;
                match columns.len() {
                    1 => Ok(self.passed_on(columns.remove(0))),
                    _ => Err(PlanError::OperandColumns(1)),
                }
            }
            E::Like { expr, pattern, escape, negated } => {
                let mut args = vec![self.bind_expr(env, expr)?, self.bind_expr(env, pattern)?];
                if let Some(template) = &mut self.template {
                    template.compare(&mut args, self.cx);
                }
                if let Some(escape) = escape {
                    args.push(self.bind_expr(env, escape)?);
                    // Only the value of a literal is checked.
                    self.template.iter_mut().for_each(|template| template.inline(&mut args[2], self.cx));
                } else if self.has_no_default_escape() {
                    args.push(self.bind_literal(&ast::Literal::String(ast::StringLiteral::new("")))?);
                }
                let like = self.call_comparison("like", args)?;
                self.negate_if(like, *negated)
            }
            E::Regexp { expr, pattern, negated } => {
                let args = vec![self.bind_expr(env, expr)?, self.bind_expr(env, pattern)?];
                let regexp = self.call("regexp", args)?;
                self.negate_if(regexp, *negated)
            }
            E::MemberOf { value, array } => {
                self.cacheable &= !self.has_search_index;
                let args = vec![self.bind_expr(env, value)?, self.bind_expr(env, array)?];
                self.call("json_memberof", args)
            }
            E::Case(case) => self.bind_case(env, case),
            E::Cast { expr, to, array: false } => {
                let arg = self.bind_expr(env, expr)?;
                let field_type = self.cast_type(to)?;
                self.reject_call(cast_error(arg.field_type_ref(), to))?;
                let mut cast = explicit_cast(&self.computed, arg, field_type);
                self.computed.keep_number_in_json(&mut cast);
                Ok(cast)
            }
            E::Cast { array: true, .. } => Err(PlanError::Unsupported("CAST AS ARRAY".to_owned())),
            E::ConvertUsing { expr, charset: name } => {
                let arg = self.bind_expr(env, expr)?;
                let collation = self.cx.eval.default_collation(charset(name)?);
                let to = FieldType::string().with_collation(collation);
                let mut cast = explicit_cast(&self.computed, arg, to);
                // `CHAR(65 USING utf16)` has no stronger claim than a literal.
                if let Expr::Function(call) = &mut cast
                    && matches!(&**expr, E::Function(inner) if inner.name == "char")
                {
                    call.coercibility = Coercibility::Coercible;
                }
                Ok(cast)
            }
            E::Collate { expr, collation } => {
                let arg = self.bind_expr(env, expr)?;
                let to = Collation::from_name(collation)
                    .ok_or_else(|| PlanError::UnknownCollation(collation.clone()))?;
                if let Some(note) = Collation::replacement_note(collation) {
                    self.cx.eval.warn(tidewater_types::ErrorCode::UnknownCollation.number(), note);
                }
                let from = arg.field_type().collation.charset();
                if arg.field_type().is_string() && from != to.charset() && from.name() != "binary" {
                    return Err(PlanError::CollationCharset {
                        collation: collation.clone(),
                        charset: from.name().to_owned(),
                    });
                }
                let name =
                    self.bind_literal(&ast::Literal::String(ast::StringLiteral::new(collation.clone())))?;
                self.call("collate", vec![arg, name])
            }
            E::Function(call) => self.bind_function(env, call),
            E::Aggregate(call) => self.bind_aggregate_use(env, call),
            E::Window(call) => super::window::window_result(env, call),
            E::Interval { .. } | E::Unit(_) => Err(super::strict::syntax_error(expr)),
            E::Row(_) => Err(PlanError::OperandColumns(1)),
            E::Match { .. } => self.bind_rank(env, expr),
        }
    }

    /// Whether a backslash is an ordinary character in LIKE. Expressions stored with a table ignore the mode.
    fn has_no_default_escape(&self) -> bool {
        !self.in_stored_expr && self.cx.eval.sql_mode().contains(SqlMode::NO_BACKSLASH_ESCAPES)
    }

    /// A column of the current block, an alias in sight, or a column of a block around.
    fn bind_column(&mut self, env: &Env<'_>, name: &ast::ColumnName) -> Result<Expr, PlanError> {
        let alias = || {
            if name.table.is_some() {
                return None;
            }
            env.aliases
                .iter()
                .find(|(alias, _)| name.name.eq_ignore_case(alias))
                .map(|(_, expr)| expr.clone())
        };
        if env.alias_first
            && let Some(expr) = alias()
        {
            return Ok(expr);
        }
        if let Some(column) = env.scope.resolve(name, env.clause)? {
            self.note_read(column);
            self.note_origin(name, column);
            return Ok(column.value());
        }
        if let Some(expr) = alias() {
            return Ok(expr);
        }
        for level in (0..self.outer.len()).rev() {
            let scope = Rc::clone(&self.outer[level].scope);
            if let Some(column) = scope.resolve(name, env.clause)? {
                self.note_read(column);
                self.note_origin(name, column);
                return Ok(column.value_from(|own| self.correlated(own)));
            }
        }
        if name.name.eq_ignore_case("_rowid") {
            let mut keys = Scope::clone(&env.scope);
            keys.columns.retain(|column| self.is_integer_key(column));
            keys.columns.iter_mut().for_each(|column| column.name = "_rowid".into());
            if let Some(column) = keys.resolve(name, env.clause)? {
                self.note_read(column);
                return Ok(Expr::Column(column.column.clone()));
            }
        }
        Err(PlanError::UnknownColumn { column: column_text(name), clause: env.clause })
    }

    /// Whether this is the only column of a stored table's primary key, and an integer.
    fn is_integer_key(&self, column: &super::ScopeColumn) -> bool {
        let table = self.cx.info_schema.table(&column.db, &column.org_table);
        table.zip(column.origin).is_some_and(|(table, origin)| {
            let key = table
                .columns
                .iter()
                .filter(|own| own.field_type.flags.contains(tidewater_types::TypeFlags::PRI_KEY));
            table.id == origin.table
                && column.column.field_type.is_integer()
                && key.map(|own| own.offset).eq([origin.offset])
        })
    }

    /// A column of an outer block, as inner plans see it.
    pub(super) fn correlated(&mut self, column: &ColumnRef) -> Expr {
        let next = self.slots.len();
        let slot = *self.slots.entry(column.unique_id).or_insert(next);
        Expr::Correlated {
            unique_id: column.unique_id,
            slot,
            field_type: column.field_type.clone(),
            name: Arc::clone(&column.name),
        }
    }

    fn bind_system_variable(&mut self, variable: &ast::SystemVariable) -> Result<Expr, PlanError> {
        self.cacheable = false;
        let (value, field_type) = (self.cx.system_variable)(variable.scope, &variable.name)
            .ok_or_else(|| PlanError::UnknownVariable(variable.name.clone()))?;
        Ok(Expr::Literal { value, field_type })
    }

    /// DEFAULT(column) of a column in sight.
    fn bind_default(&mut self, env: &Env<'_>, name: &ast::ColumnName) -> Result<Expr, PlanError> {
        let unknown = || PlanError::UnknownColumn { column: column_text(name), clause: env.clause };
        let found = env.scope.resolve(name, env.clause)?.ok_or_else(unknown)?;
        let origin = found.origin.ok_or_else(|| PlanError::NoDefault(found.name.to_string()))?;
        let table = self.cx.info_schema.table_by_id(origin.table).ok_or_else(unknown)?;
        self.default_value(table.columns.get(origin.offset).ok_or_else(unknown)?)
    }

    /// VALUES(column): the value that was to be inserted.
    fn bind_values(&mut self, env: &Env<'_>, name: &ast::ColumnName) -> Result<Expr, PlanError> {
        let around = self.outer.iter().rev().find_map(|block| block.new_row.clone());
        // As in MySQL, a column of the subquery hides that of the new row, and the result is then NULL.
        let is_own = env.new_row.is_none() && !matches!(env.scope.resolve(name, env.clause), Ok(None));
        match env.new_row.or(around.as_deref()).filter(|_| !is_own) {
            Some(row) => match row.resolve(
                &ast::ColumnName { schema: None, table: None, name: name.name.clone() },
                "field list",
            )? {
                Some(column) if env.new_row.is_none() => Ok(self.correlated(&column.column)),
                Some(column) => Ok(Expr::Column(column.column.clone())),
                None => Err(PlanError::UnknownColumn { column: column_text(name), clause: "field list" }),
            },
            // Outside of ON DUPLICATE KEY UPDATE it is NULL, as MySQL documents.
            None => {
                if let Err(error) = self.bind_column(env, name) {
                    self.reject(error)?;
                }
                Ok(Expr::Literal { value: tidewater_types::Datum::Null, field_type: FieldType::null() })
            }
        }
    }

    fn bind_unary(
        &mut self,
        env: &mut Env<'_>,
        op: ast::UnaryOp,
        arg: &ast::Expr,
    ) -> Result<Expr, PlanError> {
        if op == ast::UnaryOp::Not
            && let Some(negated) = negated_subquery(arg)
        {
            return self.bind_expr(env, &negated);
        }
        let arg = self.bind_expr(env, arg)?;
        match op {
            ast::UnaryOp::Minus => Ok(fold_minus(self.call("unaryminus", vec![arg])?, self.cx.eval)),
            ast::UnaryOp::Plus => Ok(arg),
            ast::UnaryOp::Not => self.call("not", vec![arg]),
            ast::UnaryOp::BitNot => self.call("bitneg", vec![arg]),
        }
    }

    fn bind_binary(
        &mut self,
        env: &mut Env<'_>,
        left: &ast::Expr,
        op: ast::BinaryOp,
        right: &ast::Expr,
    ) -> Result<Expr, PlanError> {
        if op.is_comparison() && (is_row(left) || is_row(right)) {
            let (left, right) = (self.bind_nested_row(env, left)?, self.bind_nested_row(env, right)?);
            return self.compare_nested_rows(op, left, right);
        }
        let written = (left, right);
        let mut left = self.bind_expr(env, left)?;
        let mut right = self.bind_expr(env, right)?;
        match op {
            ast::BinaryOp::SoundsLike => {
                let both = vec![self.call("soundex", vec![left])?, self.call("soundex", vec![right])?];
                self.call("eq", both)
            }
            ast::BinaryOp::JsonExtractUnquote => {
                let found = self.call("json_extract", vec![left, right])?;
                self.call("json_unquote", vec![found])
            }
            op if op.is_comparison() => {
                super::comparison::convert_to_time_of_day(&mut left, written.0, &right);
                super::comparison::convert_to_time_of_day(&mut right, written.1, &left);
                let (name, mut args) = (operator_name(op), vec![left, right]);
                self.convert_numbers(&env.scope, name, &mut args, [written.0, written.1]);
                let comparison = self.compare(name, args)?;
                Ok(in_declared_digits(env, [written.0, written.1], comparison))
            }
            op => {
                use ast::BinaryOp::{Divide, IntDivide, Minus, Modulo, Multiply, Plus};
                if matches!(op, Plus | Minus | Multiply | Divide | IntDivide | Modulo) {
                    self.type_parameters([(written.0, &mut left), (written.1, &mut right)]);
                } else if matches!(operator_name(op), "bitand" | "bitor" | "bitxor") {
                    self.type_bit_parameter(written.0, &mut left, &right);
                    self.type_bit_parameter(written.1, &mut right, &left);
                }
                self.call(operator_name(op), vec![left, right])
            }
        }
    }

    /// The columns of an operand that may be a row.
    pub(super) fn bind_row(&mut self, env: &mut Env<'_>, expr: &ast::Expr) -> Result<Vec<Expr>, PlanError> {
        match expr {
            ast::Expr::Row(items) => items.iter().map(|item| self.bind_expr(env, item)).collect(),
            ast::Expr::Subquery(query) => self.bind_scalar_subquery(env, query),
            other => Ok(vec![self.bind_expr(env, other)?]),
        }
    }

    fn bind_nested_row(&mut self, env: &mut Env<'_>, expr: &ast::Expr) -> Result<NestedRow, PlanError> {
        let (mut row, mut pending) = (NestedRow::default(), vec![expr]);
        while let Some(expr) = pending.pop() {
            if let ast::Expr::Row(items) = expr {
                row.widths.push(items.len());
                pending.extend(items.iter().rev());
                continue;
            }
            let values = self.bind_row(env, expr)?;
            row.widths.extend((values.len() > 1).then_some(values.len()));
            row.widths.extend(values.iter().map(|_| 1));
            row.values.extend(values);
        }
        Ok(row)
    }

    fn compare_nested_rows(
        &mut self,
        op: ast::BinaryOp,
        left: NestedRow,
        right: NestedRow,
    ) -> Result<Expr, PlanError> {
        left.values.iter().try_for_each(tidewater_expr::internal::check_copyable)?;
        match left.widths.iter().zip(&right.widths).find(|(left, right)| left != right) {
            Some((expected, _)) => Err(PlanError::OperandColumns(*expected)),
            None => self.compare_rows(op, left.values, right.values),
        }
    }

    /// Compares value by value: rows are equal when all values are, and ordered by the first that differs.
    pub(super) fn compare_rows(
        &mut self,
        op: ast::BinaryOp,
        mut left: Vec<Expr>,
        mut right: Vec<Expr>,
    ) -> Result<Expr, PlanError> {
        use ast::BinaryOp as Op;
        if left.len() != right.len() {
            return Err(PlanError::OperandColumns(left.len()));
        }
        let name = operator_name(op);
        for (left, right) in left.iter_mut().zip(&mut right) {
            let mut pair = [std::mem::replace(left, Expr::null()), std::mem::replace(right, Expr::null())];
            self.convert_numbers(&Scope::default(), name, &mut pair, []);
            [*left, *right] = pair;
        }
        let mut pairs = left.into_iter().zip(right);
        let first = pairs.next().ok_or(PlanError::OperandColumns(1))?;
        match op {
            Op::Eq | Op::NullSafeEq | Op::Ne => {
                let join = if op == Op::Ne { "or" } else { "and" };
                let start = self.compare(name, vec![first.0, first.1])?;
                pairs.try_fold(start, |all, (l, r)| {
                    let next = self.compare(name, vec![l, r])?;
                    self.call(join, vec![all, next])
                })
            }
            _ => {
                let rest: Vec<_> = pairs.collect();
                if rest.is_empty() {
                    return self.compare(name, vec![first.0, first.1]);
                }
                let strict = match op {
                    Op::Le => "lt",
                    Op::Ge => "gt",
                    _ => name,
                };
                let before = self.compare(strict, vec![first.0.clone(), first.1.clone()])?;
                let tie = self.compare("eq", vec![first.0, first.1])?;
                let (l, r) = rest.into_iter().unzip();
                let after = self.compare_rows(op, l, r)?;
                let tie = self.call("and", vec![tie, after])?;
                self.call("or", vec![before, tie])
            }
        }
    }

    fn bind_in_list(
        &mut self,
        env: &mut Env<'_>,
        expr: &ast::Expr,
        list: &[ast::Expr],
        negated: bool,
    ) -> Result<Expr, PlanError> {
        let mut row = is_row(expr).then(|| self.bind_nested_row(env, expr)).transpose()?;
        // A subquery of one column is a value. Unlike rows, values are all compared under one collation.
        let scalar = row.take_if(|row| row.widths == [1]).and_then(|mut row| row.values.pop());
        let Some(row) = row else {
            let mut args = Vec::with_capacity(1 + list.len());
            args.push(match scalar {
                Some(value) => self.passed_on(value),
                None => self.bind_expr(env, expr)?,
            });
            // Each type that is made anew is an allocation.
            let integer = FieldType::int();
            for item in list {
                args.push(match item {
                    ast::Expr::Literal(ast::Literal::Int(value)) => integer_literal(*value, integer.clone()),
                    ast::Expr::Literal(literal) => self.bind_literal(literal)?,
                    other => self.bind_expr(env, other)?,
                });
            }
            if let ([first, second], [item]) = (&mut args[..], list) {
                super::comparison::convert_to_time_of_day(first, expr, second);
                super::comparison::convert_to_time_of_day(second, item, first);
            }
            self.type_compared_parameter(expr, &mut args);
            self.convert_numbers(&env.scope, "in", &mut args, std::iter::once(expr).chain(list));
            let is_in = match list {
                [item] => in_declared_digits(env, [expr, item], self.compare("eq", args)?),
                _ => self.compare("in", args)?,
            };
            return self.negate_if(is_in, negated);
        };
        let mut any = Vec::new();
        for item in list {
            let item = self.bind_nested_row(env, item)?;
            any.push(self.compare_nested_rows(ast::BinaryOp::Eq, row.clone(), item)?);
        }
        let is_in = crate::expr_tools::disjunction(any, self.cx.eval)?;
        self.negate_if(is_in, negated)
    }

    fn bind_case(&mut self, env: &mut Env<'_>, case: &ast::Case) -> Result<Expr, PlanError> {
        let operand = case.operand.as_ref().map(|operand| self.bind_expr(env, operand)).transpose()?;
        // Unlike `=`, CASE does not read two digits as a year.
        let operand = operand.map(|operand| match operand.field_type_ref().code {
            TypeCode::Year => build_cast(operand, FieldType::int()),
            _ => operand,
        });
        let mut args = Vec::with_capacity(2 * case.branches.len() + 2);
        // One that gives another value each time must be evaluated once, and so must one that is too large to copy.
        let is_large = |operand| call_count(operand) * case.branches.len() > COPIED_CALLS_MAX;
        let volatile = operand.as_ref().filter(|operand| !operand.is_deterministic() || is_large(operand));
        args.extend(volatile.cloned());
        let mut branches = Vec::with_capacity(case.branches.len());
        for (when, then) in &case.branches {
            branches.push((self.bind_expr(env, when)?, self.bind_expr(env, then)?));
        }
        let mut otherwise =
            case.otherwise.as_ref().map(|otherwise| self.bind_expr(env, otherwise)).transpose()?;
        let results =
            case.branches.iter().zip(&mut branches).map(|(written, bound)| (&written.1, &mut bound.1));
        self.type_result_parameters(results.chain(case.otherwise.as_ref().zip(otherwise.as_mut())));
        if let Some((written, mut operand)) =
            case.operand.as_ref().zip(operand.clone()).filter(|(_, own)| !own.is_constant())
        {
            let whens =
                case.branches.iter().zip(&mut branches).map(|(written, bound)| (&written.0, &mut bound.0));
            self.type_parameters(whens.chain([(written, &mut operand)]));
        }
        let shared = operand.as_ref().filter(|own| own.field_type_ref().has_charset()).and_then(|operand| {
            let compared = [operand].into_iter().chain(branches.iter().map(|(when, _)| when));
            let claims: Vec<Expr> = compared.map(|own| self.computed.with_claim(own.clone())).collect();
            shared_collation(&claims)
        });
        for (when, then) in branches {
            args.push(match &operand {
                // MySQL compares the internal forms of a TIME and a date here, which are never equal.
                Some(operand)
                    if volatile.is_none()
                        && operand.field_type_ref().code == TypeCode::Duration
                        && when.field_type_ref().is_time() =>
                {
                    Expr::int(0)
                }
                Some(operand) if volatile.is_none() => {
                    // Unlike `=`, CASE and IN accept a string that is not a date.
                    let has_date = [operand, &when].iter().any(|side| side.field_type_ref().is_time());
                    let (name, pair) = (
                        if has_date { "in" } else { "eq" },
                        json_as_text(&self.computed, [operand.clone(), when]),
                    );
                    let pair =
                        in_shared_collation(times_beside_dates(&pair, self.cx.eval).unwrap_or(pair), shared);
                    let replaces_literals = self.template.as_ref().is_some_and(|own| own.replaces_literals());
                    match pair[1] {
                        Expr::Parameter { .. } if replaces_literals => self.compare(name, pair)?,
                        _ => self.compare_implied(name, pair)?,
                    }
                }
                _ => when,
            });
            args.push(then);
        }
        args.extend(otherwise);
        self.call(if volatile.is_some() { "case_value" } else { "case" }, args)
    }

    pub(super) fn negate_if(&mut self, expr: Expr, negated: bool) -> Result<Expr, PlanError> {
        if negated { self.call("not", vec![expr]) } else { Ok(expr) }
    }

    /// The type CAST names.
    pub(super) fn cast_type(&self, to: &ast::CastType) -> Result<FieldType, PlanError> {
        use ast::TypeName as T;
        let length = to.length.map_or(-1, |length| i32::try_from(length).unwrap_or(i32::MAX));
        let is_timed = matches!(to.name, T::DateTime | T::Timestamp | T::Time);
        if let Some(precision) = to.length.filter(|length| is_timed && *length > 6) {
            return Err(ExprError::PrecisionTooBig { precision: precision.into(), function: "CAST" }.into());
        }
        if to.name == T::Decimal && to.scale.is_some_and(|scale| scale > to.length.unwrap_or(10)) {
            return Err(ExprError::refused(ErrorCode::MBiggerThanD, &[&""]).into());
        }
        let fsp = to.length.unwrap_or(0) as u8;
        let mut field_type = match to.name {
            T::TinyInt | T::SmallInt | T::MediumInt | T::Int | T::BigInt | T::Bool if to.unsigned => {
                FieldType::uint()
            }
            T::TinyInt | T::SmallInt | T::MediumInt | T::Int | T::BigInt | T::Bool => FieldType::int(),
            T::Decimal => {
                let precision = to.length.filter(|length| *length > 0).unwrap_or(10).min(65);
                FieldType::decimal(precision as u8, to.scale.unwrap_or(0).min(30) as u8)
            }
            T::Double => FieldType::double(),
            T::Float if to.length.unwrap_or(0) > 24 => FieldType::double(),
            T::Float => FieldType::float(),
            T::Date => FieldType::date(),
            T::DateTime | T::Timestamp => FieldType::datetime(fsp),
            T::Time => FieldType::duration(fsp),
            T::Year => FieldType::new(TypeCode::Year),
            _ if to.is_vector() => tidewater_types::vector::declared_type(to.length)
                .map_err(|error| PlanError::Sql(error.into()))?,
            T::Json => FieldType::json(),
            T::Binary | T::VarBinary | T::TinyBlob | T::Blob | T::MediumBlob | T::LongBlob => {
                let code = if to.length.is_some() { TypeCode::String } else { TypeCode::VarString };
                FieldType { code, length, ..FieldType::binary_string() }
            }
            T::Char | T::VarChar | T::TinyText | T::Text | T::MediumText | T::LongText => {
                let collation = match (&to.collation, &to.charset) {
                    (Some(name), _) => {
                        Collation::from_name(name).ok_or_else(|| PlanError::UnknownCollation(name.clone()))?
                    }
                    (None, Some(name)) if to.binary => charset(name)?.bin_collation(),
                    (None, Some(name)) => self.cx.eval.default_collation(charset(name)?),
                    (None, None) if to.binary => self.cx.eval.collation().charset().bin_collation(),
                    (None, None) => self.cx.eval.collation(),
                };
                let is_padded = collation == Collation::Binary && to.length.is_some();
                let code = if is_padded { TypeCode::String } else { FieldType::string().code };
                FieldType { code, length, ..FieldType::string() }.with_collation(collation)
            }
            T::Bit | T::Enum | T::Set | T::Geometry(_) => {
                return Err(PlanError::Unsupported("CAST to this type".to_owned()));
            }
        };
        field_type.flags.remove(TypeFlags::NOT_NULL);
        Ok(field_type)
    }
}

/// A row whose members may be rows, flattened.
#[derive(Clone, Default)]
struct NestedRow {
    values: Vec<Expr>,
    /// Its shape: the number of members of each row in preorder, with 1 for a value.
    widths: Vec<usize>,
}

/// Whether an operand may have several columns.
fn is_row(expr: &ast::Expr) -> bool {
    matches!(expr, ast::Expr::Row(_) | ast::Expr::Subquery(_))
}

/// The error with which MySQL rejects a CAST that could be evaluated.
fn cast_error(from: &FieldType, to: &ast::CastType) -> Option<ExprError> {
    use ast::TypeName as T;
    let too_big = |code, given: u32, most: u32| Some(ExprError::refused(code, &[&given, &"CAST", &most]));
    match (to.name, to.length, to.scale) {
        (T::Decimal, Some(precision @ 66..), _) => too_big(ErrorCode::TooBigPrecision, precision, 65),
        (T::Decimal, _, Some(scale @ 31..)) => too_big(ErrorCode::TooBigScale, scale, 30),
        (T::Float, Some(precision @ 54..), _) => too_big(ErrorCode::TooBigPrecision, precision, 53),
        (T::Int | T::BigInt, ..) if from.code == TypeCode::Geometry => {
            Some(ExprError::WrongArguments { function: "cast".to_owned() })
        }
        _ => None,
    }
}

/// The length of the result of a CAST that declares none.
fn cast_length(arg: &Expr, to: &FieldType) -> i32 {
    let from = value_type(arg);
    match to.code {
        TypeCode::LongLong => WIDE_INTEGER_LENGTH,
        TypeCode::VarString if to.length >= 0 => to.length,
        // A conversion would cut a string whose declared length is only an estimate.
        TypeCode::VarString if from.is_string() => {
            let is_unchanged = from.collation == to.collation && !from.is_blob();
            if is_unchanged && !matches!(arg, Expr::Parameter { .. }) { from.length } else { -1 }
        }
        // DOUBLE(M,D) is written without an exponent.
        TypeCode::VarString if from.eval_type() == EvalType::Real && from.decimals >= 0 => -1,
        TypeCode::VarString if to.collation == Collation::Binary => byte_length(&from),
        TypeCode::VarString => character_length(&from),
        _ => to.length,
    }
}

/// A cast that the statement spells out. The result has its type even if no value changes.
fn explicit_cast(computed: &ComputedColumns, arg: Expr, to: FieldType) -> Expr {
    // An invalid date, or bytes that are not valid text, become NULL. MySQL declares JSON nullable, too.
    let may_be_null = !arg.field_type_ref().is_not_null()
        || to.is_time()
        || to.is_string()
        || matches!(to.code, TypeCode::Year | TypeCode::Duration | TypeCode::Json);
    let to = FieldType {
        length: cast_length(&arg, &to),
        flags: if may_be_null { to.flags } else { to.flags | TypeFlags::NOT_NULL },
        ..to
    };
    let is_string = to.is_string();
    // A column that needs no conversion would keep its own claim.
    let mut cast = computed.with_claim(with_type(arg, to));
    // As strong as a column: `column = CAST('a' AS BINARY)` compares bytes.
    if let (true, Expr::Function(call)) = (is_string, &mut cast) {
        call.coercibility = Coercibility::Implicit;
    }
    cast
}

/// `-5` is a constant, and shall look like one.
fn fold_minus(expr: Expr, ctx: &tidewater_expr::EvalContext) -> Expr {
    match &expr {
        Expr::Function(call) if matches!(call.args[0], Expr::Literal { .. }) => expr.fold(ctx),
        _ => expr,
    }
}

/// `NOT (x IN (..))` and the like as one predicate.
pub(super) fn negated_subquery(expr: &ast::Expr) -> Option<ast::Expr> {
    match expr {
        ast::Expr::InSubquery { expr, query, negated } => {
            Some(ast::Expr::InSubquery { expr: expr.clone(), query: query.clone(), negated: !negated })
        }
        _ => None,
    }
}

/// The registry's name of an operator.
pub(super) fn operator_name(op: ast::BinaryOp) -> &'static str {
    use ast::BinaryOp as Op;
    match op {
        Op::Or => "or",
        Op::Xor => "xor",
        Op::And => "and",
        Op::Eq => "eq",
        Op::NullSafeEq => "nulleq",
        Op::Ne => "ne",
        Op::Lt => "lt",
        Op::Le => "le",
        Op::Gt => "gt",
        Op::Ge => "ge",
        Op::BitOr => "bitor",
        Op::BitAnd => "bitand",
        Op::ShiftLeft => "leftshift",
        Op::ShiftRight => "rightshift",
        Op::Plus => "plus",
        Op::Minus => "minus",
        Op::Multiply => "mul",
        Op::Divide => "div",
        Op::IntDivide => "intdiv",
        Op::Modulo => "mod",
        Op::BitXor => "bitxor",
        Op::Concat => "concat",
        Op::SoundsLike => "eq",
        Op::JsonExtract | Op::JsonExtractUnquote => "json_extract",
    }
}

/// Unlike `=`, CASE compares JSON with text as text.
fn json_as_text(computed: &ComputedColumns, pair: [Expr; 2]) -> Vec<Expr> {
    let is_json = |expr: &Expr| expr.field_type().code == TypeCode::Json;
    let has_text = pair.iter().any(|expr| !is_json(expr) && expr.field_type().is_string());
    let text = FieldType::string().with_collation(Collation::Utf8mb4Bin);
    pair.map(
        |expr| if has_text && is_json(&expr) { explicit_cast(computed, expr, text.clone()) } else { expr },
    )
    .into()
}
