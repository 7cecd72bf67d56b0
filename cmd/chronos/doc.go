// Command chronos is the ChronosDB server: a log server that speaks the Kafka protocol and
// delivers records when they are due.
//
// This package handles flags, signals and exit codes. root.go lists the commands. serve.go applies
// the process-wide settings and runs the server, which is in package server.
//
// The commands that talk to a running server are in package command and its folder; logtool has
// those that read a data directory, and doctor does either. What commands share is below them, by
// subject: remote asks a server, output prints, flagvalue reads the values of flags, usage says
// what is wrong with a command line, and defaults has what a server and its commands agree on.
// Imports go in that order, and none leads back to this package.
package main
