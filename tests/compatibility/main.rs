//! The two compatibility promises: stored data opens in every later release, and programs written
//! against a release work with every later one.

mod data;
mod interfaces;
