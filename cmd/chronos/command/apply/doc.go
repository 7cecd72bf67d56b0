// Package apply implements chronos apply, which makes a server have the topics, queues and
// recurring records that a YAML file declares. DESIGN.md has the invariants and the crash cases.
//
// file.go, config.go and record.go read the file, and plan.go compares it with what the server
// has. They are pure. server.go sends the requests, check.go gathers the plan, and
// command.go and report.go run its steps and print them.
package apply
