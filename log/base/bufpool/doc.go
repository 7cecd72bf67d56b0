// Package bufpool pools the buffers of messages between brokers. Without it, zeroing, page faults
// and garbage collection for those buffers take a quarter of a broker's CPU time.
//
// A buffer that is never released is simply garbage collected.
package bufpool
