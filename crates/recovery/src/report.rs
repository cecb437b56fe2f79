//! The findings of a check or a salvage.

use std::fmt;

/// The findings of a check or a salvage. `Display` formats them for an operator.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Report {
    /// Everything that is damaged or missing.
    pub problems: Vec<Problem>,
    /// What a salvage changed in the copy to make it usable.
    pub repairs: Vec<String>,
    /// The number of readable data records.
    pub records: u64,
}

/// A damaged or missing part.
#[derive(Debug)]
#[non_exhaustive]
pub struct Problem {
    /// The file and what is wrong with it.
    pub description: String,
    /// What may be missing or outdated as a result, such as `rows of shop.orders`.
    pub affected: Vec<String>,
}

impl Report {
    /// Whether no problem was found.
    pub fn is_intact(&self) -> bool {
        self.problems.is_empty()
    }

    pub(crate) fn add(&mut self, description: impl ToString, affected: Vec<String>) {
        self.problems.push(Problem { description: description.to_string(), affected });
    }
}

/// Table names are chosen by users, and must not control the operator's terminal.
pub(crate) fn printable(text: &str) -> String {
    text.replace(char::is_control, "?")
}

/// The alternate form, `{:#}`, omits the closing summary.
impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for problem in &self.problems {
            writeln!(f, "problem: {}", printable(&problem.description))?;
            for affected in &problem.affected {
                writeln!(f, "  may be missing or outdated: {}", printable(affected))?;
            }
        }
        for repair in &self.repairs {
            writeln!(f, "repair: {}", printable(repair))?;
        }
        match self.problems.len() {
            _ if f.alternate() => Ok(()),
            0 => writeln!(f, "OK: read {} records and found no problems.", self.records),
            1 => writeln!(f, "Read {} records and found 1 problem.", self.records),
            count => writeln!(f, "Read {} records and found {count} problems.", self.records),
        }
    }
}
