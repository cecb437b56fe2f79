//! The queries that define views, and similar ones that a view can or cannot answer.

use rand::{Rng, RngExt};

use super::tables::{PRICE, Tables};
use crate::expression::{Named, condition};
use crate::query::columns;
use crate::value::{Class, Kind, chance, pick};
use crate::{Source, Sql};

const JOINS: [&str; 2] = ["JOIN", "LEFT JOIN"];

#[derive(Clone)]
pub(super) struct ViewQuery {
    from: String,
    scope: Vec<Named>,
    filters: Vec<Sql>,
    /// The grouping keys if there are aggregates.
    columns: Vec<Named>,
    aggregates: Vec<String>,
    having: &'static str,
}

impl ViewQuery {
    pub(super) fn any(random: &mut impl Rng, tables: &Tables) -> Self {
        let first = pick(random, &tables.0);
        let mut last = first.number;
        let (mut from, mut scope) = (format!("t{} a", first.number), columns(first, "a"));
        for (left, right) in [("a", "b"), ("b", "c")].into_iter().take(*pick(random, &[0, 0, 0, 1, 1, 1, 2]))
        {
            // A view that has a table twice answers no query.
            last = (last + usize::from(chance(random, 85))) % tables.0.len();
            let (table, join) = (&tables.0[last], pick(random, &JOINS));
            let (key, other) = pick(random, &[("parent", "id"), ("id", "parent"), ("parent", "parent")]);
            from += &format!(" {join} t{} {right} ON {left}.{key} = {right}.{other}", table.number);
            scope.extend(columns(table, right));
            if chance(random, 20) {
                from += &format!(" AND {}", filter(random, &scope).text(Source::Tables));
            }
        }
        // The view's own filter has no parameters, even in a prepared query.
        let mut filters = Vec::new();
        if chance(random, 40) {
            let mut own = Sql::default();
            own.push(&filter(random, &scope).text(Source::Tables));
            filters.push(own);
        }
        let is_grouped = chance(random, 70);
        let count = if is_grouped { *pick(random, &[0, 1, 1, 2, 2]) } else { 4 };
        let mut columns = Vec::from_iter((0..count).map(|_| pick(random, &scope).clone()));
        for column in columns.iter_mut().filter(|own| !is_grouped && own.kind == Kind::Other(&PRICE)) {
            column.text = pick::<&str>(random, &["?", "(? * 1.19)", "(? / 7)"]).replace('?', &column.text);
        }
        columns.sort_by(|one, other| one.text.cmp(&other.text));
        columns.dedup_by(|one, other| one.text == other.text);
        let count = if is_grouped { random.random_range(1..=5) } else { 0 };
        let mut aggregates = Vec::from_iter((0..count).map(|_| aggregate(random, &scope)));
        // Such a view needs a complete refresh.
        if is_grouped && chance(random, 8) {
            aggregates.push("COUNT(DISTINCT a.parent)".to_owned());
        }
        Self { from, scope, filters, columns, aggregates, having: "" }
    }

    /// Mostly a query that the view can answer. The others differ from such a query in one detail.
    pub(super) fn variant(&self, random: &mut impl Rng) -> Self {
        let mut query = self.clone();
        if !self.columns.is_empty() && chance(random, 50) {
            query.filters.push(filter(random, &self.columns));
        }
        if !self.aggregates.is_empty() {
            query.columns.retain(|_| chance(random, 65));
            query.aggregates.truncate(random.random_range(1..=self.aggregates.len()));
            query.having = *pick(random, &["", "", "", " HAVING COUNT(*) > 1"]);
            // A factor reveals the digits that a result does not show.
            for own in query.aggregates.iter_mut().filter(|own| own.contains("1.19")) {
                own.push_str(pick::<&str>(random, &["", " * 1000"]));
            }
            if query.columns.is_empty() && chance(random, 30) {
                query.aggregates.push("MAX(1)".to_owned());
            }
        } else if chance(random, 40) {
            query.columns.truncate(random.random_range(0..2));
            query.aggregates = vec![aggregate(random, &self.columns)];
        }
        match random.random_range(0..25) {
            0 => query.filters.clear(),
            1 => query.filters.push(filter(random, &self.scope)),
            2 if query.from.contains("LEFT") => query.from = query.from.replacen("LEFT JOIN", "JOIN", 1),
            2 => query.from = query.from.replacen("JOIN", "LEFT JOIN", 1),
            3 => query.columns.push(pick(random, &self.scope).clone()),
            4 if query.is_grouped() => query.aggregates.push(aggregate(random, &self.scope)),
            _ => {}
        }
        query
    }

    pub(super) fn is_grouped(&self) -> bool {
        !self.aggregates.is_empty()
    }

    /// Its columns are `v0`, `v1` and so on.
    pub(super) fn sql(&self) -> Sql {
        let columns = Vec::from_iter(self.columns.iter().map(|column| column.text.clone()));
        let items =
            columns.iter().chain(&self.aggregates).enumerate().map(|(at, item)| format!("{item} AS v{at}"));
        let mut sql = self.select(&Vec::from_iter(items).join(", "));
        if self.is_grouped() && !columns.is_empty() {
            sql.push(&format!(" GROUP BY {}", columns.join(", ")));
        }
        sql.push(self.having);
        sql
    }

    /// Finds the groups of a view whose first key is spelled as in none of their rows.
    pub(super) fn stale_spellings(&self, view: &str) -> Option<String> {
        let key = self.columns.first().filter(|key| self.is_grouped() && key.kind.class() == Class::Text)?;
        let present = self.select(&format!("HEX(CONCAT({}))", key.text)).text(Source::Tables);
        Some(format!("SELECT HEX(CONCAT(v0)) FROM {view} EXCEPT {present}"))
    }

    fn select(&self, items: &str) -> Sql {
        let mut sql = Sql::default();
        sql.push(&format!("SELECT {items} FROM {}", self.from));
        for (at, filter) in self.filters.iter().enumerate() {
            sql.push(if at == 0 { " WHERE " } else { " AND " });
            sql.append(filter.clone());
        }
        sql
    }
}

fn filter(random: &mut impl Rng, scope: &[Named]) -> Sql {
    let mut sql = Sql::default();
    condition(random, &mut sql, scope, 1);
    sql
}

fn aggregate(random: &mut impl Rng, scope: &[Named]) -> String {
    let column = pick(random, scope);
    let forms: &[&str] = match column.kind.class() {
        // An average could lie halfway between two shown values.
        _ if column.kind == Kind::Other(&PRICE) => {
            &["SUM(?)", "MAX(?)", "MIN(? * 1.19)", "MAX(? * 1.19)", "MIN(? / 7)", "MAX(? / 7)"]
        }
        Class::Number => {
            &["COUNT(*)", "COUNT(?)", "SUM(?)", "SUM(?)", "AVG(?)", "MIN(?)", "MAX(?)", "SUM(? % 7)"]
        }
        _ => &["COUNT(*)", "COUNT(?)", "MIN(?)", "MAX(?)"],
    };
    pick(random, forms).replace('?', &column.text)
}
