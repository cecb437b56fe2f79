//! Queries whose results SQL defines completely.

use super::expression::Scope;
use super::generator::{Class, Generator, Purpose};
use super::script::Kind;
use super::tables::Column;

const CLASSES: &[Class] = &[
    Class::Int,
    Class::Int,
    Class::Decimal,
    Class::Text,
    Class::Text,
    Class::Text,
    Class::Date,
    Class::DateTime,
    Class::DateTime,
    Class::Timestamp,
    Class::Timestamp,
    Class::Time,
];

/// A `FROM` clause. Its first table has the alias `a`.
struct Source {
    sql: String,
    scope: Scope,
    /// The columns that identify a row.
    ids: &'static str,
}

impl Generator {
    pub(super) fn query(&mut self) -> (Kind, String) {
        self.purpose = Purpose::Query;
        match self.below(16) {
            0..3 => (Kind::Query, self.rows()),
            3..5 => (Kind::OrderedQuery, self.ordered_rows()),
            5..9 => (Kind::Query, self.groups()),
            9..11 => (Kind::Query, self.split_groups()),
            11..13 => (Kind::Query, self.windows()),
            13..15 => (Kind::Query, self.scalar_subquery()),
            _ => (Kind::Query, self.set_operation()),
        }
    }

    fn rows(&mut self) -> String {
        let Source { sql, scope, ids } = self.source(10);
        format!("SELECT {ids}{} FROM {sql}{}", self.items(&scope), self.filter(&scope, 80))
    }

    fn ordered_rows(&mut self) -> String {
        let Source { sql, scope, ids } = self.source(10);
        let (items, filter, order) = (self.items(&scope), self.filter(&scope, 50), self.order(&scope, ids));
        let limit = self.optional(60, |this| format!(" LIMIT {}, {}", this.below(2), 1 + this.below(5)));
        format!("SELECT {ids}{items} FROM {sql}{filter} {order}{limit}")
    }

    fn groups(&mut self) -> String {
        let Source { sql, scope, .. } = self.source(45);
        let aggregates: String =
            (0..self.below(3)).map(|_| format!("[, {}]", self.aggregate(&scope))).collect();
        let filter = self.filter(&scope, 30);
        if self.chance(15) {
            return format!("SELECT COUNT(*){} FROM {sql}{filter}", aggregates.replace("^AVG", "AVG"));
        }
        let key = self.key(&scope);
        let shown = if key.class == Class::Text { String::new() } else { format!("[, {}]", key.sql) };
        let second = self.optional(20, |this| format!(", {}", this.key(&scope).sql));
        let having = self.optional(20, |this| format!(" HAVING COUNT(*) {} 2", this.pick(&["<", ">="])));
        format!(
            "SELECT COUNT(*), SUM(a.id){shown}{aggregates} FROM {sql}{filter} GROUP BY {}{second}{having}",
            key.sql
        )
    }

    /// A condition on the key of a group may see any of its equal values, but it keeps or removes the whole group. So
    /// this query for filtered groups that are not among the unfiltered ones returns no rows.
    fn split_groups(&mut self) -> String {
        let Source { sql, scope, .. } = self.source(15);
        let class = self.pick(&[Class::Text, Class::Text, Class::Text, Class::Timestamp, Class::Decimal]);
        let key = self.column(&scope, class);
        let mark = if class == Class::Timestamp { "~" } else { "" };
        let groups =
            format!("SELECT COUNT(*) size, SUM(a.id) total, {mark}{} k FROM {sql} GROUP BY k", key.sql);
        let test = self.test_of(Column { sql: "k".to_owned(), ..key });
        let filtered = if self.chance(50) {
            format!("({groups} HAVING {test}) f")
        } else {
            format!("({groups}) f WHERE {test}")
        };
        format!("SELECT size, total FROM {filtered} EXCEPT SELECT size, total FROM ({groups}) u")
    }

    fn windows(&mut self) -> String {
        let Source { sql, scope, ids } = self.source(15);
        let scope = scope.copied();
        let (count, value) = (self.pick(&["1", "2", "@n", "@n"]), self.item(&scope).sql);
        let function = match self.below(8) {
            0 => "ROW_NUMBER()".to_owned(),
            1 | 2 => format!("NTILE({count})"),
            3 => format!("LAG(a.id, {count})"),
            4 => format!("LEAD({value}, {count})"),
            5 => format!("FIRST_VALUE({value})"),
            6 => format!("NTH_VALUE(a.id, {count})"),
            _ => self.pick(&["SUM(a.id)", "COUNT(*)", "RANK()", "DENSE_RANK()"]).to_owned(),
        };
        let key = self.key(&scope);
        let partition = self.optional(60, |_| format!("PARTITION BY {} ", key.sql));
        // These functions give peers the same result, so their order needs no tie-breaker.
        let order = if function.contains("RANK") || function.starts_with("SUM") {
            format!("ORDER BY {}", self.key(&scope).sql)
        } else {
            self.order(&scope, ids)
        };
        let (window, filter) = (format!("{function} OVER ({partition}{order})"), self.filter(&scope, 25));
        if self.chance(65) {
            return format!("SELECT {ids}, {window} FROM {sql}{filter}");
        }
        let test = if function.contains(&value) || self.chance(60) {
            self.test_of(Column { sql: "k".to_owned(), ..key.clone() })
        } else {
            "w <= 2".to_owned()
        };
        format!(
            "SELECT id, w FROM (SELECT a.id, {} k, {window} w FROM {sql}{filter}) f[ WHERE {test}]",
            key.sql
        )
    }

    /// The subquery is evaluated for every row of the result, so error 1242 does not depend on the plan.
    fn scalar_subquery(&mut self) -> String {
        let outer = self.table("a");
        let (inner, scope, equality) = self.correlated(&outer.scope);
        let (value, rest) = match self.below(4) {
            0 => (self.aggregate(&scope), String::new()),
            1 => (self.item(&scope).sql, format!(" {} LIMIT 1", self.order(&scope, "x.id"))),
            _ => ("x.id".to_owned(), String::new()),
        };
        let filter = self.filter(&outer.scope, 30);
        format!(
            "SELECT a.id, (SELECT {value} FROM {inner} WHERE {equality}{rest}) FROM {}{filter}",
            outer.sql
        )
    }

    fn set_operation(&mut self) -> String {
        let (class, left, right) = (self.pick(CLASSES), self.table("a"), self.table("a"));
        let collation = self.collation(&left.scope);
        let [(mut value, left), (other, right)] = [left, right].map(|Source { sql, scope, .. }| {
            let value = self.expression(&scope, class, collation, 1);
            (value, format!("v FROM {sql}{}", self.filter(&scope, 30)))
        });
        let operator = self.pick(&["UNION", "UNION", "INTERSECT", "EXCEPT"]);
        if operator != "UNION" {
            // Unless the left side is nullable, MySQL takes a NULL on the right side for the row before it.
            value = format!("IF(a.id > 0, {value}, NULL)");
        }
        let shown = match class {
            Class::Text => "COUNT(*)",
            Class::Timestamp => "~UNIX_TIMESTAMP(v)",
            _ => "v",
        };
        format!("SELECT {shown} FROM (SELECT {value} {left} {operator} SELECT {other} {right}) u")
    }

    fn source(&mut self, union_percent: u32) -> Source {
        if self.chance(union_percent) {
            return self.union();
        }
        let left = if self.chance(15) { self.derived_table() } else { self.table("a") };
        if self.chance(75) {
            return left;
        }
        let right = self.table("b");
        let (join, column) = (self.pick(&["JOIN", "LEFT JOIN"]), self.pick(&right.scope.0));
        let equality = self.equality(&column, &left.scope);
        let scope = Scope([left.scope.0, right.scope.0].concat()).copied();
        let more = self.optional(25, |this| format!(" AND {}", this.condition(&scope, 1)));
        Source {
            sql: format!("{} {join} {} ON {equality}{more}", left.sql, right.sql),
            scope,
            ids: "a.id, b.id",
        }
    }

    fn table(&mut self, alias: &str) -> Source {
        let index = self.below(self.tables.len());
        self.table_at(index, alias)
    }

    fn table_at(&mut self, index: usize, alias: &str) -> Source {
        let table = &self.tables[index];
        let (name, indexes, scope) = (table.name.clone(), table.indexes.clone(), Scope::of(table, alias));
        let partition_percent = if table.has_range_partitions { 15 } else { 0 };
        let partition = self.optional(partition_percent, |this| format!(" PARTITION (p{})", this.below(3)));
        let hint_percent = if indexes.is_empty() { 0 } else { 25 };
        let hint = self.optional(hint_percent, |this| format!(" FORCE INDEX ({})", this.pick(&indexes)));
        Source { sql: format!("{name}{partition} {alias}{hint}"), scope, ids: "a.id" }
    }

    /// Two tables, whose columns generally differ in type.
    fn union(&mut self) -> Source {
        let first = self.below(self.tables.len());
        let second = (first + 1 + self.below(self.tables.len() - 1)) % self.tables.len();
        let scope = Scope::of_stored_columns(&self.tables[first], "a");
        let [left, right] = [first, second].map(|index| {
            let table = &self.tables[index];
            let mut items = String::new();
            for (Column { sql: name, class, collation }, shown) in table.columns.iter().zip(&scope.0) {
                items += &if *class == Class::Text && *collation != shown.collation {
                    format!("[#{name} , {name} COLLATE {} {name}]", shown.collation)
                } else {
                    format!("[#{name} , {name}]")
                };
            }
            format!("SELECT id{items} FROM {}", table.name)
        });
        let scope = scope.copied();
        Source { sql: format!("({left} UNION ALL {right}) a"), scope, ids: "a.id" }
    }

    /// A table in which some columns are replaced by expressions.
    fn derived_table(&mut self) -> Source {
        let index = self.below(self.tables.len());
        let (inner, mut items) = (self.table_at(index, "a"), String::new());
        for Column { sql: name, class, collation } in self.tables[index].columns.clone() {
            items += &if class != Class::Text && self.chance(20) {
                format!(
                    "[#{name} , [{}|a.{name}] {name}]",
                    self.expression(&inner.scope, class, collation, 1)
                )
            } else {
                format!("[#{name} , a.{name}]")
            };
        }
        let filter = self.filter(&inner.scope, 40);
        let limit = self.optional(40, |this| format!(" {} LIMIT 6", this.order(&inner.scope, "a.id")));
        let sql = format!("(SELECT a.id{items} FROM {}{filter}{limit}) a", inner.sql);
        Source { sql, scope: Scope::of_stored_columns(&self.tables[index], "a").copied(), ids: "a.id" }
    }

    /// A table with the alias `x`, its columns, and a condition that relates it to the outer row, often by its key.
    fn correlated(&mut self, outer: &Scope) -> (String, Scope, String) {
        let (first, second) = (self.below(self.tables.len()), self.below(self.tables.len()));
        let index = if matches!(self.tables[first].key, [name] if *name != "id") { first } else { second };
        let (Source { sql, scope, .. }, key) = (self.table_at(index, "x"), self.tables[index].key);
        let is_key = |column: &&Column| key.iter().any(|name| column.sql == format!("x.{name}"));
        let mut columns: Vec<_> = scope.0.iter().filter(is_key).cloned().collect();
        if columns.is_empty() || self.chance(30) {
            columns = vec![self.pick(&scope.0)];
        }
        let equalities: Vec<_> = columns.iter().map(|column| self.equality(column, outer)).collect();
        let more = self.optional(20, |this| format!(" AND {}", this.condition(&scope, 1)));
        (sql, scope, equalities.join(" AND ") + &more)
    }

    fn filter(&mut self, scope: &Scope, percent: u32) -> String {
        self.optional(percent, |this| {
            if this.chance(80) {
                return format!(" WHERE {}", this.condition(scope, 2));
            }
            let not = this.pick(&["", "", "NOT "]);
            if this.chance(50) {
                let (table, _, equality) = this.correlated(scope);
                return format!(" WHERE {not}EXISTS (SELECT 1 FROM {table} WHERE {equality})");
            }
            let (inner, key) = (this.table("x"), this.key(scope));
            let value = this.expression(&inner.scope, key.class, key.collation, 1);
            let filter = this.optional(50, |this| format!(" WHERE {}", this.condition(&inner.scope, 1)));
            let mark = if key.class == Class::Timestamp { "!" } else { "" };
            format!(" WHERE {mark}{} {not}IN (SELECT {value} FROM {}{filter})", key.sql, inner.sql)
        })
    }

    fn items(&mut self, scope: &Scope) -> String {
        let item = |this: &mut Self| match this.below(8) {
            0 | 1 => this.condition(scope, 1),
            2 => format!("{} / 7", this.expression(scope, Class::Int, "utf8mb4_bin", 0)),
            _ => this.item(scope).sql,
        };
        (0..1 + self.below(3)).map(|_| format!("[, {}]", item(self))).collect()
    }

    fn item(&mut self, scope: &Scope) -> Column {
        let (class, collation) = (self.pick(CLASSES), self.collation(scope));
        Column { sql: self.expression(scope, class, collation, 2), class, collation }
    }

    /// A value to group or sort by.
    fn sort_key(&mut self, scope: &Scope) -> Column {
        let (class, collation) = (self.pick(CLASSES), self.collation(scope));
        let column = self.column(scope, class);
        match self.below(10) {
            0..4 => column,
            // The text of a value depends on the details of its type.
            4..6 => {
                let class = self.pick(&[Class::Int, Class::Int, Class::Decimal, Class::DateTime]);
                let sql = format!("(CONCAT({}) COLLATE {collation})", self.column(scope, class).sql);
                Column { sql, class: Class::Text, collation }
            }
            // COALESCE keeps a number from being taken for a position in the select list.
            _ if matches!(class, Class::Int | Class::Decimal) => {
                let sql = format!("COALESCE({})", self.expression(scope, class, collation, 1));
                Column { sql, class, collation }
            }
            _ => Column { sql: self.expression(scope, class, collation, 1), class, collation },
        }
    }

    /// A value that is tested for equality.
    fn key(&mut self, scope: &Scope) -> Column {
        let key = self.sort_key(scope);
        if key.class == Class::Timestamp { Column { sql: format!("~{}", key.sql), ..key } } else { key }
    }

    fn order(&mut self, scope: &Scope, ids: &str) -> String {
        let direction = self.pick(&["", " DESC"]);
        format!("ORDER BY [{}{direction}, ]{ids}{direction}", self.sort_key(scope).sql)
    }

    /// A condition on one value, which can often distinguish it from equal values.
    fn test_of(&mut self, value: Column) -> String {
        let name = &value.sql;
        match (value.class, self.below(6)) {
            (Class::Text, 0) => format!("{name} LIKE {}", self.literal(Class::Text)),
            (Class::Text, 1) => format!("{name} = BINARY {}", self.literal(Class::Text)),
            (Class::Text, 2) => format!("LENGTH({name}) {} 2", self.pick(&["<", "=", ">"])),
            (Class::Text, 3) => format!("ASCII({name}) > 96"),
            (Class::Text, 4) => format!("{name} COLLATE utf8mb4_0900_bin >= {}", self.literal(Class::Text)),
            (Class::Timestamp, 0..3) => format!("UNIX_TIMESTAMP({name}) < {}", self.instant()),
            (Class::Int | Class::Decimal, 0..3) => format!("LENGTH({name}) > 3"),
            _ => self.range_of(&value),
        }
    }

    fn aggregate(&mut self, scope: &Scope) -> String {
        let key = self.key(scope);
        let value = &key.sql;
        match (key.class, self.below(6)) {
            (_, 0) => format!("GROUP_CONCAT({0} ORDER BY {0})", self.column(scope, Class::Int).sql),
            (Class::Text, _) | (_, 1) => format!("COUNT(DISTINCT {value})"),
            (Class::Int | Class::Decimal, 2) => format!("SUM({value})"),
            (Class::Int | Class::Decimal, 3) => format!("AVG({value})"),
            (Class::Timestamp, 2 | 3) => format!("UNIX_TIMESTAMP({}({value}))", self.pick(&["MIN", "MAX"])),
            // MySQL can lose the hidden digits of an average when it groups in a temporary table.
            (class @ (Class::Int | Class::Decimal), 4) => {
                format!("^AVG({}) * 100", self.column(scope, class).sql)
            }
            // MySQL pads the result of a ZEROFILL column only if it groups in a temporary table.
            (Class::Int | Class::Decimal, _) => format!("{}({value}) + 0", self.pick(&["MIN", "MAX"])),
            _ => format!("{}({value})", self.pick(&["MIN", "MAX"])),
        }
    }
}
