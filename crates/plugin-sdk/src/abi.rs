//! The binary interface between the server and a plugin, for implementations in other languages.
//!
//! A module exports its `memory` and two functions. All parameters and results are `i32`.
//!
//! | Export | Meaning |
//! | --- | --- |
//! | `tidewater_interface() -> version` | Returns [`VERSION`]. |
//! | `tidewater_call(operation) -> status` | Runs an [`Operation`]; returns [`SUCCESS`] or [`FAILURE`]. |
//!
//! It may import these functions from the module `tidewater`, and nothing else:
//!
//! | Import | Meaning |
//! | --- | --- |
//! | `fetch(field) -> length` | Selects a [`Field`] of the operation. An unknown or absent field is empty. |
//! | `copy(pointer)` | Copies the selected field into the module's memory. |
//! | `output(pointer, length)` | Sets the results of a function, or the message of a failure or trap. |
//! | `log(pointer, length)` | Writes to the server's log. |
//!
//! A field is UTF-8 text, a number of eight little-endian bytes, or a list of [encoded](crate::Value::encode) values.
//! Within a version, operations and fields are only added. A module returns [`SUCCESS`] for an unknown operation.

/// The version of this interface.
pub const VERSION: u32 = 1;
/// The status of an operation that succeeded.
pub const SUCCESS: u32 = 0;
/// The status of an operation that failed or refuses its event.
pub const FAILURE: u32 = 1;

macro_rules! codes {
    ($(#[$doc:meta])* $name:ident { $($variant:ident = $code:literal: $meaning:literal,)* }) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum $name {
            $(#[doc = $meaning] $variant = $code,)*
        }

        impl $name {
            /// Returns the variant with a number.
            #[inline]
            pub fn from_code(code: u32) -> Option<Self> {
                match code {
                    $($code => Some(Self::$variant),)*
                    _ => None,
                }
            }
        }
    };
}

codes! {
    /// What the server asks of a plugin.
    Operation {
        Validate = 0: "Check the variables. The instance is then discarded.",
        Configure = 1: "Apply the variables.",
        Init = 2: "The instance has been created and configured.",
        Flush = 3: "`FLUSH TIDB PLUGINS`.",
        Shutdown = 4: "The server stops.",
        PreAuth = 5: "A client has connected.",
        Connected = 6: "A client has authenticated.",
        ChangeUser = 7: "A client has authenticated again.",
        Rejected = 8: "A login was refused.",
        Disconnected = 9: "An authenticated connection has ended.",
        Starting = 10: "A statement is about to run.",
        Completed = 11: "A statement has ended.",
        Function = 12: "Output one encoded value for each row of arguments.",
    }
}

codes! {
    /// The input of an operation.
    Field {
        Variables = 0: "List: the name and the value of each variable.",
        FunctionName = 1: "Text: the function to call.",
        Arguments = 2: "List: the arguments, row by row.",
        RowCount = 3: "Number: the rows of a batch, or those that a statement returned or changed.",
        ConnectionId = 4: "Number: `CONNECTION_ID()`.",
        User = 5: "Text: the user name.",
        Host = 6: "Text: the client's address.",
        Database = 7: "Text: the default database.",
        ErrorCode = 8: "Number: the MySQL error.",
        Transport = 9: "Text: `tcp`, `socket` or `http`.",
        TlsVersion = 10: "Text: the TLS version.",
        Kind = 11: "Text: the type of a statement.",
        Text = 12: "Text: a statement without passwords.",
        NormalizedText = 13: "Text: a statement without literals.",
        Digest = 14: "Text: the digest of a statement.",
        Roles = 15: "List: the name and the host of each active role.",
        Tables = 16: "List: the database, the name and the type of access of each table.",
        NestingLevel = 17: "Number: the stored programs around a statement.",
        StartMicros = 18: "Number: the start of a statement, in microseconds since the Unix epoch.",
        DurationNanos = 19: "Number: the duration of a statement.",
    }
}
