//! Limits the memory and time that one step of a request spends on building values. A step is planning, binding, or
//! evaluating the rows of a page.
//!
//! The size of a statement says little about its cost: forty nested calls of `toJson` take 348 bytes and would build a
//! terabyte. Code that builds a value therefore calls [`Budget::charge`] first, which reserves the memory and watches
//! the deadline. A small step only counts; the [`Account`] is opened when the step outgrows its free allowance.
//!
//! Operations on one `varint` or `decimal` use at most a few megabytes for a moment, and only their results are charged.

use crate::error::{invalid, of_value};
use quorate_types::RequestError;
use quorate_value::{CqlType, InvalidValue, Meter, Scalar};
use std::cell::{Cell, RefCell};
use std::cmp::Ordering;
use std::fmt;

/// The largest limit for the values of one step, however much memory a node has.
pub const EVALUATION_BYTES_MAX: usize = 512 << 20;
/// The memory that a step may use without a reservation. Reservations also grow by multiples of it.
const FREE_BYTES: usize = 16 << 10;
/// The work between two looks at the clock. One unit is about the cost of reading a byte.
const WORK_PER_CHECK: usize = 64 << 10;
/// The work of any operation, in addition to its bytes.
const OPERATION_WORK: usize = 64;

/// A memory reservation and a deadline. Dropping it releases the memory.
pub trait Account: Send {
    /// Returns the limit for one step.
    fn bytes_max(&self) -> usize;

    /// Changes the reservation. Only an increase can fail.
    fn reserve(&mut self, bytes: usize) -> Result<(), RequestError>;

    /// Returns whether the step should end as soon as it can. Fails if it must end now.
    fn is_late(&mut self) -> Result<bool, RequestError>;
}

/// The memory and time that are left to one step. The default has a fixed memory limit and no deadline.
pub struct Budget<'a> {
    open: Option<&'a (dyn Fn() -> Box<dyn Account> + Sync)>,
    used: Cell<usize>,
    /// The free allowance plus the reservation.
    available: Cell<usize>,
    /// The work since the last look at the clock.
    work: Cell<usize>,
    opened: RefCell<Option<Box<Opened>>>,
}

/// The state that only large steps need.
#[derive(Default)]
struct Opened {
    account: Option<Box<dyn Account>>,
    reserved: usize,
    is_late: bool,
    /// The error behind the last failure of the [`Meter`].
    failure: Option<RequestError>,
}

impl Default for Budget<'_> {
    #[inline]
    fn default() -> Self {
        Self {
            open: None,
            used: Cell::new(0),
            available: Cell::new(FREE_BYTES),
            work: Cell::new(0),
            opened: RefCell::new(None),
        }
    }
}

impl<'a> Budget<'a> {
    /// Creates a budget that calls `open` if it needs an account.
    #[inline]
    pub fn new(open: &'a (dyn Fn() -> Box<dyn Account> + Sync)) -> Self {
        Self {
            open: Some(open),
            ..Self::default()
        }
    }

    /// Returns a budget for a later step of the same request.
    pub(crate) fn fork(&self) -> Budget<'static> {
        Budget {
            opened: RefCell::new(Some(Box::new(self.open_account()))),
            ..Budget::default()
        }
    }

    /// Ends the step. Returns the reservation for its results, if they need one.
    #[inline]
    pub fn finish(self) -> Option<Box<dyn Account>> {
        self.opened.borrow().as_ref()?;
        self.trim();
        self.opened
            .into_inner()
            .filter(|opened| opened.reserved > 0)?
            .account
    }

    /// Counts memory that is about to be allocated, and the work of filling it.
    #[inline]
    pub fn charge(&self, bytes: usize) -> Result<(), RequestError> {
        self.count(bytes);
        if self.used.get() > self.available.get() {
            self.reserve()?;
        }
        self.work(bytes)
    }

    /// Like [`Self::charge`], for `count` items of the same size.
    #[inline]
    pub(crate) fn charge_each(&self, count: usize, bytes: usize) -> Result<(), RequestError> {
        self.charge(count.saturating_mul(bytes))
    }

    /// Counts a bounded amount of memory. The next charge enforces the limit.
    #[inline]
    pub(crate) fn count(&self, bytes: usize) {
        self.used.set(self.used.get().saturating_add(bytes));
    }

    /// Adds to the free allowance.
    #[inline]
    pub(crate) fn allow(&self, bytes: usize) {
        self.available.set(self.available.get() + bytes);
    }

    /// Returns the memory that is charged now.
    #[inline]
    pub(crate) fn used(&self) -> usize {
        self.used.get()
    }

    /// Replaces everything charged since [`Self::used`] returned `mark` by the `bytes` that outlive it.
    #[inline]
    pub(crate) fn keep(&self, mark: usize, bytes: usize) -> Result<(), RequestError> {
        self.used.set(mark);
        self.charge(bytes)
    }

    /// Releases the part of the reservation that is not in use.
    pub(crate) fn trim(&self) {
        if let Some(opened) = self.opened.borrow_mut().as_mut()
            && let Some(account) = &mut opened.account
        {
            let spare = self
                .available
                .get()
                .saturating_sub(self.used.get())
                .min(opened.reserved);
            if spare > 0 && account.reserve(opened.reserved - spare).is_ok() {
                opened.reserved -= spare;
                self.available.set(self.available.get() - spare);
            }
        }
    }

    /// Counts the work of reading `bytes`.
    #[inline]
    pub(crate) fn work(&self, bytes: usize) -> Result<(), RequestError> {
        let work = (self.work.get() + OPERATION_WORK).saturating_add(bytes);
        if work >= WORK_PER_CHECK {
            return self.check_deadline();
        }
        self.work.set(work);
        Ok(())
    }

    /// Sorts stably, and can be interrupted between comparisons. `bytes_of` returns the size of an item's sort key.
    pub(crate) fn sorted<T>(
        &self,
        mut items: Vec<T>,
        bytes_of: &impl Fn(&T) -> usize,
        compare: &impl Fn(&T, &T) -> Ordering,
    ) -> Result<Vec<T>, RequestError> {
        let bytes = items
            .iter()
            .map(|item| OPERATION_WORK + bytes_of(item))
            .max()
            .unwrap_or(0)
            * items.len();
        if items.len() < 2 || bytes <= 8 * WORK_PER_CHECK {
            self.work(bytes)?;
            items.sort_by(compare);
            return Ok(items);
        }
        let second_half = items.split_off(items.len() / 2);
        let mut left = self
            .sorted(items, bytes_of, compare)?
            .into_iter()
            .peekable();
        let mut right = self
            .sorted(second_half, bytes_of, compare)?
            .into_iter()
            .peekable();
        let mut merged = Vec::with_capacity(left.len() + right.len());
        while let (Some(a), Some(b)) = (left.peek(), right.peek()) {
            self.work(bytes_of(a) + bytes_of(b))?;
            merged.extend(if compare(a, b).is_le() {
                left.next()
            } else {
                right.next()
            });
        }
        merged.extend(left.chain(right));
        Ok(merged)
    }

    /// Counts one arithmetic operation. Even a short decimal, such as `1e150000`, can take long.
    #[inline]
    pub(crate) fn arithmetic(&self, operand: &CqlType) -> Result<(), RequestError> {
        match operand.scalar() {
            Some(Scalar::Varint | Scalar::Decimal) => self.check_deadline(),
            _ => Ok(()),
        }
    }

    /// Returns whether the deadline had passed at the last look at the clock.
    #[inline]
    pub(crate) fn is_late(&self) -> bool {
        self.opened
            .borrow()
            .as_ref()
            .is_some_and(|opened| opened.is_late)
    }

    /// Converts the error of an operation that had this budget as its [`Meter`].
    pub(crate) fn error(&self, error: InvalidValue) -> RequestError {
        self.failure_or(of_value(error))
    }

    /// Returns the error with which the [`Meter`] has ended an operation, or else `other`.
    pub(crate) fn failure_or(&self, other: RequestError) -> RequestError {
        self.with_opened(|opened| opened.failure.take())
            .unwrap_or(other)
    }

    #[cold]
    fn reserve(&self) -> Result<(), RequestError> {
        self.with_opened(|opened| {
            let bytes_max = opened.account.as_ref().map_or(EVALUATION_BYTES_MAX, |account| account.bytes_max());
            let missing = self.used.get() - self.available.get();
            if missing > bytes_max.saturating_sub(opened.reserved) {
                return Err(invalid(format!(
                    "The values of the request need more than {bytes_max} bytes of memory, the limit for one request: \
                     use fewer or smaller values, or split the request"
                )));
            }
            let more = missing.next_multiple_of(FREE_BYTES);
            if let Some(account) = &mut opened.account {
                account.reserve(opened.reserved + more)?;
            }
            opened.reserved += more;
            self.allow(more);
            Ok(())
        })
    }

    #[cold]
    fn check_deadline(&self) -> Result<(), RequestError> {
        self.work.set(0);
        self.with_opened(|opened| {
            if let Some(account) = &mut opened.account {
                opened.is_late = account.is_late()?;
            }
            Ok(())
        })
    }

    fn record_failure(&self, error: RequestError) -> InvalidValue {
        self.with_opened(|opened| InvalidValue(opened.failure.insert(error).to_string()))
    }

    fn with_opened<T>(&self, act: impl FnOnce(&mut Opened) -> T) -> T {
        act(self
            .opened
            .borrow_mut()
            .get_or_insert_with(|| Box::new(self.open_account())))
    }

    fn open_account(&self) -> Opened {
        Opened {
            account: self.open.map(|open| open()),
            ..Opened::default()
        }
    }
}

impl Meter for Budget<'_> {
    fn allocate(&self, bytes: usize) -> Result<(), InvalidValue> {
        self.charge(bytes)
            .map_err(|error| self.record_failure(error))
    }

    fn read(&self, bytes: usize) -> Result<(), InvalidValue> {
        self.work(bytes).map_err(|error| self.record_failure(error))
    }

    fn allocated(&self) -> usize {
        self.used()
    }

    #[inline]
    fn free_to(&self, mark: usize) {
        self.used.set(mark);
    }
}

impl fmt::Debug for Budget<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Budget")
            .field("used", &self.used)
            .finish_non_exhaustive()
    }
}
