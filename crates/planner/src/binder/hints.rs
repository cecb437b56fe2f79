//! Optimizer hints in comments. A hint changes cost only, so one that cannot be followed is a warning.

use std::borrow::Cow;

use tidewater_parser::ast::{Hint, HintArg, Ident, Query, Statement, TableRef};
use tidewater_plan::JoinKind;
use tidewater_types::deeper;

use super::Binder;
use super::from::From;
use crate::PlanError;
use crate::hint_warnings::{self, table_name, unmatched_tables};
use crate::hints::{JoinHint, JoinMethod, OPTIMIZER_WARNING, Phases, SubqueryHint, ViewJoin};
use crate::logical::{DataSource, Logical};
use crate::query_blocks::{ViewPath, add_hints, first_hints, own_hints, place_hints};
use crate::storage::Engine;

impl Binder<'_> {
    /// Binds FROM, and notes the hints of its block at its tables. Those for subqueries wait until these are bound.
    pub(super) fn bind_hinted_from(
        &mut self,
        tables: &[TableRef],
        hints: &[Hint],
    ) -> Result<From, PlanError> {
        let paths = ViewPath::all(hints).into_iter();
        let for_views = paths.map(|path| (path.view.clone(), path.hints_within(hints))).collect();
        let around = std::mem::replace(&mut self.view_hints, for_views);
        let from = self.bind_from(tables);
        for (view, _) in std::mem::replace(&mut self.view_hints, around) {
            let reason = format!("there is no view '{}' in its FROM clause", view.as_str());
            self.warn_unless(Err(reason), "qb_name");
        }
        let mut from = from?;
        let follows_leading = self.check_leading(hints, &from.scope);
        for hint in
            own_hints(hints).filter(|hint| !is_for_joins(hint) && (follows_leading || hint.name != "leading"))
        {
            let outcome = self.try_hint(hint, &mut from);
            self.warn_unless(outcome, &hint.name);
        }
        Ok(from)
    }

    /// Warns and returns false if the LEADING hints of a block are invalid.
    fn check_leading(&self, hints: &[Hint], scope: &super::Scope) -> bool {
        let mut leading =
            own_hints(hints).filter(|hint| hint.name == "leading" && hint.query_block.is_none());
        let Some(hint) = leading.next() else { return true };
        let exists = |name: &str| first_column(scope, name).is_some();
        if leading.next().is_some() {
            self.warn_of_hint(hint_warnings::SEVERAL_LEADING);
        } else if own_hints(hints).any(|hint| hint.name == "straight_join") {
            self.warn_of_hint(hint_warnings::LEADING_AND_STRAIGHT);
        } else if let Some(warning) = unmatched_tables(hint, exists) {
            self.warn_of_hint(&warning);
            let is_local =
                hint.args.iter().all(|arg| matches!(arg, HintArg::Table { query_block: None, .. }));
            if is_local && hint.args.iter().filter_map(table_name).any(|name| exists(&name)) {
                self.warn_of_hint(hint_warnings::PARTIAL_LEADING);
            }
        } else {
            return true;
        }
        false
    }

    fn warn_of_hint(&self, message: &str) {
        self.cx.eval.warn(OPTIMIZER_WARNING, message.to_owned());
    }

    /// The query of a view with its own hints, and those of its reader, in their blocks.
    pub(super) fn with_view_hints<'s>(
        &mut self,
        alias: &Ident,
        query: &'s mut Statement,
    ) -> Cow<'s, Statement> {
        for (_, hints) in self.view_hints.extract_if(.., |(view, _)| view.eq_ignore_case(alias.as_str())) {
            add_hints(query, hints);
        }
        place_hints(query)
    }

    /// Notes the hints for joins, once WHERE has added those with subqueries.
    pub(super) fn follow_join_hints(&self, hints: &[Hint], scope: &super::Scope, plan: &mut Logical) {
        for hint in own_hints(hints).filter(|hint| is_for_joins(hint)) {
            let outcome = names(hint).and_then(|names| match (join_hint(hint), &names[..]) {
                (Some(how), [_, ..]) => {
                    let note = |name: &str| self.note_join(scope, plan, name, how, hint).is_ok();
                    if let Some(warning) = unmatched_tables(hint, note) {
                        self.warn_of_hint(&warning);
                    }
                    Ok(())
                }
                (None, [word]) => {
                    rewrite_subqueries(
                        plan,
                        if word == "true" { SubqueryHint::InnerJoin } else { SubqueryHint::SemiJoin },
                    );
                    Ok(())
                }
                _ => Err("its arguments are missing".to_owned()),
            });
            self.warn_unless(outcome, &hint.name);
        }
    }

    fn note_join(
        &self,
        scope: &super::Scope,
        plan: &mut Logical,
        name: &str,
        hint: JoinHint,
        written: &Hint,
    ) -> Result<(), String> {
        let view = (self.depth, first_column(scope, name));
        let mut found = tables(scope, plan, name)?;
        if hint == JoinHint::By(JoinMethod::Index) {
            found.iter_mut().for_each(|source| source.hints.index_join = Some(Box::new(written.clone())));
        }
        match &mut found[..] {
            [source] => source.hints.joins.push(hint),
            sources => {
                sources.iter_mut().for_each(|source| source.hints.view_joins.push(ViewJoin { view, hint }))
            }
        }
        Ok(())
    }

    fn warn_unless(&self, outcome: Result<(), String>, hint: &str) {
        if let Err(reason) = outcome {
            self.cx.eval.warn(
                OPTIMIZER_WARNING,
                format!("Optimizer hint {} is ignored: {reason}", hint.to_uppercase()),
            );
        }
    }

    fn try_hint(&mut self, hint: &Hint, from: &mut From) -> Result<(), String> {
        let From { plan, scope } = from;
        match (hint.name.as_str(), &names(hint)?[..]) {
            ("set_var" | "max_execution_time" | "memory_quota", _)
                if self.views.is_empty() && !is_valid_setting(hint) =>
            {
                return Err("its arguments are invalid".to_owned());
            }
            // The session follows these.
            (
                "set_var"
                | "max_execution_time"
                | "memory_quota"
                | "resource_group"
                | "read_consistent_replica",
                _,
            )
            | ("qb_name", [_]) => {}
            // These ask for what is always done.
            ("agg_to_cop" | "limit_to_cop", _) => {}
            ("no_index_hash_join" | "no_index_merge_join", names @ [_, ..]) => {
                names.iter().try_for_each(|name| tables(scope, plan, name).map(drop))?;
            }
            ("read_from_storage", names @ [_, _, ..]) => self.choose_engines(from, names)?,
            (kind @ ("mpp_1phase_agg" | "mpp_2phase_agg"), _) => {
                let phases = if kind == "mpp_1phase_agg" { Phases::One } else { Phases::Two };
                sources(plan).into_iter().for_each(|source| _ = source.hints.phases.get_or_insert(phases));
            }
            // The block around follows these.
            ("no_decorrelate" | "semi_join_rewrite" | "merge", []) if self.depth > 0 => {}
            ("no_decorrelate", []) => self.warn_of_hint(hint_warnings::NO_SUBQUERY),
            ("ignore_plan_cache", _) => self.cacheable = false,
            ("straight_join" | "join_fixed_order", _) => super::select::keep_join_order(plan),
            ("leading" | "join_prefix" | "join_order", names @ [_, ..]) => self.lead(from, names)?,
            (kind @ ("stream_agg" | "hash_agg"), _) => {
                sources(plan)
                    .into_iter()
                    .for_each(|source| _ = source.hints.streams.get_or_insert(kind == "stream_agg"));
            }
            ("no_index_merge", _) => {
                sources(plan).into_iter().for_each(|source| source.hints.merge = Some(false))
            }
            ("use_index_merge" | "index_merge", [name, indexes @ ..]) => {
                let source = table(scope, plan, name)?;
                check_indexes(source, indexes)?;
                source.hints.merge.get_or_insert(true);
                source.hints.merged.extend_from_slice(indexes);
            }
            ("nth_plan", _) => match hint.args[..] {
                [HintArg::Number { value: number @ 1.., unit: None }] => self.nth_plan = Some(number),
                _ => return Err("plan numbers start at 1".to_owned()),
            },
            (
                kind @ ("use_index" | "force_index" | "index" | "order_index" | "no_order_index"
                | "ignore_index" | "no_index"),
                [name, indexes @ ..],
            ) => {
                choose_indexes(table(scope, plan, name)?, kind, indexes)?;
            }
            _ => return Err("it is not supported here".to_owned()),
        }
        Ok(())
    }

    /// `names` are engines, each followed by its tables.
    fn choose_engines(&self, From { plan, scope }: &mut From, names: &[String]) -> Result<(), String> {
        let mut engine = None;
        for name in names {
            match (name.as_str(), engine) {
                ("tikv", _) => engine = Some(Engine::Rows),
                ("tiflash" | "columnar", _) => engine = Some(Engine::Columns),
                (_, None) => return Err(format!("'{name}' is not a storage engine")),
                (_, Some(engine)) => {
                    let found = tables(scope, plan, name).map(|sources| self.restrict_all(sources, engine));
                    self.warn_unless(found, "read_from_storage");
                }
            }
        }
        Ok(())
    }

    fn restrict_all(&self, sources: Vec<&mut DataSource>, engine: Engine) {
        for source in sources {
            let outcome = source.restrict_to(engine);
            let outcome = outcome.map_err(|reason| format!("{reason} (table `{}`)", source.table.alias));
            self.warn_unless(outcome, "read_from_storage");
        }
    }

    fn lead(&self, From { plan, scope }: &mut From, names: &[String]) -> Result<(), String> {
        if sources(plan).iter().any(|source| source.hints.leads.contains_key(&self.depth)) {
            return Err("the query block already has a join order".to_owned());
        }
        let mut members = members(plan, true);
        let position = |name: &String| {
            members.iter().position(|member| is_named(scope, member, name)).ok_or_else(|| no_table(name))
        };
        let mut order = names.iter().map(position).collect::<Result<Vec<_>, _>>()?;
        order.dedup();
        if members.len() == 1 {
            return Err("only inner joins can be reordered".to_owned());
        }
        for (place, member) in order.into_iter().enumerate() {
            sources(members[member])
                .into_iter()
                .for_each(|source| _ = source.hints.leads.insert(self.depth, place));
        }
        Ok(())
    }
}

/// What a subquery says of the join with it.
pub(super) fn subquery_hint(query: &Query) -> Option<SubqueryHint> {
    first_hints(query).iter().filter(|hint| hint.args.is_empty()).find_map(|hint| match hint.name.as_str() {
        "no_decorrelate" => Some(SubqueryHint::Apply),
        "semi_join_rewrite" => Some(SubqueryHint::InnerJoin),
        _ => None,
    })
}

fn is_for_joins(hint: &Hint) -> bool {
    hint.name == "use_toja" || join_hint(hint).is_some()
}

fn join_hint(hint: &Hint) -> Option<JoinHint> {
    Some(match hint.name.as_str() {
        "merge_join" | "tidb_smj" => JoinHint::By(JoinMethod::Merge),
        "hash_join" | "tidb_hj" => JoinHint::By(JoinMethod::Hash),
        "inl_join" | "inl_hash_join" | "inl_merge_join" | "tidb_inlj" => JoinHint::By(JoinMethod::Index),
        "no_merge_join" => JoinHint::NotBy(JoinMethod::Merge),
        "no_hash_join" => JoinHint::NotBy(JoinMethod::Hash),
        "no_index_join" => JoinHint::NotBy(JoinMethod::Index),
        "shuffle_join" => JoinHint::Shuffle,
        "broadcast_join" | "tidb_bcj" => JoinHint::Broadcast,
        "hash_join_build" => JoinHint::Build,
        "hash_join_probe" => JoinHint::Probe,
        _ => return None,
    })
}

fn names(hint: &Hint) -> Result<Vec<String>, String> {
    if let Some(block) = &hint.query_block {
        return Err(format!("query block '{block}' is not reachable from this hint"));
    }
    if matches!(&hint.args[..], [HintArg::Text(text)] if text.is_empty()) {
        return Err("its arguments are invalid".to_owned());
    }
    Ok(hint.args.iter().filter_map(table_name).collect())
}

/// Whether the session can read the arguments of a hint that sets a variable.
fn is_valid_setting(hint: &Hint) -> bool {
    match (hint.name.as_str(), &hint.args[..]) {
        ("set_var", args @ [_, ..]) => args.iter().all(|arg| matches!(arg, HintArg::Assignment { .. })),
        ("max_execution_time", [HintArg::Number { unit: None, .. }])
        | ("memory_quota", [HintArg::Number { unit: Some(_), .. }]) => true,
        _ => false,
    }
}

fn check_indexes(DataSource { table, .. }: &DataSource, indexes: &[String]) -> Result<(), String> {
    let exists = |name: &&String| {
        (*name == "primary" && table.info.pk_is_handle)
            || table.info.public_indices().any(|index| index.name.matches(name))
    };
    if let Some(missing) = indexes.iter().find(|name| !exists(name)) {
        return Err(format!("table '{}' has no key '{missing}'", table.alias));
    }
    Ok(())
}

fn choose_indexes(source: &mut DataSource, kind: &str, indexes: &[String]) -> Result<(), String> {
    check_indexes(source, indexes)?;
    // In MySQL's hints, no name stands for all indexes. In TiDB's, it stands for none.
    let mut all = Vec::new();
    if indexes.is_empty() && matches!(kind, "index" | "no_index") {
        let table = &source.table.info;
        all.extend(table.public_indices().map(|index| index.name.lower().to_owned()));
        all.extend(table.pk_is_handle.then(|| "primary".to_owned()));
    }
    let (hints, indexes) = (&mut source.hints, if all.is_empty() { indexes } else { &all });
    if matches!(kind, "ignore_index" | "no_index") {
        hints.ignore.extend_from_slice(indexes);
    } else {
        hints.only.get_or_insert_default().extend_from_slice(indexes);
        hints.force = true;
        hints.ordered = kind.ends_with("order_index").then_some(kind == "order_index");
    }
    Ok(())
}

fn rewrite_subqueries(mut plan: &mut Logical, hint: SubqueryHint) {
    while let Logical::Join(join) = plan {
        join.subquery.get_or_insert(hint);
        plan = &mut join.left;
    }
}

/// The table of this name, or the only one in the view or derived table of this name.
fn table<'p>(scope: &super::Scope, plan: &'p mut Logical, name: &str) -> Result<&'p mut DataSource, String> {
    <[_; 1]>::try_from(tables(scope, plan, name)?).map(|[source]| source).map_err(|_| no_table(name))
}

/// The table of this name, or all in the view or derived table of this name.
fn tables<'p>(
    scope: &super::Scope,
    plan: &'p mut Logical,
    name: &str,
) -> Result<Vec<&'p mut DataSource>, String> {
    let mut members = members(plan, false);
    let found = match members.iter().position(|member| is_named(scope, member, name)) {
        Some(position) => sources(members.swap_remove(position)),
        None => members
            .into_iter()
            .flat_map(sources)
            .filter(|source| source.table.alias.to_lowercase() == name)
            .take(1)
            .collect(),
    };
    if found.is_empty() { Err(no_table(name)) } else { Ok(found) }
}

fn no_table(name: &str) -> String {
    format!("there is no table '{name}' in its FROM clause")
}

fn is_named(scope: &super::Scope, member: &Logical, name: &str) -> bool {
    first_column(scope, name).is_some_and(|first| member.column_ids().contains(&first))
}

fn first_column(scope: &super::Scope, table: &str) -> Option<u64> {
    Some(scope.columns.iter().find(|column| column.table.to_lowercase() == table)?.column.unique_id)
}

/// What a FROM clause joins; where `movable`, a join whose order is fixed counts as one.
fn members(plan: &mut Logical, movable: bool) -> Vec<&mut Logical> {
    match plan {
        Logical::Join(join) if movable && (join.kind != JoinKind::Inner || join.straight || join.apply) => {
            vec![plan]
        }
        Logical::Join(_) | Logical::Selection { .. } => {
            plan.children_mut().into_iter().flat_map(|child| deeper(|| members(child, movable))).collect()
        }
        _ => vec![plan],
    }
}

fn sources(plan: &mut Logical) -> Vec<&mut DataSource> {
    match plan {
        Logical::DataSource(source) => vec![source],
        other => other.children_mut().into_iter().flat_map(|child| deeper(|| sources(child))).collect(),
    }
}
