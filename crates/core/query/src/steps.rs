//! Counts planning steps, one for each visit to a part of a statement. Only tests count steps; they use them
//! to bound the cost of planning, because timings are not reproducible.

#[cfg(test)]
thread_local! {
    static TAKEN: std::cell::Cell<u64> = const { std::cell::Cell::new(0) };
}

/// Counts one step.
pub(crate) fn count() {
    #[cfg(test)]
    TAKEN.set(TAKEN.get() + 1);
}

/// Returns the number of steps that `work` takes.
#[cfg(test)]
fn taken(work: impl FnOnce()) -> u64 {
    TAKEN.set(0);
    work();
    TAKEN.get()
}

#[cfg(test)]
mod tests;
