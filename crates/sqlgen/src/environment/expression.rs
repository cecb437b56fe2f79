//! Typed expressions and conditions, expanded from tables of forms.
//!
//! | In a form | Stands for |
//! | --- | --- |
//! | `$I`, `$N`, `$S` | An integer, a decimal, a string |
//! | `$D`, `$T`, `$H` | A `DATE`, a `DATETIME`, a `TIME` |
//! | `$Z`, `$L` | A `TIMESTAMP` column; that or a `DATETIME` |
//! | `$C`, `$O` | A condition, a comparison operator |
//! | `$K`, `$U` | The collation of the strings, the quantity and unit of an interval |
//! | `$E`, `$A` | A Unix time, a local time that occurs once |
//!
//! Numbers are small and not negative, so that no evaluation order causes an overflow.

use super::generator::{Class, Domain, Generator, Purpose};
use super::tables::{COLLATIONS, Column, Table};
use super::template::Statement;

/// The ways to compute a value of one class.
struct Forms {
    pure: &'static [&'static str],
    /// These depend on a variable or the time zone, but are allowed in generated columns.
    dependent: &'static [&'static str],
    /// These are not allowed in generated columns.
    ambient: &'static [&'static str],
}

/// Zero is added to a numeric `IF`, because MySQL displays it with the scale and padding of the chosen branch.
const INT: Forms = Forms {
    pure: &[
        "($I + $I)",
        "($I MOD 3)",
        "($I DIV 2)",
        "COALESCE($I, $I)",
        "(IF($C, $I, $I) + 0)",
        "GREATEST($I, $I)",
        "LENGTH($S)",
        "CHAR_LENGTH($S)",
        "ASCII($S)",
        "HOUR($L)",
        "DAYOFMONTH($L)",
        "WEEKDAY($D)",
        "YEARWEEK($D)",
        "ABS(TIMESTAMPDIFF(MINUTE, $L, $L))",
        "ABS(DATEDIFF($L, $D))",
        "TIME_TO_SEC($H)",
    ],
    dependent: &["WEEK($D)", "WEEK($L)", "EXTRACT(WEEK FROM $D)", "CHAR_LENGTH(MONTHNAME($D))"],
    ambient: &[
        "@i",
        "@n",
        "@@div_precision_increment",
        "@@default_week_format",
        "LAST_INSERT_ID()",
        "UNIX_TIMESTAMP()",
        "FLOOR(UNIX_TIMESTAMP($Z))",
        "FLOOR(UNIX_TIMESTAMP($T))",
    ],
};

/// A quotient is cast, because the digits that it keeps beyond its scale differ from MySQL's.
const DECIMAL: Forms = Forms {
    pure: &["($N + $I)", "($N * 2)", "ROUND($N, 1)", "COALESCE($N, $N)", "(IF($C, $N, $I) + 0)"],
    dependent: &["CAST(CONCAT($I / 7) AS DECIMAL(30,10))", "CAST($N / 3 AS DECIMAL(30,10))"],
    ambient: &["UNIX_TIMESTAMP($Z)"],
};

const TEXT: Forms = Forms {
    pure: &[
        "CONCAT($S, $S)",
        "UPPER($S)",
        "LOWER($S)",
        "RTRIM($S)",
        "LEFT($S, 1)",
        "COALESCE($S, $S)",
        "IF($C, $S, $S)",
        "NULLIF($S, $S)",
        "(CONCAT($I) COLLATE $K)",
        "(CONCAT($N) COLLATE $K)",
        "(CAST($L AS CHAR) COLLATE $K)",
        "(HEX($S) COLLATE $K)",
    ],
    dependent: &[
        "(CONCAT($I / 7) COLLATE $K)",
        "(DAYNAME($D) COLLATE $K)",
        "(DATE_FORMAT($L, '%a %b %e %H:%i') COLLATE $K)",
    ],
    ambient: &[
        "(@s COLLATE $K)",
        "(CONVERT(@@time_zone USING utf8mb4) COLLATE $K)",
        "(LEFT(HEX(AES_ENCRYPT($S, 'key')), 6) COLLATE $K)",
    ],
};

const DATE: Forms = Forms {
    pure: &["DATE($L)", "CAST($L AS DATE)", "($D + INTERVAL 1 DAY)", "LAST_DAY($D)", "COALESCE($D, $D)"],
    dependent: &["DATE($Z)"],
    ambient: &["CURDATE()", "UTC_DATE()", "CAST($H AS DATE)", "CAST(@t AS DATE)"],
};

const DATETIME: Forms = Forms {
    pure: &[
        "($L + INTERVAL $U)",
        "($L - INTERVAL $U)",
        "CAST($L AS DATETIME)",
        "CAST($D AS DATETIME)",
        "TIMESTAMP($D, $H)",
        "COALESCE($L, $T)",
        "IF($C, $T, $L)",
        "GREATEST($L, $T)",
        "CONVERT_TZ($L, '+00:00', '+05:30')",
    ],
    dependent: &["FROM_UNIXTIME($E)", "CAST($H AS DATETIME)"],
    ambient: &[
        "NOW()",
        "NOW(3)",
        "UTC_TIMESTAMP()",
        "CAST(@t AS DATETIME)",
        "CAST($H AS DATETIME)",
        "COALESCE($H, $T)",
        "FROM_UNIXTIME(UNIX_TIMESTAMP($L))",
        "CONVERT_TZ($L, @@time_zone, '+00:00')",
        "CONVERT_TZ($T, '+00:00', @@time_zone)",
    ],
};

const TIME: Forms = Forms {
    pure: &["CAST($L AS TIME)", "COALESCE($H, $H)"],
    dependent: &["CAST($Z AS TIME)"],
    ambient: &["CURTIME()", "UTC_TIME()"],
};

const CONDITION: Forms = Forms {
    pure: &[
        "$I $O $I",
        "$N $O $I",
        "$S $O $S",
        "$S = BINARY $S",
        "$S LIKE CONCAT(LEFT($S, 1), '%')",
        "$S LIKE '_'",
        "$S IN ($S, $S)",
        "$T $O $T",
        "$D $O $T",
        "$H $O $H",
        "$T BETWEEN $T AND $T",
        "$Z IS NULL",
    ],
    dependent: &["$Z $O $A", "$Z BETWEEN $A AND $A", "$Z IN ($A, $A)"],
    ambient: &[
        "$T $O $H",
        "$T BETWEEN $H AND $H",
        "UNIX_TIMESTAMP($Z) $O $E",
        "~$Z $O $T",
        "~$Z $O $Z",
        "~$Z $O $D",
        "~$Z $O $H",
        "~$Z BETWEEN $T AND $T",
    ],
};

const OPERATORS: &[&str] = &["=", "=", "=", "<", "<=", ">", ">=", ">=", "<>", "<=>"];
const INTERVALS: &[&str] = &["1 SECOND", "30 MINUTE", "1 HOUR", "1 HOUR", "1 DAY"];

/// The columns that an expression can use. There is at least one of each class.
#[derive(Clone)]
pub(super) struct Scope(pub(super) Vec<Column>);

impl Scope {
    pub(super) fn of_stored_columns(table: &Table, alias: &str) -> Self {
        let qualified = |column: &Column| Column { sql: format!("{alias}.{}", column.sql), ..column.clone() };
        Self(table.columns.iter().map(qualified).collect())
    }

    /// Includes generated columns and indexed expressions, twice, so that they are chosen often.
    pub(super) fn of(table: &Table, alias: &str) -> Self {
        let mut scope = Self::of_stored_columns(table, alias);
        for column in table.computed.iter().chain(&table.computed) {
            let sql = column.sql.replace(&format!("{}.", table.name), &format!("{alias}."));
            scope.0.push(Column { sql, ..column.clone() });
        }
        scope
    }

    /// For rows that MySQL may copy to a temporary table.
    pub(super) fn copied(mut self) -> Self {
        for column in self.0.iter_mut().filter(|column| column.class == Class::Timestamp) {
            column.sql.insert(0, '~');
        }
        self
    }
}

impl Generator {
    pub(super) fn column(&mut self, scope: &Scope, class: Class) -> Column {
        let columns: Vec<_> = scope.0.iter().filter(|column| column.class == class).collect();
        self.pick(&columns).clone()
    }

    /// A collation for the strings of one expression: usually that of a column.
    pub(super) fn collation(&mut self, scope: &Scope) -> &'static str {
        if self.chance(80) { self.column(scope, Class::Text).collation } else { self.pick(COLLATIONS) }
    }

    /// An expression with at most `depth` levels of forms. A string is a literal, or has the given collation.
    pub(super) fn expression(&mut self, scope: &Scope, class: Class, collation: &str, depth: u32) -> String {
        let forms = match class {
            Class::Int => &INT,
            Class::Decimal => &DECIMAL,
            Class::Text => &TEXT,
            Class::Date => &DATE,
            Class::DateTime => &DATETIME,
            Class::Time => &TIME,
            Class::Timestamp => {
                let mark = if self.purpose == Purpose::Definition { "^" } else { "" };
                return format!("{mark}{}", self.column(scope, class).sql);
            }
        };
        let is_column = !self.is_constant && self.chance(65);
        let leaf = if is_column { self.column_as(scope, class, collation) } else { self.literal(class) };
        if depth == 0 || self.chance(30) {
            return leaf;
        }
        let (form, was_constant) = (self.form(forms), self.is_constant);
        self.is_constant |= self.chance(25);
        let (text, operands) = self.expand(scope, &form, collation, depth - 1);
        self.is_constant = was_constant;
        let same_class = operands.into_iter().filter(|(own, _)| *own == class);
        same_class.fold(format!("[{text}|{leaf}"), |group, (_, operand)| format!("{group}|{operand}")) + "]"
    }

    /// An expression that applies a form and reads a column, as an expression index must.
    pub(super) fn computed_expression(&mut self, scope: &Scope, class: Class, collation: &str) -> String {
        let qualifier = scope.0[0].sql.split_inclusive('.').next().unwrap_or_default();
        loop {
            let depth = self.pick(&[1, 1, 2]);
            let expression = self.expression(scope, class, collation, depth);
            let text = Statement::new(&expression).with_literals(&[]);
            if expression.starts_with('[') && text.contains(qualifier) {
                return expression;
            }
        }
    }

    pub(super) fn condition(&mut self, scope: &Scope, depth: u32) -> String {
        if depth > 0 && self.chance(30) {
            let (left, right) = (self.condition(scope, depth - 1), self.condition(scope, depth - 1));
            let operator = self.pick(&["AND", "AND", "OR", "OR", "AND NOT"]);
            return format!("[(({left}) {operator} ({right}))|{left}|{right}]");
        }
        if self.purpose != Purpose::Definition && self.chance(35) {
            let column = self.pick(&scope.0);
            return self.range_of(&column);
        }
        let (form, collation) = (self.form(&CONDITION), self.collation(scope));
        self.expand(scope, &form, collation, depth).0
    }

    /// A comparison of a column with values, which an index can answer.
    pub(super) fn range_of(&mut self, column: &Column) -> String {
        let (mark, domain) = match column.class {
            Class::Timestamp if self.purpose == Purpose::Write || self.chance(50) => {
                ("", Domain::UnambiguousTime)
            }
            Class::Timestamp => ("~", Domain::Any(Class::Timestamp)),
            class => ("", Domain::Any(class)),
        };
        let (is_text, column, first) = (column.class == Class::Text, &column.sql, self.parameter(domain));
        match self.below(6) {
            // MySQL replaces BETWEEN by `=` if the bounds are equal under the collation of the connection.
            0 if is_text && self.purpose == Purpose::Query => {
                format!("^{column} BETWEEN {first} AND {}", self.parameter(domain))
            }
            0 if is_text => format!("({column} >= {first} AND {column} <= {})", self.parameter(domain)),
            0 => format!("{mark}{column} BETWEEN {first} AND {}", self.parameter(domain)),
            1 => format!("{}{column} IN ({first}, {})", mark.replace('~', "!"), self.parameter(domain)),
            _ => format!("{mark}{column} {} {first}", self.operator(mark)),
        }
    }

    /// An equality that joins a column with a row of `outer`, sometimes under another collation or as another type.
    pub(super) fn equality(&mut self, column: &Column, outer: &Scope) -> String {
        let class = match column.class {
            class if self.chance(80) => class,
            // In a write, a string that is not a number is an error, but only if the plan evaluates it.
            Class::Text if self.purpose == Purpose::Query => Class::Int,
            Class::Int => Class::Decimal,
            Class::Date | Class::Timestamp => Class::DateTime,
            Class::DateTime => Class::Timestamp,
            class => class,
        };
        let other = self.column(outer, class);
        let mark = if [column.class, class].contains(&Class::Timestamp) { "!" } else { "" };
        // An expression may have an explicit collation, which must not meet another.
        let is_plain = !column.sql.contains('(');
        let collate = match class {
            Class::Text if is_plain && self.chance(50) => format!(" COLLATE {}", self.pick(COLLATIONS)),
            Class::Text if column.collation != other.collation => format!(" COLLATE {}", column.collation),
            _ => String::new(),
        };
        format!("{mark}{} = {}{collate}", column.sql, other.sql)
    }

    /// A comparison operator. An equality that MySQL answers by plan is also answered by plan in Tidewater.
    fn operator(&mut self, comparison: &str) -> String {
        let operator = self.pick(OPERATORS);
        let is_open = comparison.contains('~') && matches!(operator, "=" | "<=>" | "<>");
        format!("{}{operator}", if is_open { "!" } else { "" })
    }

    fn column_as(&mut self, scope: &Scope, class: Class, collation: &str) -> String {
        let (first, second) = (self.column(scope, class), self.column(scope, class));
        match [&first, &second]
            .into_iter()
            .find(|column| class != Class::Text || column.collation == collation)
        {
            Some(column) => column.sql.clone(),
            None => format!("({} COLLATE {collation})", first.sql),
        }
    }

    fn form(&mut self, forms: &Forms) -> String {
        loop {
            let form = match (self.below(10), self.purpose) {
                (0..5, _) => self.pick(forms.pure).to_owned(),
                (_, Purpose::Definition) => format!("^{}", self.pick(forms.dependent)),
                (5..7, _) => self.pick(forms.dependent).to_owned(),
                _ => self.pick(forms.ambient).to_owned(),
            };
            if self.purpose != Purpose::Write || !form.contains('~') {
                return form;
            }
        }
    }

    /// Returns the text of a form, and its operands.
    fn expand(
        &mut self,
        scope: &Scope,
        form: &str,
        collation: &str,
        depth: u32,
    ) -> (String, Vec<(Class, String)>) {
        let mut pieces = form.split('$');
        let (mut text, mut operands) = (pieces.next().unwrap_or_default().to_owned(), Vec::new());
        for piece in pieces {
            let (symbol, rest) = piece.split_at(1);
            let class = match symbol {
                "I" => Some(Class::Int),
                "N" => Some(Class::Decimal),
                "S" => Some(Class::Text),
                "D" => Some(Class::Date),
                "H" => Some(Class::Time),
                "L" if !self.is_constant && self.chance(50) => Some(Class::Timestamp),
                "L" | "T" => Some(Class::DateTime),
                "Z" => Some(Class::Timestamp),
                _ => None,
            };
            let operand = match (class, symbol) {
                (Some(class), _) => self.expression(scope, class, collation, depth),
                (None, "C") => self.condition(scope, depth),
                (None, "O") => self.operator(form),
                (None, "K") => collation.to_owned(),
                (None, "U") => self.pick(INTERVALS).to_owned(),
                (None, "E") => self.instant().to_string(),
                (None, "A") => self.parameter(Domain::UnambiguousTime),
                _ => unreachable!("unknown symbol in {form}"),
            };
            text = text + &operand + rest;
            operands.extend(class.map(|class| (class, operand)));
        }
        (text, operands)
    }
}
