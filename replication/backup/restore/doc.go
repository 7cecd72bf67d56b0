// Package restore writes the data directory of a single node, or of one broker, from a backup. No
// server may run on the directory.
//
// Run restores one backup. Until a server starts on the directory, a later Run updates it to
// another backup and fetches only what is new. Run resumes an interrupted restore in the same way.
// Follow repeats Run to keep a standby at the newest backup.
//
// layout.go decides what the directory must contain, plan.go compares that with its logs, chunks.go
// fetches the difference, and write.go applies it. DESIGN.md has the order of writes.
package restore
