//! Warnings about join hints, in the words of TiDB, whose hints these are.

use tidewater_parser::ast::{Hint, HintArg};

/// The hints for one side of a join contradict each other.
pub(crate) const CONFLICT: &str = "Join hints are conflict, you can only specify one type of join";
pub(crate) const CONFLICT_OF_SIDES: &str =
    "Join hints conflict after join reorder phase, you can only specify one type of join";
pub(crate) const SEVERAL_LEADING: &str = "We can only use one leading hint at most, when multiple leading hints are \
    used, all leading hints will be invalid";
pub(crate) const LEADING_AND_STRAIGHT: &str = "We can only use the straight_join hint, when we use the leading hint \
    and straight_join hint at the same time, all leading hints will be invalid";
pub(crate) const PARTIAL_LEADING: &str =
    "leading hint is inapplicable, check if the leading hint table is valid";
pub(crate) const NO_SUBQUERY: &str = "NO_DECORRELATE() is inapplicable because it's not in an IN subquery, an EXISTS \
    subquery, an ANY/ALL/SOME subquery or a scalar subquery.";

/// Hints that have an older name.
const SYNONYMS: [[&str; 2]; 3] =
    [["INL_JOIN", "TIDB_INLJ"], ["MERGE_JOIN", "TIDB_SMJ"], ["HASH_JOIN", "TIDB_HJ"]];

/// The warning for the tables of a hint that do not exist or are repeated, if there are any.
pub(crate) fn unmatched_tables(hint: &Hint, mut exists: impl FnMut(&str) -> bool) -> Option<String> {
    let unmatched: Vec<_> = hint
        .args
        .iter()
        .enumerate()
        .filter_map(|(at, arg)| table_name(arg).filter(|name| !exists(name) || hint.args[..at].contains(arg)))
        .collect();
    (!unmatched.is_empty()).then(|| {
        let (names, hint) = (unmatched.join(", "), quoted(hint));
        format!(
            "There are no matching table names for ({names}) in optimizer hint {hint}. \
             Maybe you can use the table alias name"
        )
    })
}

pub(crate) fn no_index_join(hint: &Hint, has_keys: bool) -> String {
    if hint.name == "inl_merge_join" {
        return "The INDEX MERGE JOIN hint is deprecated for usage, try other hints.".to_owned();
    }
    let reason = if has_keys { "" } else { " without column equal ON condition" };
    format!("Optimizer Hint {} is inapplicable{reason}", quoted(hint))
}

pub(crate) fn table_name(arg: &HintArg) -> Option<String> {
    if let HintArg::Table { name, .. } = arg { Some(name.lower()) } else { None }
}

fn quoted(hint: &Hint) -> String {
    let name = hint.name.to_uppercase();
    let tables = hint.args.iter().filter_map(table_name).collect::<Vec<_>>().join(", ");
    match SYNONYMS.iter().find(|pair| pair.iter().any(|own| *own == name)) {
        Some([new, old]) => format!("/*+ {new}({tables}) */ or /*+ {old}({tables}) */"),
        None => format!("/*+ {name}({tables}) */"),
    }
}
