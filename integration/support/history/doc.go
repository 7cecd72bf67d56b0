// Package history checks the records that consumers read against those that the server
// acknowledged.
//
// Each check is a small function that detects one anomaly: a lost, duplicate, phantom, reordered or
// early record, a violation of due order, or a gap in the offsets. The checks share no code with
// the server. Their tests use synthetic histories to show that each check can fail.
package history
