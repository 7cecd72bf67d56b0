// Package vfs is the file system abstraction of ChronosDB. It extends Pebble's interface, which the
// schedule index uses, with the operations that logs need: positional writes, truncation, and
// atomic replacement of small files.
//
// The implementations of [FS] are:
//
//   - [OS], the real file system. It is wrapped in a [Pool], so that any number of log files can be
//     open with a bounded number of file descriptors.
//   - [Crash], an in-memory file system that tracks which bytes, lengths and directory entries are
//     synced, and simulates power failures.
//   - [Faulty], a wrapper that injects errors and latency.
//   - [Timed], a wrapper that detects a hung disk.
//
// Callers must follow three durability rules, which tests on Crash enforce:
//
//   - Written bytes are durable only after the file is synced.
//   - Creating, renaming or removing a file is durable only after its directory is synced.
//   - After a failed sync the state on disk is unknown, even if a later sync succeeds.
package vfs
