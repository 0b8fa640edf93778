//! A client for version 4 of Cassandra's native protocol, with which the importer reads its source.
//!
//! The client is made for scans: a few requests at a time, each with a large response. A connection therefore carries
//! one request at a time, and values are returned as undecoded slices of the response. Start with [`Session`].
//!
//! # Invariants
//!
//! * **CC1** A connection is reused only after a complete response, so cancelling a request cannot affect another.
//! * **CC2** Statements are sent only to nodes that were members of the cluster when the session began. An address that
//!   a node advertises can belong to a different cluster in the client's network.

mod cluster;
mod config;
mod connection;
mod error;
mod page;
mod pool;
mod session;
mod tls;

pub use cluster::{Cluster, Node};
pub use config::{Config, Credentials};
pub use error::{Error, ErrorKind};
pub use page::{NamedRow, Page, PageRequest};
pub use quorate_frame::ColumnSpec;
pub use session::{Session, Statement};
pub use tls::{NameCheck, Tls};
