//! What is asked of whatever runs the modules of user functions. It knows bytes, no types.

use std::fmt::Debug;
use std::sync::Arc;

/// Runs modules so that they reach nothing but their own memory. Work is paid with fuel, about one for an
/// instruction: whatever is done is taken from `fuel`, and fails when that is not enough. Errors are for the
/// function's author.
pub trait Sandbox: Debug + Send + Sync {
    /// The function that a module, given in base64, exports under `name`, with a memory of its own.
    fn start(
        &self,
        module: &Arc<str>,
        name: &str,
        fuel: &mut u64,
    ) -> Result<Box<dyn Instance>, String>;
}

/// A function that is ready to be called.
pub trait Instance: Debug + Send {
    /// What it gives for an input.
    fn call(&mut self, input: &[u8], fuel: &mut u64) -> Result<&[u8], String>;

    /// What its memory takes.
    fn bytes(&self) -> usize;
}
