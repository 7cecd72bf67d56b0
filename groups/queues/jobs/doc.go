// Package jobs serves an operator's requests for the jobs of share groups, at any broker: lists,
// counts, retries, drops, redrives and histories. It builds on package queues, which never calls
// it. That package's DESIGN.md covers both.
package jobs
