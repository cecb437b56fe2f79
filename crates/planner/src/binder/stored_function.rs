//! Calls of stored functions.
//!
//! Their bodies read tables, which expressions cannot. So a call is an operator that adds a column to the plan so far,
//! as a subquery is. A call in a branch that a row does not take must not happen: it gets that branch's condition as a
//! *guard*.

use std::sync::Arc;

use tidewater_catalog::ProgramKind;
use tidewater_expr::{ColumnRef, Expr, StoredFunction, TableFunction};
use tidewater_parser::ast;
use tidewater_plan::{JoinKind, SortItem};
use tidewater_types::{ErrorCode, SqlError, deeper};

use super::branch::as_branching_call;
use super::dml::stored_as;
use super::{Binder, Env};
use crate::PlanError;
use crate::expr_tools::{column_ids, covered_by, same, visit};
use crate::logical::{Generate, Logical};

/// A call in GROUP BY, whose column the same call in later clauses reads.
pub(super) struct GroupedCall {
    program: i64,
    args: Vec<Expr>,
    column: ColumnRef,
    /// Several places in the keys read it, so it has no guard.
    is_shared: bool,
}

impl Binder<'_> {
    pub(super) fn bind_stored_function(
        &mut self,
        env: &mut Env<'_>,
        call: &ast::FunctionCall,
        args: Vec<Expr>,
    ) -> Result<Expr, PlanError> {
        let schema = self.cx.info_schema;
        let database = &self.home_of_call(call.schema.as_deref())?;
        let name = format!("{}.{}", database.to_lowercase(), call.name);
        let program = schema.program(database, ProgramKind::Function, &call.name);
        let Some((program, result)) = program.and_then(|program| Some((program, program.returns.as_ref()?)))
        else {
            return Err(PlanError::NoSuchFunction(name));
        };
        if args.len() != program.parameters.len() {
            return Err(PlanError::Sql(SqlError::with(
                ErrorCode::SpWrongNoOfArgs,
                &[&program.kind, &name, &program.parameters.len(), &args.len()],
            )));
        }
        let passed = args.into_iter().zip(&program.parameters);
        let args: Vec<_> = passed.map(|(arg, parameter)| stored_as(arg, &parameter.field_type)).collect();
        let is_same = |known: &&mut GroupedCall| {
            known.program == program.id
                && known.args.iter().zip(&args).all(|(one, other)| same(one, other))
                && env.plan.column_ids().contains(&known.column.unique_id)
        };
        // The argument of an aggregate has branches of its own, and so needs a call of its own.
        let is_key = env.clause == "group statement";
        let may_share = is_key || env.aggregates.is_some();
        if may_share && let Some(known) = self.grouped_calls.iter_mut().find(is_same) {
            if is_key {
                known.is_shared = true;
                remove_guard(&mut env.plan, known.column.unique_id);
            }
            return Ok(Expr::Column(known.column.clone()));
        }
        let column = self.computed_column(result.field_type.clone());
        self.computed.note_above_literals(&column);
        if is_key {
            self.grouped_calls.push(GroupedCall {
                program: program.id,
                args: args.clone(),
                column: column.clone(),
                is_shared: false,
            });
        }
        self.newest_call = column.unique_id;
        let is_constant =
            program.deterministic && env.clause == "where clause" && args.iter().all(is_known_beforehand);
        let function = StoredFunction {
            database: database.to_owned(),
            name: program.name.to_string(),
            field_type: result.field_type.clone(),
            of_sequence: None,
            through: self.view_of_definer().map(|view| view.0),
        };
        let above = |child| call_above(child, function, args, &column);
        if is_constant {
            // As a table of one row it is called once, and its result can be looked up in an index.
            self.attach(
                env,
                above(Logical::Dual { rows: 1, schema: Vec::new() }),
                JoinKind::Inner,
                Vec::new(),
                Vec::new(),
            );
        } else {
            env.plan.replace_with(above);
        }
        Ok(Expr::Column(column))
    }

    /// The database of a function or sequence: the one named, else that of the view around, else the current one.
    pub(super) fn home_of_call(&self, named: Option<&str>) -> Result<String, PlanError> {
        let of_view = self
            .views
            .last()
            .and_then(|view| self.cx.info_schema.located_table(*view))
            .map(|(home, _)| home.as_str());
        named.or(of_view).or(self.cx.current_db).map(str::to_owned).ok_or(PlanError::NoDatabaseSelected)
    }

    /// Guards the calls in the branches of `expr`. The columns that were made for it begin at `first_column`.
    pub(super) fn guard_calls(
        &mut self,
        plan: &mut Logical,
        expr: &Expr,
        first_column: u64,
    ) -> Result<(), PlanError> {
        let Some(call) = as_branching_call(expr) else { return Ok(()) };
        let name = call.function.name;
        let mut unguarded = first_column;
        for (position, arg) in call.args.iter().enumerate() {
            let earlier = &call.args[..position];
            if earlier.last().is_some_and(|before| !self.is_repeatable(before)) {
                return Ok(());
            }
            // Arguments were bound in order, so each has its own run of columns.
            let end = column_ids(arg).last().map_or(0, |last| last + 1).max(unguarded);
            if position > 0 && end > unguarded {
                let guard = self.guard(name, earlier)?;
                self.add_guard(plan, unguarded..end, &guard)?;
            }
            unguarded = end;
        }
        Ok(())
    }

    fn add_guard(
        &self,
        mut plan: &mut Logical,
        columns: std::ops::Range<u64>,
        guard: &Expr,
    ) -> Result<(), PlanError> {
        loop {
            plan = match plan {
                Logical::Generate(call) if call.is_call() && call.columns[0].unique_id >= columns.start => {
                    let id = call.columns[0].unique_id;
                    let is_shared =
                        self.grouped_calls.iter().any(|own| own.is_shared && own.column.unique_id == id);
                    if columns.contains(&id) && !is_shared {
                        call.args[0] = self.call("and", vec![guard.clone(), call.args[0].clone()])?;
                    }
                    &mut call.child
                }
                Logical::Join(subquery) => &mut subquery.left,
                Logical::Projection { child, schema, .. }
                    if schema.last().is_some_and(|guard| guard.unique_id >= columns.start) =>
                {
                    child
                }
                _ => return Ok(()),
            };
        }
    }
}

fn remove_guard(plan: &mut Logical, column: u64) {
    match plan {
        Logical::Generate(call) if call.is_call() && call.columns[0].unique_id == column => {
            call.args[0] = Expr::int(1)
        }
        _ => plan.children_mut().into_iter().for_each(|child| deeper(|| remove_guard(child, column))),
    }
}

/// Adds the result of a call to each row of a plan.
pub(super) fn call_above(
    child: Logical,
    function: StoredFunction,
    args: Vec<Expr>,
    column: &ColumnRef,
) -> Logical {
    Logical::Generate(Box::new(Generate {
        child,
        function: TableFunction::Stored(Arc::new(function)),
        args: [Expr::int(1)].into_iter().chain(args).collect(),
        columns: vec![column.clone()],
        outer: false,
        has_distinct_rows: false,
        is_optional: false,
        consumed: Default::default(),
    }))
}

/// Sorts below the calls at the top of a plan, so that they are made in that order.
pub(super) fn sort_before_calls(plan: Logical, by: Vec<SortItem>) -> Logical {
    match plan {
        Logical::Generate(mut call)
            if call.is_call() && by.iter().all(|item| covered_by(&item.expr, &call.child.column_ids())) =>
        {
            call.child.replace_with(|child| deeper(|| sort_before_calls(child, by)));
            Logical::Generate(call)
        }
        plan => Logical::Sort { child: Box::new(plan), by },
    }
}

fn is_known_beforehand(expr: &Expr) -> bool {
    let mut reads_rows = false;
    visit(expr, &mut |part| reads_rows |= matches!(part, Expr::Column(_) | Expr::Correlated { .. }));
    !reads_rows && expr.is_deterministic()
}
