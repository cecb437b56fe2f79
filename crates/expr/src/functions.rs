//! The families of functions, one file and one table each.

mod aes;
mod arithmetic;
mod between;
mod bit;
pub(crate) mod bit_string;
mod case_value;
mod checked_text;
mod column_value;
mod compare;
mod computed_constant;
mod control;
mod convert;
mod digest;
mod extreme;
mod fulltext;
mod gtid;
mod in_list;
mod info;
mod ip_address;
mod json;
mod json_schema;
mod json_value;
mod like;
mod locale;
mod locks;
mod logic;
mod masking;
mod math;
mod misc;
pub(crate) mod needed;
mod number_format;
mod offset_literal;
mod overlay;
mod password;
mod plan_text;
mod random;
mod random_data;
mod recursive_value;
mod refine;
mod regexp;
mod rewrite;
mod services;
mod shard;
mod shared_collation;
mod spatial;
mod string;
mod string_search;
mod tidb;
mod time;
mod time_arithmetic;
mod time_format;
mod time_literal;
mod units;
mod uuid;
pub(crate) mod vector;
mod xml;
mod xpath;

use crate::registry::FunctionDef;

pub use aes::is_encryption_mode;
pub(crate) use arithmetic::{LastDigit, divide};
pub(crate) use checked_text::convert_pieces;
pub use column_value::{build_column_value, to_column_value};
pub(crate) use compare::is_read_as_literal;
pub use compare::times_beside_dates;
pub(crate) use json::check_key as check_json_key;
pub use locale::locale_name;
pub use locks::SavedLocks;
pub(crate) use logic::is_harmless;
pub(crate) use misc::variable_name;
pub use offset_literal::ends_with_offset;
pub(crate) use random::SeededRandom;
pub use recursive_value::recursive_value;
pub use rewrite::check_copyable;
pub(crate) use rewrite::rewrite;
pub use services::{FunctionServices, is_locale};
pub use shared_collation::{in_shared_collation, shared_collation};
pub(crate) use time::is_stored_date;
pub use time_literal::{date_literal, time_literal, timestamp_literal};

/// The tables of all families.
pub(crate) const FAMILIES: &[&[FunctionDef]] = &[
    arithmetic::FUNCTIONS,
    between::FUNCTIONS,
    bit::FUNCTIONS,
    bit_string::FUNCTIONS,
    case_value::FUNCTIONS,
    column_value::FUNCTIONS,
    compare::FUNCTIONS,
    control::FUNCTIONS,
    extreme::FUNCTIONS,
    convert::FUNCTIONS,
    in_list::FUNCTIONS,
    like::FUNCTIONS,
    logic::FUNCTIONS,
    digest::FUNCTIONS,
    math::FUNCTIONS,
    string_search::FUNCTIONS,
    string::FUNCTIONS,
    time::FUNCTIONS,
    time_arithmetic::FUNCTIONS,
    time_format::FUNCTIONS,
    info::FUNCTIONS,
    fulltext::FUNCTIONS,
    gtid::FUNCTIONS,
    json::FUNCTIONS,
    json_schema::FUNCTIONS,
    json_value::FUNCTIONS,
    locks::FUNCTIONS,
    masking::FUNCTIONS,
    misc::FUNCTIONS,
    aes::FUNCTIONS,
    number_format::FUNCTIONS,
    password::FUNCTIONS,
    plan_text::FUNCTIONS,
    random::FUNCTIONS,
    random_data::FUNCTIONS,
    regexp::FUNCTIONS,
    shard::FUNCTIONS,
    spatial::FUNCTIONS,
    tidb::FUNCTIONS,
    units::FUNCTIONS,
    uuid::FUNCTIONS,
    vector::FUNCTIONS,
    xml::FUNCTIONS,
];

/// Other names of the same functions.
pub(crate) const ALIASES: &[(&str, &str)] = &[
    ("adddate", "date_add"),
    ("ceiling", "ceil"),
    ("character_length", "char_length"),
    ("current_date", "curdate"),
    ("current_time", "curtime"),
    ("current_timestamp", "now"),
    ("day", "dayofmonth"),
    ("from_vector", "vector_to_string"),
    ("gen_rnd_uuid", "uuid_v4"),
    ("is_false", "isfalse"),
    ("is_null", "isnull"),
    ("is_true", "istrue"),
    ("isnotnull", "is_not_null"),
    ("json_append", "json_array_append"),
    ("lcase", "lower"),
    ("localtime", "now"),
    ("localtimestamp", "now"),
    ("mid", "substring"),
    ("octet_length", "length"),
    ("position", "locate"),
    ("power", "pow"),
    ("regexp_like", "regexp"),
    ("rlike", "regexp"),
    ("schema", "database"),
    ("session_user", "user"),
    ("sha", "sha1"),
    ("source_pos_wait", "master_pos_wait"),
    ("subdate", "date_sub"),
    ("substr", "substring"),
    ("system_user", "user"),
    ("to_vector", "string_to_vector"),
    ("ucase", "upper"),
    ("vector_dim", "vec_dims"),
    ("vector_distance", "distance"),
];

/// The name under which a function is declared.
pub(crate) fn canonical_name(name: &str) -> &str {
    ALIASES.binary_search_by_key(&name, |(alias, _)| alias).map_or(name, |at| ALIASES[at].1)
}
