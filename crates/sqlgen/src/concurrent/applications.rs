//! Schedules with unique keys, lists of keys, upserts, writes that read other tables, stored functions and savepoints.
//!
//! The statements avoid behavior that is undefined or differs by design:
//! * A name never passes to another row, so a snapshot and the transaction's own rows do not contain it twice.
//! * An `UPDATE` changes every row that it matches. Without a binary log, MySQL also shows its transaction the latest
//!   version of a row that stays unchanged.
//! * A deleted row is not written again, since InnoDB locks it until it is purged.
//! * At `READ COMMITTED`, no filter rejects a row of a list of keys, since its lock can remain.
//! * An upsert can have a duplicate in one key only, and all rows of `stock` always exist.
//! * No key is inserted after a savepoint.
//! * Locking statements read no table without locking it, since InnoDB would read it from the snapshot.

use rand::rngs::Xoshiro256PlusPlus;
use rand::{RngExt, SeedableRng};

use super::schedule::Step;

pub(super) const TABLES: &[&str] = &["member", "stock", "room"];

const STEPS_PER_CLIENT: usize = 15;
const MISSING_MEMBER: u32 = 4;

const SETUP: &[&str] = &[
    "CREATE TABLE member (id INT PRIMARY KEY, name INT, team INT, n INT NOT NULL, \
     UNIQUE KEY by_name (name), KEY by_team (team))",
    "CREATE TABLE stock (id INT PRIMARY KEY, peer INT NOT NULL, n INT NOT NULL)",
    "CREATE TABLE room (id INT PRIMARY KEY, n INT NOT NULL)",
    "CREATE FUNCTION book(wanted INT) RETURNS INT DETERMINISTIC BEGIN DECLARE booked INT; \
     SELECT n INTO booked FROM room WHERE id = wanted FOR UPDATE; \
     SELECT n INTO booked FROM room WHERE id = wanted; \
     UPDATE room SET n = n + 1 WHERE id = wanted; RETURN booked; END",
    "INSERT INTO member VALUES (1, 10, 1, 0), (2, 20, 1, 0), (3, 30, 2, 0)",
    "INSERT INTO stock VALUES (1, 2, 0), (2, 1, 1), (3, 4, 0), (4, 3, 1)",
    "INSERT INTO room VALUES (1, 0), (2, 0)",
];

// `Generator::fill` replaces the words in braces.
const MEMBER_WRITES: &[&str] = &[
    "UPDATE member SET n = n + 1 WHERE id = {member}",
    "UPDATE member SET n = n + 1 WHERE name = {name}",
    "UPDATE member SET name = {name}, n = n + 1 WHERE id = {member}",
    "UPDATE member SET name = {name}, n = n + 1 WHERE id = {member}",
    "UPDATE member SET team = 3 - team WHERE id = {member}",
    "DELETE FROM member WHERE id = {member}",
    "INSERT INTO member VALUES ({new}, 9{small}, {small}, 0) ON DUPLICATE KEY UPDATE n = n + 1",
];
const MEMBER_READS: &[&str] = &[
    "SELECT * FROM member WHERE name = {name}",
    "SELECT * FROM member WHERE name IN ({member}0, {member}1, {member}2, 91, 92)",
    "SELECT * FROM member WHERE name IN ({member}0, {member}1, {member}2, 91, 92)",
    "SELECT * FROM member WHERE name = 9{small}",
    "SELECT id, team FROM member WHERE team = {small}",
    "SELECT s.id, m.id, m.n FROM stock s JOIN member m ON m.name = s.id * 10",
];
/// These insert no keys.
const STOCK_STATEMENTS: &[&str] = &[
    "SELECT * FROM stock",
    "SELECT * FROM stock WHERE id IN ({low}, {high}) FOR SHARE",
    "SELECT * FROM stock WHERE id IN ({low}, {high}) FOR UPDATE",
    "UPDATE stock SET n = n + 1 WHERE id = {low}",
    "UPDATE stock SET n = n + 1 WHERE id IN ({low}, {high})",
    "UPDATE stock SET n = n + 1 WHERE id IN ({low}, {high}) AND n % {modulus} = 0",
    "INSERT INTO stock VALUES ({low}, 0, 1), ({high}, 0, 2) ON DUPLICATE KEY UPDATE n = n + VALUES(n)",
    "UPDATE stock a JOIN stock b ON b.id = a.peer SET a.n = a.n + b.n % 5 + 1 WHERE a.id = {low}",
    "UPDATE stock s JOIN room r ON r.id = {small} SET s.n = s.n + r.n + 1 WHERE s.id = {high}",
    "UPDATE stock s JOIN room r ON r.id = s.peer SET s.n = s.n + 1, r.n = r.n + 1 WHERE s.id = {small}",
    "SELECT book({small})",
    "SELECT book({small})",
];

/// How far a client's transaction has come.
#[derive(Clone, Copy)]
enum Progress {
    Autocommit,
    Begun,
    Used,
    AfterSavepoint,
}

/// The statements that create the tables, followed by the workload.
pub(super) fn generate(seed: u64, clients: usize) -> Vec<Step> {
    let random = Xoshiro256PlusPlus::seed_from_u64(seed);
    let mut generator = Generator { random, last_id: 10, members: [1, 2, 3], modulus: 2 };
    let mut steps: Vec<_> = SETUP.iter().map(|&sql| Step::new(0, sql)).collect();
    let level = generator.pick(&["REPEATABLE READ", "REPEATABLE READ", "READ COMMITTED"]);
    if level == "READ COMMITTED" {
        generator.modulus = 1;
    }
    for client in 0..clients {
        steps.push(Step::new(client, format!("SET SESSION TRANSACTION ISOLATION LEVEL {level}")));
    }
    // Clients meet more often if a schedule concentrates on some tables.
    let member_percent = generator.pick(&[10, 90]);
    let mut progress = vec![Progress::Autocommit; clients];
    for _ in 0..STEPS_PER_CLIENT * clients {
        let client = generator.random.random_range(0..clients);
        let uses_members = generator.random.random_ratio(member_percent, 100);
        let (next, templates) = generator.advance(progress[client], uses_members);
        progress[client] = next;
        steps.extend(generator.fill(&templates).into_iter().map(|sql| Step::new(client, sql)));
    }
    steps
}

struct Generator {
    random: Xoshiro256PlusPlus,
    last_id: u32,
    /// The rows that statements may still write.
    members: [u32; 3],
    /// With 1, the filter on a list of keys accepts every row.
    modulus: u32,
}

impl Generator {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.random_range(0..choices.len())]
    }

    fn advance(&mut self, progress: Progress, uses_members: bool) -> (Progress, Vec<&'static str>) {
        let used = if matches!(progress, Progress::Autocommit) { progress } else { Progress::Used };
        match (progress, self.random.random_range(0..20)) {
            (Progress::Autocommit, 0..10) => (Progress::Begun, vec!["BEGIN"]),
            (Progress::Used | Progress::AfterSavepoint, 0..4) => {
                (Progress::Autocommit, vec![self.pick(&["COMMIT", "COMMIT", "ROLLBACK"])])
            }
            (Progress::Used, 4..6) => (Progress::AfterSavepoint, vec!["SAVEPOINT saved"]),
            (Progress::AfterSavepoint, 4..11) => (used, vec!["ROLLBACK TO SAVEPOINT saved"]),
            (Progress::AfterSavepoint, _) => (progress, vec![self.pick(STOCK_STATEMENTS)]),
            _ if uses_members => (used, vec![self.pick(MEMBER_WRITES), self.pick(MEMBER_READS)]),
            _ => (used, vec![self.pick(STOCK_STATEMENTS)]),
        }
    }

    /// The statements get the same values, so that a query looks for the row that was just written.
    fn fill(&mut self, templates: &[&str]) -> Vec<String> {
        let index = self.random.random_range(0..self.members.len());
        let member = self.members[index];
        if templates.iter().any(|template| template.starts_with("DELETE")) {
            self.members[index] = MISSING_MEMBER;
        }
        let low: u32 = self.random.random_range(1..=3);
        self.last_id += 1;
        let values = [
            ("{member}", member),
            ("{name}", member * 10 + self.pick(&[0_u32, 1, 2])),
            ("{low}", low),
            ("{high}", self.random.random_range(low + 1..=4)),
            ("{small}", self.random.random_range(1..=2)),
            ("{modulus}", self.modulus),
            ("{new}", self.last_id),
        ];
        let replace = |sql: String, (word, value): (&str, u32)| sql.replace(word, &value.to_string());
        templates.iter().map(|&template| values.into_iter().fold(template.to_owned(), replace)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::generate;

    #[test]
    fn the_seed_determines_the_schedule() {
        assert_eq!(generate(1, 3), generate(1, 3));
        assert_ne!(generate(1, 3), generate(2, 3));
    }

    #[test]
    fn templates_are_filled_and_no_transaction_begins_with_a_savepoint() {
        for seed in 0..100 {
            let mut previous = vec![String::new(); 3];
            for step in generate(seed, previous.len()) {
                assert!(!step.sql.contains('{'), "{}", step.sql);
                assert!(previous[step.client] != "BEGIN" || !step.sql.starts_with("SAVEPOINT"));
                previous[step.client] = step.sql;
            }
        }
    }
}
