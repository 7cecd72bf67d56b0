// Package task starts, wakes and stops background goroutines. Backoff doubles the pause between
// retries. Each caller chooses its bounds, and the clock that measures the pauses.
package task
