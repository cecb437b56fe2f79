//! Changes of CHECK constraints, written so that both MySQL and MariaDB follow them.
//!
//! Only MariaDB executes the content of `/*M! */`, and it skips that of `/*!80016 */`.

use tidewater_catalog::{CheckInfo, TableInfo};

use super::quoted;

/// MariaDB enforces every constraint, so one that is not enforced must always hold there.
pub(super) fn make_portable(check: &mut CheckInfo) {
    if !check.enforced {
        check.expr = format!("/*M! TRUE OR */ {}", check.expr);
    }
}

/// Returns the clauses that drop constraints, and those that add them. One is replaced if a name in it `is_rebound`.
pub(super) fn compare(
    old: &TableInfo,
    new: &TableInfo,
    is_rebound: &dyn Fn(&str) -> bool,
) -> (Vec<String>, Vec<String>) {
    let before: Vec<_> = old.checks.iter().map(|check| renamed(check, old, new)).collect();
    let stays = |check: &CheckInfo| {
        before.contains(check)
            && new.checks.contains(check)
            && !check.columns.iter().any(|name| is_rebound(name.lower()))
    };
    let dropped = before.iter().filter(|check| !stays(check));
    let added = new.checks.iter().filter(|check| !stays(check));
    (
        dropped.map(|check| format!("DROP CONSTRAINT /*M! IF EXISTS */ {}", quoted(&check.name))).collect(),
        added.map(add_clause).collect(),
    )
}

/// Returns the clauses that give MariaDB's constraints the generated names of a renamed table, as MySQL does by itself.
pub(super) fn rename_for_mariadb(old: &TableInfo, new: &TableInfo) -> String {
    let mut clauses = Vec::new();
    for check in &old.checks {
        let successor = renamed(check, old, new);
        if successor.name != check.name {
            clauses.extend([
                format!("DROP CONSTRAINT IF EXISTS {}", quoted(&check.name)),
                add_clause(&successor),
            ]);
        }
    }
    // A name or a string could end the comment and be executed. MariaDB does without such a constraint.
    clauses.retain(|clause| !clause.contains("*/") && !clause.contains("/*"));
    if clauses.is_empty() { String::new() } else { format!("/*M! {} */", clauses.join(", ")) }
}

fn renamed(check: &CheckInfo, old: &TableInfo, new: &TableInfo) -> CheckInfo {
    let number = check.generated_number(old.name.as_str());
    let name = number
        .map_or_else(|| check.name.clone(), |number| CheckInfo::generated_name(new.name.as_str(), number));
    CheckInfo { name, ..check.clone() }
}

fn add_clause(check: &CheckInfo) -> String {
    let enforcement = if check.enforced { "" } else { " /*!80016 NOT ENFORCED */" };
    format!("ADD CONSTRAINT {} CHECK ({}){enforcement}", quoted(&check.name), check.expr)
}
