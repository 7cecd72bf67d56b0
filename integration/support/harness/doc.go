// Package harness runs the built chronos binary for black-box tests.
//
// It starts servers in their own process groups, kills them with SIGKILL, stops them with SIGTERM,
// restarts them with the same data and ports, and scrapes their metrics. It also sends raw Kafka
// frames for tests in which a client library would hide the wire format. It uses server code only
// to issue certificates, so tests can depend only on behavior that a client can observe.
//
// CHRONOS_BIN names a binary for the long tests, instead of a build of ./cmd/chronos. Go cannot see
// that binary change, so pass -count=1 with it.
//
// CHRONOS_REQUIRE_CLIENTS=1 turns each skip for a missing tool into a failure.
package harness
