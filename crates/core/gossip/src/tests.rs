//! Gossip tests: scripted tests of one node, and a small cluster on a lossy network.

mod cluster;
mod conversation;
