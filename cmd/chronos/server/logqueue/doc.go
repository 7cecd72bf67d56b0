// Package logqueue puts a bounded queue before the log's output, so that a reader that hangs stops
// no goroutine that logs. The server's DESIGN.md has the rules and their reasons.
package logqueue
