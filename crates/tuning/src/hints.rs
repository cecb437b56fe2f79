//! Hints that set variables for one statement: `/*+ SET_VAR(name = value) MAX_EXECUTION_TIME(ms) */`.
//!
//! The values hold until the next statement begins, because rows are still computed when a statement has given its
//! result. A hint that cannot be followed is a warning, never an error.

use std::sync::Arc;

use tidewater_parser::ast::{Hint, HintArg, QueryBody, SetItem, Statement};
use tidewater_parser::visit::{Visitor, walk_all};
use tidewater_statement::WarningList;
use tidewater_statement::error::tidb_error;
use tidewater_sysvars::internal::{after_assignment, is_followed};
use tidewater_sysvars::{self as sysvars, Effect, Scope, SessionVariables, VariableId};
use tidewater_types::{Datum, ErrorCode, SqlError, Warning, WarningLevel};

/// MySQL's variables that a hint may set, sorted; of TiDB's it may set all that sessions have.
const HINTABLE: &[&str] = &[
    "auto_increment_increment",
    "auto_increment_offset",
    "big_tables",
    "bulk_insert_buffer_size",
    "cte_max_recursion_depth",
    "default_tmp_storage_engine",
    "div_precision_increment",
    "end_markers_in_json",
    "eq_range_index_dive_limit",
    "foreign_key_checks",
    "group_concat_max_len",
    "insert_id",
    "internal_tmp_mem_storage_engine",
    "join_buffer_size",
    "lock_wait_timeout",
    "max_error_count",
    "max_execution_time",
    "max_heap_table_size",
    "max_join_size",
    "max_length_for_sort_data",
    "max_points_in_geometry",
    "max_seeks_for_key",
    "max_sort_length",
    "optimizer_prune_level",
    "optimizer_search_depth",
    "optimizer_switch",
    "range_alloc_block_size",
    "range_optimizer_max_mem_size",
    "read_buffer_size",
    "read_rnd_buffer_size",
    "sort_buffer_size",
    "sql_auto_is_null",
    "sql_big_selects",
    "sql_buffer_result",
    "sql_mode",
    "sql_require_primary_key",
    "sql_safe_updates",
    "sql_select_limit",
    "time_zone",
    "timestamp",
    "tmp_table_size",
    "unique_checks",
    "updatable_views_with_limit",
    "windowing_use_high_precision",
];

/// Variables that act when SET assigns them or after a statement has ended, so that a hint could not apply them.
const UNHINTABLE: &[&str] = &["tidb_idle_transaction_timeout", "tidb_redact_log", "tidb_snapshot"];

/// The previous values of the variables that hints have set.
#[derive(Debug, Default)]
pub struct HintedVariables(Vec<(VariableId, Arc<str>)>);

impl HintedVariables {
    /// Whether no hint is in effect.
    #[doc(hidden)]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a hint has set a variable.
    #[doc(hidden)]
    pub fn contains(&self, name: &str) -> bool {
        self.0.iter().any(|(id, _)| id.definition().name == name)
    }

    /// Restores the previous values.
    pub fn restore(&mut self, vars: &mut SessionVariables) {
        while let Some((id, value)) = self.0.pop() {
            vars.set(id, &value);
        }
    }

    /// Takes back what hints of the last statement set, and sets what those of this one say.
    pub fn follow(&mut self, vars: &mut SessionVariables, warnings: &WarningList, statement: &Statement) {
        self.follow_text(vars, warnings, statement, "");
    }

    /// As [`Self::follow`], and also follows `SET_VAR` in the inner query blocks of `sql`, the statement's text.
    #[doc(hidden)]
    pub fn follow_text(
        &mut self,
        vars: &mut SessionVariables,
        warnings: &WarningList,
        statement: &Statement,
        sql: &str,
    ) {
        self.restore(vars);
        let inner = if mentions_set_var(sql) { inner_set_var(statement) } else { Vec::new() };
        for (name, value) in hints(statement).iter().chain(&inner).flat_map(settings) {
            if let Err(error) = self.set(vars, warnings, &name, &value) {
                let (level, code, message) = (WarningLevel::Warning, error.code, error.message);
                warnings.push(Warning { level, code, message });
            }
        }
    }

    fn set(
        &mut self,
        vars: &mut SessionVariables,
        warnings: &WarningList,
        name: &str,
        text: &str,
    ) -> Result<(), SqlError> {
        let id: VariableId = sysvars::find(name)
            .ok_or_else(|| tidb_error(3128, format!("Unresolved name '{name}' for SET_VAR hint")))?;
        let definition = id.definition();
        let is_hintable = HINTABLE.binary_search(&definition.name).is_ok()
            || ["tidb_", "tidewater_opt_", "tikv_", "tiflash_", "mpp_"]
                .iter()
                .any(|prefix| definition.name.starts_with(prefix));
        if !is_hintable
            || UNHINTABLE.contains(&definition.name)
            || !matches!(definition.scope, Scope::Both | Scope::Session)
        {
            return Err(tidb_error(3637, format!("Variable '{name}' cannot be set using SET_VAR hint.")));
        }
        if self.0.iter().any(|(earlier, _)| *earlier == id) {
            return Err(tidb_error(
                3126,
                format!("Hint SET_VAR({name}={text}) is ignored as conflicting/duplicated"),
            ));
        }
        self.set_for_statement(vars, warnings, id, with_suffix(text).as_deref().unwrap_or(text))?;
        if !matches!(definition.effect, Effect::Works | Effect::Moot)
            && !is_followed(definition, vars.get(id))
            && !vars.get(id).eq_ignore_ascii_case(definition.default)
        {
            warnings.push(definition.no_effect());
        }
        Ok(())
    }

    /// Checks a value, and sets a variable to it until the statement ends.
    #[doc(hidden)]
    pub fn set_for_statement(
        &mut self,
        vars: &mut SessionVariables,
        warnings: &WarningList,
        id: VariableId,
        text: &str,
    ) -> Result<(), SqlError> {
        let value = match (text.parse::<i64>(), text.parse::<u64>(), text.parse::<f64>()) {
            (Ok(value), ..) => Datum::Int(value),
            (_, Ok(value), _) => Datum::UInt(value),
            (.., Ok(value)) => Datum::Double(value),
            _ => Datum::Bytes(text.as_bytes().to_vec()),
        };
        let checked = sysvars::check(id.definition(), &value, text)?;
        if let Some(message) = checked.truncated {
            warnings.push(Warning::new(ErrorCode::TruncatedWrongValue, message));
        }
        let assigned = after_assignment(id.definition(), vars.get(id), checked.value);
        self.0.push((id, vars.get(id).clone()));
        vars.set(id, &assigned);
        Ok(())
    }
}

/// Returns the statement's last `RESOURCE_GROUP` hint.
#[inline]
pub fn resource_group_hint(statement: &Statement) -> Option<&Hint> {
    hints(statement).iter().rfind(|hint| hint.name == "resource_group")
}

/// The hints behind the first word of a statement.
fn hints(statement: &Statement) -> &[Hint] {
    match crate::explain::explained(statement).unwrap_or(statement) {
        Statement::Query(query) => of_body(&query.body),
        Statement::Insert(insert) => &insert.hints,
        Statement::Update(update) => &update.hints,
        Statement::Delete(delete) => &delete.hints,
        _ => &[],
    }
}

fn of_body(body: &QueryBody) -> &[Hint] {
    match body {
        QueryBody::Select(select) => &select.hints,
        QueryBody::SetOperation(operation) => of_body(&operation.first),
        QueryBody::Query(query) => of_body(&query.body),
        QueryBody::Values(_) | QueryBody::Table(_) => &[],
    }
}

/// Spares nearly all statements a copy and a walk of their syntax tree.
fn mentions_set_var(sql: &str) -> bool {
    const NAME: &[u8] = b"set_var";
    sql.contains("/*+") && sql.as_bytes().windows(NAME.len()).any(|word| word.eq_ignore_ascii_case(NAME))
}

/// The `SET_VAR` hints that [`hints`] does not return. They apply to the whole statement too.
fn inner_set_var(statement: &Statement) -> Vec<Hint> {
    struct Collect(Vec<Hint>);
    impl Visitor for Collect {
        fn hints(&mut self, hints: &mut Vec<Hint>) {
            self.0.extend(hints.drain(..).filter(|hint| hint.name == "set_var"));
        }
    }
    let parts: Vec<Statement> = match crate::explain::explained(statement).unwrap_or(statement) {
        Statement::CreateTable(create) => create.query.iter().cloned().map(Statement::Query).collect(),
        Statement::Do(values) => values.iter().cloned().map(Statement::select).collect(),
        Statement::Set(items) => {
            let query = |item: &SetItem| match item {
                SetItem::User { value, .. } => Some(Statement::select(value.clone())),
                _ => None,
            };
            // Restoring a hinted variable would undo an assignment to it, so all items must be user variables.
            items.iter().map(query).collect::<Option<Vec<_>>>().unwrap_or_default()
        }
        other => vec![other.clone()],
    };
    let mut found = Collect(Vec::new());
    for mut part in parts {
        walk_all(&mut part, &mut found);
    }
    found.0.retain(|hint| !hints(statement).contains(hint));
    found.0
}

/// The number that a value such as `16M` stands for.
fn with_suffix(text: &str) -> Option<String> {
    let mut units = [(['k', 'K'], 10), (['m', 'M'], 20), (['g', 'G'], 30)].into_iter();
    let (digits, shift) = units.find_map(|(unit, shift)| Some((text.strip_suffix(unit)?, shift)))?;
    Some(digits.parse::<u64>().ok()?.checked_mul(1 << shift)?.to_string())
}

/// What a hint sets.
fn settings(hint: &Hint) -> Vec<(String, String)> {
    match (hint.name.as_str(), &hint.args[..]) {
        ("set_var", args) => args
            .iter()
            .filter_map(|arg| match arg {
                HintArg::Assignment { name, value } => Some((name.to_lowercase(), value.clone())),
                _ => None,
            })
            .collect(),
        ("max_execution_time", [HintArg::Number { value, unit: None }]) => {
            vec![("max_execution_time".to_owned(), value.to_string())]
        }
        ("read_consistent_replica", []) => vec![("tidb_replica_read".to_owned(), "follower".to_owned())],
        ("memory_quota", [HintArg::Number { value, unit: Some(unit) }]) => {
            let bytes = value.saturating_mul(if unit.eq_ignore_ascii_case("GB") { 1 << 30 } else { 1 << 20 });
            vec![("tidb_mem_quota_query".to_owned(), bytes.to_string())]
        }
        _ => Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_list_is_sorted_and_of_known_variables() {
        assert!(HINTABLE.is_sorted());
        for name in HINTABLE.iter().chain(UNHINTABLE) {
            assert!(sysvars::find(name).is_some(), "{name}");
        }
    }
}
