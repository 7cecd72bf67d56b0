// Package group describes consumer groups with their lag, and resets their offsets. It serves
// chronos group and /v1/groups, for the classic and the consumer protocol.
//
// Read asks a coordinator for members and committed offsets, and Measure asks the leaders for the
// partitions' offsets. A partition whose leader does not respond stays in a description, with its
// error, and fails a reset before anything is committed.
package group
