//! The allocator of all fuzz targets. It aborts the process when a target exceeds a memory limit.
//!
//! libFuzzer measures memory with a sanitizer, which these targets do not need, or by resident size,
//! which misses memory that was allocated but never touched. This allocator counts allocations, so
//! a decoder that trusts a length field before the bytes have arrived causes a crash.

use std::alloc::{GlobalAlloc, Layout, System};
use std::sync::atomic::{AtomicUsize, Ordering};

/// The memory limit of a target. An input has at most 64 KiB; decompressed and decoded it
/// becomes some megabytes at the worst.
const HELD_BYTES_MAX: usize = 64 << 20;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator {
    held_bytes: AtomicUsize::new(0),
};

struct CountingAllocator {
    held_bytes: AtomicUsize,
}

impl CountingAllocator {
    fn claim(&self, bytes: usize) {
        let before = self.held_bytes.fetch_add(bytes, Ordering::Relaxed);
        if before.saturating_add(bytes) > HELD_BYTES_MAX {
            // The message itself may need memory.
            self.held_bytes.store(0, Ordering::Relaxed);
            eprintln!("{before} bytes are held and {bytes} more are wanted: too much");
            std::process::abort();
        }
    }

    fn release(&self, bytes: usize) {
        self.held_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }
}

// SAFETY: every call goes to the system's allocator as it came; counting touches no memory of it.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        self.claim(layout.size());
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        self.claim(layout.size());
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, memory: *mut u8, layout: Layout, bytes: usize) -> *mut u8 {
        self.claim(bytes);
        self.release(layout.size());
        unsafe { System.realloc(memory, layout, bytes) }
    }

    unsafe fn dealloc(&self, memory: *mut u8, layout: Layout) {
        self.release(layout.size());
        unsafe { System.dealloc(memory, layout) }
    }
}
