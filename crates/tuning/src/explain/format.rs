//! The forms in which EXPLAIN shows the rows of a plan. The first field of a row is the operator, with the lines of
//! the tree in front; the second is the estimate of its rows.

use serde_json::Value;
use tidewater_statement::{ResultTable, text};

const TREE_LINES: [char; 5] = ['│', '├', '└', '─', ' '];
/// The field that only [`Format::Verbose`] shows.
pub(super) const COST: &str = "estCost";

#[derive(Clone, Copy)]
pub(super) enum Format {
    Row,
    /// Rows with costs.
    Verbose,
    /// The hints that ask for the plan.
    Hint,
    /// Rows without the numbers of operators.
    Brief,
    /// As `Brief`, and without estimates.
    PlanTree,
    /// One indented text.
    Tree,
    /// TiDB's nested objects, under this column name.
    Json(&'static str),
    /// For Graphviz.
    Dot,
}

impl Format {
    pub(super) fn named(name: &str) -> Option<Self> {
        Some(match name.to_ascii_lowercase().as_str() {
            "row" => Self::Row,
            "verbose" => Self::Verbose,
            "hint" => Self::Hint,
            "brief" => Self::Brief,
            "plan_tree" => Self::PlanTree,
            "tree" => Self::Tree,
            "json" => Self::Json("EXPLAIN"),
            "tidb_json" => Self::Json("TiDB_JSON"),
            "dot" => Self::Dot,
            _ => return None,
        })
    }

    pub(super) fn table(self, names: &[&'static str], mut rows: Vec<Vec<String>>) -> ResultTable {
        if let Some(at) =
            names.iter().position(|name| *name == COST).filter(|_| !matches!(self, Self::Verbose))
        {
            rows.iter_mut().for_each(|row| _ = row.remove(at));
            return self.table(&[&names[..at], &names[at + 1..]].concat(), rows);
        }
        let whole = |name, value: String| ResultTable::of_text(&[name], vec![vec![text(value)]]);
        match self {
            Self::Row | Self::Verbose | Self::Hint => ResultTable::of_text(
                names,
                rows.into_iter().map(|row| row.into_iter().map(text).collect()).collect(),
            ),
            Self::Brief => {
                strip_numbers(names, &mut rows);
                Self::Row.table(names, rows)
            }
            Self::PlanTree => {
                for row in &mut rows {
                    row.remove(1);
                }
                Self::Brief.table(&[&names[..1], &names[2..]].concat(), rows)
            }
            Self::Tree => whole("EXPLAIN", tree(names, &rows)),
            Self::Json(name) => whole(name, json(names, &rows)),
            Self::Dot => whole("dot contents", dot(&rows)),
        }
    }
}

/// The depth and the name of a row's operator.
fn operator(row: &[String]) -> (usize, &str) {
    let name = row[0].trim_start_matches(TREE_LINES);
    (row[0][..row[0].len() - name.len()].chars().count() / 2, name)
}

/// The fields behind the operator that say something.
fn details<'r>(names: &'r [&str], row: &'r [String]) -> impl Iterator<Item = (&'r str, &'r str)> {
    names.iter().copied().zip(row.iter().map(String::as_str)).skip(1).filter(|(_, value)| !value.is_empty())
}

fn strip_numbers(names: &[&str], rows: &mut [Vec<String>]) {
    let info = names.iter().position(|name| *name == "operator info").unwrap_or(0);
    let mut ancestors: Vec<usize> = Vec::new();
    for at in 0..rows.len() {
        let (depth, name) = operator(&rows[at]);
        let numbered = name.split('(').next().unwrap_or(name).to_owned();
        let plain = numbered.rsplit_once('_').map_or(&*numbered, |(plain, _)| plain);
        rows[at][0] = rows[at][0].replacen(&numbered, plain, 1);
        ancestors.truncate(depth);
        // Readers and index joins name a child.
        if let Some(&parent) = ancestors.last() {
            let parts = rows[parent][info].split(", ").map(|part| match part.split_once(':') {
                Some((role, child)) if child == numbered => format!("{role}:{plain}"),
                _ => part.to_owned(),
            });
            rows[parent][info] = parts.collect::<Vec<_>>().join(", ");
        }
        ancestors.push(at);
    }
}

fn tree(names: &[&str], rows: &[Vec<String>]) -> String {
    let lines = rows.iter().map(|row| {
        let (depth, name) = operator(row);
        let details: Vec<_> = details(names, row).map(|(name, value)| format!("{name}={value}")).collect();
        format!("{}-> {name}  ({})", "    ".repeat(depth), details.join("; "))
    });
    lines.collect::<Vec<_>>().join("\n")
}

/// Written row by row, since a plan may be deeper than a recursive writer's stack.
fn json(names: &[&str], rows: &[Vec<String>]) -> String {
    let mut out = String::from("[");
    for (at, row) in rows.iter().enumerate() {
        let (depth, name) = operator(row);
        out += &format!("{{\"id\": {}", Value::from(name));
        for (name, value) in details(names, row) {
            let key = match name {
                "task" => "taskType",
                "access object" => "accessObject",
                "execution info" => "executeInfo",
                "operator info" => "operatorInfo",
                "memory" => "memoryInfo",
                "disk" => "diskInfo",
                other => other,
            };
            out += &format!(", \"{key}\": {}", Value::from(value));
        }
        out += &match rows.get(at + 1).map(|next| operator(next).0) {
            Some(next) if next > depth => ", \"subOperators\": [".to_owned(),
            Some(next) => format!("}}{}, ", "]}".repeat(depth - next)),
            None => format!("}}{}", "]}".repeat(depth)),
        };
    }
    out + "]"
}

fn dot(rows: &[Vec<String>]) -> String {
    let (mut out, mut ancestors) = (String::from("digraph plan {"), Vec::new());
    for (depth, name) in rows.iter().map(|row| operator(row)) {
        ancestors.truncate(depth);
        out += &ancestors
            .last()
            .map_or_else(|| format!(" {name:?};"), |parent| format!(" {parent:?} -> {name:?};"));
        ancestors.push(name);
    }
    out + " }"
}

#[cfg(test)]
mod tests {
    use super::*;

    const NAMES: [&str; 3] = ["id", "estRows", "operator info"];

    fn rows() -> Vec<Vec<String>> {
        let rows = [
            ["Join_4", "1", ""],
            ["├─Reader_2(Build)", "2", "data:Scan_1"],
            ["│ └─Scan_1", "3", "eq(a, \"x\")"],
            ["└─Point_Get_3(Probe)", "4", ""],
        ];
        rows.iter().map(|row| row.map(String::from).to_vec()).collect()
    }

    #[test]
    fn whole_texts_nest_as_the_rows_do() {
        let plan: Value = serde_json::from_str(&json(&NAMES, &rows())).unwrap();
        assert_eq!(plan[0]["subOperators"][0]["subOperators"][0]["operatorInfo"], "eq(a, \"x\")");
        assert_eq!(plan[0]["subOperators"][1]["id"], "Point_Get_3(Probe)");
        assert!(tree(&NAMES, &rows()).ends_with("\n    -> Point_Get_3(Probe)  (estRows=4)"));
        assert!(dot(&rows()).contains("\"Join_4\" -> \"Point_Get_3(Probe)\";"));
    }

    #[test]
    fn brief_rows_name_operators_without_numbers() {
        let mut rows = rows();
        strip_numbers(&NAMES, &mut rows);
        assert_eq!(rows[1], ["├─Reader(Build)", "2", "data:Scan"]);
        assert_eq!(rows[3][0], "└─Point_Get(Probe)");
    }
}
