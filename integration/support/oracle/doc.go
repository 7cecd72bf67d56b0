// Package oracle checks a log server's behavior against the history that its clients observed.
//
// The history has every batch that a producer sent, the time of each attempt (an "offer"), the
// responses, and every record that a consumer read. The package decodes batches with kmsg and the
// standard library. It imports no server code, so a codec bug cannot cancel itself out.
//
// A plain record goes directly to the partition log. A scheduled record is "staged" until its due
// time, and then appended to the partition log as a "delivery". The oracle checks these rules:
//   - An acknowledged record appears exactly once, and never before its due time.
//   - An offset always holds the same record, and offsets have no gaps.
//   - Records that were read or acknowledged survive every crash.
//   - A producer's surviving batches are a prefix of those it sent, and appear in order.
//   - Records that the scheduler already knows are delivered in due order.
//   - A retry gets the same response as the first attempt.
//
// Each rule has an error in errors.go and a test that violates it.
package oracle
