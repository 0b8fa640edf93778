//! Calls user-defined functions (UDFs) and aggregates: encodes arguments, validates results, and limits fuel
//! and memory.
//!
//! Input and output are sequences of values, each prefixed by its length as a big-endian `i32`; -1 means null.
//!
//! # Invariants
//!
//! * **UF1** A function returns a valid value of its return type, or the statement fails.
//! * **UF2** The work and the memory of one [`Runner`] are bounded, regardless of the modules' behaviour and
//!   the number of calls.

use super::{Function, Instance, Sandbox, Signature};
use crate::error::{invalid, of_value};
use bytes::Bytes;
use quorate_cluster::{Metadata, Routine, RoutineBody};
use quorate_types::RequestError;
use quorate_value::{CqlType, parts};
use std::sync::Arc;

/// The fuel limit for one call, and for instantiating a module.
const CALL_FUEL_MAX: u64 = 10_000_000;
/// When a runner has used this much fuel, the page ends as soon as possible.
const PAGE_FUEL: u64 = 100_000_000;
/// When a runner has used this much fuel, the statement fails.
const RUNNER_FUEL_MAX: u64 = 400_000_000;
/// The fixed fuel cost of a call. Each byte of input and output costs one more unit.
const CALL_FUEL: u64 = 100;
/// The fuel cost per byte of instantiating a module. It is charged even if the module is already compiled, so
/// that results do not depend on a cache.
const MODULE_BYTE_FUEL: u64 = 32;
/// When the instances together use more memory, they are dropped and later instantiated again on demand.
const INSTANCES_BYTES_MAX: usize = 16 << 20;
const INSTANCES_MAX: usize = 32;
/// The maximum size of a function's result.
const RESULT_BYTES_MAX: usize = 1 << 20;
/// The maximum size of an aggregate's state, which is stored in the paging state.
const STATE_BYTES_MAX: usize = Routine::STATE_BYTES_MAX;

/// Calls UDFs for one statement, for the duration of one job on a function thread.
#[derive(Debug)]
pub(crate) struct Runner {
    sandbox: Arc<dyn Sandbox>,
    instances: Vec<(Arc<Routine>, Box<dyn Instance>)>,
    fuel_used: u64,
    input: Vec<u8>,
}

impl Runner {
    pub(crate) fn new(sandbox: Arc<dyn Sandbox>) -> Self {
        Self {
            sandbox,
            instances: Vec::new(),
            fuel_used: 0,
            input: Vec::new(),
        }
    }

    /// Returns the runner, or an error if the caller of the evaluation did not provide one.
    pub(crate) fn required(runner: Option<&mut Self>) -> Result<&mut Self, RequestError> {
        runner.ok_or_else(|| invalid("User functions cannot be called here"))
    }

    /// Returns whether the fuel budget of a page is spent.
    pub(crate) const fn is_page_fuel_spent(&self) -> bool {
        self.fuel_used >= PAGE_FUEL
    }

    /// Calls a function and returns its validated result.
    pub(crate) fn call<A: AsRef<[u8]>>(
        &mut self,
        function: &Arc<Routine>,
        arguments: &[Option<A>],
    ) -> Result<Option<Bytes>, RequestError> {
        if !function.takes_null() && arguments.iter().any(Option::is_none) {
            return Ok(None);
        }
        if self.fuel_used >= RUNNER_FUEL_MAX {
            return Err(failed(
                function,
                "the statement exceeded its instruction limit for user-defined functions: select fewer rows or use a smaller page size",
            ));
        }
        self.input.clear();
        for argument in arguments {
            let argument = argument.as_ref().map(AsRef::as_ref);
            let length = argument.map_or(-1, |argument| argument.len() as i32);
            self.input.extend_from_slice(&length.to_be_bytes());
            self.input.extend_from_slice(argument.unwrap_or_default());
        }
        let result = self.run(function);
        let memories = self.instances.iter().map(|(_, instance)| instance.bytes());
        let is_full = memories.sum::<usize>() > INSTANCES_BYTES_MAX;
        if is_full || self.instances.len() > INSTANCES_MAX {
            self.instances.clear();
        }
        result.map_err(|reason| failed(function, &reason))
    }

    fn run(&mut self, function: &Arc<Routine>) -> Result<Option<Bytes>, String> {
        let mut started = self.instances.iter();
        let index = started.position(|(of, _)| Arc::ptr_eq(of, function));
        if index.is_none() {
            let instance = self.start(function)?;
            self.instances.push((Arc::clone(function), instance));
        }
        let index = index.unwrap_or(self.instances.len() - 1);
        let (_, instance) = self
            .instances
            .get_mut(index)
            .expect("it was just found or added");
        let mut fuel = CALL_FUEL_MAX;
        let output = instance.call(&self.input, &mut fuel)?;
        let bytes = self.input.len() + output.len();
        self.fuel_used += CALL_FUEL_MAX - fuel + CALL_FUEL + bytes as u64;
        value_of(output, &function.returns)
    }

    /// Instantiates a function's module. An error describes why the module is invalid.
    pub(crate) fn start(&mut self, function: &Routine) -> Result<Box<dyn Instance>, String> {
        let module = function.module().ok_or("it is an aggregate")?;
        let mut fuel = CALL_FUEL_MAX;
        let instance = self.sandbox.start(module, &function.name, &mut fuel)?;
        self.fuel_used += CALL_FUEL_MAX - fuel + MODULE_BYTE_FUEL * module.len() as u64;
        Ok(instance)
    }
}

/// Decodes and validates a function's output (**UF1**).
fn value_of(output: &[u8], cql_type: &CqlType) -> Result<Option<Bytes>, String> {
    let framed = output.split_first_chunk();
    let value = match framed.map(|(length, value)| (i32::from_be_bytes(*length), value)) {
        Some((-1, [])) => return Ok(None),
        Some((length, value)) if usize::try_from(length) == Ok(value.len()) => value,
        _ => return Err("its output is not a single length-prefixed value".to_owned()),
    };
    if value.len() > RESULT_BYTES_MAX {
        return Err(format!("it returned more than {RESULT_BYTES_MAX} bytes"));
    }
    let valid = cql_type.validate(value);
    let value = valid.and_then(|()| cql_type.canonical(&Bytes::copy_from_slice(value)));
    value
        .map(Some)
        .map_err(|error| format!("it returned an invalid value for type {cql_type}: {error}"))
}

fn failed(routine: &Routine, reason: &str) -> RequestError {
    let name = routine.full_name();
    RequestError::FunctionFailure {
        message: format!("execution of '{name}' failed: {reason}"),
        keyspace: name.keyspace,
        function: name.name,
        argument_types: name.argument_types,
    }
}

/// Returns the overloads of the user-defined function or aggregate with this name.
pub(crate) fn user_signatures(metadata: &Metadata, keyspace: &str, name: &str) -> Vec<Signature> {
    let signature = |routine: &Arc<Routine>| Signature {
        function: Function::User(Arc::clone(routine)),
        arguments: routine.arguments.clone(),
        returns: routine.returns.clone(),
    };
    metadata
        .routines
        .overloads(keyspace, name)
        .map(signature)
        .collect()
}

/// A user-defined aggregate with its state function and final function.
#[derive(Debug)]
pub(crate) struct UserAggregate {
    aggregate: Arc<Routine>,
    state_function: Arc<Routine>,
    final_function: Option<Arc<Routine>>,
    initial_state: Option<Bytes>,
    /// The argument types as one tuple, because every accumulator takes a single value per row.
    pub(crate) argument_tuple: CqlType,
}

impl UserAggregate {
    /// Resolves an aggregate's functions. Returns `None` if the routine is a scalar function.
    pub(crate) fn new(aggregate: &Arc<Routine>, metadata: &Metadata) -> Option<Self> {
        let RoutineBody::Aggregate { initial_state, .. } = &aggregate.body else {
            return None;
        };
        let called = aggregate.called().into_iter();
        let mut called = called.filter_map(|name| metadata.routines.get(&name).cloned());
        Some(Self {
            state_function: called.next()?,
            final_function: called.next(),
            initial_state: initial_state.clone(),
            argument_tuple: CqlType::tuple(aggregate.arguments.iter().cloned()),
            aggregate: Arc::clone(aggregate),
        })
    }
}

/// The intermediate state of a user-defined aggregate.
#[derive(Debug, Clone)]
pub(crate) struct UserAccumulator {
    of: Arc<UserAggregate>,
    state: Option<Bytes>,
}

impl UserAccumulator {
    pub(crate) fn new(of: &Arc<UserAggregate>) -> Self {
        Self {
            of: Arc::clone(of),
            state: of.initial_state.clone(),
        }
    }

    /// Adds the arguments of one row. The row is skipped if it has a null that the state function does not
    /// accept.
    pub(super) fn add(&mut self, tuple: &[u8], runner: &mut Runner) -> Result<(), RequestError> {
        let function = &self.of.state_function;
        let parts = parts(&self.of.argument_tuple, tuple).map_err(of_value)?;
        if !function.takes_null() && parts.iter().any(|(_, part)| part.is_none()) {
            return Ok(());
        }
        let mut arguments = vec![self.state.as_deref()];
        arguments.extend(parts.iter().map(|(_, part)| *part));
        let state = runner.call(function, &arguments)?;
        if state.as_ref().map_or(0, Bytes::len) > STATE_BYTES_MAX {
            let reason = format!("its state takes more than {STATE_BYTES_MAX} bytes");
            return Err(failed(&self.of.aggregate, &reason));
        }
        self.state = state;
        Ok(())
    }

    pub(super) fn bytes(&self) -> usize {
        self.state.as_ref().map_or(0, Bytes::len)
    }

    /// Serializes the state: no bytes for null, otherwise the byte 1 followed by the value.
    pub(super) fn state(&self) -> Vec<u8> {
        let state = self.state.as_deref();
        state.map_or_else(Vec::new, |state| [&[1], state].concat())
    }

    /// Restores the result of [`Self::state`]. It comes from a client, so it is validated.
    pub(super) fn resume(self, kept: &[u8]) -> Option<Self> {
        let state_type = &self.of.state_function.returns;
        let state = match kept {
            [] => None,
            [1, state @ ..]
                if state.len() <= STATE_BYTES_MAX && state_type.validate(state).is_ok() =>
            {
                Some(state_type.canonical(&Bytes::copy_from_slice(state)).ok()?)
            }
            _ => return None,
        };
        Some(Self { state, ..self })
    }

    pub(super) fn finish(&self, runner: &mut Runner) -> Result<Option<Bytes>, RequestError> {
        match &self.of.final_function {
            Some(function) => runner.call(function, std::slice::from_ref(&self.state)),
            None => Ok(self.state.clone()),
        }
    }
}
