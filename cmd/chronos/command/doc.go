// Package command implements the commands that talk to a running server. The topic, produce,
// consume, group and txn commands use the Kafka protocol, clock uses the HTTP API, and share uses
// both.
//
// Each New function returns a subcommand for the root command, and nothing else is exported. A
// process runs a single command, which sends its requests, prints the result as text or JSON, and
// exits. kafka.go has the code that the Kafka commands share.
//
// The commands build on the packages remote (requests), output (printing), stream (ordering and
// formatting of records), worker (share group jobs), flagvalue, usage and defaults. The commands
// for scheduled records, job queues and clusters are in the subpackages schedule, queue and
// cluster. From the server, the commands use only the definitions of its HTTP API.
package command
