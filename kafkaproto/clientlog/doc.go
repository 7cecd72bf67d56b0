// Package clientlog is a rate-limited log of client errors. It records rejected requests, and
// requests that were accepted but had no effect. Most Kafka clients show only an error code, so the
// server's log is where users find the explanation.
//
// Events with the same client, resource and cause are of one kind. The first event of a kind is
// logged immediately. Repetitions are counted and summarized later in one line. Callers never
// block: one goroutine owns the state, and events that do not fit in its queue are only counted.
// The package limits the lines per minute (per client and in total), the number of tracked kinds,
// and the length of client-supplied text.
package clientlog
