//! The keys and ciphers of encryption at rest. The crates that own the files decide what to encrypt.
//!
//! ```text
//! operator key ── wraps ──▶ node key ── HKDF with a random salt ──▶ the key of one file
//! ```
//!
//! An [`OperatorKey`] comes from a file or a [command](run_key_command). Each node creates its own [`NodeKey`], and
//! stores it [wrapped](wrap). Small files are sealed as a whole, and large ones are encrypted with a [`KeyStream`].
//! `docs/formats/encryption.md` describes the formats.
//!
//! # Invariants
//!
//! * **EN1** A salt is drawn by the process that writes with it, and no offset of its key stream is written twice.
//!   Two texts under the same key stream would reveal their difference.

mod command;
mod derivation;
mod key;
mod sealing;
mod stream;
mod wrapping;

pub use command::{KeyCommandError, run_key_command};
pub use key::{NodeKey, OperatorKey};
pub use sealing::SEAL_BYTES;
pub use stream::{KeyStream, STREAM_HEADER_BYTES, StreamHeader, has_hardware_aes};
pub use wrapping::{UnwrapError, Unwrapped, unwrap_key, wrap};
