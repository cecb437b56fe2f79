//! The state from which one script is generated, and its values.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::calendar::{self, ClockChange};
use super::tables::Table;
use super::template::PARAMETERS_MAX;
use crate::Value;
use crate::value::{chance, pick};

/// The strings of a family are equal under some collations, or as numbers.
const TEXT_FAMILIES: &[&[&str]] = &[
    &["a", "A", "a ", "á"],
    &["e", "E", "é", "E "],
    &["k1", "K1", "k1 ", "k2"],
    &["ss", "SS", "ß", "s"],
    &["7", "07", "7 ", "0007"],
    &["", " ", "z", "Z"],
];

/// The type of an expression.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    Int,
    Decimal,
    Text,
    Date,
    DateTime,
    /// Only columns have this type.
    Timestamp,
    Time,
}

/// The values that a placeholder takes.
#[derive(Clone, Copy)]
pub(super) enum Domain {
    Any(Class),
    /// Times that each time zone of the script maps to one instant.
    UnambiguousTime,
    /// The `id` of a new row of the table with this index.
    NewId(usize),
    ExistingId(usize),
}

/// What the statement being generated is for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Purpose {
    Query,
    /// Its effect must be the same on all servers, so it cannot be withheld from MySQL.
    Write,
    /// A write that is rolled back.
    UndoneWrite,
    /// A generated column or an expression index.
    Definition,
}

pub(super) struct Generator {
    pub(super) random: Xoshiro256PlusPlus,
    pub(super) change: &'static ClockChange,
    pub(super) tables: Vec<Table>,
    pub(super) purpose: Purpose,
    /// The placeholders of the statement being generated.
    pub(super) parameters: Vec<Domain>,
    /// Whether the expression being generated reads no columns, so that a planner can fold it.
    pub(super) is_constant: bool,
    /// Greater than every `id`. Each table has its own ids, which also identify the rows of a union.
    pub(super) next_id: i64,
    texts: Vec<&'static str>,
}

impl Generator {
    pub(super) fn new(seed: u64) -> Self {
        let mut random = Xoshiro256PlusPlus::seed_from_u64(seed);
        let change = ClockChange::any(&mut random);
        let texts = [*pick(&mut random, TEXT_FAMILIES), *pick(&mut random, TEXT_FAMILIES)].concat();
        let (tables, parameters) = (Vec::new(), Vec::new());
        Self {
            random,
            change,
            tables,
            purpose: Purpose::Query,
            parameters,
            is_constant: false,
            next_id: 1,
            texts,
        }
    }

    pub(super) fn chance(&mut self, percent: u32) -> bool {
        chance(&mut self.random, percent)
    }

    pub(super) fn below(&mut self, end: usize) -> usize {
        self.random.random_range(0..end)
    }

    pub(super) fn pick<T: Clone>(&mut self, choices: &[T]) -> T {
        pick(&mut self.random, choices).clone()
    }

    /// With the given probability, text that the shrinker may omit.
    pub(super) fn optional(&mut self, percent: u32, text: impl FnOnce(&mut Self) -> String) -> String {
        if self.chance(percent) { format!("[{}]", text(self)) } else { String::new() }
    }

    pub(super) fn instant(&mut self) -> i64 {
        self.change.instant(&mut self.random)
    }

    pub(super) fn value(&mut self, domain: Domain) -> Value {
        let time = self.change.local_time(&mut self.random);
        Value::Text(match domain {
            Domain::Any(Class::Int) => return Value::Int(self.pick(&[0, 1, 1, 2, 3, 7, 7, 52, 100])),
            Domain::Any(Class::Decimal) => self.pick(&["0", "1", "1.5", "1.50", "2.25", "7.0"]).to_owned(),
            Domain::Any(Class::Text) => (*pick(&mut self.random, &self.texts)).to_owned(),
            Domain::Any(Class::Date) => calendar::date(time),
            Domain::Any(Class::DateTime | Class::Timestamp) => calendar::datetime(time),
            Domain::Any(Class::Time) => calendar::time_of_day(time),
            Domain::UnambiguousTime => calendar::datetime(self.change.unambiguous_time(&mut self.random)),
            Domain::NewId(table) => {
                self.tables[table].ids.push(self.next_id);
                self.next_id += 1;
                return Value::Int(self.next_id - 1);
            }
            Domain::ExistingId(table) => return Value::Int(*pick(&mut self.random, &self.tables[table].ids)),
        })
    }

    /// A constant that has its type in any context.
    pub(super) fn literal(&mut self, class: Class) -> String {
        let literal = self.value(Domain::Any(class)).literal();
        match class {
            Class::Int | Class::Text => literal,
            Class::Decimal => literal.replace('\'', ""),
            Class::Date => format!("DATE{literal}"),
            Class::DateTime | Class::Timestamp => format!("TIMESTAMP{literal}"),
            Class::Time => format!("TIME{literal}"),
        }
    }

    /// A value that differs between executions, unless the statement cannot have another placeholder.
    pub(super) fn parameter(&mut self, domain: Domain) -> String {
        if self.purpose == Purpose::Definition || self.parameters.len() == PARAMETERS_MAX {
            return self.value(domain).literal();
        }
        self.parameters.push(domain);
        format!("?{}", self.parameters.len() - 1)
    }
}
