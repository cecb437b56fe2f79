//! Replaces the parent's name by the branch's where it qualifies an object in SQL text.
//!
//! Programs are stored as they were written, so this edits tokens and keeps everything else. In `a.x`, `a` can also be
//! a table or an alias, but only if the text uses that name elsewhere without qualifying anything.

use std::collections::BTreeSet;

use tidewater_catalog::{CiName, quote_identifier};
use tidewater_parser::internal::{Token, TokenKind, tokens};
use tidewater_types::SqlMode;

/// The words that are followed by a table or routine, and never by a column.
const BEFORE_OBJECT: &[&str] = &["FROM", "JOIN", "INTO", "TABLE", "CALL"];

pub(super) struct Qualifiers {
    parent: CiName,
    quoted_branch: String,
    /// The tables and routines of the parent, in lower case.
    objects: BTreeSet<String>,
    /// The columns of all its tables, in lower case.
    columns: BTreeSet<String>,
}

impl Qualifiers {
    pub(super) fn new<'n>(
        parent: &CiName,
        branch: &CiName,
        objects: impl Iterator<Item = &'n CiName>,
        columns: impl Iterator<Item = &'n CiName>,
    ) -> Self {
        Self {
            parent: parent.clone(),
            quoted_branch: quote_identifier(branch.as_str(), '`'),
            objects: objects.map(|name| name.lower().to_owned()).collect(),
            columns: columns.map(|name| name.lower().to_owned()).collect(),
        }
    }

    /// Returns false if the text may still refer to the parent: by an ambiguous name, or in a string.
    pub(super) fn replace(&self, sql: &mut String, mode: SqlMode) -> bool {
        let tokens = tokens(sql, mode);
        let kind = |at: usize| tokens.get(at).map(|token| token.kind);
        let is_period = |at: usize| kind(at) == Some(TokenKind::Period);
        let is_parent = |token: &Token| {
            matches!(token.kind, TokenKind::Word | TokenKind::QuotedName) && self.parent.matches(&token.name)
        };
        let uses: Vec<usize> = (0..tokens.len()).filter(|at| is_parent(&tokens[*at])).collect();
        let is_qualifier = |at: &usize| is_period(at + 1) && !at.checked_sub(1).is_some_and(is_period);
        let may_be_table = matches!(self.parent.lower(), "new" | "old") || !uses.iter().all(is_qualifier);

        let prefix = format!("{}.", self.parent.lower());
        let names_parent =
            |token: &Token| sql[token.range.clone()].to_lowercase().replace('`', "").contains(&prefix);
        let is_dynamic = tokens.iter().any(|token| token.name.eq_ignore_ascii_case("PREPARE"));
        let mut is_complete =
            !is_dynamic || !tokens.iter().filter(|token| token.kind == TokenKind::String).any(names_parent);
        for at in uses.iter().copied().filter(is_qualifier).rev() {
            let Some(name) = tokens.get(at + 2).map(|token| token.name.to_lowercase()) else { continue };
            let follows = |word: &str| at > 0 && tokens[at - 1].name.eq_ignore_ascii_case(word);
            let is_object = self.objects.contains(&name);
            let is_database = !may_be_table
                || is_period(at + 3)
                || kind(at + 3) == Some(TokenKind::LeftParen)
                || (is_object
                    && (!self.columns.contains(&name) || BEFORE_OBJECT.iter().copied().any(follows)));
            if is_database {
                sql.replace_range(tokens[at].range.clone(), &self.quoted_branch);
            } else if is_object || !self.columns.contains(&name) {
                is_complete = false;
            }
        }
        is_complete
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_qualifiers_of_objects_are_replaced() {
        let [objects, columns] = [["t", "a", "both"], ["c", "a", "both"]].map(|names| names.map(CiName::new));
        let qualifiers = Qualifiers::new(&"a".into(), &"b`1".into(), objects.iter(), columns.iter());
        for (before, after, is_complete) in [
            (
                "INSERT INTO A . later VALUES ('a.t') -- a.t",
                "INSERT INTO # . later VALUES ('a.t') -- a.t",
                true,
            ),
            ("select `a`.`t`.`c`, a.f(1) from `a`.`t`", "select #.`t`.`c`, #.f(1) from #.`t`", true),
            ("SELECT a.c FROM a.t AS a", "SELECT a.c FROM #.t AS a", true),
            ("SELECT a.a.c, x.a.c FROM a.a, x.a", "SELECT #.a.c, x.a.c FROM #.a, x.a", true),
            ("SELECT a.both FROM a.t a", "SELECT a.both FROM #.t a", false),
            ("SELECT 1 FROM a; DELETE FROM a.later", "SELECT 1 FROM a; DELETE FROM a.later", false),
            ("PREPARE s FROM 'DELETE FROM `a`.t'", "PREPARE s FROM 'DELETE FROM `a`.t'", false),
        ] {
            let mut sql = before.to_owned();
            assert_eq!(qualifiers.replace(&mut sql, SqlMode::empty()), is_complete, "{before}");
            assert_eq!(sql, after.replace('#', "`b``1`"));
        }
    }
}
