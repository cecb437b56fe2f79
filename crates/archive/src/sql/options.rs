//! The location and options of a statement.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use tidewater_backup::Progress;
use tidewater_codec::TimeStamp;
use tidewater_disk::internal::encryption;
use tidewater_parser::ast::ArchiveClause;
use tidewater_statement::StatementContext;

use crate::error::{Result, invalid};
use crate::location::Location;
use crate::time::parse_time;
use crate::transfer::Transfer;

pub(super) struct Options<'a> {
    pub cx: &'a StatementContext,
    pub location: Location,
    values: BTreeMap<&'a str, &'a str>,
}

impl<'a> Options<'a> {
    /// Fails if there is an option other than those of encryption and the `allowed` ones.
    pub(super) fn new(cx: &'a StatementContext, clause: &'a ArchiveClause, allowed: &[&str]) -> Result<Self> {
        let mut values: BTreeMap<&str, &str> =
            clause.options.iter().map(|(name, value)| (&**name, &**value)).collect();
        let key_file = values.remove("ENCRYPTION_KEYFILE");
        let is_plaintext = match values.remove("ENCRYPTION_METHOD").map(str::to_lowercase).as_deref() {
            None => false,
            Some("plaintext") if key_file.is_none() => true,
            Some("aes256-gcm") if key_file.is_some() || encryption::is_active() => false,
            Some(_) => {
                return Err(invalid(
                    "ENCRYPTION_METHOD is 'aes256-gcm', which requires ENCRYPTION_KEYFILE or a master key, or \
                     'plaintext' without a key file",
                ));
            }
        };
        if let Some(name) = values.keys().find(|name| !allowed.contains(name)) {
            return Err(invalid(format!(
                "unknown option {name:.32}; use ENCRYPTION_KEYFILE, {}",
                allowed.join(", ")
            )));
        }
        let location = Location { is_plaintext, ..Location::parse(&clause.url, key_file.map(Into::into))? };
        if location.uses_host() {
            cx.privileges.check_restricted("RESTRICTED_PRIV_ADMIN")?;
        }
        if location.directory().into_iter().chain(location.key_file.as_deref()).any(|path| path.is_relative())
        {
            return Err(invalid("paths must be absolute, as in 'local:///var/backups/shop'"));
        }
        Ok(Self { cx, location, values })
    }

    pub(super) fn number(&self, name: &str, range: RangeInclusive<u64>) -> Result<Option<u64>> {
        let Some(text) = self.values.get(name) else { return Ok(None) };
        let number = text.parse::<u64>().ok().filter(|number| range.contains(number));
        number
            .map(Some)
            .ok_or_else(|| invalid(format!("{name} must be between {} and {}", range.start(), range.end())))
    }

    pub(super) fn flag(&self, name: &str) -> Result<bool> {
        Ok(self.number(name, 0..=1)? == Some(1))
    }

    pub(super) fn time(&self, name: &str) -> Result<Option<u64>> {
        let Some(text) = self.values.get(name) else { return Ok(None) };
        let now_ms = self.cx.services.clock.now_micros().unsigned_abs() / 1000;
        let time = match text.strip_prefix('-').and_then(|seconds| seconds.parse::<u64>().ok()) {
            Some(seconds) => TimeStamp::compose(now_ms.saturating_sub(seconds.saturating_mul(1000)), 0),
            None => parse_time(text, &self.cx.vars.hot.time_zone)?,
        };
        Ok(Some(time.into_inner()))
    }

    pub(super) fn transfer<'r>(&self, report: &'r (dyn Fn(Progress) + Sync)) -> Result<Transfer<'r>> {
        let mut transfer = Transfer::new(report);
        transfer.concurrency =
            self.number("CONCURRENCY", 1..=64)?.map_or(transfer.concurrency, |count| count as usize);
        transfer.rate.set_rate(self.number("RATE_LIMIT", 1..=1_000_000)?.map(|mib| (mib << 20) as f64));
        Ok(transfer)
    }
}
