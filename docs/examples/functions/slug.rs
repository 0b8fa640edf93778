//! A user function in Rust: `slug('Hello, World!')` is `'hello-world'`. How to build and use it: `docs/develop/functions.md`.

use std::cell::RefCell;

thread_local! {
    /// First the arguments, then the result. The node needs neither after a call, so one buffer serves all.
    static BUFFER: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Room for the arguments of the next call.
#[unsafe(no_mangle)]
pub extern "C" fn alloc(length: usize) -> *mut u8 {
    BUFFER.with_borrow_mut(|buffer| {
        buffer.resize(length, 0);
        buffer.as_mut_ptr()
    })
}

/// Hands the arguments to `function`, and tells the node where its result is. `None` is null.
fn call(function: impl FnOnce(&[Option<&[u8]>]) -> Option<Vec<u8>>) -> u64 {
    BUFFER.with_borrow_mut(|buffer| {
        let (mut arguments, mut rest) = (Vec::new(), &buffer[..]);
        while let Some((length, after)) = rest.split_first_chunk() {
            let length = usize::try_from(i32::from_be_bytes(*length)).ok();
            arguments.push(length.map(|length| &after[..length]));
            rest = &after[length.unwrap_or(0)..];
        }
        *buffer = match function(&arguments) {
            Some(value) => [&(value.len() as i32).to_be_bytes()[..], &value].concat(),
            None => (-1_i32).to_be_bytes().to_vec(),
        };
        (buffer.as_ptr() as u64) << 32 | buffer.len() as u64
    })
}

/// `slug(title text) RETURNS text`
#[unsafe(no_mangle)]
pub extern "C" fn slug(_address: usize, _length: usize) -> u64 {
    call(|arguments| {
        let title = str::from_utf8(arguments[0]?).ok()?.to_lowercase();
        let words = title.split(|letter: char| !letter.is_alphanumeric());
        let words: Vec<&str> = words.filter(|word| !word.is_empty()).collect();
        Some(words.join("-").into_bytes())
    })
}
