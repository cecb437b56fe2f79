//! Compares the global variables that change what an application sees.
//!
//! A difference that can change a result without an error prevents the switch. The others are warnings.

use std::collections::{BTreeMap, BTreeSet};

use crate::check::Report;
use crate::error::Result;
use crate::server::{SETTINGS, Server, list, literal};

const CHANGE_RESULTS: [&str; 12] = [
    "activate_all_roles_on_login",
    "auto_increment_increment",
    "auto_increment_offset",
    "autocommit",
    "block_encryption_mode",
    "completion_type",
    "default_week_format",
    "div_precision_increment",
    "foreign_key_checks",
    "lc_time_names",
    "sql_select_limit",
    "transaction_isolation",
];
/// These affect only new objects and logins, cause errors, or have no equivalent that can be set.
const NOTABLE: [&str; 17] = [
    "collation_server",
    "default_password_lifetime",
    "explicit_defaults_for_timestamp",
    "init_connect",
    "innodb_ft_enable_stopword",
    "innodb_ft_max_token_size",
    "innodb_ft_min_token_size",
    "innodb_ft_server_stopword_table",
    "mandatory_roles",
    "ngram_token_size",
    "password_history",
    "password_require_current",
    "password_reuse_interval",
    "require_secure_transport",
    "sql_auto_is_null",
    "sql_require_primary_key",
    "sql_safe_updates",
];
/// A statement that exceeds one of these fails or warns.
const LIMITS: [&str; 4] =
    ["cte_max_recursion_depth", "group_concat_max_len", "max_allowed_packet", "max_sp_recursion_depth"];
/// With these modes, the target only rejects more statements.
const REJECTING_MODES: [&str; 8] = [
    "ERROR_FOR_DIVISION_BY_ZERO",
    "NO_ENGINE_SUBSTITUTION",
    "NO_ZERO_DATE",
    "NO_ZERO_IN_DATE",
    "ONLY_FULL_GROUP_BY",
    "STRICT_ALL_TABLES",
    "STRICT_TRANS_TABLES",
    "TRADITIONAL",
];
const MARIADB_GROUP_CONCAT_BYTES: u64 = 1 << 20;
const DAY_SECONDS: i64 = 86_400;

/// Global variables by name.
pub type Variables = BTreeMap<String, String>;

pub(crate) async fn read(server: &mut Server) -> Result<Variables> {
    let rows = server.rows("SHOW GLOBAL VARIABLES").await?;
    let renamed =
        |name: String| if name == "tx_isolation" { "transaction_isolation".to_owned() } else { name };
    Ok(rows.into_iter().map(|[name, value]| (renamed(name), value)).collect())
}

pub(crate) async fn compare(source: &mut Server, target: &mut Server, report: &mut Report) -> Result<()> {
    let (theirs, ours) = (read(source).await?, read(target).await?);
    for (name, text, changes_results) in differences(&theirs, &ours) {
        if changes_results { report.differ(name, text) } else { report.warn(text) }
    }
    // A name such as SYSTEM says nothing about the zone, so the servers convert the same instants.
    let [now] = source.row("SELECT UNIX_TIMESTAMP()").await?;
    let now = now.parse().unwrap_or(0) / DAY_SECONDS * DAY_SECONDS;
    let days = (0..366).chain((-3650..0).step_by(5)).chain((-now / DAY_SECONDS + 1..-3650).step_by(120));
    let instants: Vec<i64> =
        days.map(|day| now + day * DAY_SECONDS).filter(|at| *at < i32::MAX.into()).collect();
    let (left, right) = (local_times(source, &instants).await?, local_times(target, &instants).await?);
    if let Some((left, right)) = left.iter().zip(&right).find(|(left, right)| left != right) {
        let zone = |variables: &Variables| match value(variables, "time_zone") {
            "SYSTEM" => format!("SYSTEM ({})", value(variables, "system_time_zone")),
            name => name.to_owned(),
        };
        report.differ(
            "time_zone",
            format!(
                "time_zone is {} on the source, but {} on the target, so {left} would be shown as {right}; run \
                 SET GLOBAL time_zone on the target with the name of the source's zone",
                zone(&theirs),
                zone(&ours)
            ),
        );
    }
    Ok(())
}

async fn local_times(server: &mut Server, instants: &[i64]) -> Result<Vec<String>> {
    server.run("SET time_zone = @@global.time_zone").await?;
    let mut times = Vec::new();
    for group in instants.chunks(32) {
        let calls = list(group.iter().map(|instant| format!("FROM_UNIXTIME({instant})")));
        times.extend(server.row::<32>(&format!("SELECT {calls}")).await?);
    }
    server.run(SETTINGS).await?;
    Ok(times)
}

/// Returns the name of each variable that differs, a message, and whether it changes results.
pub fn differences(theirs: &Variables, ours: &Variables) -> Vec<(&'static str, String, bool)> {
    let mut found = Vec::new();
    for name in CHANGE_RESULTS.into_iter().chain(NOTABLE).chain(LIMITS).chain(["sql_mode"]) {
        let (Some(left), right) = (theirs.get(name), value(ours, name)) else { continue };
        let changes_results = match (left.parse::<u64>(), right.parse::<u64>()) {
            _ if left.replace("utf8mb3", "utf8") == right
                || (!ours.contains_key(name) && left.is_empty()) =>
            {
                continue;
            }
            // The target has no such variable, and behaves as MySQL does by default.
            (Ok(2), _) if name == "ngram_token_size" => continue,
            (Ok(left), Ok(right)) if LIMITS.contains(&name) && left <= right => continue,
            // The result is cut. MariaDB's default does not show that an application needs more.
            (Ok(left), _) if name == "group_concat_max_len" => left != MARIADB_GROUP_CONCAT_BYTES,
            _ if name == "sql_mode" => changes_meaning(left, right),
            _ => CHANGE_RESULTS.contains(&name),
        };
        let mut text = format!("{name} is '{left}' on the source, but '{right}' on the target");
        if changes_results {
            let wanted = if left.parse::<u64>().is_ok() { left.clone() } else { literal(left) };
            text += &format!("; run SET GLOBAL {name} = {wanted} there");
        }
        found.push((name, text, changes_results));
    }
    found
}

fn changes_meaning(theirs: &str, ours: &str) -> bool {
    let [theirs, ours] = [theirs, ours].map(|modes| modes.split_terminator(',').collect::<BTreeSet<_>>());
    let is_strict = |modes: &BTreeSet<&str>| modes.iter().any(|mode| mode.starts_with("STRICT_"));
    let is_harmless = |mode: &&str| {
        REJECTING_MODES.contains(mode) || ["NO_AUTO_CREATE_USER", "NO_DIR_IN_CREATE"].contains(mode)
    };
    (is_strict(&theirs) && !is_strict(&ours)) || !theirs.symmetric_difference(&ours).all(is_harmless)
}

/// Returns an empty string if the server has no such variable.
pub(crate) fn value<'a>(variables: &'a Variables, name: &str) -> &'a str {
    variables.get(name).map_or("", String::as_str)
}
