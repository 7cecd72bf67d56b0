// Package progress tracks the requests that wait for a partition to reach an offset.
//
// A producer's Ack waits in an AckQueue for a high watermark. A long-polling fetch waits as a
// Watcher for enough readable bytes. Unstable tracks the transactions that hold back the last
// stable offset. The partition updates all of them when its Watermarks move.
//
// The package uses no files, clocks or goroutines. Ack and Watchers are safe for concurrent use.
// The partition's mutex guards all other types.
package progress
