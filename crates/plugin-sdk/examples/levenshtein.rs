//! `LEVENSHTEIN(a, b)`: the number of characters that must be inserted, deleted or replaced to turn `a` into `b`.

use tidewater_plugin_sdk::{Plugin, Result, Value, export_plugin};

#[derive(Default)]
struct Levenshtein {
    /// One row of the Wagner-Fischer matrix, reused between calls.
    costs: Vec<usize>,
}

impl Plugin for Levenshtein {
    fn call<'a>(&mut self, _function: &str, rows: &[&[Value<'a>]]) -> Result<Vec<Value<'a>>> {
        let results = rows.iter().map(|row| match (row[0].as_str(), row[1].as_str()) {
            (Some(from), Some(to)) => Value::Int(self.distance(from, to) as i64),
            _ => Value::Null,
        });
        Ok(results.collect())
    }
}

export_plugin!(Levenshtein);

impl Levenshtein {
    fn distance(&mut self, from: &str, to: &str) -> usize {
        self.costs.clear();
        self.costs.extend(1..=to.chars().count());
        let mut left = self.costs.len();
        for (mut diagonal, source) in from.chars().enumerate() {
            left = diagonal + 1;
            for (above, target) in self.costs.iter_mut().zip(to.chars()) {
                left = (diagonal + usize::from(source != target)).min(left.min(*above) + 1);
                diagonal = std::mem::replace(above, left);
            }
        }
        left
    }
}
