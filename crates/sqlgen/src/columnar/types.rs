//! The column types that replicas are tested with.

use crate::value::{Class, DATES, DECIMALS, OtherType, TEXTS, TIMES, UNSIGNED};

const SMALL: &[&str] = &["0", "1", "2", "100", "127"];
const SIGNED: &[&str] =
    &["-9223372036854775808", "-129", "-1", "0", "1", "256", "65536", "9223372036854775807"];
const WIDE: &[&str] = &["-99999999999999999999.5", "0", "0.000001", "1.5", "9223372036854.775808"];
const REALS: &[&str] = &["-1e30", "-1.5", "0", "1e-30", "0.1", "2", "1e30"];
const LATIN: &[&str] = &["", " ", "a", "A", "a ", "a\t", "ab", "é", "e", "ß", "ss", "z"];
const MOMENTS: &[&str] = &["0000-00-00 00:00:00", "2024-02-29 12:30:00", "2024-02-29 12:30:00.000001"];
const DURATIONS: &[&str] = &["-838:59:59", "-00:00:00.001", "00:00:00", "12:30:00", "838:59:59"];
const DOCUMENTS: &[&str] = &["null", "true", "[]", "[1, 2.5]", "\"a\"", "{\"a\": {\"b\": \"é\"}}"];

const WORDS: &str = "CONCAT(ELT(1 + ? % 5, 'a', 'A', 'b', 'é', 'E'), LEFT(MD5(? DIV 5), ? DIV 5 % 20))";
const INSTANTS: &str = "TIMESTAMP '2024-02-29 00:00:00' + INTERVAL ? * 61000007 MICROSECOND";

const fn of(
    class: Class,
    definition: &'static str,
    series: &'static str,
    values: &'static [&'static str],
) -> OtherType {
    OtherType { class, definition, series, values }
}

/// These can be part of a primary key.
pub(super) static KEY_TYPES: &[OtherType] = &[
    of(Class::Number, "TINYINT", "? % 256 - 128", SMALL),
    of(Class::Number, "SMALLINT UNSIGNED", "? % 65536", SMALL),
    of(Class::Number, "INT", "? - 100", SMALL),
    of(Class::Number, "BIGINT", "? * 1000000007 - 5000000035", SIGNED),
    of(Class::Number, "BIGINT UNSIGNED", "9223372036854775908 - ?", UNSIGNED),
    of(Class::Number, "DECIMAL(8,2)", "? / 4 - 10", DECIMALS),
    of(Class::Number, "DECIMAL(30,6)", "? * 1000000000.000001", WIDE),
    of(Class::Number, "DECIMAL(65,30)", "? / 7", WIDE),
    of(Class::Number, "YEAR", "1901 + ? % 255", &["1901", "2000", "2155"]),
    of(Class::Time, "DATE", "DATE '1999-12-01' + INTERVAL ? DAY", DATES),
    of(Class::Time, "DATETIME", INSTANTS, TIMES),
    of(Class::Time, "DATETIME(6)", INSTANTS, MOMENTS),
    of(Class::Time, "TIMESTAMP(3)", INSTANTS, TIMES),
    of(Class::Time, "TIME(3)", "SEC_TO_TIME(? * 1.5 - 100)", DURATIONS),
    of(Class::Text, "VARCHAR(24) COLLATE utf8mb4_bin", WORDS, TEXTS),
    of(Class::Text, "VARCHAR(24) COLLATE utf8mb4_bin", WORDS, LATIN),
    of(Class::Text, "VARCHAR(24) COLLATE utf8mb4_general_ci", WORDS, TEXTS),
    of(Class::Text, "VARCHAR(24) COLLATE utf8mb4_0900_ai_ci", WORDS, LATIN),
    of(Class::Text, "VARCHAR(24) COLLATE utf8mb4_0900_bin", WORDS, LATIN),
    of(Class::Text, "CHAR(24) COLLATE utf8mb4_unicode_ci", WORDS, LATIN),
    of(Class::Text, "VARCHAR(24) COLLATE latin1_swedish_ci", WORDS, LATIN),
    of(Class::Text, "VARCHAR(24) COLLATE gbk_chinese_ci", WORDS, TEXTS),
    of(Class::Text, "VARBINARY(24)", "UNHEX(MD5(?))", LATIN),
    of(Class::Text, "BINARY(4)", "UNHEX(HEX(?))", LATIN),
];

pub(super) static OTHER_TYPES: &[OtherType] = &[
    of(Class::Number, "FLOAT", "? / 8", REALS),
    of(Class::Number, "DOUBLE", "? * 0.01e0 - 3", REALS),
    of(Class::Number, "BIT(40)", "? * 3", SMALL),
    of(Class::Text, "ENUM('z', 'a', 'b')", "ELT(1 + ? % 3, 'z', 'a', 'b')", &["z", "a", "b"]),
    of(Class::Text, "SET('z', 'a', 'b')", "MAKE_SET(?, 'z', 'a', 'b')", &["", "a", "z,b"]),
    of(Class::Text, "TEXT COLLATE utf8mb4_general_ci", "REPEAT(MD5(?), ? % 12)", TEXTS),
    of(Class::Text, "BLOB", "REPEAT(UNHEX(MD5(?)), ? % 20)", LATIN),
    of(Class::Text, "JSON", "JSON_OBJECT('a', ?)", DOCUMENTS),
];
