//! Fails the build with the package to install when a build tool is missing, and fails a build of the node on any system
//! but Linux. The checks are in `build.rs`.
//!
//! It is a crate of its own because cargo starts the units with the most dependents first. As a build dependency, the
//! check runs before RocksDB's build script, whose errors name no package.
