//! Analytical queries with small results that do not depend on the plan.

use rand::{Rng, RngExt};

use super::tables::{TYPED_COLUMNS, Tables};
use crate::expression::condition;
use crate::query::{self, columns};
use crate::sql::{Source, Sql};
use crate::value::{Value, chance, pick};

/// `$x` and `$y` are columns, `$if_a` and `$if_b` conditions. A group is identified by its smallest `id`, because a
/// collation lets the server show any of its keys.
const SHAPES: &[&str] = &[
    "SELECT * FROM $a WHERE a.id % 97 = 5 OR a.id BETWEEN $id AND $id + 30",
    "SELECT * FROM $a WHERE $if_a ORDER BY a.$x $direction, a.id LIMIT 20",
    "SELECT a.id, a.$x FROM $a WHERE $if_a ORDER BY a.id $direction LIMIT 7 OFFSET 2",
    "SELECT $totals FROM $a WHERE $if_a",
    "SELECT $totals FROM $a WHERE (a.id < 9 OR a.id > $id) AND $if_a",
    "SELECT COUNT(*) FROM $a",
    "SELECT COUNT(DISTINCT a.$x), COUNT(DISTINCT a.$y, a.w), MAX(a.w) FROM $a WHERE $if_a",
    "SELECT MIN(a.id), $totals FROM $a WHERE $if_a GROUP BY $keys ORDER BY 2 DESC, 1 LIMIT 50",
    "SELECT MIN(a.id), COUNT(DISTINCT a.$y) FROM $a GROUP BY $keys ORDER BY 1 LIMIT 50",
    "SELECT a.id % 3 p, a.w % 4 q, COUNT(*), SUM(a.g) FROM $a WHERE $if_a GROUP BY p, q WITH ROLLUP",
    "SELECT $hint $totals, SUM(b.id) FROM $a $join $b ON a.w = b.id AND $if_b WHERE $if_a",
    "SELECT $hint $totals, SUM(b.id) FROM $a $join $b ON a.$x $equals b.$x AND b.id BETWEEN 3 AND 9",
    "SELECT $hint $totals, SUM(b.id) FROM $a $join $b ON a.$x = b.$y AND b.id BETWEEN 3 AND 9",
    "SELECT $hint b.id, $totals FROM $a $join $b ON a.w $equals b.id WHERE $if_b GROUP BY b.id ORDER BY 1 LIMIT 50",
    "SELECT $hint $totals, SUM(c.w) FROM $a $join $b ON a.w = b.id $join t1 c ON c.id = b.id AND c.$x = a.$x",
    "SELECT $totals, SUM(b.n) FROM $a $join (SELECT $x, COUNT(*) n FROM $b WHERE $if_b GROUP BY 1) b ON a.$x = b.$x",
    "SELECT $totals FROM $a WHERE a.$x $not IN (SELECT b.$x FROM $b WHERE $if_b)",
    "SELECT $totals FROM $a WHERE $not EXISTS (SELECT 1 FROM $b WHERE b.id = a.w AND b.$x <> a.$x) OR a.id = $id",
    "SELECT $totals FROM $a WHERE a.w > (SELECT AVG(b.w) FROM $b WHERE $if_b)",
    "SELECT COUNT(*), SUM(id * n) FROM (SELECT a.id, $window OVER (PARTITION BY $keys ORDER BY a.id) n FROM $a) q",
    "SELECT COUNT(*), SUM(id * n) FROM (SELECT a.id, RANK() OVER (ORDER BY a.$x) n FROM $a WHERE $if_a) q",
    "SELECT COUNT(*) FROM (SELECT a.$x FROM $a WHERE $if_a $set SELECT b.$x FROM $b WHERE $if_b) q",
];

const CHOICES: &[(&str, &[&str])] = &[
    (
        "$totals",
        &[
            "COUNT(*), SUM(CRC32(CONCAT_WS(',', a.id, HEX(a.$x), HEX(CONCAT(a.$y)))))",
            "COUNT(a.$x), AVG(a.w)",
        ],
    ),
    ("$keys", &["a.$x", "a.$x, a.$y", "a.w, a.$x"]),
    ("$direction", &["ASC", "DESC"]),
    ("$hint", &["", "/*+ SHUFFLE_JOIN(a, b) */", "/*+ BROADCAST_JOIN(a, b) */", "/*+ HASH_JOIN_BUILD(a) */"]),
    ("$join", &["JOIN", "LEFT JOIN", "RIGHT JOIN"]),
    ("$equals", &["=", "=", "<=>"]),
    ("$not", &["", "NOT"]),
    ("$window", &["ROW_NUMBER()", "LAG(a.w)", "SUM(a.w)"]),
    ("$set", &["UNION", "UNION ALL", "EXCEPT", "INTERSECT"]),
    ("$a", &["t0 a", "t0 a", "t1 a", "t2 a"]),
    ("$b", &["t0 b", "t1 b", "t3 b"]),
];

pub(super) fn any(random: &mut impl Rng, tables: &Tables) -> String {
    if chance(random, 25) {
        return render(&query::any(random, tables.small()));
    }
    let mut text = (*pick(random, SHAPES)).to_owned();
    for (name, choices) in CHOICES {
        text = text.replace(name, pick::<&str>(random, choices));
    }
    for (column, alias) in [("$x", "a"), ("$y", "b")] {
        let (mut filter, depth) = (Sql::default(), random.random_range(0..3));
        condition(random, &mut filter, &columns(&tables.all()[0], alias), depth);
        text = text.replace(column, &format!("c{}", random.random_range(0..TYPED_COLUMNS)));
        text = text.replace(&format!("$if_{alias}"), &render(&filter));
    }
    text.replace("$id", &tables.any_id(random, 1).to_string())
}

/// Numbers are written without quotes. Otherwise they would be compared as doubles, which bypasses the zone maps.
fn render(sql: &Sql) -> String {
    sql.render(Source::Tables, |out, value| match value {
        Value::Text(number) if number.parse::<f64>().is_ok() => out.push_str(number),
        other => out.push_str(&other.literal()),
    })
}
