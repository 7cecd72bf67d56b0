// Package command implements commands that talk to a running server. The topic, produce, consume,
// group and txn commands use the Kafka protocol, and clock uses the HTTP API.
//
// A process runs a single command, which sends its requests, prints the result as text or JSON, and
// exits. kafka.go has the code that the Kafka commands share. Besides the subcommands for the root
// command, the package exports only what the commands of package queue have in common with these.
//
// The commands build on the packages service (the rules that they share with the HTTP API), remote
// (requests), output (printing), stream (ordering and formatting of records), flagvalue, usage and
// defaults. The commands for scheduled records, job queues, workflows and clusters are in the
// subpackages schedule, queue, run and cluster. From the server, they use only the definitions of
// its HTTP API.
package command
