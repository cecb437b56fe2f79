//! SQL text with marks that tell the shrinker what it may simplify, and the runner where the text may run.
//!
//! | Mark | Meaning |
//! | --- | --- |
//! | `[a]` | `a`, which can be omitted |
//! | `[a\|b\|c]` | `a`, which can be replaced by `b` or `c` |
//! | `[#name a]` | `a`, which can be omitted together with every group of that name in the script |
//! | `?3` | The value at index 3, as a literal or as a parameter |
//! | `~` | MySQL's result depends on its plan if the time zone changes its offset |
//! | `!` | So does Tidewater's |
//! | `^` | Not for MySQL |
//!
//! Generated SQL does not otherwise contain these characters. A simplification must not make a result undefined.

use super::runner::Role;
use crate::Value;

/// A placeholder has one digit.
pub(super) const PARAMETERS_MAX: usize = 10;

/// A template with the first alternative of each group.
pub(super) struct Statement(String);

impl Statement {
    pub(super) fn new(template: &str) -> Self {
        let (mut text, mut rest) = (String::new(), template);
        while let Some(start) = rest.find('[') {
            let group = Group::at(&rest[start..]);
            text += &rest[..start];
            text += &Self::new(group.alternatives[0]).0;
            rest = &rest[start + group.text.len()..];
        }
        Self(text + rest)
    }

    pub(super) fn is_for_mysql(&self) -> bool {
        !self.0.contains('^')
    }

    /// Whether the server's result can be compared with the subject's only in a zone with a fixed offset.
    pub(super) fn needs_fixed_offset(&self, role: Role) -> bool {
        match role {
            Role::Subject => false,
            Role::Baseline => self.0.contains('!'),
            Role::Mysql => self.0.contains(['~', '!']),
        }
    }

    pub(super) fn with_literals(&self, values: &[Value]) -> String {
        self.render(|index| values[index].literal())
    }

    pub(super) fn with_parameters(&self, values: &[Value]) -> (String, Vec<Value>) {
        let mut parameters = Vec::new();
        let text = self.render(|index| {
            parameters.push(values[index].clone());
            "?".to_owned()
        });
        (text, parameters)
    }

    fn render(&self, mut placeholder: impl FnMut(usize) -> String) -> String {
        let unmarked = self.0.replace(['~', '!', '^'], "");
        let mut pieces = unmarked.split('?');
        let mut text = pieces.next().unwrap_or_default().to_owned();
        for piece in pieces {
            text += &placeholder(usize::from(piece.as_bytes()[0] - b'0'));
            text += &piece[1..];
        }
        text
    }
}

/// A part of a template in brackets.
pub(super) struct Group<'a> {
    pub(super) text: &'a str,
    pub(super) name: Option<&'a str>,
    alternatives: Vec<&'a str>,
}

impl<'a> Group<'a> {
    /// The groups that contribute to the statement, each before those that it contains.
    pub(super) fn all(template: &'a str) -> Vec<Self> {
        let (mut groups, mut rest) = (Vec::new(), template);
        while let Some(start) = rest.find('[') {
            let group = Self::at(&rest[start..]);
            rest = &rest[start + group.text.len()..];
            let inner = Self::all(group.alternatives[0]);
            groups.push(group);
            groups.extend(inner);
        }
        groups
    }

    /// What can stand in place of the group.
    pub(super) fn replacements(&self) -> &[&'a str] {
        if self.alternatives.len() == 1 { &[""] } else { &self.alternatives[1..] }
    }

    fn at(text: &'a str) -> Self {
        let name = text.strip_prefix("[#").and_then(|rest| rest.split(' ').next());
        let (mut start, mut depth) = (name.map_or(1, |name| name.len() + 3), 0);
        let mut alternatives = Vec::new();
        for (at, byte) in text.bytes().enumerate() {
            match (byte, depth) {
                (b'[', _) => depth += 1,
                (b'|', 1) => {
                    alternatives.push(&text[start..at]);
                    start = at + 1;
                }
                (b']', 1) => {
                    alternatives.push(&text[start..at]);
                    return Self { text: &text[..=at], name, alternatives };
                }
                (b']', _) => depth -= 1,
                _ => {}
            }
        }
        unreachable!("the generator closes every bracket: {text}")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEMPLATE: &str = "SELECT id[#n , n] FROM t[ WHERE [a = ?1 OR ~b = ?0|a = ?1|[^c]]]";

    #[test]
    fn a_statement_has_the_first_alternatives() {
        let (statement, values) = (Statement::new(TEMPLATE), [Value::Int(1), Value::Text("x".into())]);
        assert_eq!(statement.with_literals(&values), "SELECT id, n FROM t WHERE a = 'x' OR b = 1");
        let (text, parameters) = statement.with_parameters(&values);
        assert_eq!(text, "SELECT id, n FROM t WHERE a = ? OR b = ?");
        assert_eq!(parameters, [values[1].clone(), values[0].clone()]);
        assert!(statement.needs_fixed_offset(Role::Mysql) && statement.is_for_mysql());
        assert!(!statement.needs_fixed_offset(Role::Baseline));
    }

    #[test]
    fn groups_offer_their_other_alternatives() {
        let groups = Group::all(TEMPLATE);
        let found: Vec<_> = groups.iter().map(|group| (group.name, group.replacements())).collect();
        assert_eq!(found, [(Some("n"), &[""][..]), (None, &[""]), (None, &["a = ?1", "[^c]"])]);
    }
}
