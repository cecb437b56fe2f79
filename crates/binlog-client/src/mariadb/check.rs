//! `CHECK` constraints and their names.
//!
//! A name is unique within a table in MariaDB, but within a database here. A local name is therefore either MariaDB's,
//! or a unique prefix, `$` and a label by which later statements find the constraint:
//!
//! | Label | Constraint |
//! | --- | --- |
//! | MariaDB's name | A constraint of the table |
//! | `column$name` | The `CHECK` attribute of a column, which `MODIFY` replaces |
//! | `type$name` | Records that a column is a `UUID` or an `INET` on the source, and rejects other text |

use super::column::Column;
use super::tokens::{Cursor, Kind, Token, fragment, is_same, quote, render, unwrapped};
use super::value::TextType;

const NAME_CHARS_MAX: usize = 64;
/// Leaves room for a prefix.
const LABEL_CHARS_MAX: usize = 52;
const GENERATED: &str = "CONSTRAINT_";
const PREDICATES: &[&str] = &["AND", "BETWEEN", "IN", "IS", "LIKE", "NOT", "OR", "REGEXP", "RLIKE", "XOR"];
const BOOLEAN_FUNCTIONS: &[&str] =
    &["json_valid", "json_contains", "json_contains_path", "is_ipv4", "is_ipv6"];

#[derive(Clone)]
pub(super) struct Check {
    /// `None` until [`name_checks`] has run.
    pub(super) name: Option<String>,
    /// `None` for a new constraint without a name.
    pub(super) label: Option<String>,
    pub(super) condition: Vec<Token>,
}

impl Check {
    /// A new constraint. MariaDB accepts any number as a condition.
    pub(super) fn new(label: Option<&str>, condition: &[Token]) -> Self {
        let mut condition = condition.to_vec();
        if !is_boolean(&condition) {
            condition =
                vec![Token { kind: Kind::Group(condition), text: String::new(), space: String::new() }];
            condition.extend(fragment("<> 0"));
        }
        Self { name: None, label: label.map(shorten), condition }
    }

    /// A constraint of a local table.
    pub(super) fn existing(name: String, condition: &[Token]) -> Self {
        let label = name.split_once('$').map_or(name.as_str(), |(_, label)| label);
        Self { label: Some(shorten(label)), name: Some(name), condition: condition.to_vec() }
    }

    /// The constraint that records the type of a column. It can test only values that no foreign key changes.
    pub(super) fn of_type(column: &Column, is_changed_by_foreign_key: bool) -> Option<Self> {
        let name = quote(&column.name);
        let condition = match column.text_type? {
            _ if is_changed_by_foreign_key => "true".to_owned(),
            TextType::Uuid => format!("is_uuid({name}) and (char_length({name}) = 36)"),
            TextType::Inet6 => format!("is_ipv6({name})"),
            TextType::Inet4 => format!("is_ipv4({name})"),
        };
        Some(Self {
            name: None,
            label: Some(shorten(&type_label(&column.name))),
            condition: fragment(&condition),
        })
    }

    pub(super) fn has_label(&self, label: &str) -> bool {
        self.label.as_ref().is_some_and(|own| is_same(own, &shorten(label)))
    }

    pub(super) fn relabel(&mut self, label: &str) {
        self.label = Some(shorten(label));
    }

    /// Whether this is the constraint that MariaDB calls `name`. `RENAME TABLE` changes names like `orders_chk_1` here.
    pub(super) fn is_named(&self, name: &str, table: &str) -> bool {
        let renamed = name.rsplit_once("_chk_").map(|(_, number)| format!("{table}_chk_{number}"));
        self.has_label(name) || renamed.is_some_and(|renamed| self.has_label(&renamed))
    }

    pub(super) fn is_equivalent(&self, other: &Self) -> bool {
        self.label.as_ref().is_some_and(|label| other.has_label(label))
            && render(unwrapped(&self.condition)) == render(unwrapped(&other.condition))
    }

    pub(super) fn sql(&self) -> String {
        format!(
            "CONSTRAINT {} CHECK ({})",
            quote(self.name.as_deref().unwrap_or_default()),
            render(&self.condition)
        )
    }
}

pub(super) fn column_label(column: &str) -> String {
    format!("column${column}")
}

pub(super) fn type_label(column: &str) -> String {
    format!("type${column}")
}

/// Names the constraints that have no local name. `is_taken` knows the names in the other tables of the database.
pub(super) fn name_checks(table: &str, checks: &mut [Check], is_taken: &dyn Fn(&str) -> bool) {
    let mut number = 0;
    for at in 0..checks.len() {
        while checks[at].label.is_none() {
            number += 1;
            let label = format!("{GENERATED}{number}");
            checks[at].label = (!checks.iter().any(|check| check.has_label(&label))).then_some(label);
        }
        let (None, Some(label)) = (&checks[at].name, &checks[at].label) else { continue };
        let is_free = |name: &String| {
            !is_taken(name)
                && !checks.iter().filter_map(|check| check.name.as_ref()).any(|own| is_same(own, name))
        };
        let prefixed = (1..).map(|attempt: usize| {
            let suffix = if attempt == 1 { format!("${label}") } else { format!("_{attempt}${label}") };
            let room = NAME_CHARS_MAX.saturating_sub(suffix.chars().count());
            table.replace('$', "_").chars().take(room).collect::<String>() + &suffix
        });
        let plain = (!label.contains('$') && !label.starts_with(GENERATED)).then(|| label.clone());
        checks[at].name = plain.into_iter().chain(prefixed).find(is_free);
    }
}

fn shorten(label: &str) -> String {
    if label.chars().count() <= LABEL_CHARS_MAX {
        return label.to_owned();
    }
    let hash = format!("_{:08x}", crc32fast::hash(label.to_lowercase().as_bytes()));
    label.chars().take(LABEL_CHARS_MAX - hash.len()).collect::<String>() + &hash
}

/// An answer of `false` is always safe: comparing a truth value with zero does not change it.
fn is_boolean(condition: &[Token]) -> bool {
    let condition = unwrapped(condition);
    match condition {
        [function, Token { kind: Kind::Group(_), .. }] if function.is_any(BOOLEAN_FUNCTIONS) => return true,
        // MariaDB prints NOT in this way.
        [not, _] | [not, Token { kind: Kind::Word, .. }, Token { kind: Kind::Group(_), .. }]
            if not.is_symbol("!") =>
        {
            return true;
        }
        _ => {}
    }
    let (mut cursor, mut open_cases) = (Cursor::new(condition), 0usize);
    while let Some(token) = cursor.advance() {
        open_cases = (open_cases + usize::from(token.is("CASE"))).saturating_sub(token.is("END").into());
        let is_comparison = ["=", "<", ">", "&&", "||"].iter().any(|symbol| token.is_symbol(symbol));
        if open_cases == 0 && (is_comparison || token.is_any(PREDICATES)) {
            return true;
        }
    }
    false
}
