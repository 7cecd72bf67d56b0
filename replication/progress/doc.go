// Package progress knows who waits for which offset of a partition.
//
// A producer's Ack waits in an AckQueue for a high watermark, a parked fetch as a Watcher for
// enough bytes, the last stable offset for the transactions that are Unstable. Whoever moves the
// Marks tells them. The package has no file, clock or goroutine; but for Ack and Watchers, which
// others wait on, everything belongs to the partition's mutex.
package progress
