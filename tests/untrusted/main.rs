//! Tests unauthenticated and abusive clients against a node with 512 MiB of memory. They can neither gain
//! access nor crash the node. A well-behaved client is served throughout, and the memory is released after
//! they disconnect.

mod bodies;
mod cancellations;
mod connections;
mod evaluation;
mod files;
mod harness;
mod internode;
mod passwords;
mod requests;
mod statements;
