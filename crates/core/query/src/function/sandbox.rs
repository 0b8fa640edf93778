//! The interface to the runtime that executes UDF modules. It works on bytes, not on CQL types.

use std::fmt::Debug;
use std::sync::Arc;

/// Runs modules in isolation, with access only to their own memory.
///
/// Execution is metered in fuel, about one unit per instruction. Each operation subtracts its cost from `fuel`
/// and fails if the fuel runs out. Error messages are meant for the function's author.
pub trait Sandbox: Debug + Send + Sync {
    /// Instantiates a base64-encoded module with its own memory, and returns the function exported as `name`.
    fn start(
        &self,
        module: &Arc<str>,
        name: &str,
        fuel: &mut u64,
    ) -> Result<Box<dyn Instance>, String>;
}

/// A function that is ready to be called.
pub trait Instance: Debug + Send {
    /// Calls the function with `input` and returns its output.
    fn call(&mut self, input: &[u8], fuel: &mut u64) -> Result<&[u8], String>;

    /// Returns the size of the instance's memory.
    fn bytes(&self) -> usize;
}
