//! Typed expression trees and their evaluation.

use std::cell::LazyCell;
use std::sync::{Arc, OnceLock};

use arrow::array::{Array, ArrayRef, BooleanArray, NullArray};
use arrow::buffer::{BooleanBuffer, NullBuffer};
use tidewater_chunk::{Chunk, ColumnBuilder, filter_array};
use tidewater_types::{Collation, Datum, FieldType, TypeCode, deeper};

use crate::collate::Coercibility;
use crate::context::EvalContext;
use crate::dependencies;
use crate::error::ExprError;
use crate::functions;
use crate::functions::needed::{eval_needed, needed_rows};
use crate::implicit_parameters::parameter_value;
use crate::instants::{may_be_marked, takes_instants, to_local};
use crate::pieces::{self, ColumnSize};
use crate::registry::{CallContext, FunctionDef, FunctionTraits, Kernel};
use crate::repeats::Repeats;
use crate::value::{Value, constant_mask, truth};

/// Longer decimals are subject to the limits of their array types.
const EXACT_SUM_DIGITS_MAX: u8 = 36;

/// A typed expression.
///
/// A client decides how deep it is, so functions that walk expressions take each step down through [`deeper`];
/// cloning, comparing, printing and dropping do so, too.
#[derive(Debug, Clone, PartialEq)]
pub enum Expr {
    /// A constant.
    Literal {
        /// Its value.
        value: Datum,
        /// Its type.
        field_type: FieldType,
    },
    /// A column of the input.
    Column(ColumnRef),
    /// A `?` of a prepared statement.
    Parameter {
        /// From 0.
        index: usize,
        /// Its type, taken from the value it is planned with.
        field_type: FieldType,
    },
    /// A column of an outer query's row.
    Correlated {
        /// The planner's number of the column.
        unique_id: u64,
        /// Where [`EvalContext::correlated`] has the value.
        slot: usize,
        /// Its type.
        field_type: FieldType,
        /// For EXPLAIN.
        name: Arc<str>,
    },
    /// A function of other expressions.
    Function(Box<FunctionCall>),
}

/// A column of the input.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ColumnRef {
    /// The planner's number of the column.
    pub unique_id: u64,
    /// Its position in the input chunk; valid in physical plans.
    pub index: usize,
    /// Its type.
    pub field_type: FieldType,
    /// `database.table.column`, for EXPLAIN.
    pub name: Arc<str>,
}

/// A call of a function.
pub struct FunctionCall {
    /// The function.
    pub function: &'static FunctionDef,
    /// Its arguments, with the casts its kernel needs.
    pub args: Vec<Expr>,
    /// The result's type.
    pub field_type: FieldType,
    /// The collation of comparisons inside the function.
    pub collation: Collation,
    /// How strongly the result claims its collation.
    pub coercibility: Coercibility,
    /// What the kernel prepared from literal arguments (hash set of an IN list, compiled pattern).
    pub(crate) prepared: Prepared,
}

impl PartialEq for FunctionCall {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self.function, other.function)
            && self.field_type == other.field_type
            && self.collation == other.collation
            && deeper(|| self.args == other.args)
    }
}

impl Clone for FunctionCall {
    fn clone(&self) -> Self {
        Self {
            function: self.function,
            args: deeper(|| self.args.clone()),
            field_type: self.field_type.clone(),
            collation: self.collation,
            coercibility: self.coercibility,
            prepared: self.prepared.clone(),
        }
    }
}

impl std::fmt::Debug for FunctionCall {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        deeper(|| {
            f.debug_struct("FunctionCall")
                .field("function", &self.function)
                .field("args", &self.args)
                .field("field_type", &self.field_type)
                .field("collation", &self.collation)
                .field("coercibility", &self.coercibility)
                .field("prepared", &self.prepared)
                .finish()
        })
    }
}

impl Drop for FunctionCall {
    fn drop(&mut self) {
        // What the compiler makes calls itself without looking at the stack.
        if self.args.iter().any(|arg| matches!(arg, Expr::Function(_))) {
            let args = std::mem::take(&mut self.args);
            deeper(|| drop(args));
        }
    }
}

/// A kernel's preparation, made at its first use.
#[derive(Clone, Default)]
pub(crate) struct Prepared(OnceLock<Arc<dyn std::any::Any + Send + Sync>>);

impl Prepared {
    /// The preparation; `make` must depend on literal arguments alone.
    pub(crate) fn get_or_make<T: Send + Sync + 'static>(
        &self,
        make: impl FnOnce() -> Result<T, ExprError>,
    ) -> Result<Arc<T>, ExprError> {
        if let Some(made) = self.0.get() {
            return Ok(made.clone().downcast::<T>().expect("one kernel prepares one type"));
        }
        let made = Arc::new(make()?);
        let _ = self.0.set(made.clone());
        Ok(made)
    }
}

impl std::fmt::Debug for Prepared {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.get().is_some() { "made" } else { "none" })
    }
}

impl Expr {
    /// A constant of this type.
    pub fn literal(value: Datum, field_type: FieldType) -> Self {
        Self::Literal { value, field_type }
    }

    /// NULL.
    pub fn null() -> Self {
        Self::Literal { value: Datum::Null, field_type: FieldType::null() }
    }

    /// A BIGINT constant.
    pub fn int(value: i64) -> Self {
        Self::Literal { value: Datum::Int(value), field_type: FieldType::int().not_null() }
    }

    /// A string constant with the default collation.
    pub fn string(text: &str) -> Self {
        let length = i32::try_from(text.chars().count()).unwrap_or(i32::MAX);
        Self::Literal {
            value: Datum::Bytes(text.as_bytes().to_vec()),
            field_type: FieldType::varchar(length).not_null(),
        }
    }

    /// The column at this position of the input.
    pub fn column(index: usize, field_type: FieldType, name: &str) -> Self {
        Self::Column(ColumnRef { unique_id: index as u64, index, field_type, name: name.into() })
    }

    /// The type of its values.
    pub fn field_type(&self) -> FieldType {
        self.field_type_ref().clone()
    }

    /// The type of its values, borrowed.
    pub fn field_type_ref(&self) -> &FieldType {
        match self {
            Self::Literal { field_type, .. }
            | Self::Parameter { field_type, .. }
            | Self::Correlated { field_type, .. } => field_type,
            Self::Column(column) => &column.field_type,
            Self::Function(call) => &call.field_type,
        }
    }

    /// Its value for every row of the chunk.
    pub fn eval(&self, ctx: &EvalContext, chunk: &Chunk) -> Result<ArrayRef, ExprError> {
        let compute =
            |rows: &Chunk| self.eval_value(ctx, rows)?.spread(self.field_type_ref(), rows.num_rows());
        match self {
            Self::Function(_) => pieces::whole_column(ctx, chunk, &compute),
            _ => compute(chunk),
        }
    }

    /// As [`Expr::eval`], without spreading constants over all rows.
    pub fn eval_value(&self, ctx: &EvalContext, chunk: &Chunk) -> Result<Value, ExprError> {
        match self {
            Self::Literal { value, .. } => Ok(Value::Constant(value.clone())),
            // All of its values are NULL: kernels need not know arrays of that type.
            Self::Column(column) if column.field_type.code == TypeCode::Null => Ok(Value::NULL),
            Self::Column(column) if column.index < chunk.num_columns() => {
                Ok(Value::Array(chunk.column(column.index).clone()))
            }
            Self::Column(column) => Err(ExprError::Unbound { what: "column", index: column.index }),
            Self::Parameter { index, .. } => parameter_value(*index, ctx).map(Value::Constant),
            Self::Correlated { slot, .. } => {
                bound(&ctx.correlated, *slot, "correlated value").map(Value::Constant)
            }
            Self::Function(call) => {
                let value = deeper(|| call.eval_value(ctx, chunk))?;
                Ok(if call.field_type.code == TypeCode::Null { Value::NULL } else { value })
            }
        }
    }

    /// Evaluates an argument for a kernel that evaluates its own: as [`Expr::eval_value`], but a TIMESTAMP is its local
    /// time.
    pub(crate) fn operand_value(&self, ctx: &EvalContext, chunk: &Chunk) -> Result<Value, ExprError> {
        let value = self.eval_value(ctx, chunk)?;
        Ok(if may_be_marked(&value, self.field_type_ref()) { to_local(value) } else { value })
    }

    /// As [`Expr::operand_value`], for every row of the chunk.
    pub(crate) fn operand(&self, ctx: &EvalContext, chunk: &Chunk) -> Result<ArrayRef, ExprError> {
        self.operand_value(ctx, chunk)?.spread(self.field_type_ref(), chunk.num_rows())
    }

    /// The value of an expression without columns.
    pub fn eval_datum(&self, ctx: &EvalContext) -> Result<Datum, ExprError> {
        match self {
            Self::Literal { value, .. } => Ok(value.clone()),
            Self::Parameter { index, .. } => parameter_value(*index, ctx),
            Self::Correlated { slot, .. } => bound(&ctx.correlated, *slot, "correlated value"),
            Self::Column(column) => Err(ExprError::Unbound { what: "column", index: column.index }),
            Self::Function(call) => {
                let value = deeper(|| call.eval_value(ctx, &Chunk::rows_only(1)))?;
                Ok(value.datum(0, &call.field_type))
            }
        }
    }

    /// The value for one row given as values of these types. For single rows (DML on points), not for loops.
    pub fn eval_row(
        &self,
        ctx: &EvalContext,
        row: &[Datum],
        types: &[FieldType],
    ) -> Result<Datum, ExprError> {
        match self {
            Self::Column(column) => row
                .get(column.index)
                .cloned()
                .ok_or(ExprError::Unbound { what: "column", index: column.index }),
            Self::Function(call) => {
                if let Some(sum) = call.exact_sum(ctx, row) {
                    return Ok(sum);
                }
                let input = self.row_input(row, types);
                Ok(call.eval_value(ctx, &input)?.datum(0, &call.field_type))
            }
            _ => self.eval_datum(ctx),
        }
    }

    /// Whether a row, given as for [`Self::eval_row`], passes this condition.
    pub fn accepts_row(
        &self,
        ctx: &EvalContext,
        row: &[Datum],
        types: &[FieldType],
    ) -> Result<bool, ExprError> {
        Ok(eval_mask(self, ctx, &self.row_input(row, types))?.value(0))
    }

    fn row_input(&self, row: &[Datum], types: &[FieldType]) -> Chunk {
        self.input(row.len().min(types.len()), 1, |index| {
            let mut builder = ColumnBuilder::new(&types[index], 1);
            builder.append(&row[index]);
            builder.finish()
        })
    }

    /// A chunk to evaluate this expression on. Of the `width` columns only those that it reads are made.
    pub(crate) fn input(&self, width: usize, rows: usize, make: impl Fn(usize) -> ArrayRef) -> Chunk {
        let mut read: Vec<Option<ArrayRef>> = Vec::new();
        self.columns(&mut |column| {
            if column.index < width {
                read.resize(read.len().max(column.index + 1), None);
                read[column.index].get_or_insert_with(|| make(column.index));
            }
        });
        let unread = LazyCell::new(|| Arc::new(NullArray::new(rows)) as ArrayRef);
        Chunk::new(
            read.into_iter().map(|column| column.unwrap_or_else(|| Arc::clone(&unread))).collect(),
            rows,
        )
    }

    /// The [input](Self::input) for the selected rows of a chunk.
    pub(crate) fn filtered_input(&self, chunk: &Chunk, selected: &BooleanBuffer) -> Chunk {
        let mask = BooleanArray::new(selected.clone(), None);
        self.input(chunk.num_columns(), mask.true_count(), |index| filter_array(chunk.column(index), &mask))
    }

    /// Whether `test` holds for this expression or for one within.
    pub fn contains(&self, test: &dyn Fn(&Expr) -> bool) -> bool {
        test(self)
            || match self {
                Self::Function(call) => deeper(|| call.args.iter().any(|arg| arg.contains(test))),
                _ => false,
            }
    }

    /// Whether it calls a function for which `test` holds.
    fn calls(&self, test: &dyn Fn(&FunctionDef) -> bool) -> bool {
        let Self::Function(call) = self else { return false };
        let mut inner = call.args.iter().filter(|arg| matches!(arg, Self::Function(_)));
        test(call.function) || inner.any(|arg| deeper(|| arg.calls(test)))
    }

    /// Whether the value is the same for all rows of a statement (no columns, nothing volatile).
    pub fn is_constant(&self) -> bool {
        !self.contains(&|expr| match expr {
            Self::Column(_) => true,
            Self::Function(call) => !call.function.is_deterministic(),
            _ => false,
        })
    }

    /// Whether the value depends on literals alone: it may be computed once and kept.
    pub fn is_literal_only(&self) -> bool {
        !self.contains(&|expr| match expr {
            Self::Literal { .. } => false,
            Self::Parameter { .. } | Self::Correlated { .. } | Self::Column(_) => true,
            Self::Function(call) => !call.function.is_pushable() || dependencies::takes_current_date(call),
        })
    }

    /// Whether it sets a user variable: rows must then be evaluated one after the other, because the next row may read
    /// it (`@n := @n + 1`).
    pub fn sets_variable(&self) -> bool {
        self.calls(&|function| function.name == "setvar")
    }

    /// Whether it calls a function that may take as long as it likes, such as SLEEP().
    pub fn may_wait(&self) -> bool {
        self.calls(&|function| function.traits.contains(FunctionTraits::WAITS))
    }

    /// Whether a client can notice each evaluation: it sets a variable or `LAST_INSERT_ID()`, locks or waits.
    #[doc(hidden)]
    pub fn has_effect(&self) -> bool {
        self.sets_variable()
            || self.may_wait()
            || self.contains(&|expr| expr.as_call("last_insert_id").is_some_and(|call| !call.args.is_empty()))
    }

    /// Whether equal inputs give equal values within a statement.
    pub fn is_deterministic(&self) -> bool {
        !self.calls(&|function| !function.is_deterministic())
    }

    /// Whether it can neither fail nor warn, so that it may be evaluated on any row and in any order.
    pub fn is_harmless(&self) -> bool {
        functions::is_harmless(self)
    }

    /// Whether an outer query's columns occur.
    pub fn is_correlated(&self) -> bool {
        self.contains(&|expr| matches!(expr, Self::Correlated { .. }))
    }

    /// Calls `visit` for every column, left to right.
    pub fn columns<'a>(&'a self, visit: &mut dyn FnMut(&'a ColumnRef)) {
        match self {
            Self::Column(column) => visit(column),
            Self::Function(call) => deeper(|| call.args.iter().for_each(|arg| arg.columns(visit))),
            _ => {}
        }
    }

    /// The same expression with every column replaced.
    pub fn map_columns(self, map: &mut dyn FnMut(ColumnRef) -> Expr) -> Self {
        match self {
            Self::Column(column) => map(column),
            Self::Function(mut call) => {
                call.map_args(|arg| arg.map_columns(map));
                Self::Function(call)
            }
            other => other,
        }
    }

    /// Calls `change` for every call, inner ones first.
    pub fn rewrite_calls(&mut self, change: &mut dyn FnMut(&mut Expr)) {
        let Self::Function(call) = self else { return };
        for arg in call.args.iter_mut().filter(|arg| matches!(arg, Self::Function(_))) {
            deeper(|| arg.rewrite_calls(change));
        }
        call.prepared = Prepared::default();
        change(self);
    }

    /// Calls `change` for every node, leaves first. Unlike [`Self::transform`] it moves none.
    pub fn rewrite(&mut self, change: &mut dyn FnMut(&mut Expr)) {
        if let Self::Function(call) = self {
            deeper(|| call.args.iter_mut().for_each(|arg| arg.rewrite(change)));
            call.prepared = Prepared::default();
        }
        change(self);
    }

    /// The same expression with `map` applied to every node, leaves first.
    pub fn transform(self, map: &mut dyn FnMut(Expr) -> Expr) -> Self {
        let expr = match self {
            Self::Function(mut call) => {
                let args = std::mem::take(&mut call.args);
                call.args = deeper(|| args.into_iter().map(|arg| arg.transform(map)).collect());
                call.prepared = Prepared::default();
                Self::Function(call)
            }
            leaf => leaf,
        };
        map(expr)
    }

    /// The call, if this is one of the function with this name.
    pub fn as_call(&self, name: &str) -> Option<&FunctionCall> {
        match self {
            Self::Function(call) if call.function.name == name => Some(call),
            _ => None,
        }
    }

    /// The operands that calls of `name` join at the top of the expression, from left to right.
    pub fn operands(&self, name: &str) -> Vec<&Expr> {
        let (mut found, mut left) = (Vec::new(), vec![self]);
        while let Some(expr) = left.pop() {
            match expr.as_call(name) {
                Some(call) => left.extend(call.args.iter().rev()),
                None => found.push(expr),
            }
        }
        found
    }

    /// The conditions joined by AND at the top of this one.
    pub fn split_conjunction(self) -> Vec<Expr> {
        let mut conditions = Vec::new();
        self.split_into("and", &mut conditions);
        conditions
    }

    /// The operands that calls of `name` join at the top of this expression, from left to right:
    /// those of `a or (b or c)` for `or`.
    pub fn split_into(self, name: &str, operands: &mut Vec<Expr>) {
        match self {
            Self::Function(mut call) if call.function.name == name => {
                let args = std::mem::take(&mut call.args);
                deeper(|| args.into_iter().for_each(|arg| arg.split_into(name, operands)));
            }
            other => operands.push(other),
        }
    }

    /// The same expression with constant parts evaluated. Parts that fail stay as they are: they fail at run time, and
    /// only if a row reaches them.
    pub fn fold(self, ctx: &EvalContext) -> Self {
        crate::fold::fold(self, ctx)
    }
}

fn bound(values: &[Datum], index: usize, what: &'static str) -> Result<Datum, ExprError> {
    values.get(index).cloned().ok_or(ExprError::Unbound { what, index })
}

impl FunctionCall {
    /// Adds or subtracts signed integers or decimals without building columns, the main cost of updating a counter.
    /// Everything else, including rounding and overflow, is left to the kernel.
    fn exact_sum(&self, ctx: &EvalContext, row: &[Datum]) -> Option<Datum> {
        let (name @ ("plus" | "minus"), [left, right]) = (self.function.name, &self.args[..]) else {
            return None;
        };
        let is_signed = |own: &FieldType| own.is_integer() && !own.is_unsigned();
        let is_decimal = |own: &FieldType| own.code == TypeCode::NewDecimal;
        let operand = |position: usize| match &self.args[position] {
            Expr::Column(column) => row.get(column.index),
            Expr::Literal { value, .. } => Some(value),
            Expr::Parameter { index, .. } => ctx.params.get(*index),
            Expr::Correlated { .. } | Expr::Function(_) => None,
        };
        let types = [left.field_type_ref(), right.field_type_ref(), &self.field_type];
        match (operand(0)?, operand(1)?) {
            (Datum::Int(left), Datum::Int(right)) if types.into_iter().all(is_signed) => {
                if name == "plus" { left.checked_add(*right) } else { left.checked_sub(*right) }
                    .map(Datum::Int)
            }
            (Datum::Decimal(left), Datum::Decimal(right)) if types.into_iter().all(is_decimal) => {
                let sum =
                    if name == "plus" { left.checked_add(*right) } else { left.checked_sub(*right) }.ok()?;
                let scales = [left.scale(), right.scale(), sum.scale()].map(i32::from);
                let is_exact =
                    scales == types.map(|own| own.decimals) && sum.precision() <= EXACT_SUM_DIGITS_MAX;
                is_exact.then_some(Datum::Decimal(sum))
            }
            _ => None,
        }
    }

    /// Replaces the arguments that are no literals.
    pub(crate) fn map_args(&mut self, mut map: impl FnMut(Expr) -> Expr) {
        deeper(|| {
            for arg in self.args.iter_mut().filter(|arg| !matches!(arg, Expr::Literal { .. })) {
                *arg = map(std::mem::replace(arg, Expr::null()));
            }
        });
        self.prepared = Prepared::default();
    }

    fn eval_value(&self, ctx: &EvalContext, chunk: &Chunk) -> Result<Value, ExprError> {
        dependencies::checked(self, || self.run_kernel(ctx, chunk))
    }

    fn run_kernel(&self, ctx: &EvalContext, chunk: &Chunk) -> Result<Value, ExprError> {
        let rows = chunk.num_rows();
        let call = CallContext { eval: ctx, call: self, rows };
        // Reading a variable has no effect.
        if self.function.traits.contains(FunctionTraits::VOLATILE) && self.function.name != "getvar" {
            pieces::note_volatile_call();
        }
        match self.function.kernel {
            Kernel::Lazy(kernel) => kernel(&call, chunk),
            Kernel::Vector(kernel) => {
                if let Some(value) = crate::small_decimals::evaluate(self, ctx, chunk) {
                    return Ok(value);
                }
                let apply = |args: &[Value]| {
                    if !args.is_empty() && rows != 1 && self.folds(args) {
                        // All arguments are constants: one row's work, one value.
                        let result = kernel(&CallContext { rows: 1, ..call }, args)?;
                        return Ok(Value::Constant(result.datum(0, &self.field_type)));
                    }
                    kernel(&call, args)
                };
                match &self.args[..] {
                    // Operators need no allocation.
                    [left, right] => {
                        let left = self.eval_arg(left, ctx, chunk)?;
                        let right = self.eval_next_arg(right, std::slice::from_ref(&left), ctx, chunk)?;
                        apply(&[left, right])
                    }
                    _ => apply(&self.eval_args(ctx, chunk)?),
                }
            }
            Kernel::Row(kernel) => self.eval_rows(&call, chunk, kernel, false),
            Kernel::Strict(kernel) => self.eval_rows(&call, chunk, kernel, true),
        }
    }

    fn folds(&self, args: &[Value]) -> bool {
        self.function.is_deterministic() && args.iter().all(|arg| matches!(arg, Value::Constant(_)))
    }

    fn eval_args(&self, ctx: &EvalContext, chunk: &Chunk) -> Result<Vec<Value>, ExprError> {
        let mut values = Vec::with_capacity(self.args.len());
        for arg in &self.args {
            values.push(self.eval_next_arg(arg, &values, ctx, chunk)?);
        }
        Ok(values)
    }

    #[inline]
    fn eval_next_arg(
        &self,
        arg: &Expr,
        earlier: &[Value],
        ctx: &EvalContext,
        chunk: &Chunk,
    ) -> Result<Value, ExprError> {
        if matches!(arg, Expr::Function(_))
            && let Some(needed) = needed_rows(self, earlier, ctx, chunk.num_rows())
        {
            return eval_needed(arg, chunk, &needed, |rows| self.eval_arg(arg, ctx, rows));
        }
        self.eval_arg(arg, ctx, chunk)
    }

    #[inline]
    fn eval_arg(&self, arg: &Expr, ctx: &EvalContext, chunk: &Chunk) -> Result<Value, ExprError> {
        match arg.eval_value(ctx, chunk) {
            Ok(mask @ Value::Boolean(_)) if !self.function.traits.contains(FunctionTraits::MASKS) => {
                Ok(mask.without_mask())
            }
            Ok(value) if may_be_marked(&value, arg.field_type_ref()) && !takes_instants(self) => {
                Ok(to_local(value))
            }
            value => value,
        }
    }

    fn eval_rows(
        &self,
        call: &CallContext<'_>,
        chunk: &Chunk,
        kernel: fn(&CallContext<'_>, &[Datum]) -> Result<Datum, ExprError>,
        strict: bool,
    ) -> Result<Value, ExprError> {
        let args = self.eval_args(call.eval, chunk)?;
        if self.function.is_pushable()
            && !self.folds(&args)
            && let Some(repeats) = Repeats::find(&args, call.rows)
        {
            // Each row raises its own warning, so an attempt that raises any is discarded.
            let eval = EvalContext { warnings: Default::default(), ..call.eval.clone() };
            let (args, rows) = repeats.remove(&args);
            if let Ok(Value::Array(results)) =
                self.apply_to_rows(&CallContext { eval: &eval, rows, call: self }, &args, kernel, strict)
                && eval.warnings.count() == 0
                && let Some(value) = repeats.restore(&results)
            {
                return Ok(value);
            }
        }
        self.apply_to_rows(call, &args, kernel, strict)
    }

    fn apply_to_rows(
        &self,
        call: &CallContext<'_>,
        args: &[Value],
        kernel: fn(&CallContext<'_>, &[Datum]) -> Result<Datum, ExprError>,
        strict: bool,
    ) -> Result<Value, ExprError> {
        let types: Vec<&FieldType> = self.args.iter().map(Expr::field_type_ref).collect();
        let constant =
            |arg: &Value| if let Value::Constant(datum) = arg { datum.clone() } else { Datum::Null };
        let mut row_args: Vec<Datum> = args.iter().map(constant).collect();
        let mut one = |row: usize| {
            for ((slot, value), field_type) in row_args.iter_mut().zip(args).zip(&types) {
                if !matches!(value, Value::Constant(_)) {
                    *slot = value.datum(row, field_type);
                }
            }
            if strict && row_args.iter().any(Datum::is_null) {
                Ok(Datum::Null)
            } else {
                kernel(call, &row_args)
            }
        };
        if self.folds(args) {
            return one(0).map(Value::Constant);
        }
        let mut builder = ColumnBuilder::new(&self.field_type, call.rows);
        let mut size = ColumnSize::new(call.rows);
        for row in 0..call.rows {
            // One row may take long, and one value may be large.
            call.eval.check_killed()?;
            let value = one(row)?;
            size.add(&value)?;
            builder.append(&value);
        }
        Ok(Value::Array(builder.finish()))
    }
}

/// The rows for which all conditions are true (NULL counts as false). A condition that may fail or warn sees only the
/// rows that earlier ones left.
pub fn filter_mask(exprs: &[Expr], ctx: &EvalContext, chunk: &Chunk) -> Result<BooleanArray, ExprError> {
    pieces::whole_mask(ctx, chunk, &|rows| conjunction(exprs, ctx, rows))
}

fn conjunction(exprs: &[Expr], ctx: &EvalContext, chunk: &Chunk) -> Result<BooleanArray, ExprError> {
    let rows = chunk.num_rows();
    let mut kept: Option<BooleanBuffer> = None;
    for expr in exprs {
        let Some(so_far) = &kept else {
            kept = Some(eval_mask(expr, ctx, chunk)?);
            continue;
        };
        let count = so_far.count_set_bits();
        if count == 0 {
            break;
        }
        kept = Some(if count == rows || functions::is_harmless(expr) {
            so_far & &eval_mask(expr, ctx, chunk)?
        } else {
            let narrowed = expr.filtered_input(chunk, so_far);
            spread(so_far, &eval_mask(expr, ctx, &narrowed)?)
        });
    }
    Ok(kept.map_or_else(|| constant_mask(Some(true), rows), |kept| BooleanArray::new(kept, None)))
}

/// One condition as a mask without NULLs.
pub(crate) fn eval_mask(expr: &Expr, ctx: &EvalContext, chunk: &Chunk) -> Result<BooleanBuffer, ExprError> {
    let value = expr.eval_value(ctx, chunk)?;
    let mask = truth(&value, expr.field_type_ref(), chunk.num_rows());
    Ok(match mask.nulls().map(NullBuffer::inner) {
        Some(valid) => mask.values() & valid,
        None => mask.values().clone(),
    })
}

/// `inner` has one bit for every set bit of `outer`: those bits of `outer` that are set in `inner` too.
pub(crate) fn spread(outer: &BooleanBuffer, inner: &BooleanBuffer) -> BooleanBuffer {
    let mut bytes = vec![0_u8; outer.len().div_ceil(8)];
    for (row, is_set) in outer.set_indices().zip(inner) {
        bytes[row / 8] |= u8::from(is_set) << (row % 8);
    }
    BooleanBuffer::new(bytes.into(), 0, outer.len())
}
