//! [`Meter`], through which a caller limits the memory and time of operations whose cost can far exceed the size of
//! their input.

use crate::InvalidValue;

/// Counts the memory that an operation uses. Any call may fail, which ends the operation.
pub trait Meter {
    /// Counts `bytes` that are about to be allocated.
    fn allocate(&self, bytes: usize) -> Result<(), InvalidValue>;

    /// Counts the work of reading `bytes`.
    fn read(&self, _bytes: usize) -> Result<(), InvalidValue> {
        Ok(())
    }

    /// Returns the bytes that are counted now.
    fn allocated(&self) -> usize;

    /// Returns to an earlier result of [`Self::allocated`], because everything counted since has been freed.
    fn free_to(&self, mark: usize);
}

/// A meter without limits.
#[derive(Debug)]
pub struct Unmetered;

impl Meter for Unmetered {
    fn allocate(&self, _: usize) -> Result<(), InvalidValue> {
        Ok(())
    }

    fn allocated(&self) -> usize {
        0
    }

    fn free_to(&self, _: usize) {}
}
