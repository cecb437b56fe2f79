//! What an expression depends on besides its arguments.
//!
//! Code that builds or evaluates expressions reads the [`EvalContext`] through the methods in `access`, and each of
//! them records the read. Two things follow from the record:
//!
//! * **Whatever keeps a computed value** wraps the computation in [`record`], and learns from [`Reads`] whether and for
//!   how long the value stays valid. The planner does so, which covers constant folding and every other evaluation at
//!   plan time. No function has to be listed anywhere.
//! * **Whatever decides before evaluation**, such as a request to a store, uses [`Dependencies::of`]. That bound
//!   follows from the traits and argument types of each call. Builds with debug assertions check it on every call.
//!
//! The record is thread-local, because the context cannot gain a field. Building and evaluating never await.

mod access;

use std::cell::{Cell, RefCell};
use std::sync::Arc;

use tidewater_types::{Datum, EvalType, FieldType, SqlMode, Time, TypeCode, deeper};

use crate::context::EvalContext;
use crate::expr::{Expr, FunctionCall};
use crate::registry::FunctionTraits;

bitflags::bitflags! {
    /// The parts of an [`EvalContext`] that a value can depend on.
    #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
    pub struct Dependencies: u32 {
        /// The time of the statement, or the running clock.
        const CLOCK = 1;
        /// The current date, which a TIME takes when it is converted to a date.
        const DATE = 1 << 1;
        /// `time_zone`.
        const TIME_ZONE = 1 << 2;
        /// `sql_mode`.
        const SQL_MODE = 1 << 3;
        /// `div_precision_increment`.
        const DIV_PRECISION_INCREMENT = 1 << 4;
        /// `max_allowed_packet`.
        const MAX_ALLOWED_PACKET = 1 << 5;
        /// `group_concat_max_len`.
        const GROUP_CONCAT_MAX_LEN = 1 << 6;
        /// `collation_connection`.
        const COLLATION = 1 << 7;
        /// `default_collation_for_utf8mb4`.
        const UTF8MB4_COLLATION = 1 << 8;
        /// `character_set_client`.
        const CLIENT_CHARSET = 1 << 9;
        /// `default_week_format`.
        const DEFAULT_WEEK_FORMAT = 1 << 10;
        /// Other system variables, read by name.
        const SYSTEM_VARIABLES = 1 << 11;
        /// The types of user variables.
        const USER_VARIABLE_TYPES = 1 << 12;
        /// The values of user variables.
        const USER_VARIABLES = 1 << 13;
        /// The user and the active roles.
        const ACCOUNT = 1 << 14;
        /// The connection, its default database and the outcome of its previous statement.
        const SESSION = 1 << 15;
        /// The state of the server: the transaction, named locks and extensions.
        const SERVER = 1 << 16;
        /// Random numbers.
        const RANDOM = 1 << 17;
    }
}

impl Dependencies {
    /// The settings that every request to a store contains, and thus every key of a cached response.
    pub const STORE_SETTINGS: Self = Self::TIME_ZONE
        .union(Self::SQL_MODE)
        .union(Self::DIV_PRECISION_INCREMENT)
        .union(Self::MAX_ALLOWED_PACKET);

    /// The settings that every key of a cached plan contains.
    pub const PLAN_SETTINGS: Self = Self::STORE_SETTINGS
        .union(Self::GROUP_CONCAT_MAX_LEN)
        .union(Self::COLLATION)
        .union(Self::UTF8MB4_COLLATION)
        .union(Self::CLIENT_CHARSET)
        .union(Self::DEFAULT_WEEK_FORMAT);

    /// What changes rarely, so that [`Reads`] keeps its value and compares it before each reuse.
    const COMPARED: Self = Self::DATE.union(Self::SYSTEM_VARIABLES).union(Self::USER_VARIABLE_TYPES);

    /// What the value of an expression may depend on, besides its parameters and columns.
    pub fn of(expr: &Expr) -> Self {
        let Expr::Function(call) = expr else { return Self::empty() };
        call.args.iter().fold(Self::of_kernel(call), |all, arg| all | deeper(|| Self::of(arg)))
    }

    /// What the result of a call may depend on, given the values of its arguments.
    fn of_kernel(call: &FunctionCall) -> Self {
        if !call.function.is_pushable() {
            return Self::all();
        }
        let mut all = Self::STORE_SETTINGS;
        all.set(Self::DATE, takes_current_date(call));
        all.set(Self::TIME_ZONE, all.contains(Self::DATE) || converts_zones(call));
        all
    }
}

/// Whether a call may convert a TIME to a date.
pub(crate) fn takes_current_date(call: &FunctionCall) -> bool {
    call.args.iter().any(|arg| arg.field_type_ref().code == TypeCode::Duration) && has_date(call)
}

/// Whether a call may convert between an instant and local time. A string with an offset is an instant too.
fn converts_zones(call: &FunctionCall) -> bool {
    let traits = call.function.traits;
    // STR_TO_DATE() has no specifier for an offset.
    let parses_times = || {
        traits.contains(FunctionTraits::PARSES_TIMES)
            || ((has_date(call) || call.field_type.code == TypeCode::Duration)
                && call.function.name != "str_to_date")
    };
    traits.contains(FunctionTraits::TIME_ZONE)
        || types(call).any(|own| own.code == TypeCode::Timestamp)
        || (parses_times() && call.args.iter().any(may_have_offset))
}

/// Whether a value may be text that ends in an offset or in `Z`.
fn may_have_offset(expr: &Expr) -> bool {
    match expr {
        Expr::Literal { value: Datum::Bytes(text), .. } => {
            Time::parse(&String::from_utf8_lossy(text), 6, SqlMode::ALLOW_INVALID_DATES)
                .is_ok_and(|parsed| parsed.offset_seconds.is_some())
        }
        Expr::Literal { value: Datum::Null, .. } => false,
        _ if !matches!(expr.field_type_ref().eval_type(), EvalType::String | EvalType::Json) => false,
        Expr::Function(call) => match (call.function.name, &call.args[..]) {
            ("cast", [from]) => !from.field_type_ref().is_time(),
            // These return one of their arguments.
            ("case" | "coalesce" | "if" | "ifnull", args) => deeper(|| args.iter().any(may_have_offset)),
            _ => true,
        },
        _ => true,
    }
}

fn has_date(call: &FunctionCall) -> bool {
    types(call).any(is_date)
}

fn is_date(field_type: &FieldType) -> bool {
    field_type.is_time() || field_type.code == TypeCode::Year
}

/// The types of the arguments and of the result.
fn types(call: &FunctionCall) -> impl Iterator<Item = &FieldType> {
    call.args.iter().map(Expr::field_type_ref).chain([&call.field_type])
}

/// What a computation has read from its context.
#[derive(Debug, Clone, Default)]
pub struct Reads {
    dependencies: Dependencies,
    date: Option<Time>,
    named: Named,
}

/// The variables that were read by name, each with what was found.
#[derive(Debug, Clone, Default)]
struct Named {
    system_variables: Vec<(String, Option<Arc<str>>)>,
    user_variable_types: Vec<(String, Option<FieldType>)>,
}

impl Reads {
    /// Returns the parts of the context that were read.
    pub fn dependencies(&self) -> Dependencies {
        self.dependencies
    }

    /// Whether the result is valid in every context with the same [`Dependencies::PLAN_SETTINGS`].
    pub fn are_plan_settings(&self) -> bool {
        Dependencies::PLAN_SETTINGS.contains(self.dependencies)
    }

    /// Whether the result is valid in every context with those settings for which [`Self::hold_in`] is true.
    pub fn are_comparable(&self) -> bool {
        Dependencies::PLAN_SETTINGS.union(Dependencies::COMPARED).contains(self.dependencies)
    }

    /// Whether the date, and the variables that were read by name, are the same in this context.
    #[inline]
    pub fn hold_in(&self, ctx: &EvalContext) -> bool {
        !self.dependencies.intersects(Dependencies::COMPARED) || self.compare(ctx)
    }

    /// Whether the result was computed for another date than that of this context.
    pub fn is_of_another_day(&self, ctx: &EvalContext) -> bool {
        self.date.is_some_and(|date| date != ctx.today())
    }

    fn compare(&self, ctx: &EvalContext) -> bool {
        let Named { system_variables, user_variable_types } = &self.named;
        !self.is_of_another_day(ctx)
            && system_variables.iter().all(|(name, value)| ctx.variable(name) == *value)
            && user_variable_types.iter().all(|(name, own)| ctx.user_variable_type(name) == *own)
    }
}

thread_local! {
    /// What has been read since the innermost [`record`] began.
    static READ: Cell<Dependencies> = const { Cell::new(Dependencies::empty()) };
    /// What the running kernel itself has read. Maintained only with debug assertions.
    static READ_BY_KERNEL: Cell<Dependencies> = const { Cell::new(Dependencies::empty()) };
    /// `None` outside [`record`].
    static NAMED: RefCell<Option<Named>> = const { RefCell::new(None) };
}

/// Runs a computation in `ctx`, and returns what it has read. An enclosing call sees those reads too.
pub fn record<T>(ctx: &EvalContext, compute: impl FnOnce() -> T) -> (T, Reads) {
    let outer = Suspended::replace(Some(Named::default()));
    let result = compute();
    let (dependencies, named) = (READ.get(), NAMED.take().unwrap_or_default());
    let date = dependencies.contains(Dependencies::DATE).then(|| ctx.today());
    drop(outer);
    note(dependencies);
    named.system_variables.iter().for_each(|(name, value)| note_system_variable(name, value));
    named.user_variable_types.iter().for_each(|(name, own)| note_user_variable_type(name, own));
    (result, Reads { dependencies, date, named })
}

/// Runs a computation whose reads do not count: it uses a fixed context, or its result is computed again for each use.
pub fn unrecorded<T>(compute: impl FnOnce() -> T) -> T {
    let _outer = Suspended::replace(None);
    compute()
}

/// The record of an enclosing computation. Dropping it makes that record current again, also after a panic.
struct Suspended {
    read: Dependencies,
    read_by_kernel: Dependencies,
    named: Option<Named>,
}

impl Suspended {
    fn replace(named: Option<Named>) -> Self {
        Self { read: READ.take(), read_by_kernel: READ_BY_KERNEL.take(), named: NAMED.replace(named) }
    }
}

impl Drop for Suspended {
    fn drop(&mut self) {
        READ.set(self.read);
        READ_BY_KERNEL.set(self.read_by_kernel);
        NAMED.set(self.named.take());
    }
}

/// Runs the kernel of a call. With debug assertions, panics if it reads what a request to a store would lack.
#[inline(always)]
pub(crate) fn checked<T>(call: &FunctionCall, kernel: impl FnOnce() -> T) -> T {
    if !cfg!(debug_assertions) {
        return kernel();
    }
    let outer = READ_BY_KERNEL.take();
    let result = kernel();
    assert_declared(call, READ_BY_KERNEL.replace(outer));
    result
}

fn assert_declared(call: &FunctionCall, read: Dependencies) {
    let read = read.difference(Dependencies::STORE_SETTINGS);
    assert!(
        read.is_empty() || Dependencies::of_kernel(call).contains(read),
        "function {} reads {read:?}, which a store does not know: read it when the call is built, or declare the \
         function SESSION",
        call.function.name,
    );
}

#[inline]
fn note(dependencies: Dependencies) {
    READ.set(READ.get() | dependencies);
    if cfg!(debug_assertions) {
        READ_BY_KERNEL.set(READ_BY_KERNEL.get() | dependencies);
    }
}

fn note_system_variable(name: &str, value: &Option<Arc<str>>) {
    note(Dependencies::SYSTEM_VARIABLES);
    NAMED.with_borrow_mut(|named| {
        named.iter_mut().for_each(|own| add(&mut own.system_variables, name, value))
    });
}

fn note_user_variable_type(name: &str, field_type: &Option<FieldType>) {
    note(Dependencies::USER_VARIABLE_TYPES);
    NAMED.with_borrow_mut(|named| {
        named.iter_mut().for_each(|own| add(&mut own.user_variable_types, name, field_type));
    });
}

/// A name that had two values is kept with both, so that no context matches.
fn add<T: Clone + PartialEq>(found: &mut Vec<(String, T)>, name: &str, value: &T) {
    if !found.iter().any(|(own_name, own)| own_name == name && own == value) {
        found.push((name.to_owned(), value.clone()));
    }
}
