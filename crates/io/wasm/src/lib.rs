//! The sandbox in which user functions run: `wasmi`, an interpreter of WebAssembly, and the limits that it is given.
//!
//! A module exports `memory`, `alloc(length) → address` and its function `(address, length) → address << 32 | length`.
//! Knows nothing of what the bytes mean that go in and out, nor of threads: a call takes as long as its fuel lasts.
//!
//! # Invariants
//!
//! * **WA1** A module imports nothing: it reaches no clock, file, socket or chance, and no other instance.
//! * **WA2** No instruction runs without fuel, those of a start function neither.
//! * **WA3** Modules, their memories, tables and stacks are bounded, and so is what is kept of compiled ones.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_query::Instance;
use quorate_query::Sandbox;
use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::Mutex;
use std::sync::MutexGuard;
use std::sync::PoisonError;
use wasmi::CompilationMode;
use wasmi::Config;
use wasmi::EnforcedLimits;
use wasmi::Engine;
use wasmi::Memory;
use wasmi::Module;
use wasmi::Store;
use wasmi::StoreLimits;
use wasmi::StoreLimitsBuilder;
use wasmi::TrapCode;
use wasmi::TypedFunc;

const MODULE_BYTES_MAX: usize = 256 << 10;
const MEMORY_BYTES_MAX: usize = 16 << 20;
const TABLE_ELEMENTS_MAX: usize = 10_000;
/// Of the interpreter's own stack, which lies on the heap.
const STACK_BYTES_MAX: usize = 256 << 10;
const CALL_DEPTH_MAX: usize = 1_000;
/// Bytes of memory that are cleared for one unit of fuel.
const CLEARED_BYTES_PER_FUEL: usize = 8;
/// Of the compiled modules that are kept, and of their texts together.
const KEPT_MAX: usize = 64;
const KEPT_BYTES_MAX: usize = 2 << 20;

/// Runs modules, and keeps those that it has compiled last.
#[derive(Debug, Default)]
pub struct Interpreter {
    /// With their texts; what was used last comes first.
    kept: Mutex<VecDeque<(Arc<str>, Compiled)>>,
}

/// Each module has an engine of its own: an engine lets go of no code before it ends.
#[derive(Debug, Clone)]
struct Compiled {
    engine: Engine,
    module: Module,
}

#[derive(Debug)]
struct Running {
    store: Store<StoreLimits>,
    memory: Memory,
    alloc: TypedFunc<u32, u32>,
    function: TypedFunc<(u32, u32), u64>,
}

impl Sandbox for Interpreter {
    fn start(
        &self,
        module: &Arc<str>,
        name: &str,
        fuel: &mut u64,
    ) -> Result<Box<dyn Instance>, String> {
        let Compiled { engine, module } = self.compiled(module)?;
        let limits = StoreLimitsBuilder::new()
            .memory_size(MEMORY_BYTES_MAX)
            .tables(1)
            .table_elements(TABLE_ELEMENTS_MAX);
        let mut store = Store::new(&engine, limits.build());
        store.limiter(|limits| limits);
        let instance = metered(&mut store, fuel, |store| {
            wasmi::Instance::new(store, &module, &[])
        })?;
        let lacks = |what: &str| format!("the module does not export {what}");
        let memory = instance.get_memory(&store, "memory");
        let alloc = instance.get_typed_func(&store, "alloc");
        let function = instance.get_typed_func(&store, name);
        let running = Running {
            memory: memory.ok_or_else(|| lacks("`memory`"))?,
            alloc: alloc.map_err(|_| lacks("`alloc(i32) -> i32`"))?,
            function: function.map_err(|_| lacks(&format!("`{name}(i32, i32) -> i64`")))?,
            store,
        };
        *fuel = fuel.saturating_sub((running.bytes() / CLEARED_BYTES_PER_FUEL) as u64);
        Ok(Box::new(running))
    }
}

impl Interpreter {
    /// Nothing panics while it holds the lock.
    fn kept(&self) -> MutexGuard<'_, VecDeque<(Arc<str>, Compiled)>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn compiled(&self, text: &Arc<str>) -> Result<Compiled, String> {
        let is_it = |(of, _): &(Arc<str>, Compiled)| Arc::ptr_eq(of, text) || of == text;
        let known = self.kept().iter().find(|one| is_it(one)).cloned();
        let compiled = match known {
            Some((_, compiled)) => compiled,
            None => compile(text)?,
        };
        let mut kept = self.kept();
        kept.retain(|one| !is_it(one));
        kept.push_front((Arc::clone(text), compiled.clone()));
        kept.truncate(KEPT_MAX);
        while kept.iter().map(|(of, _)| of.len()).sum::<usize>() > KEPT_BYTES_MAX {
            kept.pop_back();
        }
        Ok(compiled)
    }
}

fn compile(text: &str) -> Result<Compiled, String> {
    let mut letters = text.as_bytes().to_vec();
    letters.retain(|letter| !letter.is_ascii_whitespace());
    let binary = STANDARD.decode(letters);
    let binary =
        binary.map_err(|error| format!("the function body is not valid base64: {error}"))?;
    if binary.len() > MODULE_BYTES_MAX {
        return Err(format!(
            "the module is {} bytes, which exceeds the limit of {MODULE_BYTES_MAX} bytes",
            binary.len()
        ));
    }
    let mut config = Config::default();
    config
        .consume_fuel(true)
        // So a call costs the same, the first time too.
        .compilation_mode(CompilationMode::Eager)
        .enforced_limits(EnforcedLimits::strict())
        // With it, a few bytes of branches become any amount of code.
        .wasm_multi_value(false)
        .ignore_custom_sections(true)
        .set_max_recursion_depth(CALL_DEPTH_MAX)
        .set_max_stack_height(STACK_BYTES_MAX)
        .set_max_cached_stacks(1);
    let engine = Engine::new(&config);
    let module = Module::new(&engine, binary);
    let module = module.map_err(|error| {
        format!(
            "the WebAssembly module is invalid or unsupported: {}",
            said(&error)
        )
    })?;
    if module.imports().len() > 0 {
        return Err("the module has imports, which are not allowed".to_owned());
    }
    Ok(Compiled { engine, module })
}

impl Instance for Running {
    fn call(&mut self, input: &[u8], fuel: &mut u64) -> Result<&[u8], String> {
        let length = u32::try_from(input.len()).map_err(|_| "its arguments are too long")?;
        let address = metered(&mut self.store, fuel, |store| {
            self.alloc.call(store, length)
        })?;
        self.memory
            .write(&mut self.store, address as usize, input)
            .map_err(
                |_| "`alloc` returned an address at which the arguments do not fit in memory",
            )?;
        let place = metered(&mut self.store, fuel, |store| {
            self.function.call(store, (address, length))
        })?;
        let memory = self.memory.data(&self.store);
        let output = memory.get((place >> 32) as usize..);
        let output = output.and_then(|from| from.get(..place as u32 as usize));
        output.ok_or_else(|| "its output lies outside of its memory".to_owned())
    }

    fn bytes(&self) -> usize {
        self.memory.data_size(&self.store)
    }
}

/// Runs code of a module as long as the fuel lasts (**WA2**).
fn metered<T>(
    store: &mut Store<StoreLimits>,
    fuel: &mut u64,
    run: impl FnOnce(&mut Store<StoreLimits>) -> Result<T, wasmi::Error>,
) -> Result<T, String> {
    let result = store.set_fuel(*fuel).and_then(|()| run(store));
    *fuel = store.get_fuel().unwrap_or(0);
    result.map_err(|error| match error.as_trap_code() {
        Some(TrapCode::OutOfFuel) => "it exceeded the instruction limit for one call".to_owned(),
        _ => said(&error),
    })
}

/// An error may quote names of any length.
fn said(error: &wasmi::Error) -> String {
    error.to_string().chars().take(200).collect()
}

#[cfg(test)]
mod tests;
