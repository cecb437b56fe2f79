//! Finds the functions and syntax that Tidewater has and MySQL lacks.

use tidewater_parser::ast::Statement;
use tidewater_parser::internal::{Token, TokenKind};

use crate::names::is_word;

/// Built-in functions that MySQL 8.4 Community does not have.
const FUNCTIONS: &str = "approx_count_distinct approx_percentile current_resource_group distance format_nano_time \
    from_vector gen_range gen_rnd_canada_sin gen_rnd_email gen_rnd_iban gen_rnd_pan gen_rnd_ssn gen_rnd_uk_nin \
    gen_rnd_us_phone gen_rnd_uuid geomfromtext ilike is_not_null is_null isnotnull json_append json_sum_crc32 lastval \
    mask_canada_sin mask_iban mask_inner mask_outer mask_pan mask_pan_relaxed mask_ssn mask_uk_nin mask_uuid nextval \
    setval sm3 string_to_vector tidb_bounded_staleness tidb_current_tso tidb_decode_base64_key tidb_decode_key \
    tidb_decode_plan tidb_encode_sql_digest tidb_is_ddl_owner tidb_parse_tso tidb_parse_tso_logical tidb_shard \
    tidb_version to_vector translate uuid_timestamp uuid_v4 uuid_v7 uuid_version vec_as_text vec_cosine_distance \
    vec_dims vec_from_text vec_l1_distance vec_l2_distance vec_l2_norm vec_negative_inner_product vector_dim \
    vector_distance vector_to_string vitess_hash";

/// The functions that implement operators and other syntax. A statement can also call them by name.
const OPERATOR_FUNCTIONS: &str = "bitand bitneg bitor bitwise_bytes bitxor case_value cast_compared cast_displayed \
    cast_temporal_number column_value convert_json convert_using eq fulltext_match fulltext_rank fulltext_words ge \
    getvar gt intdiv is_false is_true isfalse istrue json_memberof le leftshift lt minus mul ne nulleq plus \
    rightshift setvar timestamp_at_utc trim_leading trim_trailing unaryminus vec_minus vec_mul vec_plus vec_sort_key";

/// Sequences of keywords that are syntax errors in MySQL.
const PHRASES: [&str; 11] = [
    "AS OF TIMESTAMP",
    "AUTO_RANDOM",
    "BEGIN OPTIMISTIC",
    "BEGIN PESSIMISTIC",
    "COLUMN IF",
    "FOR UPDATE WAIT",
    "GLOBAL TEMPORARY",
    "INDEX IF",
    "KEY IF",
    "NEXT VALUE FOR",
    "TABLESAMPLE",
];

/// Names the first function or column among the tokens that MySQL parses, but cannot resolve.
pub(crate) fn missing_function(tokens: &[Token]) -> Option<String> {
    let other = tokens.iter().enumerate().find_map(|(index, token)| {
        if is_word(token, &["GROUP_CONCAT"]) && has_window(&tokens[index + 1..]) {
            Some("GROUP_CONCAT as a window function")
        } else {
            token.name.eq_ignore_ascii_case("_tidb_rowid").then_some("_tidb_rowid")
        }
    });
    first_call(tokens, FUNCTIONS)
        .or_else(|| first_call(tokens, OPERATOR_FUNCTIONS))
        .or_else(|| other.map(str::to_owned))
}

/// Returns the first call of one of these space-separated functions, in upper case.
pub(crate) fn first_call(tokens: &[Token], functions: &str) -> Option<String> {
    let mut calls =
        (0..tokens.len()).filter(|index| is_call(tokens, *index)).map(|index| &tokens[index].name);
    let found = calls.find(|name| functions.split(' ').any(|function| name.eq_ignore_ascii_case(function)));
    found.map(|name| name.to_ascii_uppercase())
}

/// Whether the tokens call a function whose name is not a reserved word.
pub(crate) fn has_call(tokens: &[Token]) -> bool {
    (0..tokens.len()).any(|index| is_call(tokens, index))
}

/// Names the first syntax among the tokens that MySQL lacks.
pub(crate) fn missing_syntax(tokens: &[Token]) -> Option<&'static str> {
    (0..tokens.len()).find_map(|index| {
        if is_word(&tokens[index], &["VECTOR"]) && is_call(tokens, index) {
            Some("the type VECTOR")
        } else if is_word(&tokens[index], &["ILIKE"]) && !is_call(tokens, index) {
            Some("ILIKE")
        } else {
            PHRASES.into_iter().find(|phrase| starts_with(&tokens[index..], phrase))
        }
    })
}

/// Names the first syntax among the tokens that MySQL 8.4 accepts, but stores in a form that it cannot parse again.
pub(crate) fn unreadable_syntax(tokens: &[Token]) -> Option<&'static str> {
    (0..tokens.len()).find_map(|index| match &tokens[index..] {
        [first, second, ..] if is_word(first, &["COLLATE"]) && second.name.eq_ignore_ascii_case("binary") => {
            Some("COLLATE binary")
        }
        rest => starts_with(rest, "AT TIME ZONE").then_some("AT TIME ZONE"),
    })
}

/// Whether a subquery of IN, ANY or ALL has a LIMIT, itself or in an operand of its set operations.
pub(crate) fn has_limited_subquery(tokens: &[Token]) -> bool {
    const SET_OPERATORS: [&str; 3] = ["UNION", "EXCEPT", "INTERSECT"];
    // For each open parenthesis, whether it belongs to such a subquery.
    let mut open = Vec::new();
    for (index, token) in tokens.iter().enumerate() {
        let follows = |distance: usize, words: &[&str]| {
            index.checked_sub(distance).is_some_and(|previous| is_word(&tokens[previous], words))
        };
        let is_inside = open.last() == Some(&true);
        match token.kind {
            TokenKind::LeftParen => {
                let is_operand = follows(1, &SET_OPERATORS)
                    || (follows(1, &["ALL", "DISTINCT"]) && follows(2, &SET_OPERATORS));
                open.push(if is_operand { is_inside } else { follows(1, &["IN", "ANY", "SOME", "ALL"]) });
            }
            TokenKind::RightParen => _ = open.pop(),
            _ if is_inside && is_word(token, &["LIMIT"]) => return true,
            _ => {}
        }
    }
    false
}

fn starts_with(tokens: &[Token], phrase: &str) -> bool {
    let mut words = phrase.split(' ').enumerate();
    words.all(|(index, word)| tokens.get(index).is_some_and(|token| is_word(token, &[word])))
}

/// Names a statement that MySQL lacks.
pub(crate) fn missing_statement(statement: &Statement) -> Option<&'static str> {
    Some(match statement {
        Statement::CreateSequence(_) | Statement::AlterSequence(_) | Statement::DropSequence(_) => {
            "sequences"
        }
        Statement::ChangePolicy(_) => "placement policies",
        Statement::Admin(_) => "ADMIN",
        Statement::SplitTable(_) => "SPLIT TABLE",
        Statement::CreateBinding(_) | Statement::DropBinding(_) | Statement::SetBinding(_) => "plan bindings",
        Statement::AlterStats(_) | Statement::LoadStats(_) => "statements on STATS",
        Statement::Tuning(_) => "TRACE PLAN and PLAN REPLAYER",
        _ => return None,
    })
}

/// Whether the token is an unqualified name before a parenthesis, and not that of a table, index or procedure.
fn is_call(tokens: &[Token], index: usize) -> bool {
    const BEFORE_OTHER_NAMES: [&str; 9] =
        ["CALL", "EXISTS", "INDEX", "INSERT", "INTO", "KEY", "REFERENCES", "TABLE", "WITH"];
    let previous = index.checked_sub(1).map(|previous| &tokens[previous]);
    tokens[index].kind == TokenKind::Word
        && tokens.get(index + 1).is_some_and(|next| next.kind == TokenKind::LeftParen)
        && previous
            .is_none_or(|token| token.kind != TokenKind::Period && !is_word(token, &BEFORE_OTHER_NAMES))
}

/// Whether OVER follows the parenthesized arguments with which the tokens begin.
fn has_window(tokens: &[Token]) -> bool {
    let mut depth = 0;
    let end = tokens.iter().position(|token| {
        depth +=
            i32::from(token.kind == TokenKind::LeftParen) - i32::from(token.kind == TokenKind::RightParen);
        depth <= 0
    });
    end.and_then(|end| tokens.get(end + 1)).is_some_and(|token| is_word(token, &["OVER"]))
}
