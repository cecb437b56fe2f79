//! The statements of the workload of large transactions, and the model that predicts their results.
//!
//! The table is divided into *books* of adjacent rows, whose index entries interleave. The first row of a book names
//! the transaction that wrote it last. Every transaction updates that row first, so the transactions of a book form a
//! chain, and any snapshot of a book must equal the model of the transaction that it names.

use std::collections::BTreeMap;

use rand::RngExt;
use rand::rngs::SmallRng;
use rand::seq::{IteratorRandom, SliceRandom};

pub(crate) const CREATE: &str = "CREATE TABLE IF NOT EXISTS t (id BIGINT PRIMARY KEY, u BIGINT NOT NULL, \
                                 k BIGINT NOT NULL, v VARCHAR(400) NOT NULL, UNIQUE KEY by_u (u), KEY by_k (k))";
pub(crate) const INDEXES: [&str; 3] = ["PRIMARY", "by_u", "by_k"];
pub(crate) const BOOKS: usize = 2;
const BOOK_ROWS: usize = 40;
/// Exceeds the number of rows that one transaction tries to insert.
const SERIALS: usize = 1_000;
/// Exceeds every value of `u` that is inserted, so adding it keeps the column unique.
const U_STEP: usize = 1_000_000_000;
/// Long enough to be stored apart from its version.
const LONG_VALUE_LEN: usize = 300;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Row {
    u: usize,
    k: usize,
    v: String,
}

/// The rows of one book by their IDs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Book(BTreeMap<usize, Row>);

/// What a statement must return.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Expected {
    Affected(u64),
    Rows(Option<Book>),
    Duplicate,
    Success,
}

/// A transaction as the model sees it.
pub(crate) struct Model {
    pub(crate) book: Book,
    head: usize,
    number: usize,
    serial: usize,
    savepoints: Vec<Book>,
}

pub(crate) fn head_of(book: usize) -> usize {
    book * BOOK_ROWS
}

pub(crate) fn select(book: usize, index: &str) -> String {
    let head = head_of(book);
    format!(
        "SELECT id, u, k, v FROM t FORCE INDEX ({index}) WHERE id >= {head} AND id < {}",
        head + BOOK_ROWS
    )
}

pub(crate) fn split(rng: &mut SmallRng) -> String {
    match rng.random_bool(0.7) {
        true => format!("SPLIT TABLE t BY ({})", rng.random_range(1..BOOKS * BOOK_ROWS)),
        false => format!("SPLIT TABLE t INDEX by_u BY ({})", rng.random_range(0..40 * SERIALS)),
    }
}

impl Book {
    /// A book as transaction number `book` creates it, and the statement that does so.
    pub(crate) fn opening(book: usize) -> (Self, String) {
        let rows = [(head_of(book), Row { u: book, k: book, v: "head".to_owned() })];
        let sql = format!("INSERT IGNORE INTO t VALUES {}", values(&rows));
        (Self(rows.into()), sql)
    }

    /// Returns `None` if a row is malformed or repeated.
    pub(crate) fn parse(rows: &[Vec<String>]) -> Option<Self> {
        let parse = |row: &Vec<String>| match &row[..] {
            [id, u, k, v] => {
                Some((id.parse().ok()?, Row { u: u.parse().ok()?, k: k.parse().ok()?, v: v.clone() }))
            }
            _ => None,
        };
        Some(Self(rows.iter().map(parse).collect::<Option<_>>()?)).filter(|book| book.0.len() == rows.len())
    }

    /// The transaction that its first row names.
    pub(crate) fn writer(&self, book: usize) -> Option<usize> {
        self.0.get(&head_of(book)).map(|head| head.k)
    }

    /// Describes the first row that differs.
    pub(crate) fn difference(&self, expected: &Self) -> Option<String> {
        let id = self.0.keys().chain(expected.0.keys()).find(|id| self.0.get(id) != expected.0.get(id))?;
        Some(format!("row {id} is {:?} instead of {:?}", self.0.get(id), expected.0.get(id)))
    }
}

impl Model {
    /// Returns the model of transaction `number` after its first write, and that statement.
    pub(crate) fn begin(mut book: Book, head: usize, number: usize) -> (Self, String) {
        book.0.entry(head).and_modify(|row| row.k = number);
        let sql = format!("UPDATE t SET k = {number} WHERE id = {head}");
        (Self { book, head, number, serial: 0, savepoints: Vec::new() }, sql)
    }

    /// Draws a statement and applies it.
    pub(crate) fn next(&mut self, rng: &mut SmallRng) -> (String, Expected) {
        let first = self.head + rng.random_range(1..BOOK_ROWS);
        let ids = first..rng.random_range(first + 1..=self.head + BOOK_ROWS);
        let condition = format!("WHERE id >= {} AND id < {}", ids.start, ids.end);
        match rng.random_range(0..16) {
            0..=4 => self.insert(rng),
            5..=7 => {
                let mut count = 0;
                for (_, row) in self.book.0.range_mut(ids) {
                    (row.u, row.k, count) = (row.u + U_STEP, row.k + 1, count + 1);
                }
                (format!("UPDATE t SET u = u + {U_STEP}, k = k + 1 {condition}"), Expected::Affected(count))
            }
            8..=9 => {
                let count = self.book.0.range(ids.clone()).count() as u64;
                self.book.0.retain(|id, _| !ids.contains(id));
                (format!("DELETE FROM t {condition}"), Expected::Affected(count))
            }
            10..=11 if !self.savepoints.is_empty() => {
                let number = rng.random_range(0..self.savepoints.len());
                self.savepoints.truncate(number + 1);
                self.book.clone_from(&self.savepoints[number]);
                (format!("ROLLBACK TO s{number}"), Expected::Success)
            }
            10..=13 => {
                self.savepoints.push(self.book.clone());
                (format!("SAVEPOINT s{}", self.savepoints.len() - 1), Expected::Success)
            }
            _ => {
                let sql = select(self.head / BOOK_ROWS, INDEXES[rng.random_range(0..INDEXES.len())]);
                (sql, Expected::Rows(Some(self.book.clone())))
            }
        }
    }

    /// Inserts absent rows in random order. The last row may repeat a key of the book or of the statement.
    fn insert(&mut self, rng: &mut SmallRng) -> (String, Expected) {
        let mut absent: Vec<usize> =
            (self.head..self.head + BOOK_ROWS).filter(|id| !self.book.0.contains_key(id)).collect();
        absent.shuffle(rng);
        let spare = absent.pop();
        absent.truncate(rng.random_range(4..24));
        let mut rows: Vec<(usize, Row)> = absent.into_iter().map(|id| (id, self.new_row(rng))).collect();
        let mut after = self.book.clone();
        after.0.extend(rows.iter().cloned());
        let count = rows.len() as u64;
        if count > 0 && rng.random_bool(0.6) {
            self.book = after;
            return (format!("INSERT INTO t VALUES {}", values(&rows)), Expected::Affected(count));
        }
        let (id, taken) = after.0.iter().choose(rng).expect("a book has its first row");
        let new = self.new_row(rng);
        rows.push(match spare.filter(|_| rng.random_bool(0.5)) {
            Some(spare) => (spare, Row { u: taken.u, ..new }),
            None => (*id, new),
        });
        if rng.random_bool(0.7) {
            return (format!("INSERT INTO t VALUES {}", values(&rows)), Expected::Duplicate);
        }
        self.book = after;
        (format!("INSERT IGNORE INTO t VALUES {}", values(&rows)), Expected::Affected(count))
    }

    fn new_row(&mut self, rng: &mut SmallRng) -> Row {
        self.serial += 1;
        let tail = "x".repeat(if rng.random_bool(0.1) { LONG_VALUE_LEN } else { 0 });
        Row {
            u: self.number * SERIALS + self.serial,
            k: rng.random_range(0..20),
            v: format!("{}{tail}", self.number),
        }
    }
}

fn values(rows: &[(usize, Row)]) -> String {
    Vec::from_iter(rows.iter().map(|(id, Row { u, k, v })| format!("({id}, {u}, {k}, '{v}')"))).join(", ")
}
