//! The command-line options of a rehearsal.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;

/// The options of `tidewater migrate --rehearse`.
#[derive(Args, Clone)]
pub(crate) struct RehearsalOptions {
    /// Move nothing, but replay the read statements of these slow or general logs on both servers and compare them.
    /// A log may be compressed with gzip; `-` is standard input.
    #[arg(long, value_name = "LOG", num_args = 1.., help_heading = "Rehearsal")]
    #[arg(conflicts_with_all = ["check", "restart", "switch", "exclude", "no_accounts", "threads", "accept"])]
    #[arg(conflicts_with = "way_back")]
    pub(crate) rehearse: Vec<PathBuf>,
    /// Also write the report as an HTML page.
    #[arg(long, value_name = "FILE", requires = "rehearse", help_heading = "Rehearsal")]
    pub(super) report: Option<PathBuf>,
    /// The number of different statements to replay for each digest.
    #[arg(long, value_name = "COUNT", requires = "rehearse", help_heading = "Rehearsal")]
    #[arg(default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) samples: u32,
    /// The time limit of a statement. A digest gets no more samples once its replays have taken this long in total.
    #[arg(long, value_name = "SECONDS", requires = "rehearse", help_heading = "Rehearsal")]
    #[arg(default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..=86_400))]
    time_limit: u32,
    /// Report a digest as slower if the target takes more than this multiple of the source's time.
    #[arg(long, value_name = "FACTOR", requires = "rehearse", help_heading = "Rehearsal")]
    #[arg(default_value_t = 2.0, value_parser = parse_factor)]
    slower_factor: f64,
    /// Ignore a slowdown of up to this many milliseconds per statement.
    #[arg(long, value_name = "MILLISECONDS", requires = "rehearse", help_heading = "Rehearsal")]
    #[arg(default_value_t = 5)]
    slower_margin: u32,
    /// Also read tables of engines such as MyISAM, where a read blocks writers on the source.
    #[arg(long, requires = "rehearse", help_heading = "Rehearsal")]
    pub(super) allow_table_locks: bool,
}

impl RehearsalOptions {
    pub(super) fn time_limit(&self) -> Duration {
        Duration::from_secs(self.time_limit.into())
    }

    /// Takes the times of one statement, or the means of several.
    pub(super) fn is_slower(&self, source: Duration, target: Duration) -> bool {
        target.as_secs_f64() > self.slower_factor * source.as_secs_f64()
            && target.saturating_sub(source) > Duration::from_millis(self.slower_margin.into())
    }
}

fn parse_factor(text: &str) -> Result<f64, &'static str> {
    let factor = text.parse().ok().filter(|factor: &f64| factor.is_finite() && *factor >= 1.0);
    factor.ok_or("expected a number of at least 1")
}
