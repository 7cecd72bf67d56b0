// Package integration tests the server binary from the outside, with real Kafka clients and kcat
// over TCP, SIGKILL under load, and restarts on the same data directory.
//
// The tests observe the server as users do: through the Kafka protocol, the HTTP endpoints, the
// commands, the log output and the exit code. Most tests share one server. A test that kills a
// server starts its own. Go clients other than franz-go are in the nested module
// integration/clients, so that the product does not depend on them.
//
// TestTidy enforces the project rules on all Go files of the repository. A plain go test runs only
// the quick tests that TestMain names, and -short=false runs all. DESIGN.md describes all suites.
package integration
