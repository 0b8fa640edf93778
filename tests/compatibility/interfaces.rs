//! Compares the public interfaces of this build with those of the latest release.
