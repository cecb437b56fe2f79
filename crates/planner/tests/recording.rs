//! The descriptions of a plan that logs and statement statistics use.

use tidewater_planner::{ExplainOptions, PlanFacts, fingerprint, plan_text};

use crate::fixture::Fixture;

#[test]
fn fingerprints_depend_on_access_paths_but_not_on_literals() {
    let fixture = Fixture::new();
    let of = |sql| fingerprint(&fixture.plan("test", sql).unwrap().root);
    assert_eq!(
        of("SELECT * FROM t WHERE a IN (1, 2) LIMIT 3"),
        of("SELECT * FROM t WHERE a IN (7, 8, 9) LIMIT 4")
    );
    assert_ne!(of("SELECT * FROM t WHERE a = 1"), of("SELECT * FROM t WHERE b = 1"));
    assert_ne!(of("SELECT * FROM t"), of("SELECT * FROM u t"));
    assert_ne!(of("SELECT * FROM t"), of("SELECT * FROM t WHERE id > 1"));
}

#[test]
fn facts_count_scans_joins_and_sorts() {
    let fixture = Fixture::new();
    let of = |sql| PlanFacts::of(&fixture.plan("test", sql).unwrap().root);
    let join = of("SELECT * FROM u x JOIN u y ON x.v = y.v ORDER BY x.w");
    assert_eq!(
        (join.select_scan, join.select_full_join, join.sort_scan, join.no_index_used),
        (1, 1, 1, true)
    );
    let range = of("SELECT * FROM t WHERE id BETWEEN 1 AND 5 ORDER BY d");
    assert_eq!(
        (range.select_range, range.sort_range, range.reads[0].index.as_deref()),
        (1, 1, Some("PRIMARY"))
    );
    let lookup = of("SELECT * FROM t WHERE a = 1");
    assert_eq!(
        (lookup.select_range, lookup.no_index_used, lookup.reads[0].index.as_deref()),
        (0, false, Some("k_a"))
    );
}

#[test]
fn redacted_text_has_no_literals() {
    let (fixture, mut options) = (Fixture::new(), ExplainOptions::default());
    options.redact = true;
    for sql in [
        "SELECT a + 4711 FROM t WHERE id = 4711",
        "SELECT * FROM t WHERE id IN (4711, 2)",
        "SELECT * FROM t WHERE b = 4711 AND c > '4711' ORDER BY a + 4711 LIMIT 4711, 1",
        "SELECT SUM(v * 4711) FROM t JOIN u ON a = v + 4711 AND b > v - 4711 GROUP BY b % 4711",
        "SELECT LAG(a, 4711, 4711) OVER (PARTITION BY b + 4711) FROM t",
        "SELECT * FROM (SELECT '4711' UNION SELECT c FROM t) d ORDER BY 1",
    ] {
        let root = fixture.plan("test", sql).unwrap().root;
        assert!(plan_text(&root, &ExplainOptions::default(), &|_| None).contains("4711"));
        let text = plan_text(&root, &options, &|_| None);
        assert!(!text.contains("4711"), "{text}");
    }
}

#[test]
fn text_is_escaped_and_bounded_and_marks_missing_statistics() {
    let mut fixture = Fixture::new();
    fixture.stats.values_mut().for_each(|stats| std::sync::Arc::make_mut(stats).pseudo = false);
    let of = |sql: &str| {
        let root = fixture.plan("test", sql).unwrap().root;
        plan_text(&root, &ExplainOptions::with_stats(&fixture.stats), &|_| Some((7, String::new())))
    };
    let text = of(&format!("SELECT * FROM heap WHERE y > '\n\t{}'", "é".repeat(9000)));
    assert!(text.len() < 1000 && text.contains("stats:pseudo"), "{text}");
    assert!(text.lines().skip(1).all(|line| line.split('\t').count() == 7 && line.contains("\t7\t")));
    assert!(!of("SELECT * FROM sbtest1").contains("stats:pseudo"));
}
