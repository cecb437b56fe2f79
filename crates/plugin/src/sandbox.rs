//! Runs a module in the interpreter, within its limits.
//!
//! A call is suspended when the module fetches a field and when it has used a slice of its fuel. The former lets the
//! input borrow from the caller, which the interpreter's store cannot. The latter is where KILL takes effect.

use std::path::Path;

use tidewater_plugin_sdk::Value;
use tidewater_plugin_sdk::abi::{self, Field, Operation};
use tidewater_types::SqlError;
use wasmi::errors::{ErrorKind, InstantiationError};
use wasmi::{
    Caller, CompilationMode, Config, Engine, Linker, Memory, Module, Store, TrapCode, TypedFunc,
    TypedResumableCall, Val,
};

use crate::LoadError;
use crate::limiter::Limiter;
use crate::manifest::{Limits, Manifest};

const FUEL_SLICE: u64 = 1_000_000;
/// Fuel does not cover the work of the host, so its calls have a limit of their own.
const HOST_CALLS_MAX: u32 = 1024;
const MESSAGE_BYTES_MAX: usize = 1024;
/// An idle instance does not keep larger buffers.
const RETAINED_BYTES_MAX: usize = 64 << 10;

/// The input of one call.
pub(crate) trait Input {
    /// Encodes a field, or nothing if it is absent.
    fn write(&self, field: Field, output: &mut FieldWriter<'_>);

    /// The factor by which the instruction limit is multiplied.
    fn rows(&self) -> usize {
        1
    }

    fn check_interrupted(&self) -> Result<(), SqlError> {
        // Lets the other clients of this thread move to another.
        tidewater_types::checkpoint();
        Ok(())
    }
}

pub(crate) struct FieldWriter<'a>(&'a mut Vec<u8>);

impl FieldWriter<'_> {
    pub(crate) fn text(&mut self, text: &str) {
        self.0.extend_from_slice(text.as_bytes());
    }

    pub(crate) fn number(&mut self, number: u64) {
        self.0.extend_from_slice(&number.to_le_bytes());
    }

    pub(crate) fn list<'v>(&mut self, values: impl Iterator<Item = impl Into<Value<'v>>>) {
        values.for_each(|value| value.into().encode(self.0));
    }
}

/// Why a call did not succeed.
pub(crate) enum Failure {
    /// The plugin returned an error. Only after this is the instance still consistent.
    Refused(String),
    Trapped(String),
    Interrupted(SqlError),
}

/// A compiled module.
pub(crate) struct Program {
    pub(crate) name: String,
    pub(crate) limits: Limits,
    module: Module,
    linker: Linker<State>,
}

impl Program {
    pub(crate) fn compile(manifest: &Manifest, path: &Path, wasm: &[u8]) -> Result<Self, LoadError> {
        let invalid = |reason: String| LoadError::Module(path.to_owned(), reason);
        if !wasm.starts_with(b"\0asm") {
            return Err(invalid("not a WebAssembly binary".to_owned()));
        }
        let mut config = Config::default();
        config.consume_fuel(true).compilation_mode(CompilationMode::Eager).ignore_custom_sections(true);
        config.set_max_cached_stacks(manifest.limits.instances as usize);
        let engine = Engine::new(&config);
        let module = Module::new(&engine, wasm).map_err(|error| invalid(error.to_string()))?;
        if let Some(import) = module.imports().find(|import| import.module() != "tidewater") {
            return Err(invalid(format!(
                "the import {}.{} is not available to plugins",
                import.module(),
                import.name()
            )));
        }
        let linker = linker(&engine, manifest.name.clone()).map_err(|error| invalid(error.to_string()))?;
        let program = Self { name: manifest.name.clone(), limits: manifest.limits, module, linker };
        match program.start().map_err(|error| invalid(describe(&error, program.limits)))? {
            (_, abi::VERSION) => Ok(program),
            (_, version) => Err(LoadError::Interface(path.to_owned(), version)),
        }
    }

    pub(crate) fn instantiate(&self) -> Result<Instance, Failure> {
        Ok(self.start().map_err(|error| Failure::Trapped(describe(&error, self.limits)))?.0)
    }

    /// Returns a new instance and its interface version.
    fn start(&self) -> Result<(Instance, u32), wasmi::Error> {
        let limits = Limiter { memory_bytes_max: self.limits.memory_bytes() };
        let mut store = Store::new(self.module.engine(), State { limits, ..State::default() });
        store.limiter(|state| &mut state.limits);
        store.set_fuel(self.limits.instructions.into())?;
        let instance = self.linker.instantiate_and_start(&mut store, &self.module)?;
        let missing =
            |name| wasmi::Error::new(format!("the export '{name}' is missing or has the wrong type"));
        store.data_mut().memory =
            Some(instance.get_memory(&store, "memory").ok_or_else(|| missing("memory"))?);
        let version = instance.get_typed_func::<(), u32>(&store, "tidewater_interface");
        let version = version.map_err(|_| missing("tidewater_interface"))?.call(&mut store, ())?;
        let entry =
            instance.get_typed_func(&store, "tidewater_call").map_err(|_| missing("tidewater_call"))?;
        Ok((Instance { store, entry, limits: self.limits }, version))
    }
}

pub(crate) struct Instance {
    store: Store<State>,
    entry: TypedFunc<u32, u32>,
    limits: Limits,
}

impl Instance {
    /// Runs an operation and returns its output.
    pub(crate) fn call(&mut self, operation: Operation, input: &dyn Input) -> Result<Vec<u8>, Failure> {
        let status = self.run(operation, input);
        let output = self.store.data_mut().end_call();
        match status {
            Ok(abi::SUCCESS) => Ok(output),
            Ok(_) if output.is_empty() => Err(Failure::Refused("no reason given".to_owned())),
            Ok(_) => Err(Failure::Refused(message(&output))),
            Err(error) => {
                input.check_interrupted().map_err(Failure::Interrupted)?;
                let is_panic =
                    error.as_trap_code() == Some(TrapCode::UnreachableCodeReached) && !output.is_empty();
                Err(Failure::Trapped(if is_panic { message(&output) } else { describe(&error, self.limits) }))
            }
        }
    }

    fn run(&mut self, operation: Operation, input: &dyn Input) -> Result<u32, wasmi::Error> {
        let store = &mut self.store;
        let budget = u64::from(self.limits.instructions) * input.rows() as u64;
        let mut reserve = budget.saturating_sub(FUEL_SLICE);
        store.set_fuel(budget - reserve)?;
        store.data_mut().transfer_bytes_left = 4 * self.limits.memory_bytes();
        let mut call = self.entry.call_resumable(&mut *store, operation as u32)?;
        loop {
            call = match call {
                TypedResumableCall::Finished(status) => return Ok(status),
                TypedResumableCall::HostTrap(suspended) => {
                    let Some(field) = suspended.host_error().i32_exit_status() else {
                        return Err(wasmi::Error::new(suspended.host_error().to_string()));
                    };
                    let length = store.data_mut().select(field as u32, input)?;
                    suspended.resume(&mut *store, &[Val::I32(length as i32)])?
                }
                TypedResumableCall::OutOfFuel(suspended) => {
                    if reserve == 0 || input.check_interrupted().is_err() {
                        return Err(TrapCode::OutOfFuel.into());
                    }
                    let slice = reserve.min(FUEL_SLICE);
                    reserve -= slice;
                    store.set_fuel(store.get_fuel()? + slice)?;
                    suspended.resume(&mut *store)?
                }
            };
        }
    }
}

/// What the imported functions work on.
#[derive(Default)]
struct State {
    limits: Limiter,
    memory: Option<Memory>,
    /// The fields that this call has fetched. Each is computed once.
    fields: Vec<u8>,
    fetched: Vec<(u32, std::ops::Range<usize>)>,
    selected: std::ops::Range<usize>,
    output: Vec<u8>,
    host_calls: u32,
    transfer_bytes_left: usize,
}

impl State {
    fn select(&mut self, code: u32, input: &dyn Input) -> Result<usize, wasmi::Error> {
        self.charge(0)?;
        if let Some((_, range)) = self.fetched.iter().find(|(known, _)| *known == code) {
            self.selected = range.clone();
        } else {
            let start = self.fields.len();
            if let Some(field) = Field::from_code(code) {
                input.write(field, &mut FieldWriter(&mut self.fields));
            }
            self.selected = start..self.fields.len();
            self.fetched.push((code, self.selected.clone()));
        }
        Ok(self.selected.len())
    }

    fn charge(&mut self, bytes: usize) -> Result<(), wasmi::Error> {
        self.host_calls += 1;
        let left = self.transfer_bytes_left.checked_sub(bytes).filter(|_| self.host_calls <= HOST_CALLS_MAX);
        self.transfer_bytes_left =
            left.ok_or_else(|| wasmi::Error::new("exceeded the limit on calls to the server"))?;
        Ok(())
    }

    fn end_call(&mut self) -> Vec<u8> {
        self.fields.clear();
        self.fields.shrink_to(RETAINED_BYTES_MAX);
        self.fetched.clear();
        (self.selected, self.host_calls) = (0..0, 0);
        std::mem::take(&mut self.output)
    }
}

fn linker(engine: &Engine, plugin: String) -> Result<Linker<State>, wasmi::Error> {
    type Outcome<T = ()> = Result<T, wasmi::Error>;
    let mut linker = Linker::<State>::new(engine);
    // The exit status carries the field to `Instance::run`, which resumes the call.
    linker.func_wrap("tidewater", "fetch", |field: i32| -> Outcome<i32> {
        Err(wasmi::Error::i32_exit(field))
    })?;
    linker.func_wrap("tidewater", "copy", |mut caller: Caller<'_, State>, pointer: u32| -> Outcome {
        let selected = caller.data().selected.clone();
        let (bytes, state) = guest_bytes(&mut caller, pointer, selected.len())?;
        bytes.copy_from_slice(&state.fields[selected]);
        Ok(())
    })?;
    let output = |mut caller: Caller<'_, State>, pointer: u32, length: u32| -> Outcome {
        let (bytes, state) = guest_bytes(&mut caller, pointer, length as usize)?;
        state.output = bytes.to_vec();
        Ok(())
    };
    let log = move |mut caller: Caller<'_, State>, pointer: u32, length: u32| -> Outcome {
        let (bytes, _) = guest_bytes(&mut caller, pointer, length as usize)?;
        tracing::info!(plugin = plugin.as_str(), text = message(bytes), "plugin message");
        Ok(())
    };
    linker.func_wrap("tidewater", "output", output)?.func_wrap("tidewater", "log", log)?;
    Ok(linker)
}

fn guest_bytes<'a>(
    caller: &'a mut Caller<'_, State>,
    pointer: u32,
    length: usize,
) -> Result<(&'a mut [u8], &'a mut State), wasmi::Error> {
    let memory =
        caller.data().memory.ok_or_else(|| wasmi::Error::new("called the server from the start function"))?;
    let (memory, state) = memory.data_and_store_mut(caller);
    let bytes = memory.get_mut(pointer as usize..).and_then(|rest| rest.get_mut(..length));
    let bytes = bytes.ok_or(TrapCode::MemoryOutOfBounds)?;
    state.charge(length)?;
    Ok((bytes, state))
}

fn describe(error: &wasmi::Error, limits: Limits) -> String {
    match (error.as_trap_code(), error.kind()) {
        (Some(TrapCode::OutOfFuel), _) => {
            format!("exceeded the limit of {} instructions", limits.instructions)
        }
        (Some(TrapCode::GrowthOperationLimited), _)
        | (_, ErrorKind::Instantiation(InstantiationError::FailedToInstantiateMemory(_))) => {
            format!("exceeded the memory limit of {} MiB", limits.memory_mib)
        }
        _ => error.to_string(),
    }
}

/// Turns a plugin's bytes into one line of limited length.
fn message(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(MESSAGE_BYTES_MAX)]).replace(char::is_control, " ")
}
