//! Conditions over columns that are in scope.

use rand::{Rng, RngExt};

use crate::sql::Sql;
use crate::value::{Class, Kind, chance, pick};

/// A column under its alias (`a.c0`).
#[derive(Clone)]
pub(crate) struct Named {
    pub(crate) text: String,
    pub(crate) kind: Kind,
}

/// Writes a condition, nested `depth` times at most.
pub(crate) fn condition(random: &mut impl Rng, out: &mut Sql, scope: &[Named], depth: u32) {
    if depth > 0 && chance(random, 55) {
        let word = *pick(random, &[" AND ", " OR ", " AND ", " XOR "]);
        out.push(if chance(random, 15) { "NOT (" } else { "(" });
        condition(random, out, scope, depth - 1);
        out.push(word);
        condition(random, out, scope, depth - 1);
        out.push(")");
        return;
    }
    let column = pick(random, scope).clone();
    match random.random_range(0..10) {
        0 => out.push(&format!("{} IS {}NULL", column.text, if chance(random, 50) { "NOT " } else { "" })),
        1 | 2 => {
            out.push(&column.text);
            out.push(if chance(random, 25) { " NOT IN (" } else { " IN (" });
            for at in 0..random.random_range(1..6) {
                if at > 0 {
                    out.push(", ");
                }
                out.push_value(column.kind.value(random));
            }
            out.push(")");
        }
        3 => {
            out.push(&column.text);
            out.push(if chance(random, 25) { " NOT BETWEEN " } else { " BETWEEN " });
            out.push_value(column.kind.value(random));
            out.push(" AND ");
            out.push_value(column.kind.value(random));
        }
        4 if column.kind.class() == Class::Text => {
            out.push(&column.text);
            out.push(pick::<&str>(
                random,
                &[" LIKE 'a%'", " LIKE '%b%'", " LIKE '_'", " NOT LIKE 'b%'", " LIKE 'é%'"],
            ));
        }
        5 => {
            let same: Vec<&Named> =
                scope.iter().filter(|other| other.kind == column.kind && other.text != column.text).collect();
            match same.is_empty() {
                true => comparison(random, out, &column.text, column.kind),
                false => {
                    let other = pick(random, &same).text.clone();
                    out.push(&format!("{}{}{other}", column.text, operator(random)));
                }
            }
        }
        6 | 7 => {
            let call = call(random, &column);
            comparison(random, out, &call, column.kind);
        }
        _ => comparison(random, out, &column.text, column.kind),
    }
}

fn comparison(random: &mut impl Rng, out: &mut Sql, left: &str, kind: Kind) {
    out.push(left);
    out.push(operator(random));
    out.push_value(kind.value(random));
}

fn operator(random: &mut impl Rng) -> &'static str {
    pick::<&str>(random, &[" = ", " = ", " < ", " <= ", " > ", " >= ", " <> ", " <=> "])
}

/// A function of the column that gives its own type again.
fn call(random: &mut impl Rng, column: &Named) -> String {
    let name = &column.text;
    let forms: &[&str] = match column.kind {
        Kind::Int => &["ABS(? % 10)", "(? DIV 2)", "IFNULL(?, 3)", "-(? % 100)", "COALESCE(?, 0)"],
        Kind::Unsigned | Kind::Decimal => &["IFNULL(?, 2)", "COALESCE(?, 1)", "IF(? IS NULL, 0, ?)"],
        Kind::Text { .. } => {
            &["LOWER(?)", "UPPER(?)", "TRIM(?)", "LEFT(?, 1)", "IFNULL(?, 'a')", "CONCAT(?, 'b')"]
        }
        Kind::Date | Kind::DateTime => &["IFNULL(?, '2000-01-01')", "IF(? IS NULL, NULL, ?)"],
        Kind::Other(_) => &["?", "COALESCE(?, ?)"],
    };
    pick(random, forms).replace('?', name)
}
