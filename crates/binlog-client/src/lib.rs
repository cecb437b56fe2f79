//! Reads and decodes the binary log of MySQL, MariaDB and Tidewater.
//!
//! # Invariants
//! * **Damaged input is an error**, never a panic. Event checksums are verified if the source writes them.
//! * **Nothing is dropped silently.** An event that may change data and is not understood is
//!   [`EventBody::Unsupported`].
//! * **Values are exact.** [`TableMap::check_column`] rejects a type that cannot hold every logged value.
//! * **Passwords appear in no error and no `Debug` output.**
//!
//! # Tour
//! A [`Connection`] runs text queries and becomes a [`BinlogStream`]. Its [`EventReader`], which also reads log files,
//! turns bytes into [`Event`]s. Rows stay encoded until [`RowsEvent::decode`] is given the types of the columns.

mod connection;
mod dump;
mod error;
mod event;
mod gtid;
mod input;
mod lexer;
mod mariadb;
mod parameters;

pub use connection::{ConnectOptions, Connection, Row, TlsMode, TlsOptions};
pub use dump::{BinlogStream, StartAt};
pub use error::ClientError;
pub use event::{Event, EventBody, EventReader, Image, Position, QueryEvent, RowChange, RowsEvent, TableMap};
pub use gtid::{Gtid, GtidSet};

/// Items for the other Tidewater crates, without a promise of stability.
#[doc(hidden)]
pub mod internal {
    pub use crate::event::packed::{pack_rows, unpack_rows};
    pub use crate::lexer::{Lexeme, Lexer, is_word_part};
    pub use crate::parameters::collate_parameters;

    /// The translation of MariaDB's statements.
    pub mod mariadb {
        pub use crate::mariadb::{
            Catalog, Definitions, LocalTable, Refusal, Step, Translated, Translation, collation, translate,
        };
    }
}
