// Package task starts, wakes and stops background goroutines. It has no retry policy: each caller
// chooses its pauses, and the clock that measures them.
package task
