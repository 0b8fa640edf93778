//! Opens data directories that were written by each released format.
