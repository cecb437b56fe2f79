//! Window functions of a query block: found by their syntax, computed behind HAVING, read by column.

mod definition;
mod frame;

use tidewater_expr::{ColumnRef, Expr, FrameBound, WindowCall, build_cast, collate};
use tidewater_parser::ast;
use tidewater_plan::SortItem;
use tidewater_types::{Datum, ErrorCode, SqlError, deeper};

use super::grouping::Grouping;
use super::query::position_of;
use super::result_type::with_type;
use super::{Binder, Env};
use crate::PlanError;
use crate::expr_tools::{column_ids, is_deferred, same};
use crate::logical::{Logical, Window};
use definition::Definition;

/// Most windows of one block, as in MySQL.
const WINDOWS_MAX: usize = 127;

/// A call in the statement, and the column that holds its result.
pub(crate) type BoundWindow = (ast::WindowCall, ColumnRef);

/// Keys that are no plain columns, with the columns that are computed for them below all windows.
type ComputedKeys = Vec<(Expr, ColumnRef)>;

impl Binder<'_> {
    /// Puts the windows of `calls` above `env.plan`, and their results in sight.
    pub(super) fn bind_windows(
        &mut self,
        env: &mut Env<'_>,
        named: &[ast::NamedWindow],
        calls: Vec<&ast::WindowCall>,
        grouping: Option<&Grouping>,
    ) -> Result<(), PlanError> {
        let too_many = || PlanError::Unsupported(format!("more than {WINDOWS_MAX} windows in a SELECT"));
        if named.len() > WINDOWS_MAX {
            return Err(too_many());
        }
        // Windows that no function uses have to be right, too.
        for definition in Definition::of_clause(named)? {
            let window = self.bind_window(env, &definition, grouping, &mut Vec::new())?;
            self.bind_frame(&definition, &window.order_by)?;
        }
        let (mut windows, mut bound, mut keys) = (Vec::<Window>::new(), Vec::new(), Vec::new());
        for call in calls {
            let definition = Definition::of_call(&call.over, named)?;
            let window = self.bind_window(env, &definition, grouping, &mut keys)?;
            env.clause = "field list";
            let mut function = self.bind_window_call(env, &call.function, &definition, &window.order_by)?;
            for expr in function.exprs_mut() {
                *expr = over_groups(expr.clone(), grouping, "SELECT list", env)?;
            }
            let column = self.computed_column(function.field_type());
            self.computed.note_claims(&column, function.inputs());
            let position = place_of(window, &mut windows);
            windows[position].calls.push((function, column.clone()));
            bound.push((call.clone(), column));
            if windows.len() > WINDOWS_MAX {
                return Err(too_many());
            }
        }
        if !keys.is_empty() {
            let passed = env.plan.schema().into_iter().map(|column| (Expr::Column(column.clone()), column));
            let (exprs, schema) = passed.chain(keys).unzip();
            env.plan.replace_with(|child| Logical::Projection { child: Box::new(child), exprs, schema });
        }
        // A window without keys numbers the rows of ROLLUP in the order in which they are returned.
        if let Some(rollup) =
            env.rollup.clone().filter(|_| windows.first().is_some_and(|first| !first.has_keys()))
        {
            let by =
                self.rollup_order(&rollup)?.into_iter().map(|(expr, desc)| SortItem { expr, desc }).collect();
            env.plan.replace_with(|child| Logical::Sort { child: Box::new(child), by });
        }
        for window in windows {
            env.plan.replace_with(|child| Logical::Window(Box::new(Window { child, ..window })));
        }
        env.windows = bound;
        Ok(())
    }

    /// A window without input and functions.
    fn bind_window(
        &mut self,
        env: &mut Env<'_>,
        definition: &Definition<'_>,
        grouping: Option<&Grouping>,
        computed: &mut ComputedKeys,
    ) -> Result<Window, PlanError> {
        let mut key = |key: &ast::Expr, clause| {
            if position_of(key).is_some() {
                return Err(definition.error(ErrorCode::WindowIllegalOrderBy));
            }
            if has_window(key) {
                return Err(definition.error(ErrorCode::WindowNestedWindowFuncUseInWindowSpec));
            }
            env.clause = clause;
            // A bare name means a column, even one of an outer block, rather than an alias.
            let (aliases, is_name) = (env.aliases, matches!(key, ast::Expr::Column(_)));
            if is_name {
                env.aliases = &[];
            }
            let bound = self.bind_expr(env, key);
            env.aliases = aliases;
            let key = match bound {
                Err(error @ PlanError::UnknownColumn { .. }) if is_name => {
                    self.reject(error)?;
                    self.bind_expr(env, key)?
                }
                other => other?,
            };
            let key = over_groups(key, grouping, "PARTITION BY or ORDER BY clause of window", env)?;
            if matches!(key, Expr::Column(_)) {
                return Ok(key);
            }
            let position = computed.iter().position(|(known, _)| same(known, &key)).unwrap_or_else(|| {
                computed.push((key.clone(), self.computed_column(key.field_type())));
                computed.len() - 1
            });
            Ok(Expr::Column(computed[position].1.clone()))
        };
        let partition_by = definition.partition_by.iter().map(|expr| key(expr, "window partition by"));
        let partition_by = partition_by.collect::<Result<_, _>>()?;
        let mut order_by = Vec::new();
        for item in definition.order_by {
            order_by.push(SortItem { expr: key(&item.expr, "window order by")?, desc: item.descending });
        }
        Ok(Window {
            child: Logical::Dual { rows: 0, schema: Vec::new() },
            partition_by,
            order_by,
            calls: Vec::new(),
        })
    }

    fn bind_window_call(
        &mut self,
        env: &mut Env<'_>,
        function: &ast::WindowFunction,
        definition: &Definition<'_>,
        order: &[SortItem],
    ) -> Result<WindowCall, PlanError> {
        let frame = self.bind_frame(definition, order)?;
        let unsupported = |what: &str| Err(PlanError::Unsupported(what.to_owned()));
        let (name, args) = match function {
            ast::WindowFunction::Aggregate(call)
                if call.distinct
                    && !matches!(
                        call.function,
                        ast::AggregateFunction::Min | ast::AggregateFunction::Max
                    ) =>
            {
                return unsupported("<window function>(DISTINCT ..)");
            }
            ast::WindowFunction::Aggregate(call) => {
                let call = ast::AggregateCall { distinct: false, ..call.clone() };
                return Ok(WindowCall::Aggregate(self.bind_aggregate(env, &call)?, frame));
            }
            ast::WindowFunction::Call { ignore_nulls: true, .. } => return unsupported("IGNORE NULLS"),
            ast::WindowFunction::Call { from_last: true, .. } => return unsupported("FROM LAST"),
            ast::WindowFunction::Call { name, args, .. } => (name.as_str(), args.as_slice()),
        };
        let count = |binder: &mut Self, arg: &ast::Expr, least: u64| {
            if name != "nth_value" {
                binder.check_window_count(arg)?;
            }
            let count = binder.window_count(arg)?.filter(|count| *count >= least);
            count.ok_or_else(|| refused(ErrorCode::WrongArguments, name))
        };
        Ok(match (name, args) {
            ("row_number", []) => WindowCall::RowNumber,
            ("rank", []) => WindowCall::Rank,
            ("dense_rank", []) => WindowCall::DenseRank,
            ("percent_rank", []) => WindowCall::PercentRank,
            ("cume_dist", []) => WindowCall::CumeDist,
            ("ntile", [buckets]) => WindowCall::Ntile(count(self, buckets, 1)?),
            ("first_value", [value]) => WindowCall::NthValue(self.bind_returned(env, value)?, 0, frame),
            ("last_value", [value]) => WindowCall::LastValue(self.bind_returned(env, value)?, frame),
            ("nth_value", [value, n]) => {
                WindowCall::NthValue(self.bind_returned(env, value)?, count(self, n, 1)? - 1, frame)
            }
            ("lead" | "lag", [value, rest @ ..]) if rest.len() <= 2 => {
                let distance = rest.first().map_or(Ok(1), |distance| count(self, distance, 0))?;
                let offset = i64::try_from(distance).unwrap_or(i64::MAX) * if name == "lag" { -1 } else { 1 };
                let (value, default) = self.bind_with_default(env, value, rest.get(1))?;
                WindowCall::Shifted { value, offset, default }
            }
            _ => return Err(super::strict::syntax_error(&name)),
        })
    }

    /// The argument whose values a window function returns.
    fn bind_returned(&mut self, env: &mut Env<'_>, value: &ast::Expr) -> Result<Expr, PlanError> {
        let value = self.bind_expr(env, value)?;
        Ok(self.passed_on(value))
    }

    /// Both in the type that IFNULL would have.
    fn bind_with_default(
        &mut self,
        env: &mut Env<'_>,
        value: &ast::Expr,
        default: Option<&ast::Expr>,
    ) -> Result<(Expr, Expr), PlanError> {
        let value = self.bind_returned(env, value)?;
        let Some(default) = default else {
            let null = Expr::literal(Datum::Null, value.field_type());
            return Ok((value, null));
        };
        let default = self.bind_expr(env, default)?;
        let operands = [value.clone(), default.clone()];
        let either = self.call("ifnull", operands.to_vec())?;
        let mut common = either.field_type();
        if common.is_text() && !common.is_vector() {
            let collation = self.collation_holding(collate::of(&either), &operands);
            if collation != common.collation {
                common = common.with_collation(collation);
            }
        }
        common.flags.remove(tidewater_types::TypeFlags::NOT_NULL);
        Ok((with_type(value, common.clone()), build_cast(default, common)))
    }

    /// The value of an expression that is the same for all rows, as a literal; `None` if it is not.
    fn window_constant(&mut self, expr: &ast::Expr) -> Result<Option<Expr>, PlanError> {
        let expr = match self.bind_expr(&mut Env::empty("field list"), expr) {
            Err(PlanError::UnknownColumn { .. }) => return Ok(None),
            bound => bound?,
        };
        if crate::expr_tools::has_columns(&expr) || expr.is_correlated() {
            return Ok(None);
        }
        if is_deferred(&expr) {
            self.cacheable = false;
            // Only the result's columns are asked for: PREPARE.
            if self.cx.eval.params.is_empty() {
                return Ok(Some(Expr::int(1)));
            }
        }
        Ok(Some(Expr::literal(expr.eval_datum(self.cx.eval)?, expr.field_type())))
    }

    /// A constant whole number that is not negative.
    fn window_count(&mut self, expr: &ast::Expr) -> Result<Option<u64>, PlanError> {
        Ok(match self.window_constant(expr)? {
            Some(Expr::Literal { value: Datum::Int(count), .. }) => u64::try_from(count).ok(),
            Some(Expr::Literal { value: Datum::UInt(count), .. }) => Some(count),
            // Some drivers send all parameters as text.
            _ if matches!(expr, ast::Expr::Parameter(_)) => self.limit_number(expr).ok(),
            _ => None,
        })
    }
}

/// A window function where its result is used.
pub(super) fn window_result(env: &Env<'_>, call: &ast::WindowCall) -> Result<Expr, PlanError> {
    if let Some((_, column)) = env.windows.iter().find(|(known, _)| known == call) {
        return Ok(Expr::Column(column.clone()));
    }
    let name = match &call.function {
        ast::WindowFunction::Aggregate(call) => super::aggregate::aggregate_function(call.function)?.name(),
        ast::WindowFunction::Call { name, .. } => name,
    };
    Err(refused(ErrorCode::WindowInvalidWindowFuncUse, name))
}

/// Where `window` stands among `windows`, to which it is added if it is new. It goes next to one whose sort it can
/// share; the one with more keys runs first.
fn place_of(window: Window, windows: &mut Vec<Window>) -> usize {
    let is_same = |known: &Window| {
        known.partition_by.len() == window.partition_by.len()
            && known.sorts_for(&window)
            && window.sorts_for(known)
    };
    if let Some(position) = windows.iter().position(is_same) {
        return position;
    }
    let behind = windows.iter().rposition(|known| known.sorts_for(&window)).map(|position| position + 1);
    // As in MySQL, a window without keys does not see the order of one that is written after it.
    let is_served = |known: &Window| known.has_keys() && window.sorts_for(known);
    let position = behind.or_else(|| windows.iter().position(is_served)).unwrap_or(windows.len());
    windows.insert(position, window);
    position
}

/// If the only window of a block has no keys, MySQL sorts by the block's ORDER BY first. `ROW_NUMBER() OVER ()` then
/// numbers the rows as they are returned.
pub(super) fn sort_before_window(plan: &mut Logical, order: &[(Expr, bool)]) {
    let Logical::Window(window) = plan else { return };
    if window.has_keys()
        || matches!(window.child, Logical::Window(_))
        || !window.calls.iter().any(|(call, _)| depends_on_row_order(call))
    {
        return;
    }
    let available = window.child.column_ids();
    let mut by = Vec::new();
    for (expr, desc) in order {
        let used = column_ids(expr);
        if super::variables::varies_by_itself(expr) || !used.is_subset(&available) {
            return;
        }
        if !used.is_empty() {
            by.push(SortItem { expr: expr.clone(), desc: *desc });
        }
    }
    if !by.is_empty() {
        window.child.replace_with(|child| Logical::Sort { child: Box::new(child), by });
    }
}

/// Whether the order of peers shows in the results. If it does not, a sort would only cost time.
fn depends_on_row_order(call: &WindowCall) -> bool {
    match call {
        WindowCall::Rank | WindowCall::DenseRank | WindowCall::PercentRank | WindowCall::CumeDist => false,
        WindowCall::Aggregate(_, frame) => {
            matches!(frame.start, FrameBound::Rows(_)) || matches!(frame.end, FrameBound::Rows(_))
        }
        _ => true,
    }
}

fn over_groups(
    expr: Expr,
    grouping: Option<&Grouping>,
    clause: &'static str,
    env: &Env<'_>,
) -> Result<Expr, PlanError> {
    let Some(grouping) = grouping else { return Ok(expr) };
    grouping.check(&expr, 1, clause, &env.scope)?;
    Ok(grouping.show_keys(expr))
}

pub(super) fn refused(code: ErrorCode, name: &str) -> PlanError {
    PlanError::Sql(SqlError::with(code, &[&name]))
}

/// Adds the window functions of an expression; those of subqueries are the subqueries' own.
pub(super) fn find_windows<'e>(expr: &'e ast::Expr, found: &mut Vec<&'e ast::WindowCall>) {
    match expr {
        ast::Expr::Window(call) => found.push(call),
        other => other.children().into_iter().for_each(|child| deeper(|| find_windows(child, found))),
    }
}

pub(super) fn has_window(expr: &ast::Expr) -> bool {
    let mut found = Vec::new();
    find_windows(expr, &mut found);
    !found.is_empty()
}
