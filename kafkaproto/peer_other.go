//go:build !linux

package kafkaproto

// hungUp returns false because there is no portable check. The per-connection share of the budget
// limits the memory that a disconnected client holds, and request timeouts limit for how long.
func hungUp(uintptr) bool { return false }

// unsent returns 0 because the size of the send queue is unknown. A slow reader may therefore
// appear stalled.
func unsent(uintptr) int64 { return 0 }
