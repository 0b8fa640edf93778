//! The sandbox for user-defined functions: the `wasmi` WebAssembly interpreter with resource
//! limits.
//!
//! A module exports `memory`, `alloc(length) → address` and its function `(address, length) →
//! address << 32 | length`. Input and output are opaque bytes. A call runs on the caller's thread
//! until it returns or runs out of fuel.
//!
//! # Invariants
//!
//! * **WA1** A module has no imports, so it cannot reach a clock, file, socket, source of
//!   randomness or other instance.
//! * **WA2** Every instruction consumes fuel, including those of a start function.
//! * **WA3** Modules, their memories, tables and stacks, and the cache of compiled modules are
//!   bounded.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use quorate_query::{Instance, Sandbox};
use quorate_types::sync::lock;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard};
use wasmi::{
    CompilationMode, Config, EnforcedLimits, Engine, Memory, Module, Store, StoreLimits,
    StoreLimitsBuilder, TrapCode, TypedFunc,
};

const MODULE_BYTES_MAX: usize = 256 << 10;
const MEMORY_BYTES_MAX: usize = 16 << 20;
const TABLE_ELEMENTS_MAX: usize = 10_000;
/// Size limit of the interpreter's value stack, which is on the heap.
const STACK_BYTES_MAX: usize = 256 << 10;
const CALL_DEPTH_MAX: usize = 1_000;
/// Bytes of memory that are cleared for one unit of fuel.
const CLEARED_BYTES_PER_FUEL: usize = 8;
/// Maximum number of cached modules. The next constant limits the total size of their source texts.
const CACHED_MODULES_MAX: usize = 64;
const CACHED_BYTES_MAX: usize = 2 << 20;

/// Runs modules, with an LRU cache of compiled ones.
#[derive(Debug, Default)]
pub struct Interpreter {
    /// Compiled modules with their source texts, most recently used first.
    cache: Mutex<VecDeque<(Arc<str>, Compiled)>>,
}

/// A compiled module. Each has its own engine, because an engine frees code only when it is
/// dropped.
#[derive(Debug, Clone)]
struct Compiled {
    engine: Engine,
    module: Module,
}

#[derive(Debug)]
struct WasmInstance {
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
        let running = WasmInstance {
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
    /// Locks the cache. Nothing panics while the lock is held.
    fn cache(&self) -> MutexGuard<'_, VecDeque<(Arc<str>, Compiled)>> {
        lock(&self.cache)
    }

    fn compiled(&self, text: &Arc<str>) -> Result<Compiled, String> {
        let is_it = |(of, _): &(Arc<str>, Compiled)| Arc::ptr_eq(of, text) || of == text;
        let known = self.cache().iter().find(|one| is_it(one)).cloned();
        let compiled = match known {
            Some((_, compiled)) => compiled,
            None => compile(text)?,
        };
        let mut cache = self.cache();
        cache.retain(|one| !is_it(one));
        cache.push_front((Arc::clone(text), compiled.clone()));
        cache.truncate(CACHED_MODULES_MAX);
        while cache.iter().map(|(of, _)| of.len()).sum::<usize>() > CACHED_BYTES_MAX {
            cache.pop_back();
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
        // Compile eagerly, so that the first call costs the same fuel as later ones.
        .compilation_mode(CompilationMode::Eager)
        .enforced_limits(EnforcedLimits::strict())
        // With multi-value, a few bytes of branches can compile to any amount of code.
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
            message(&error)
        )
    })?;
    if module.imports().len() > 0 {
        return Err("the module has imports, which are not allowed".to_owned());
    }
    Ok(Compiled { engine, module })
}

impl Instance for WasmInstance {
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

/// Runs module code until it returns or runs out of fuel (**WA2**).
fn metered<T>(
    store: &mut Store<StoreLimits>,
    fuel: &mut u64,
    run: impl FnOnce(&mut Store<StoreLimits>) -> Result<T, wasmi::Error>,
) -> Result<T, String> {
    let result = store.set_fuel(*fuel).and_then(|()| run(store));
    *fuel = store.get_fuel().unwrap_or(0);
    result.map_err(|error| match error.as_trap_code() {
        Some(TrapCode::OutOfFuel) => "it exceeded the instruction limit for one call".to_owned(),
        _ => message(&error),
    })
}

/// Returns the error's text, truncated because it may quote names of any length.
fn message(error: &wasmi::Error) -> String {
    error.to_string().chars().take(200).collect()
}

#[cfg(test)]
mod tests;
