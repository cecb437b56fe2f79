//! The only code that reads the fields of an [`EvalContext`] on behalf of an expression or the planner.

use std::collections::BTreeMap;
use std::sync::Arc;

use parking_lot::Mutex;
use tidewater_types::clock::WallClock;
use tidewater_types::{Charset, Collation, Datum, FieldType, SqlMode, Time, TimeZone};

use super::{Dependencies, is_date, note, note_system_variable, note_user_variable_type};
use crate::context::{EvalContext, RandomSource, SessionInfo, Sleeper};
use crate::extension::ScalarFunction;
use crate::functions::FunctionServices;
use crate::named_locks::NamedLocks;

impl EvalContext {
    /// The value of a system variable; `None` where there is no session.
    pub fn variable(&self, name: &str) -> Option<Arc<str>> {
        let value = self.services.as_ref().and_then(|services| services.variable(name));
        note_system_variable(name, &value);
        value
    }
}

/// These methods are internal to Tidewater's crates.
#[doc(hidden)]
impl EvalContext {
    /// Reads `time_zone`.
    #[inline]
    pub fn time_zone(&self) -> &TimeZone {
        note(Dependencies::TIME_ZONE);
        &self.time_zone
    }

    /// Reads `sql_mode`.
    #[inline]
    pub fn sql_mode(&self) -> SqlMode {
        note(Dependencies::SQL_MODE);
        self.sql_mode
    }

    /// Reads `div_precision_increment`.
    #[inline]
    pub fn div_precision_increment(&self) -> u8 {
        note(Dependencies::DIV_PRECISION_INCREMENT);
        self.div_precision_increment
    }

    /// Reads `max_allowed_packet`.
    #[inline]
    pub fn max_allowed_packet(&self) -> usize {
        note(Dependencies::MAX_ALLOWED_PACKET);
        self.max_allowed_packet
    }

    /// Reads `group_concat_max_len`.
    #[inline]
    pub fn group_concat_max_len(&self) -> usize {
        note(Dependencies::GROUP_CONCAT_MAX_LEN);
        self.group_concat_max_len
    }

    /// Reads `collation_connection`.
    #[inline]
    pub fn collation(&self) -> Collation {
        note(Dependencies::COLLATION);
        self.collation
    }

    /// Reads `default_collation_for_utf8mb4`.
    #[inline]
    pub fn utf8mb4_collation(&self) -> Collation {
        note(Dependencies::UTF8MB4_COLLATION);
        self.utf8mb4_collation
    }

    /// Reads `character_set_client`.
    #[inline]
    pub fn client_charset(&self) -> Charset {
        note(Dependencies::CLIENT_CHARSET);
        self.client_charset
    }

    /// Reads `default_week_format`.
    #[inline]
    pub fn default_week_format(&self) -> u8 {
        note(Dependencies::DEFAULT_WEEK_FORMAT);
        self.default_week_format
    }

    /// Reads the time of the statement, in microseconds since the epoch.
    #[inline]
    pub fn now_micros(&self) -> i64 {
        note(Dependencies::CLOCK);
        self.now_micros
    }

    /// Reads the date of the statement in its time zone.
    pub fn today(&self) -> Time {
        note(Dependencies::DATE);
        self.time_zone().local_time(self.now_micros).date()
    }

    /// Returns `now_micros` for a [`ConvertContext`](tidewater_types::ConvertContext) that converts this value. A
    /// conversion uses only the date, and only when a TIME becomes a date.
    pub fn now_micros_to_convert(&self, value: &Datum, to: &FieldType) -> i64 {
        if !matches!(value, Datum::Duration(_)) || !is_date(to) {
            return 0;
        }
        note(Dependencies::DATE);
        self.now_micros
    }

    /// Returns the clock for a time limit, which may end work early but must not change a value.
    pub fn clock_for_time_limit(&self) -> &dyn WallClock {
        &*self.clock
    }

    /// Looks up the function of an extension. Only a function that is found makes the result depend on the server.
    pub fn extension_function(&self, name: &str) -> Option<Arc<ScalarFunction>> {
        self.services.as_ref()?.extension_function(name).inspect(|_| note(Dependencies::SERVER))
    }

    pub(crate) fn clock(&self) -> &dyn WallClock {
        note(Dependencies::CLOCK);
        &*self.clock
    }

    /// For the fields about the user and roles.
    pub(crate) fn account(&self) -> &SessionInfo {
        note(Dependencies::ACCOUNT);
        &self.session
    }

    /// For the other fields.
    pub(crate) fn session(&self) -> &SessionInfo {
        note(Dependencies::SESSION);
        &self.session
    }

    pub(crate) fn user_vars(&self) -> &Mutex<BTreeMap<String, (Datum, FieldType)>> {
        note(Dependencies::USER_VARIABLES);
        &self.user_vars
    }

    /// The type of a user variable, without the length of a string, which follows from the value.
    pub(crate) fn user_variable_type(&self, name: &str) -> Option<FieldType> {
        let own = self.user_vars.lock().get(name).map(|(_, own)| own.clone());
        let own = own.map(|own| if own.has_charset() { FieldType { length: 0, ..own } } else { own });
        note_user_variable_type(name, &own);
        own
    }

    pub(crate) fn random(&self) -> &RandomSource {
        note(Dependencies::RANDOM);
        &self.random
    }

    pub(crate) fn sleeper(&self) -> Option<&Arc<dyn Sleeper>> {
        note(Dependencies::SERVER);
        self.sleeper.as_ref()
    }

    pub(crate) fn locks(&self) -> &Arc<NamedLocks> {
        note(Dependencies::SERVER);
        &self.locks
    }

    pub(crate) fn services(&self) -> Option<&dyn FunctionServices> {
        note(Dependencies::SERVER);
        self.services.as_deref()
    }
}
