//! User functions and aggregates: values to a module's input, its output to a value, and what all that may cost.
//!
//! Input and output are values one after another, each behind its length as an `i32`, big endian; -1 is null.
//!
//! # Invariants
//!
//! * **UF1** What a function gives is a value of its return type, or the statement fails.
//! * **UF2** The work and the memory of one [`Runner`] are bounded, whatever modules do and however often they are called.

use super::Function;
use super::Instance;
use super::Sandbox;
use super::Signature;
use crate::error::invalid;
use crate::error::of_value;
use bytes::Bytes;
use quorate_cluster::Metadata;
use quorate_cluster::Routine;
use quorate_cluster::RoutineBody;
use quorate_types::RequestError;
use quorate_value::CqlType;
use quorate_value::parts;
use std::sync::Arc;

/// Of one call, and of starting a module.
const CALL_FUEL_MAX: u64 = 10_000_000;
/// When a runner has used this much, the page ends as soon as it can.
const PAGE_FUEL: u64 = 100_000_000;
/// And with this much the statement fails.
const RUNNER_FUEL_MAX: u64 = 400_000_000;
/// What a call costs here, beside one for each byte that goes in or comes out.
const CALL_FUEL: u64 = 100;
/// What starting a module costs for each of its bytes, compiled before or not: no result depends on a cache.
const MODULE_BYTE_FUEL: u64 = 32;
/// Instances that take more together are let go, and started again when they are needed.
const INSTANCES_BYTES_MAX: usize = 16 << 20;
const INSTANCES_MAX: usize = 32;
/// Of what a function gives.
const RESULT_BYTES_MAX: usize = 1 << 20;
/// Of an aggregate's state, which travels with pages.
const STATE_BYTES_MAX: usize = Routine::STATE_BYTES_MAX;

/// Calls functions for one statement, during one turn on a thread.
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

    /// The runner that whoever evaluates must have lent.
    pub(crate) fn lent(runner: Option<&mut Self>) -> Result<&mut Self, RequestError> {
        runner.ok_or_else(|| invalid("User functions cannot be called here"))
    }

    /// Whether it has done enough for a page.
    pub(crate) const fn is_tired(&self) -> bool {
        self.fuel_used >= PAGE_FUEL
    }

    /// What a function gives.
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
        result.map_err(|why| failed(function, &why))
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

    /// Starts a function's module; an error says what is wrong with it.
    pub(crate) fn start(&mut self, function: &Routine) -> Result<Box<dyn Instance>, String> {
        let module = function.module().ok_or("it is an aggregate")?;
        let mut fuel = CALL_FUEL_MAX;
        let instance = self.sandbox.start(module, &function.name, &mut fuel)?;
        self.fuel_used += CALL_FUEL_MAX - fuel + MODULE_BYTE_FUEL * module.len() as u64;
        Ok(instance)
    }
}

/// **UF1**.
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

fn failed(routine: &Routine, why: &str) -> RequestError {
    let name = routine.full_name();
    RequestError::FunctionFailure {
        message: format!("execution of '{name}' failed: {why}"),
        keyspace: name.keyspace,
        function: name.name,
        argument_types: name.argument_types,
    }
}

/// Every form of the users' function or aggregate with this name.
pub(crate) fn user_signatures(metadata: &Metadata, keyspace: &str, name: &str) -> Vec<Signature> {
    let signature = |routine: &Arc<Routine>| Signature {
        function: Function::User(Arc::clone(routine)),
        arguments: routine.arguments.clone(),
        returns: routine.returns.clone(),
    };
    metadata.overloads(keyspace, name).map(signature).collect()
}

/// A user's aggregate with the functions that it names.
#[derive(Debug)]
pub(crate) struct UserAggregate {
    aggregate: Arc<Routine>,
    state_function: Arc<Routine>,
    final_function: Option<Arc<Routine>>,
    initial_state: Option<Bytes>,
    /// Its arguments as a tuple: it gathers one value of each row, as all aggregates do.
    pub(crate) gathered: CqlType,
}

impl UserAggregate {
    /// `None`: it is a function.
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
            gathered: CqlType::tuple(aggregate.arguments.iter().cloned()),
            aggregate: Arc::clone(aggregate),
        })
    }
}

/// What a user's aggregate has gathered so far.
#[derive(Debug, Clone)]
pub(crate) struct Folded {
    of: Arc<UserAggregate>,
    state: Option<Bytes>,
}

impl Folded {
    pub(crate) fn new(of: &Arc<UserAggregate>) -> Self {
        Self {
            of: Arc::clone(of),
            state: of.initial_state.clone(),
        }
    }

    /// Takes the arguments of one more row. One with a null that the state function does not take is passed over.
    pub(super) fn add(&mut self, tuple: &[u8], runner: &mut Runner) -> Result<(), RequestError> {
        let function = &self.of.state_function;
        let parts = parts(&self.of.gathered, tuple).map_err(of_value)?;
        if !function.takes_null() && parts.iter().any(|(_, part)| part.is_none()) {
            return Ok(());
        }
        let mut arguments = vec![self.state.as_deref()];
        arguments.extend(parts.iter().map(|(_, part)| *part));
        let state = runner.call(function, &arguments)?;
        if state.as_ref().map_or(0, Bytes::len) > STATE_BYTES_MAX {
            let why = format!("its state takes more than {STATE_BYTES_MAX} bytes");
            return Err(failed(&self.of.aggregate, &why));
        }
        self.state = state;
        Ok(())
    }

    /// Nothing for null, else a byte and the value.
    pub(super) fn state(&self) -> Vec<u8> {
        let state = self.state.as_deref();
        state.map_or_else(Vec::new, |state| [&[1], state].concat())
    }

    /// Reads [`Self::state`], which a client has kept.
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
