//! Tidewater plugins in Rust: implement [`Plugin`], call [`export_plugin!`] and build for `wasm32-unknown-unknown`.
//!
//! # Invariants
//! * **No dependencies**, so a plugin need not be rebuilt for a new server. [`abi`] is all that the two share.
//! * **Events are read on demand.** A hook pays only for the fields that it asks for.
//!
//! # Use
//! ```
#![doc = include_str!("../examples/require_where.rs")]
//! # fn main() {}
//! ```

pub mod abi;
mod events;
mod host;
mod value;

use abi::{Field, Operation};
pub use events::{Connection, ConnectionEvent, Statement, StatementEvent, TableAccess, Variables};
pub use host::log;
pub use value::Value;

/// An error refuses the connection, statement or value. The client sees its message.
pub type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

/// A plugin. The server creates instances as concurrency requires, and replaces one that has trapped.
#[allow(unused_variables, reason = "the names document the parameters")]
pub trait Plugin: Default {
    /// Checks the variables when the plugin is loaded, and before `SET GLOBAL` changes one.
    fn validate(variables: &Variables) -> Result {
        Self::default().configure(variables)
    }

    /// Applies the variables. It is called before [`Self::init`], and before the next event after a change.
    fn configure(&mut self, variables: &Variables) -> Result {
        Ok(())
    }

    /// Is called once, before the first event of this instance.
    fn init(&mut self) -> Result {
        Ok(())
    }

    /// Is called for `FLUSH TIDB PLUGINS`.
    fn flush(&mut self) -> Result {
        Ok(())
    }

    /// Is called when the server stops.
    fn shutdown(&mut self) -> Result {
        Ok(())
    }

    /// Is called for the connection events that the manifest lists.
    fn on_connection(&mut self, event: ConnectionEvent, connection: &Connection) -> Result {
        Ok(())
    }

    /// Is called for the statement events that the manifest lists.
    fn on_statement(&mut self, event: StatementEvent, statement: &Statement) -> Result {
        Ok(())
    }

    /// Evaluates a function of the manifest for a batch of rows, and returns one value for each.
    fn call<'a>(&mut self, function: &str, rows: &[&[Value<'a>]]) -> Result<Vec<Value<'a>>> {
        Err(format!("function {function} is not implemented").into())
    }
}

/// Exports an implementation of [`Plugin`] from a `cdylib`.
#[macro_export]
macro_rules! export_plugin {
    ($plugin:ty) => {
        #[unsafe(no_mangle)]
        extern "C" fn tidewater_interface() -> u32 {
            $crate::abi::VERSION
        }

        #[unsafe(no_mangle)]
        extern "C" fn tidewater_call(operation: u32) -> u32 {
            ::std::thread_local!(static PLUGIN: ::std::cell::RefCell<$plugin> = ::std::default::Default::default());
            PLUGIN.with_borrow_mut(|plugin| $crate::serve(plugin, operation))
        }
    };
}

#[doc(hidden)]
pub fn serve<P: Plugin>(plugin: &mut P, operation: u32) -> u32 {
    let Some(operation) = Operation::from_code(operation) else { return abi::SUCCESS };
    let result = match operation {
        Operation::Validate => P::validate(&begin_configuration()),
        Operation::Configure => plugin.configure(&begin_configuration()),
        Operation::Init => plugin.init(),
        Operation::Flush => plugin.flush(),
        Operation::Shutdown => plugin.shutdown(),
        Operation::PreAuth => plugin.on_connection(ConnectionEvent::PreAuth, &Connection),
        Operation::Connected => plugin.on_connection(ConnectionEvent::Connected, &Connection),
        Operation::ChangeUser => plugin.on_connection(ConnectionEvent::ChangeUser, &Connection),
        Operation::Rejected => plugin.on_connection(ConnectionEvent::Rejected, &Connection),
        Operation::Disconnected => plugin.on_connection(ConnectionEvent::Disconnected, &Connection),
        Operation::Starting => plugin.on_statement(StatementEvent::Starting, &Statement),
        Operation::Completed => plugin.on_statement(StatementEvent::Completed, &Statement),
        Operation::Function => call_function(plugin),
    };
    let Err(error) = result else { return abi::SUCCESS };
    host::output(error.to_string().as_bytes());
    abi::FAILURE
}

/// Precedes all other operations of an instance. Without the hook, a panic would trap without its message.
fn begin_configuration() -> Variables {
    std::panic::set_hook(Box::new(|panic| host::output(panic.to_string().as_bytes())));
    Variables::fetch()
}

fn call_function(plugin: &mut impl Plugin) -> Result {
    let (encoded, row_count) = (host::bytes(Field::Arguments), host::number(Field::RowCount) as usize);
    let values: Vec<_> = Value::decode_all(&encoded).collect();
    let width = values.len() / row_count.max(1);
    let rows: Vec<_> = (0..row_count).map(|row| &values[row * width..][..width]).collect();
    let mut output = Vec::new();
    plugin.call(&host::text(Field::FunctionName), &rows)?.iter().for_each(|value| value.encode(&mut output));
    host::output(&output);
    Ok(())
}

/// Runs the examples of the README as documentation tests.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Readme;
