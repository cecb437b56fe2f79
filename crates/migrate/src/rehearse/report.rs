//! The findings of a rehearsal, by digest.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{Hash, Hasher};
use std::time::Duration;

use tidewater_parser::{mask_passwords, normalize};
use xxhash_rust::xxh3::Xxh3;

use super::options::RehearsalOptions;
use super::screen::Skip;
use super::sessions::Context;
use crate::error::{MigrateError, Result, refuse};

const DIGESTS_MAX: usize = 20_000;
/// Beyond this number of samples in all, a repeated statement may be replayed again.
const REMEMBERED_SAMPLES_MAX: usize = 1 << 20;
const SHOWN_CHARACTERS_MAX: usize = 2000;

pub(super) struct Report {
    pub source: String,
    pub target: String,
    pub notes: Vec<String>,
    pub statements: u64,
    pub replayed: u64,
    pub oversized: u64,
    pub unreadable: u64,
    reads: u64,
    /// Reads whose digests did not fit.
    untracked: u64,
    digests: BTreeMap<Key, Digest>,
    samples: BTreeSet<u64>,
    options: RehearsalOptions,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Key {
    pub digest: String,
    pub database: String,
}

#[derive(Default)]
pub(super) struct Digest {
    pub text: String,
    /// Its statements in the log.
    pub count: u64,
    samples: u32,
    spent: Duration,
    verdicts: BTreeMap<Verdict, u64>,
    /// The first sample with the worst verdict.
    example: Option<(Finding, Example)>,
    /// The sample with the greatest slowdown.
    slowest: Option<(Duration, Example)>,
    timed: u32,
    /// The sums over the timed samples.
    times: Times,
}

#[derive(Clone)]
struct Example {
    statement: String,
    settings: String,
}

/// From the least to the most severe.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Skipped,
    Same,
    Equivalent,
    Unspecified,
    Inconclusive,
    Differs,
    Fails,
}

pub(super) struct Finding {
    pub verdict: Verdict,
    pub reason: String,
    details: Vec<String>,
}

pub(super) struct Outcome {
    pub finding: Finding,
    pub times: Option<Times>,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Times {
    pub source: Duration,
    pub target: Duration,
    /// The target has reached the time limit.
    pub is_cut_off: bool,
}

/// The parts of the report. A digest is in the first that applies.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Section {
    Fails,
    Differs,
    Slower,
    Inconclusive,
    Unspecified,
    Skipped,
    Equivalent,
    Same,
}

/// The digests of each section, the most frequent first.
pub(super) type Sections<'a> = BTreeMap<Section, Vec<(&'a Key, &'a Digest)>>;

impl Report {
    pub(super) fn new(options: &RehearsalOptions) -> Self {
        Self {
            source: String::new(),
            target: String::new(),
            notes: Vec::new(),
            statements: 0,
            replayed: 0,
            oversized: 0,
            unreadable: 0,
            reads: 0,
            untracked: 0,
            digests: BTreeMap::new(),
            samples: BTreeSet::new(),
            options: options.clone(),
        }
    }

    /// Counts a read. Returns `None` if there is no room for its digest.
    pub(super) fn count(&mut self, sql: &[u8], context: &Context) -> Option<Key> {
        let key = self.find_or_add(sql, context);
        self.reads += 1;
        match key.as_ref().and_then(|key| self.digests.get_mut(key)) {
            Some(digest) => digest.count += 1,
            None => self.untracked += 1,
        }
        key
    }

    fn find_or_add(&mut self, sql: &[u8], context: &Context) -> Option<Key> {
        let normalized = normalize(&String::from_utf8_lossy(sql), context.mode);
        let key =
            Key { digest: normalized.digest, database: printable(context.database.as_deref().unwrap_or("")) };
        if !self.digests.contains_key(&key) {
            if self.digests.len() == DIGESTS_MAX {
                return None;
            }
            self.digests
                .insert(key.clone(), Digest { text: printable(&normalized.text), ..Digest::default() });
        }
        Some(key)
    }

    /// Whether the statement is new and its digest needs more samples. If so, it counts as one.
    pub(super) fn wants_sample(&mut self, key: &Key, sql: &[u8], context: &Context) -> bool {
        let Some(digest) = self.digests.get_mut(key) else { return false };
        if digest.samples >= self.options.samples || digest.spent >= self.options.time_limit() {
            return false;
        }
        let mut hasher = Xxh3::new();
        (key, sql, &context.settings).hash(&mut hasher);
        if self.samples.len() == REMEMBERED_SAMPLES_MAX {
            self.samples.clear();
        }
        let is_new = self.samples.insert(hasher.finish());
        digest.samples += u32::from(is_new);
        is_new
    }

    pub(super) fn charge(&mut self, key: &Key, elapsed: Duration) {
        self.digests.entry(key.clone()).and_modify(|digest| digest.spent += elapsed);
    }

    pub(super) fn record(
        &mut self,
        key: &Key,
        sql: &[u8],
        context: &Context,
        Outcome { finding, times }: Outcome,
    ) {
        let Some(digest) = self.digests.get_mut(key) else { return };
        let example = || {
            let show =
                |sql: &[u8]| mask_passwords(&String::from_utf8_lossy(sql), context.mode).trim().to_owned();
            let settings: Vec<String> = context.settings.iter().map(|setting| show(&setting.sql)).collect();
            Example { statement: printable(&show(sql)), settings: printable(&settings.join("; ")) }
        };
        self.replayed += u64::from(finding.verdict != Verdict::Skipped);
        *digest.verdicts.entry(finding.verdict).or_default() += 1;
        if digest.example.as_ref().is_none_or(|(worst, _)| finding.verdict > worst.verdict) {
            digest.example = Some((finding, example()));
        }
        if let Some(Times { source, target, is_cut_off }) = times {
            digest.timed += 1;
            digest.times.source += source;
            digest.times.target += target;
            digest.times.is_cut_off |= is_cut_off;
            let slowdown = target.saturating_sub(source);
            if digest.slowest.as_ref().is_none_or(|(worst, _)| slowdown > *worst) {
                digest.slowest = Some((slowdown, example()));
            }
        }
    }

    pub(super) fn record_rejected_setting(&mut self, sql: &[u8], message: String) {
        let context = Context::default();
        if let Some(key) = self.find_or_add(sql, &context)
            && self.wants_sample(&key, sql, &context)
        {
            self.digests.entry(key.clone()).and_modify(|digest| digest.count += 1);
            self.record(&key, sql, &context, Finding::new(Verdict::Fails, message).into());
        }
    }

    pub(super) fn sections(&self) -> Sections<'_> {
        let mut sections = Sections::new();
        for (key, digest) in &self.digests {
            let is_slower =
                digest.means().is_some_and(|(source, target)| self.options.is_slower(source, target));
            let section = match digest.verdicts.keys().next_back() {
                Some(Verdict::Fails) => Section::Fails,
                Some(Verdict::Differs) => Section::Differs,
                _ if is_slower => Section::Slower,
                Some(Verdict::Inconclusive) => Section::Inconclusive,
                Some(Verdict::Unspecified) => Section::Unspecified,
                Some(Verdict::Equivalent) => Section::Equivalent,
                Some(Verdict::Same) => Section::Same,
                Some(Verdict::Skipped) | None => Section::Skipped,
            };
            sections.entry(section).or_default().push((key, digest));
        }
        for digests in sections.values_mut() {
            digests.sort_by_key(|(_, digest)| std::cmp::Reverse(digest.count));
        }
        sections
    }

    /// Returns the sentences that say how much of the log was covered.
    pub(super) fn summary(&self) -> Vec<String> {
        let mut lines = vec![
            format!("Source: {}", self.source),
            format!("Target: {}", self.target),
            format!(
                "Statements: {} in the log, {} reads, {} replayed",
                self.statements, self.reads, self.replayed
            ),
        ];
        let omissions = [
            (self.oversized, "Entries over 1 MiB, not examined".to_owned()),
            (self.unreadable, "Malformed or ambiguous statements, not replayed".to_owned()),
            (self.untracked, format!("Reads beyond the first {DIGESTS_MAX} digests, not replayed")),
        ];
        lines.extend(
            omissions.iter().filter(|(count, _)| *count > 0).map(|(count, what)| format!("{what}: {count}")),
        );
        lines.iter().chain(&self.notes).map(|line| printable(line)).collect()
    }

    pub(super) fn conclusion(&self) -> Result<()> {
        let sections = self.sections();
        let [fails, differs, slower, inconclusive] =
            [Section::Fails, Section::Differs, Section::Slower, Section::Inconclusive]
                .map(|section| sections.get(&section).map_or(0, Vec::len));
        let (status, summary) = if fails + differs > 0 {
            (3, format!("digests that fail or differ on the target: {}", fails + differs))
        } else if slower > 0 {
            (4, format!("digests that are slower on the target: {slower}"))
        } else if inconclusive > 0 {
            (5, format!("digests that could not be compared: {inconclusive}"))
        } else if self.untracked > 0 {
            (5, format!("the log has more than {DIGESTS_MAX} digests; rehearse it in parts"))
        } else if self.replayed == 0 {
            return refuse("the log has no read statement that could be replayed");
        } else {
            return Ok(());
        };
        Err(MigrateError::Rehearsal { status, summary })
    }
}

impl Digest {
    fn means(&self) -> Option<(Duration, Duration)> {
        Some((self.times.source.checked_div(self.timed)?, self.times.target.checked_div(self.timed)?))
    }

    /// Returns the counts and mean times.
    pub(super) fn statistics(&self) -> String {
        let mut parts = vec![format!("{} in the log", self.count)];
        parts.extend(
            self.verdicts.iter().rev().map(|(verdict, count)| format!("{count} {}", verdict.label())),
        );
        let times = self.means().map(|(source, target)| {
            let [source, target] = [source, target].map(|time| time.as_secs_f64() * 1000.0);
            let bound = if self.times.is_cut_off { "over " } else { "" };
            format!("; mean {source:.1} ms on the source, {bound}{target:.1} ms on the target")
        });
        parts.join(", ") + &times.unwrap_or_default()
    }

    /// Returns the reason for its verdict, an example and what differs in it.
    pub(super) fn evidence(&self, section: Section) -> Vec<String> {
        let Some((finding, example)) = &self.example else { return Vec::new() };
        let mut lines = Vec::new();
        if !finding.reason.is_empty() {
            lines.push(format!("Reason: {}", printable(&finding.reason)));
        }
        let slowest =
            self.slowest.as_ref().filter(|_| section == Section::Slower).map(|(_, example)| example);
        let Example { statement, settings } = slowest.unwrap_or(example);
        lines.extend((!settings.is_empty()).then(|| format!("Session: {settings}")));
        lines.push(format!("Example: {statement}"));
        lines.extend(finding.details.iter().filter(|_| slowest.is_none()).cloned());
        lines
    }
}

impl Verdict {
    fn label(self) -> &'static str {
        match self {
            Self::Skipped => "skipped",
            Self::Same => "same",
            Self::Equivalent => "equivalent",
            Self::Unspecified => "unspecified",
            Self::Inconclusive => "inconclusive",
            Self::Differs => "different",
            Self::Fails => "failed",
        }
    }
}

impl Section {
    pub(super) const ALL: [Self; 8] = [
        Self::Fails,
        Self::Differs,
        Self::Slower,
        Self::Inconclusive,
        Self::Unspecified,
        Self::Skipped,
        Self::Equivalent,
        Self::Same,
    ];

    /// Returns the title and its meaning.
    pub(super) fn heading(self) -> (&'static str, &'static str) {
        match self {
            Self::Fails => ("Failing", "succeed on the source and fail on the target"),
            Self::Differs => ("Different", "return other rows on the target"),
            Self::Slower => ("Slower", "take longer on the target"),
            Self::Inconclusive => ("Inconclusive", "could not be compared"),
            Self::Unspecified => ("Unspecified", "return other rows, but may not determine their result"),
            Self::Skipped => ("Skipped", "were not run on the target"),
            Self::Equivalent => ("Equivalent", "differ only in ways that SQL leaves open"),
            Self::Same => ("Same", "return the same rows"),
        }
    }

    /// Whether it affects the exit status.
    pub(super) fn needs_attention(self) -> bool {
        self <= Self::Inconclusive
    }
}

impl Finding {
    pub(super) fn new(verdict: Verdict, reason: impl Into<String>) -> Self {
        Self { verdict, reason: reason.into(), details: Vec::new() }
    }

    pub(super) fn with_details(self, details: Vec<String>) -> Self {
        Self { details: details.iter().map(|line| printable(line)).collect(), ..self }
    }
}

impl From<Finding> for Outcome {
    fn from(finding: Finding) -> Self {
        Self { finding, times: None }
    }
}

impl From<Skip> for Outcome {
    fn from(skip: Skip) -> Self {
        Finding::new(Verdict::Skipped, skip.to_string()).into()
    }
}

/// Shortens text to one line that cannot control a terminal or reorder what is around it.
fn printable(text: &str) -> String {
    let (mut shown, mut characters) = (String::new(), text.chars());
    for character in characters.by_ref().take(SHOWN_CHARACTERS_MAX) {
        if character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}') {
            shown.extend(character.escape_default());
        } else {
            shown.push(character);
        }
    }
    if characters.next().is_some() { shown + "..." } else { shown }
}
