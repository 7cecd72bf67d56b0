// Package resetplan computes the new offsets of a consumer group for chronos group reset and the
// HTTP API. It sends no requests: each caller reads and commits the offsets in its own way.
package resetplan
