// Package idoracle checks the rule of schedule IDs: an operation on an ID applies to every
// unfinished or dead record that was accepted before it, and to none that was accepted after it.
//
// It knows only what clients have seen. For each ID, Check searches for one order of the operations
// that explains all partitions and groups. Only responses, the sequences of a producer in a
// partition, and commits restrict that order. It must satisfy three assertions:
//
//  1. No fetch that begins after the acknowledgement of a cancellation, or of a replacement of
//     jobs, gets an earlier record. A record that was replaced while pending is never delivered.
//  2. Every accepted record runs to its success in each group, unless a later operation, or an
//     uncancelled predecessor in a unique queue, explains its absence.
//  3. After the recovery, an unanswered operation has applied everywhere or nowhere. An aborted one
//     has applied nowhere.
//
// The package shares no code with the server. Package integration/ids records the histories.
package idoracle
