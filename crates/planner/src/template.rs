//! Generic plans: those of prepared statements, and of text statements whose literals were replaced by parameters.
//!
//! A parameter does not always mean what a literal does: a literal is converted to the type of the column when the
//! statement is planned, which can round it, warn or fail. A parameter that replaces a literal is therefore kept only
//! where that conversion is exact, under a [`Guard`] that later values must pass. Elsewhere the value goes into the
//! plan.
//!
//! `computed` guards expressions of parameters, and `pages` adapts a plan to another `LIMIT`.

mod computed;
mod pages;

use std::sync::Arc;

use tidewater_codec::{ColumnId, TableId};
use tidewater_expr::internal::{Reads, ends_with_offset};
use tidewater_expr::{EvalContext, Expr, cast_to};
use tidewater_parser::ast;
use tidewater_plan::{InsertSource, PhysicalPlan, ScanColumn, WriteTable};
use tidewater_stats::{StatsProvider, TableStats};
use tidewater_types::{Charset, Collation, Datum, EvalType, FieldType, SqlMode, Time, TypeCode, TypeFlags};

use crate::binder::untyped::{NumberForm, TimeForm};
use crate::binder::{Binder, is_whole};
use crate::estimate::as_stored;
use crate::expr_tools::{as_call, column_ids, correlated_ids, has_parameter, visit};
use crate::logical::Logical;
use crate::ranges::{RangeColumn, derive};
use crate::{Plan, PlanContext, PlanError};
use computed::{Computed, is_hexadecimal};
pub(crate) use computed::{converts, is_computed};
pub use pages::Page;
use pages::Paging;

/// Estimates below this many rows are not distinguished.
const FEW_ROWS: u64 = 16;
/// Neither are those of values that occur in less than this share of the rows, and in fewer than this number.
const RARE_SHARE: f64 = 0.02;
const RARE_ROWS_MAX: f64 = 128.0;
/// The weight of a row in provisional statistics, where a difference of a few rows decides which range is locked.
const PROVISIONAL_ROW_WEIGHT: f64 = 8.0;
/// Each comparison within an OR costs an estimate per execution.
const COMBINED_COMPARISONS_MAX: usize = 8;

/// Where the parameters of a template come from.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum ParameterOrigin {
    /// A client or a stored program binds them.
    #[default]
    Bound,
    /// They replace literals, and were made by [`template_parameter`].
    Literals,
}

/// How the plan of a template depends on the values of its parameters.
#[derive(Debug, Default)]
pub struct ValueDependence {
    origin: ParameterOrigin,
    /// What planning has read from the evaluation context.
    pub(crate) reads: Reads,
    guards: Vec<(usize, Guard)>,
    /// The numbers of all `LIMIT` clauses. A parameter has its position and the value that it was planned with.
    limits: Vec<Option<(usize, Datum)>>,
    paging: Option<Paging>,
    computed: Computed,
    filters: Vec<ColumnFilter>,
    constant_bytes: usize,
    /// Of the plan and its separately planned subqueries, for the first values.
    pub(crate) cost: f64,
}

/// The values for which a parameter behaves like a literal.
#[derive(Debug)]
enum Guard {
    Any,
    Ascii,
    Charset(Charset),
    Integer,
    Date,
    DateTime { fsp: u8 },
    NoOffset,
    Form(Option<NumberForm>),
    TimeForm(Option<TimeForm>),
    Equal(Datum),
}

/// The conditions on one column, of which at least one has a parameter.
#[derive(Debug)]
struct ColumnFilter {
    table: TableId,
    id: ColumnId,
    is_handle: bool,
    column: RangeColumn,
    conditions: Vec<Expr>,
    /// The statistics of the plan, if they are not the table's own.
    provisional: Option<Arc<TableStats>>,
}

/// Plans a template for the values in `cx` and others of the same kinds and scales. `keep_parameters` must be set.
pub fn plan_template(
    statement: &ast::Statement,
    origin: ParameterOrigin,
    cx: &PlanContext<'_>,
) -> Result<(Plan, ValueDependence), PlanError> {
    let mut binder = Binder::new(cx);
    binder.template = Some(ValueDependence { origin, ..ValueDependence::default() });
    let mut plan = crate::plan::plan_with(&mut binder, statement)?;
    // A second attempt, for changed variables, starts with a new binder.
    plan.cacheable &= binder.template.is_some();
    let mut dependence = binder.template.unwrap_or_default();
    for (column, value) in stored_values(&plan.root) {
        dependence.note_constants(value);
        // A hexadecimal literal is a number for a column of numbers.
        plan.cacheable &= origin == ParameterOrigin::Bound || !is_hexadecimal(value) || column.is_string();
    }
    if origin == ParameterOrigin::Bound {
        dependence.guards.extend(plan.whole_parameters.iter().map(|index| (*index, Guard::Integer)));
    }
    dependence.filters.retain(|filter| plan.traits.scanned_tables.contains(&filter.table));
    if dependence.limits.iter().any(Option::is_some) {
        dependence.paging = Paging::of(statement, dependence.limits.len(), &plan, &cx.eval.params);
    }
    Ok((plan, dependence))
}

/// The values that a statement stores, with the types of their columns.
fn stored_values(root: &PhysicalPlan) -> Vec<(&FieldType, &Expr)> {
    fn stored<'p>(
        table: &'p WriteTable,
        column: usize,
        value: &'p Option<Expr>,
    ) -> Option<(&'p FieldType, &'p Expr)> {
        Some((&table.source.info.columns.get(column)?.field_type, value.as_ref()?))
    }
    match root {
        PhysicalPlan::Insert(insert) => {
            let rows = if let InsertSource::Values(rows) = &insert.source { &rows[..] } else { &[] };
            let listed = rows.iter().flat_map(|row| insert.columns.iter().copied().zip(row));
            let assigned = insert.on_duplicate.iter().map(|own| (own.column, &own.value));
            listed
                .chain(assigned)
                .filter_map(|(column, value)| stored(&insert.table, column, value))
                .collect()
        }
        PhysicalPlan::Update(update) => {
            let of_targets = update.targets.iter().flat_map(|target| {
                target.assignments.iter().filter_map(|own| stored(&target.table, own.column, &own.value))
            });
            of_targets.collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the value and type that a literal has on a connection with this collation, unless it needs conversion.
pub fn template_parameter(literal: ast::Literal, collation: Collation) -> Option<(Datum, FieldType)> {
    let (value, field_type) = match literal {
        ast::Literal::Int(value) => (Datum::Int(value), crate::binder::integer_type(value, FieldType::int())),
        ast::Literal::Decimal(text) => crate::binder::decimal_literal(&text).ok()?,
        ast::Literal::Double(value) => (Datum::Double(value), FieldType::double()),
        ast::Literal::String(ast::StringLiteral { charset: None, value })
            if collation.charset() == Charset::Utf8mb4 || value.is_ascii() =>
        {
            crate::binder::string_literal(value, collation)
        }
        ast::Literal::String(ast::StringLiteral { charset: Some(name), value }) if name == "binary" => {
            crate::binder::string_literal(value, Collation::Binary)
        }
        ast::Literal::Hex(ast::BytesLiteral { charset: None, value }) => {
            let (value, field_type) = crate::binder::string_literal(value, Collation::Binary);
            (value, field_type.with_flags(TypeFlags::UNSIGNED))
        }
        _ => return None,
    };
    // By this flag the binder tells it from a value that a client has bound.
    Some((value, field_type.with_flags(TypeFlags::NOT_NULL)))
}

impl ValueDependence {
    /// Whether the plan gives the result of the statement with these literals.
    pub fn admits(&self, values: &[Datum]) -> bool {
        self.limits.iter().flatten().all(|(index, planned)| values.get(*index) == Some(planned))
            && self.passes_guards(values)
    }

    /// Whether the plan suits the date and the variables of an execution, and the values that it computes from its
    /// parameters.
    pub fn admits_computed(&self, eval: &EvalContext) -> bool {
        self.reads.hold_in(eval) && self.computed.admits(eval)
    }

    /// Whether [`Self::admits`] and [`Self::admits_computed`] hold for every execution.
    #[doc(hidden)]
    pub fn admits_all(&self) -> bool {
        self.guards.is_empty()
            && self.limits.is_empty()
            && self.computed.is_empty()
            && self.reads.are_plan_settings()
    }

    /// Returns the estimated cost of the plan, in scanned rows. Unlike estimates of rows, it reflects an early end.
    #[doc(hidden)]
    pub fn cost(&self) -> f64 {
        self.cost
    }

    /// Whether the plan contains another date than that of this execution.
    #[doc(hidden)]
    pub fn is_of_another_day(&self, eval: &EvalContext) -> bool {
        self.reads.is_of_another_day(eval)
    }

    /// Returns the `LIMIT` of these values, if [`Self::adapt`] gives a suitable plan for them.
    pub fn page(&self, values: &[Datum]) -> Option<Page> {
        self.paging.as_ref()?.page(values).filter(|_| self.passes_guards(values))
    }

    /// Returns a copy of the template's plan with another `LIMIT`, which must be a result of [`Self::page`].
    pub fn adapt(&self, plan: &Plan, page: Page) -> Option<Plan> {
        self.paging.as_ref()?.adapt(plan, page)
    }

    fn passes_guards(&self, values: &[Datum]) -> bool {
        self.guards.iter().all(|(index, guard)| values.get(*index).is_some_and(|value| guard.admits(value)))
    }

    /// Returns the estimated rows for each filtered column, as a power of four. Values with the same result can be
    /// expected to have the same best plan.
    pub fn selectivity(&self, stats: &dyn StatsProvider, eval: &EvalContext) -> Vec<u8> {
        let class = |filter: &ColumnFilter| {
            let ranges = derive(std::slice::from_ref(&filter.column), &filter.conditions, eval).ranges;
            let ranges = as_stored(ranges.into(), std::slice::from_ref(&filter.column.field_type), eval);
            let (stats, weight) = match &filter.provisional {
                Some(provisional) => (Arc::clone(provisional), PROVISIONAL_ROW_WEIGHT),
                None => (stats.table_stats(filter.table), 1.0),
            };
            let rows =
                weight * stats.column_rows(filter.id, &ranges, &filter.column.field_type, filter.is_handle);
            if ranges.is_empty() { 0 } else { ((rows as u64).max(FEW_ROWS - 1).ilog2() / 2) as u8 }
        };
        // The execution converts the values again, and warns then.
        let warnings = eval.warnings.count();
        let classes = self.filters.iter().map(class).collect();
        eval.warnings.rewind(warnings);
        classes
    }

    /// Returns the system variables, besides [`crate::PlannerSettings`], that a plan may depend on.
    #[deprecated(
        note = "call `admits_computed`, and compare the variables that `PlanContext::system_variable` returned"
    )]
    pub fn variables(&self) -> &'static [&'static str] {
        Self::VARIABLES
    }

    /// All variables that [`Self::variables`] can return.
    pub const VARIABLES: &[&str] = &["lc_time_names", "block_encryption_mode", "cte_max_recursion_depth"];

    pub(crate) fn replaces_literals(&self) -> bool {
        self.origin == ParameterOrigin::Literals
    }

    /// Whether the plan is valid for strings of any length. A literal is a parameter only where its length is unused.
    pub(crate) fn ignores_lengths(&self, types: &[FieldType]) -> bool {
        self.replaces_literals() || !types.iter().any(FieldType::is_string)
    }

    /// Records a call or an operator. Returns false if its parameters may not behave like literals.
    pub(crate) fn note_computed(&mut self, expr: &Expr) -> bool {
        self.origin == ParameterOrigin::Bound || self.computed.note(expr)
    }

    /// Records the conversions that a comparison has added to computed values.
    pub(crate) fn note_converted(&mut self, comparison: &Expr) {
        if self.replaces_literals() {
            self.computed.note_constants(comparison);
        }
    }

    /// Restricts the plan to the executions in which a cast of a constant succeeds, or to those in which it fails.
    pub(crate) fn guard_cast(&mut self, cast: Expr, succeeds: bool) {
        self.computed.casts.push((cast, succeeds));
    }

    /// The type of a parameter in the plan. It covers all literals of the same kind and scale.
    pub(crate) fn parameter_type(&self, own: FieldType) -> FieldType {
        let length = match own.eval_type() {
            _ if self.origin == ParameterOrigin::Bound => own.length,
            EvalType::Int => 20,
            EvalType::Decimal => 18,
            EvalType::Real => own.length,
            _ => u16::MAX.into(),
        };
        FieldType { length, ..own }
    }

    /// Restricts the plan to the current value of a parameter.
    pub(crate) fn pin(&mut self, index: usize, eval: &EvalContext) {
        let Some(value) = eval.params.get(index) else { return };
        self.constant_bytes += if let Datum::Bytes(text) = value { text.len() } else { 0 };
        self.guards.push((index, Guard::Equal(value.clone())));
    }

    /// Restricts the plan to strings that are numbers of one form, or that are none.
    pub(crate) fn require_form(&mut self, index: usize, form: Option<NumberForm>) {
        self.guards.push((index, Guard::Form(form)));
    }

    /// Restricts the plan to strings that are dates of one form, or that are none.
    pub(crate) fn require_time_form(&mut self, index: usize, form: Option<TimeForm>) {
        self.guards.push((index, Guard::TimeForm(form)));
    }

    /// Records a number of a `LIMIT` clause.
    pub(crate) fn note_limit(&mut self, number: &ast::Expr, eval: &EvalContext) {
        self.limits.push(match number {
            ast::Expr::Parameter(index) => eval.params.get(*index).map(|value| (*index, value.clone())),
            _ => None,
        });
    }

    /// Returns the size of the plan's constants. Folding can make them much longer than the statement.
    pub fn constant_bytes(&self) -> usize {
        self.constant_bytes
    }

    fn note_constants(&mut self, expr: &Expr) {
        visit(expr, &mut |part| match part {
            Expr::Literal { value: Datum::Bytes(bytes), .. } => self.constant_bytes += bytes.len(),
            Expr::Literal { value: Datum::Json(json), .. } => self.constant_bytes += json.as_bytes().len(),
            _ => {}
        });
    }

    /// Guards the parameters of a comparison, or replaces all of them by their values.
    pub(crate) fn compare(&mut self, args: &mut [Expr], cx: &PlanContext<'_>) {
        if self.origin == ParameterOrigin::Bound {
            self.guard_offsets(args, cx);
        }
        let [column, values @ ..] = args else { return };
        // A bound value has its own type, but years of two digits, foreign characters and bytes that are compared with
        // text are treated as in a literal.
        let own = column.field_type_ref();
        let is_narrow = own.is_text() && !own.charset().is_unicode();
        let is_converted = own.code == TypeCode::Year
            || (own.is_text() && values.iter().all(|value| value.field_type_ref().is_binary_string()))
            || (is_narrow && values.iter().all(|value| value.field_type_ref().is_text()));
        if self.origin == ParameterOrigin::Bound && !(is_converted && matches!(column, Expr::Column(_))) {
            return;
        }
        let guard = |value: &Expr| {
            let Expr::Parameter { index, field_type } = value else { return None };
            let guard = Guard::of(own, field_type).filter(|_| !column.is_constant())?;
            // A list of mixed types is compared in a common type, which depends on the values.
            let first = values[0].field_type_ref();
            let is_uniform = (field_type.code, field_type.collation) == (first.code, first.collation);
            (is_uniform && guard.admits(cx.eval.params.get(*index)?)).then_some((*index, guard))
        };
        if let Some(guards) = values.iter().map(guard).collect::<Option<Vec<_>>>() {
            return self.guards.extend(guards.into_iter().filter(|(_, guard)| !matches!(guard, Guard::Any)));
        }
        values.iter_mut().for_each(|arg| self.inline(arg, cx));
    }

    /// Beside a TIMESTAMP, a string with a UTC offset selects one pass of a repeated hour only if it is a literal.
    pub(crate) fn guard_offsets(&mut self, args: &mut [Expr], cx: &PlanContext<'_>) {
        let is_timestamp = |arg: &Expr| arg.field_type_ref().code == TypeCode::Timestamp;
        if !args.iter().any(is_timestamp) || cx.eval.time_zone().has_one_offset() {
            return;
        }
        for arg in args.iter_mut().filter(|arg| arg.field_type_ref().is_string()) {
            let Expr::Parameter { index, .. } = *arg else { continue };
            match cx.eval.params.get(index) {
                Some(value) if Guard::NoOffset.admits(value) => self.guards.push((index, Guard::NoOffset)),
                _ => self.inline(arg, cx),
            }
        }
    }

    /// A bound value is cast to the date or time that it is compared with. If it is none, the cast gives NULL, whereas
    /// such a literal is compared as a number or is an error.
    pub(crate) fn guard_times(&mut self, name: &str, args: &mut [Expr], cx: &PlanContext<'_>) {
        let mut types = args.iter().filter(|arg| !arg.is_constant() || arg.is_correlated());
        let is_temporal = |own: &EvalType| matches!(own, EvalType::DateTime | EvalType::Duration);
        let to = types.find_map(|arg| Some(arg.field_type_ref().eval_type()).filter(is_temporal));
        let Some(to) = to.filter(|_| self.origin == ParameterOrigin::Bound) else { return };
        for arg in args.iter_mut().filter(|arg| matches!(arg, Expr::Parameter { .. })) {
            match arg.field_type_ref().eval_type() {
                _ if arg.is_implicit_parameter() || arg.field_type_ref().code == TypeCode::Null => continue,
                // As in MySQL, such a string finds no row.
                EvalType::String if matches!(name, "eq" | "in") => continue,
                EvalType::Int | EvalType::Decimal | EvalType::String => {}
                _ => continue,
            }
            let cast = cast_to(arg.clone(), to, cx.eval);
            if converts(&cast, cx.eval) { self.guard_cast(cast, true) } else { self.inline(arg, cx) }
        }
    }

    /// Replaces a parameter by its value, and restricts the plan to that.
    pub(crate) fn inline(&mut self, arg: &mut Expr, cx: &PlanContext<'_>) {
        if let Expr::Parameter { index, .. } = *arg
            && let Some((value, field_type)) = cx.eval.params.get(index).zip(cx.param_types.get(index))
        {
            self.pin(index, cx.eval);
            let flags = field_type.flags - tidewater_types::TypeFlags::UNTYPED;
            *arg =
                Expr::Literal { value: value.clone(), field_type: FieldType { flags, ..field_type.clone() } };
        }
    }

    /// Records the filters of a plan whose conditions have been pushed down.
    pub(crate) fn note_filters(&mut self, plan: &Logical) {
        plan.for_each(&mut |node| {
            node.exprs().into_iter().for_each(|expr| self.note_constants(expr));
            let Logical::DataSource(source) = node else { return };
            let own = source.conditions.iter().filter(|condition| correlated_ids(condition).is_empty());
            let own: Vec<_> = own.map(|condition| (column_ids(condition), condition)).collect();
            let combined = own.iter().filter(|(ids, _)| ids.len() > 1);
            let parts: Vec<_> =
                combined.filter_map(|(_, condition)| combined_comparisons(condition)).flatten().collect();
            for (scan, column) in source.all_columns.iter() {
                let ScanColumn::Column(offset) = scan else { continue };
                let whole = own.iter().filter(|(ids, _)| ids.len() == 1 && ids.contains(&column.unique_id));
                let whole: Vec<Expr> = whole.map(|(_, condition)| (*condition).clone()).collect();
                let parts = parts.iter().filter(|part| column_ids(part).contains(&column.unique_id));
                let info = &source.table.info;
                let weight = if source.has_provisional_stats { PROVISIONAL_ROW_WEIGHT } else { 1.0 };
                for conditions in parts.map(|part| vec![(*part).clone()]).chain([whole]) {
                    if conditions.iter().any(has_parameter)
                        && !is_uniform(&source.table_stats, info.columns[*offset].id, &conditions, weight)
                    {
                        let field_type = column.field_type.clone();
                        self.filters.push(ColumnFilter {
                            table: info.id,
                            id: info.columns[*offset].id,
                            is_handle: info.handle_column().is_some_and(|handle| handle.offset == *offset),
                            column: RangeColumn { unique_id: column.unique_id, field_type, length: -1 },
                            conditions,
                            provisional: source
                                .has_provisional_stats
                                .then(|| Arc::clone(&source.table_stats)),
                        });
                    }
                }
            }
        });
    }
}

/// The parts of an OR or a NOT that consists of a few comparisons of columns with constants, such as
/// `a = ? AND id < ? OR a < ?`.
pub(crate) fn combined_comparisons(condition: &Expr) -> Option<Vec<&Expr>> {
    let (mut pending, mut parts) =
        (vec![condition.as_call("or").or(condition.as_call("not")).map(|_| condition)?], Vec::new());
    while let Some(expr) = pending.pop() {
        match as_call(expr)? {
            ("and" | "or" | "not", operands) => pending.extend(operands),
            ("eq" | "ne" | "lt" | "le" | "gt" | "ge" | "in" | "isnull", [Expr::Column(_), values @ ..])
                if values.iter().all(Expr::is_constant) && parts.len() < COMBINED_COMPARISONS_MAX =>
            {
                parts.push(expr)
            }
            _ => return None,
        }
    }
    Some(parts)
}

/// Whether the conditions name single values, and no value of the column would call for another plan.
fn is_uniform(stats: &TableStats, column: ColumnId, conditions: &[Expr], weight: f64) -> bool {
    let rare_rows = (stats.row_count * RARE_SHARE).clamp(FEW_ROWS as f64, RARE_ROWS_MAX);
    conditions.iter().all(|own| own.as_call("eq").or_else(|| own.as_call("in")).is_some())
        && stats.columns.get(&column).is_none_or(|own| {
            let repeats = own.histogram.buckets.iter().map(|bucket| bucket.repeats);
            let counts = own.top_n.iter().map(|top| top.count).chain(repeats);
            counts.fold(stats.row_count / own.ndv.max(1.0), f64::max) * weight < rare_rows
        })
}

impl Guard {
    fn of(column: &FieldType, value: &FieldType) -> Option<Self> {
        if matches!(
            column.code,
            TypeCode::Year | TypeCode::Bit | TypeCode::Enum | TypeCode::Set | TypeCode::Geometry
        ) {
            return None;
        }
        Some(match (column.eval_type(), value.eval_type()) {
            _ if value.is_binary_string() && column.is_binary_string() => Self::Any,
            // A hexadecimal literal can be a number.
            _ if value.is_binary_string() && value.is_unsigned() => return None,
            _ if value.is_binary_string() && column.is_text() && column.charset().is_utf8() => {
                Self::Charset(column.charset())
            }
            (EvalType::String, _) if value.is_binary_string() => Self::Ascii,
            (EvalType::Int, EvalType::Int) | (EvalType::Decimal, EvalType::Int | EvalType::Decimal) => {
                Self::Any
            }
            (EvalType::Real, EvalType::Int | EvalType::Decimal | EvalType::Real) => Self::Any,
            (EvalType::Int, EvalType::String) => Self::Integer,
            (EvalType::String, EvalType::String) if column.collation.charset() == Charset::Utf8mb4 => {
                Self::Any
            }
            (EvalType::String, EvalType::String) if column.is_text() => Self::Charset(column.charset()),
            (EvalType::String, EvalType::String) => Self::Ascii,
            (_, EvalType::String) if column.code == TypeCode::Date => Self::Date,
            (_, EvalType::String) if matches!(column.code, TypeCode::DateTime | TypeCode::Timestamp) => {
                Self::DateTime { fsp: column.fsp() }
            }
            _ => return None,
        })
    }

    fn admits(&self, value: &Datum) -> bool {
        match (self, value) {
            (Self::Any, _) => true,
            (Self::Equal(own), _) => own == value,
            (Self::Form(form), _) => *form == NumberForm::of(value),
            (Self::TimeForm(form), _) => *form == TimeForm::of(value),
            (Self::Integer, _) => is_whole(value),
            (Self::NoOffset, _) => !matches!(value, Datum::Bytes(text) if ends_with_offset(text)),
            (Self::Ascii, Datum::Bytes(text)) => text.is_ascii(),
            (Self::Charset(charset), Datum::Bytes(text)) => charset.accepts(text).is_ok(),
            (Self::Date, Datum::Bytes(text)) => is_ordinary_time(text, 10),
            (Self::DateTime { fsp }, Datum::Bytes(text)) => is_ordinary_time(text, 20 + usize::from(*fsp)),
            _ => false,
        }
    }
}

/// Whether the text has ISO form and is valid for every temporal type, SQL mode and time zone offset.
fn is_ordinary_time(text: &[u8], bytes_max: usize) -> bool {
    let fits = |(byte, form): (&u8, &u8)| if *form == b'0' { byte.is_ascii_digit() } else { byte == form };
    let strict = SqlMode::NO_ZERO_DATE | SqlMode::NO_ZERO_IN_DATE;
    matches!(text.len(), 10 | 19 | 21..=26)
        && text.len() <= bytes_max
        && text.iter().zip(b"0000-00-00 00:00:00.000000").all(fits)
        && std::str::from_utf8(text)
            .is_ok_and(|text| ("1971".."2038").contains(&text) && Time::parse(text, 6, strict).is_ok())
}
