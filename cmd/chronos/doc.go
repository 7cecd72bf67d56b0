// Command chronos is the ChronosDB server: a log server that speaks the Kafka protocol and
// delivers records when they are due.
//
// This package only wires. root.go holds the commands, serve.go is the one that runs a server, and
// server.go opens the floors below in order and closes them in reverse. What a server needs beside
// the floors is in a folder for each subject: config makes one Config of flags, environment and
// file, process knows what the machine gives, and httpserver listens for health, metrics and
// httpapi.
//
// Packages groups and replication do not know each other, and are joined here: state_topic.go and
// offsets_log.go make partitions the logs of coordinators, markers.go ends transactions in
// partitions, orphans.go those that a power cut has left, and consumable.go shows groups the
// topics. For a broker of a cluster, peers.go opens the network, moves.go loads coordinators where
// their partitions are led, and across.go carries transactions between brokers.
//
// What an operator should know has one way: readings.go reads figures of the machine and of all
// floors, with a line for each limit; package condition judges them; package health does that every
// few seconds and writes the log; it, metrics and doctor show the outcome. snapshot.go reads each
// package's Metrics for package metrics, which has the Prometheus families.
//
// The commands that talk to a running server are in package command and its folder; logtool has
// those that read a data directory, and doctor does either. What commands share is below them, by
// subject: remote asks a server, output prints, flagvalue reads the values of flags, usage says
// what is wrong with a command line, and defaults has what a server and its commands agree on.
// Imports go in that order, and none leads back to this package.
package main
