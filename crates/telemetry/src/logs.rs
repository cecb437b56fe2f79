//! The most recent log lines of the process.

use std::collections::VecDeque;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tidewater_types::clock::{SystemClock, WallClock};

const RING_BYTES_MAX: usize = 1 << 20;
const MESSAGE_BYTES_MAX: usize = 4096;

/// The peer method that returns [`recent_logs`] of a store or PD member as a JSON array.
pub const LOG_METHOD: &str = "component_log";

static RING: Mutex<Ring> = Mutex::new(Ring { lines: VecDeque::new(), bytes: 0 });

/// One log event.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct LogLine {
    /// Microseconds since the Unix epoch.
    pub time_micros: i64,
    /// `ERROR`, `WARN`, `INFO`, `DEBUG` or `TRACE`.
    pub level: String,
    /// The module that logged the event.
    pub target: String,
    /// The message and its fields, truncated to 4 KiB.
    pub message: String,
}

/// Adds a line, dropping the oldest ones beyond 1 MiB.
pub fn record_log(level: &str, target: &str, message: &str) {
    let end = (0..=message.len().min(MESSAGE_BYTES_MAX)).rfind(|end| message.is_char_boundary(*end));
    let line = LogLine {
        time_micros: SystemClock.now_micros(),
        level: level.to_owned(),
        target: target.to_owned(),
        message: message[..end.unwrap_or(0)].to_owned(),
    };
    let size =
        |line: &LogLine| size_of::<LogLine>() + line.level.len() + line.target.len() + line.message.len();
    let mut ring = RING.lock();
    ring.bytes += size(&line);
    ring.lines.push_back(line);
    while ring.bytes > RING_BYTES_MAX
        && let Some(oldest) = ring.lines.pop_front()
    {
        ring.bytes -= size(&oldest);
    }
}

/// Returns the retained lines, oldest first.
pub fn recent_logs() -> Vec<LogLine> {
    RING.lock().lines.iter().cloned().collect()
}

struct Ring {
    lines: VecDeque<LogLine>,
    bytes: usize,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_messages_are_truncated_and_old_lines_dropped() {
        for number in 0..1000 {
            record_log("INFO", &number.to_string(), &"€".repeat(2000));
        }
        let lines = recent_logs();
        assert!((240..256).contains(&lines.len()), "{}", lines.len());
        assert_eq!(lines.last().unwrap().target, "999");
        assert_eq!(lines[0].message.len(), 4095);
    }
}
