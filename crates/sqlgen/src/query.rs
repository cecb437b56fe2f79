//! Queries: filters, joins, groups, subqueries and set operations.

use rand::{Rng, RngExt};

use crate::expression::{Named, condition};
use crate::schema::Table;
use crate::sql::Sql;
use crate::value::{Class, Kind, chance, pick};

pub(crate) fn any(random: &mut impl Rng, tables: &[Table]) -> Sql {
    let mut out = Sql::default();
    match random.random_range(0..10) {
        0..=3 => rows(random, &mut out, tables),
        4..=6 => groups(random, &mut out, tables),
        7 | 8 => subquery(random, &mut out, tables),
        _ => union(random, &mut out, tables),
    }
    out
}

pub(crate) fn columns(table: &Table, alias: &str) -> Vec<Named> {
    let named = |name: &str, kind| Named { text: format!("{alias}.{name}"), kind };
    table.columns.iter().map(|column| named(&column.name, column.kind)).collect()
}

/// Columns of which every server shows the same value for a group of equal ones.
fn exact(scope: &[Named]) -> Vec<Named> {
    scope.iter().filter(|column| column.kind.class() != Class::Text).cloned().collect()
}

/// Writes FROM with one or two tables; gives the columns and the ids that tell the rows apart.
fn from(random: &mut impl Rng, out: &mut Sql, tables: &[Table]) -> (Vec<Named>, &'static str) {
    let first = pick(random, tables);
    let mut scope = columns(first, "a");
    out.push(" FROM ");
    out.push_table(first.number);
    out.push(" AS a");
    if chance(random, 50) {
        return (scope, "a.id");
    }
    let second = pick(random, tables);
    let right = columns(second, "b");
    out.push(pick::<&str>(random, &[" JOIN ", " LEFT JOIN ", " RIGHT JOIN ", " JOIN "]));
    out.push_table(second.number);
    out.push(" AS b ON ");
    let pairs: Vec<(&Named, &Named)> = scope
        .iter()
        .flat_map(|left| right.iter().map(move |right| (left, right)))
        .filter(|(left, right)| left.kind == right.kind)
        .collect();
    let (left, right_side) = *pick(random, &pairs);
    out.push(&format!("{} = {}", left.text, right_side.text));
    scope.extend(right);
    if chance(random, 30) {
        out.push(" AND ");
        condition(random, out, &scope, 0);
    }
    (scope, "a.id, b.id")
}

fn filter(random: &mut impl Rng, out: &mut Sql, scope: &[Named]) {
    if chance(random, 80) {
        out.push(" WHERE ");
        condition(random, out, scope, 2);
    }
}

fn rows(random: &mut impl Rng, out: &mut Sql, tables: &[Table]) {
    out.push("SELECT ");
    // What is shown is chosen after the tables are, so the list is written first with names that each table has.
    out.push(if chance(random, 50) { "*" } else { "a.id, a.c0, a.c1, a.c2" });
    let (scope, ids) = from(random, out, tables);
    filter(random, out, &scope);
    if chance(random, 40) {
        out.push(&format!(" ORDER BY {ids} LIMIT {}", random.random_range(0..12)));
        if chance(random, 30) {
            out.push(&format!(" OFFSET {}", random.random_range(0..6)));
        }
    }
}

fn groups(random: &mut impl Rng, out: &mut Sql, tables: &[Table]) {
    let mut tail = Sql::default();
    let (scope, _) = from(random, &mut tail, tables);
    filter(random, &mut tail, &scope);
    let exact = exact(&scope);
    let (shown, counted) = (pick(random, &exact).clone(), pick(random, &scope).clone());
    let whole: Vec<&Named> = scope.iter().filter(|column| column.kind == Kind::Int).collect();
    let summed = pick(random, &whole).text.clone();
    let aggregates = format!(
        "COUNT(*), COUNT({0}), COUNT(DISTINCT {0}), SUM({summed}), AVG({summed}), MIN({1}), MAX({1})",
        counted.text, shown.text
    );
    if chance(random, 30) {
        out.push(&format!("SELECT {aggregates}"));
        out.append(tail);
        return;
    }
    let key = pick(random, &scope).clone();
    // A group of equal texts may be shown by any of them.
    let shown_key = if key.kind.class() == Class::Text { "1".to_owned() } else { key.text.clone() };
    out.push(&format!("SELECT {shown_key}, {aggregates}"));
    out.append(tail);
    out.push(&format!(" GROUP BY {}", key.text));
    if chance(random, 30) {
        out.push(&format!(" HAVING COUNT(*) > {}", random.random_range(0..4)));
    }
}

fn subquery(random: &mut impl Rng, out: &mut Sql, tables: &[Table]) {
    let (outer, inner) = (pick(random, tables), pick(random, tables));
    let (left, right) = (columns(outer, "a"), columns(inner, "s"));
    let pairs: Vec<(&Named, &Named)> = left
        .iter()
        .flat_map(|left| right.iter().map(move |right| (left, right)))
        .filter(|(left, right)| left.kind == right.kind)
        .collect();
    let (of_outer, of_inner) = *pick(random, &pairs);
    out.push("SELECT a.* FROM ");
    out.push_table(outer.number);
    out.push(" AS a WHERE ");
    let (head, link) = match random.random_range(0..4) {
        0 => (format!("{} IN (SELECT {} FROM ", of_outer.text, of_inner.text), None),
        1 => (format!("{} NOT IN (SELECT {} FROM ", of_outer.text, of_inner.text), None),
        2 => ("EXISTS (SELECT 1 FROM ".to_owned(), Some(format!("{} = {}", of_outer.text, of_inner.text))),
        _ => {
            ("NOT EXISTS (SELECT 1 FROM ".to_owned(), Some(format!("{} = {}", of_outer.text, of_inner.text)))
        }
    };
    out.push(&head);
    out.push_table(inner.number);
    out.push(" AS s WHERE ");
    if let Some(link) = link {
        out.push(&format!("{link} AND "));
    }
    condition(random, out, &right, 1);
    out.push(")");
    if chance(random, 40) {
        out.push(" AND ");
        condition(random, out, &left, 1);
    }
}

fn union(random: &mut impl Rng, out: &mut Sql, tables: &[Table]) {
    let word = *pick(random, &[" UNION ", " UNION ALL "]);
    for part in 0..random.random_range(2..4) {
        if part > 0 {
            out.push(word);
        }
        let table = pick(random, tables);
        let scope = columns(table, "a");
        out.push(if chance(random, 30) { "SELECT DISTINCT a.id % 7 FROM " } else { "SELECT a.id FROM " });
        out.push_table(table.number);
        out.push(" AS a WHERE ");
        condition(random, out, &scope, 1);
    }
}
