//! Definitions differ if their meanings do, and not because servers print them differently.

use tidewater_migrate::internal::definition_differences;

const MYSQL: &str = "CREATE TABLE `t` (
  `id` int(11) NOT NULL AUTO_INCREMENT,
  `price` decimal(6,2) DEFAULT 1.50,
  `code` varchar(9) CHARACTER SET utf8mb3 DEFAULT 'a''b',
  `mark` varchar(9) DEFAULT 0xF09F9880,
  `day` date DEFAULT (curdate()),
  `doc` json DEFAULT NULL,
  `label` varchar(30) GENERATED ALWAYS AS (concat(`code`,_utf8mb4'x')) VIRTUAL,
  PRIMARY KEY (`id`),
  UNIQUE KEY `code` (`code`) USING BTREE,
  CONSTRAINT `owner` FOREIGN KEY (`id`) REFERENCES `p` (`id`) ON UPDATE NO ACTION,
  CONSTRAINT `CONSTRAINT_1` CHECK (((`price` * 2) > 0))
) ENGINE=MyISAM AUTO_INCREMENT=7 DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci ROW_FORMAT=DYNAMIC
/*!50500 PARTITION BY RANGE  COLUMNS(day)
(PARTITION p0 VALUES LESS THAN ('2000-1-1') ENGINE = InnoDB) */";

const TIDEWATER: &str = "CREATE TABLE `t` (
  `id` int NOT NULL AUTO_INCREMENT,
  `price` decimal(6,2) DEFAULT '1.50',
  `code` varchar(9) CHARACTER SET utf8 COLLATE utf8_general_ci DEFAULT 'a''b',
  `mark` varchar(9) DEFAULT '😀',
  `day` date DEFAULT (CURRENT_DATE),
  `doc` json,
  `label` varchar(30) GENERATED ALWAYS AS (concat(`code`, 'x')) VIRTUAL,
  PRIMARY KEY (`id`) /*T![clustered_index] CLUSTERED */,
  UNIQUE KEY `code` (`code`),
  CONSTRAINT `owner` FOREIGN KEY (`id`) REFERENCES `shop`.`p` (`id`),
  CONSTRAINT `t_chk_1` CHECK (`price` * 2 > 0)
) ENGINE=InnoDB DEFAULT CHARSET=utf8mb4 COLLATE=utf8mb4_0900_ai_ci
PARTITION BY RANGE COLUMNS(`day`)
(PARTITION `p0` VALUES LESS THAN ('2000-01-01'))";

/// Requires that the definitions are equal, and that each edit of the second is found.
#[track_caller]
fn check(source: &str, target: &str, edits: &[(&str, &str, &str)]) {
    assert_eq!(definition_differences("shop", source, target), Ok(Vec::new()));
    for (old, new, expected) in edits {
        assert!(target.contains(old), "{old}");
        let found = definition_differences("shop", source, &target.replacen(old, new, 1)).unwrap();
        assert!(found.iter().any(|text| text.contains(expected)), "{new}: {found:?}");
    }
}

#[test]
fn every_change_to_a_table_is_named() {
    let edits = [
        ("int NOT NULL", "bigint NOT NULL", "the type of column `id` is INT on the source, but BIGINT"),
        (" AUTO_INCREMENT,", ",", "automatic value of column `id`"),
        ("'1.50'", "'15.00'", "default of column `price`"),
        ("DEFAULT '1.50'", "NOT NULL DEFAULT '1.50'", "nullability of column `price`"),
        ("utf8_general_ci", "utf8_bin", "collation of column `code`"),
        ("'a''b'", "'A''b'", "default of column `code`"),
        ("😀", "😁", "default of column `mark`"),
        ("`doc` json,", "", "column `doc` is missing on the target"),
        ("`doc` json,", "`doc` json, `more` int,", "column `more` exists only on the target"),
        ("'x'", "'X'", "expression of column `label`"),
        ("VIRTUAL", "STORED", "storage of column `label`"),
        ("UNIQUE KEY", "KEY", "kind of index `code`"),
        ("`code` (`code`)", "`code` (`code`(3))", "columns of index `code`"),
        ("KEY `code`", "KEY `other`", "index `code` is named `other`"),
        ("`shop`.`p`", "`other`.`p`", "parent of foreign key `owner`"),
        ("`p` (`id`)", "`p` (`id`) ON DELETE CASCADE", "action on delete"),
        ("> 0)", ">= 0)", "check `constraint_1` is missing"),
        ("> 0)", "> 0) NOT ENFORCED", "check `constraint_1` is missing"),
        ("COLLATE=utf8mb4_0900_ai_ci", "COLLATE=utf8mb4_bin", "the collation is"),
        ("2000-01-01", "2000-01-10", "range of partition `p0`"),
    ];
    check(MYSQL, TIDEWATER, &edits);
}

#[test]
fn every_change_to_a_view_is_named() {
    check(
        "CREATE ALGORITHM=UNDEFINED DEFINER=`a`@`%` SQL SECURITY DEFINER VIEW `v` AS select `t`.`id` AS `n` \
         from (`t` left join `u` on((`u`.`id` = `t`.`id`))) where (`t`.`code` <> 'x')",
        "CREATE DEFINER=`a`@`%` SQL SECURITY DEFINER VIEW `v` (`n`) AS SELECT `shop`.`t`.`id` AS `id` \
         FROM `shop`.`t` LEFT JOIN `shop`.`u` ON `shop`.`u`.`id`=`shop`.`t`.`id` WHERE `shop`.`t`.`code`!=_UTF8MB4'x'",
        &[
            ("`a`@", "`b`@", "definer"),
            ("SECURITY DEFINER", "SECURITY INVOKER", "security"),
            ("(`n`)", "(`m`)", "list of columns"),
            ("LEFT JOIN", "JOIN", "query"),
            ("FROM `shop`", "FROM `other`", "query"),
            ("'x'", "'X'", "query"),
            ("'x'", "'x' WITH CHECK OPTION", "check option"),
        ],
    );
}

#[test]
fn aliases_count_only_if_something_refers_to_them() {
    check(
        "CREATE VIEW v AS SELECT `d`.`x` AS `x` FROM (SELECT `a` AS `x`, `b` AS `y` FROM `t`) `d` \
         WHERE EXISTS (SELECT 1)",
        "CREATE VIEW v AS SELECT `d`.`x` FROM (SELECT `a` AS `x`, `b` AS `y` FROM `t`) `d` \
         WHERE EXISTS (SELECT 1 AS `1`)",
        &[("`a` AS `x`, `b` AS `y`", "`a` AS `y`, `b` AS `x`", "query")],
    );
}

#[test]
fn every_change_to_a_program_is_named() {
    check(
        "CREATE FUNCTION `f`(a INT) RETURNS int(11) DETERMINISTIC RETURN /* twice */ a * 2",
        "CREATE FUNCTION `f`(a INT) RETURNS int DETERMINISTIC RETURN a * 2",
        &[("a INT", "a BIGINT", "parameters"), ("DETERMINISTIC", "", "determinism"), ("* 2", "* 3", "body")],
    );
    check(
        "CREATE EVENT `e` ON SCHEDULE EVERY 1 DAY STARTS '2037-01-01 00:00:00' ENABLE DO DELETE FROM t",
        "CREATE EVENT `e` ON SCHEDULE EVERY '1' DAY STARTS '2037-01-01 00:00:00' DISABLE DO DELETE FROM t",
        &[("DAY", "HOUR", "interval"), ("2037", "2036", "start"), ("DISABLE", "ENABLE", "status is ENABLED")],
    );
}

#[test]
fn intervals_are_compared_by_their_length() {
    let event = |interval: &str| format!("CREATE EVENT e ON SCHEDULE EVERY {interval} DISABLE DO DO 1");
    for (printed, written, other) in [
        ("'0 1:40' DAY_MINUTE", "100 DAY_MINUTE", "140 DAY_MINUTE"),
        ("'2:30' MINUTE_SECOND", "'1:90' MINUTE_SECOND", "'1:30' MINUTE_SECOND"),
        ("'1-2' YEAR_MONTH", "'14' YEAR_MONTH", "'12' YEAR_MONTH"),
    ] {
        check(&event(printed), &event(written), &[(written, other, "interval")]);
    }
}

#[test]
fn defaults_keep_their_last_digit_and_their_sign() {
    check(
        "CREATE TABLE t (f FLOAT DEFAULT '16777216', d TIME DEFAULT '-00:01:00', z TIME DEFAULT '-0:0:0')",
        "CREATE TABLE t (f FLOAT DEFAULT 16777216.0, d TIME DEFAULT '-0:1:0', z TIME DEFAULT '00:00:00')",
        &[("16777216.0", "16777210", "`f`"), ("-0:1:0", "0:0:1", "`d`"), ("-0:1:0", "0:1:0", "`d`")],
    );
}
