// Package commandtest runs command lines in tests and compares their output with golden files. Only
// the tests under cmd/chronos use it.
//
// New returns a Transcript whose commands use an HTTP API backed by in-memory fakes. Set
// Transcript.Addr to use another server.
package commandtest
