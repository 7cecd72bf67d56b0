// Package command has the commands that talk to a running server through Kafka: topic, produce,
// consume, group and txn; clock and cluster, which ask the HTTP API; and share, which does both.
//
// Each New function returns one of them, for the root command to hold, and nothing else is
// exported. A command is one run of the program: it asks a few times, prints what a person or a
// program reads, and ends. What it has in common with the others through Kafka is in kafka.go.
//
// Imports go down: from here to remote, which asks a server, output, which prints, stream, which
// orders and formats records, worker, which runs jobs, and flagvalue, usage and defaults below
// them. The commands about what is scheduled are in package schedule beside these; neither imports
// the other, and nothing here knows the server that main runs.
package command
