//! Parsed forms of the variables that control logs and statement statistics.

use std::path::{Component, Path};

use tidewater_types::SqlMode;

const LONG_QUERY_TIME_DEFAULT_NANOS: u64 = 10_000_000_000;
const SLOW_LOG_THRESHOLD_DEFAULT_NANOS: u64 = 300_000_000;

/// `tidb_redact_log`, in order of strictness.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Redaction {
    /// Literals are recorded.
    #[default]
    Off,
    /// Statements are recorded between `‹` and `›`, so that a tool can remove them later.
    Marker,
    /// Literals are replaced by `?`.
    On,
}

/// The recording settings that a session can change.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct Recording {
    /// `sql_mode`, which determines where strings end.
    pub sql_mode: SqlMode,
    /// `long_query_time`, unless it has its default value.
    pub long_query_nanos: Option<u64>,
    /// `min_examined_row_limit`.
    pub examined_rows_min: u64,
    /// `tidb_redact_log`.
    pub redaction: Redaction,
    /// `profiling`.
    pub profiling: bool,
    /// `profiling_history_size`.
    pub profiles_max: u8,
}

impl Recording {
    pub(crate) fn refresh(&mut self, name: &str, text: &str) {
        match name {
            "sql_mode" => self.sql_mode = text.parse().unwrap_or(SqlMode::DEFAULT),
            "long_query_time" => {
                let nanos = text.parse::<f64>().ok().map(|seconds| (seconds * 1e9) as u64);
                self.long_query_nanos = nanos.filter(|nanos| *nanos != LONG_QUERY_TIME_DEFAULT_NANOS);
            }
            "min_examined_row_limit" => self.examined_rows_min = text.parse().unwrap_or(0),
            "tidb_redact_log" => {
                self.redaction = match text {
                    "ON" => Redaction::On,
                    "MARKER" => Redaction::Marker,
                    _ => Redaction::Off,
                };
            }
            "profiling" => self.profiling = text == "ON",
            "profiling_history_size" => self.profiles_max = text.parse().unwrap_or(0),
            _ => {}
        }
    }
}

/// The recording settings that apply to all sessions at once.
#[derive(Debug, Clone, Copy, Default)]
#[non_exhaustive]
pub struct GlobalRecording {
    /// `tidewater_recording`. If it is off, nothing is recorded, whatever the other switches say.
    pub enabled: bool,
    /// `slow_query_log`.
    pub slow_log: bool,
    /// `general_log`.
    pub general_log: bool,
    /// `log_output` includes `FILE`.
    pub logs_to_file: bool,
    /// `log_queries_not_using_indexes`.
    pub logs_full_scans: bool,
    /// `log_slow_admin_statements`.
    pub logs_admin_statements: bool,
    /// `tidb_record_plan_in_slow_log`.
    pub logs_plans: bool,
    /// `tidb_query_log_max_len`; 0 sets no limit.
    pub log_text_bytes_max: u32,
    /// `tidb_enable_stmt_summary`.
    pub summaries: bool,
    /// `tidb_stmt_summary_max_stmt_count`.
    pub summaries_max: u32,
    /// `tidb_stmt_summary_max_sql_length`.
    pub summary_text_bytes_max: u32,
    /// `tidb_stmt_summary_refresh_interval`.
    pub window_secs: u32,
    /// `tidb_stmt_summary_history_size`.
    pub windows_max: u32,
    /// `tidb_enable_top_sql`.
    pub top_sql: bool,
    /// The global `tidb_redact_log`, which a session cannot weaken.
    pub redaction: Redaction,
    slow_log_threshold_nanos: u64,
}

impl GlobalRecording {
    pub(crate) fn new(values: &crate::Values, session: Recording) -> Self {
        let on = |name| values.by_name(name) == "ON";
        let number = |name| values.by_name(name).parse().unwrap_or(0);
        // Earlier releases stored any text.
        let output = log_output(values.by_name("log_output")).unwrap_or("FILE");
        let enabled = on("tidewater_recording");
        let threshold_ms = values.by_name("tidb_slow_log_threshold").parse().unwrap_or(u64::MAX);
        Self {
            enabled,
            slow_log: enabled && output != "NONE" && on("slow_query_log"),
            general_log: enabled && output != "NONE" && on("general_log"),
            logs_to_file: output.contains("FILE"),
            logs_full_scans: on("log_queries_not_using_indexes"),
            logs_admin_statements: on("log_slow_admin_statements"),
            logs_plans: on("tidb_record_plan_in_slow_log"),
            log_text_bytes_max: number("tidb_query_log_max_len"),
            summaries: enabled && on("tidb_enable_stmt_summary"),
            summaries_max: number("tidb_stmt_summary_max_stmt_count"),
            summary_text_bytes_max: number("tidb_stmt_summary_max_sql_length"),
            window_secs: number("tidb_stmt_summary_refresh_interval"),
            windows_max: number("tidb_stmt_summary_history_size"),
            top_sql: enabled && on("tidb_enable_top_sql"),
            redaction: session.redaction,
            slow_log_threshold_nanos: threshold_ms.saturating_mul(1_000_000),
        }
    }

    /// Returns the duration from which a statement of a session is slow.
    ///
    /// Of `long_query_time` and `tidb_slow_log_threshold`, the one that was changed from its default applies. If both
    /// or neither were changed, the lower applies.
    #[inline]
    pub fn slow_nanos(&self, session: &Recording) -> u64 {
        match (session.long_query_nanos, self.slow_log_threshold_nanos) {
            (None, nanos) | (Some(nanos), SLOW_LOG_THRESHOLD_DEFAULT_NANOS) => nanos,
            (Some(one), other) => one.min(other),
        }
    }
}

/// Returns the canonical form of a value of `log_output`.
pub(crate) fn log_output(text: &str) -> Option<&'static str> {
    let text = text.to_ascii_uppercase();
    let is_valid = text.split(',').all(|word| matches!(word.trim(), "NONE" | "FILE" | "TABLE"));
    is_valid.then(|| match ["NONE", "FILE", "TABLE"].map(|word| text.contains(word)) {
        [true, _, _] => "NONE",
        [_, true, true] => "FILE,TABLE",
        [_, true, _] => "FILE",
        _ => "TABLE",
    })
}

/// Whether a log may have this name: a file name or absolute path that ends in `.log`.
///
/// Numeric names, `pd.log` and `raft.log` are excluded because write-ahead logs have them.
pub fn is_log_file_name(text: &str) -> bool {
    let path = Path::new(text);
    let stem = text.rsplit('/').next().and_then(|name| name.strip_suffix(".log"));
    stem.is_some_and(|stem| !matches!(stem, "pd" | "raft") && !stem.bytes().all(|byte| byte.is_ascii_digit()))
        && (path.is_absolute() || !text.contains('/'))
        && path.components().all(|part| part != Component::ParentDir)
        && !text.contains(char::is_control)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{GlobalVariables, SessionVariables, find};

    #[test]
    fn the_changed_threshold_applies() {
        for (seconds, millis, expected) in
            [("10", "300", 300), ("2", "300", 2000), ("10", "60000", 60000), ("2", "0", 0), ("1", "-1", 1000)]
        {
            let global = GlobalVariables::new("");
            let mut session = SessionVariables::new(&global);
            session.set_known("long_query_time", seconds);
            global.set(find("tidb_slow_log_threshold").unwrap(), millis);
            assert_eq!(global.recording().slow_nanos(&session.hot.recording), expected * 1_000_000);
        }
    }

    #[test]
    fn mysql_and_tidb_switches_change_together() {
        let global = GlobalVariables::new("");
        global.set(find("tidb_enable_slow_log").unwrap(), "OFF");
        global.set(find("general_log").unwrap(), "ON");
        assert!(!global.recording().slow_log && global.is_on("tidb_general_log"));
    }

    #[test]
    fn log_file_names_are_restricted() {
        assert!(is_log_file_name("slow.log") && is_log_file_name("/var/log/slow.log"));
        for name in ["", ".log", "my.cnf", "../a.log", "/a/../b.log", "/data/000012.log", "a.log/", "a\n.log"]
        {
            assert!(!is_log_file_name(name), "{name}");
        }
    }
}
