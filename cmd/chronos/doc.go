// Command chronos is the ChronosDB server: a log server that speaks the Kafka protocol and delivers
// records when they are due.
//
// This package handles flags, signals and exit codes. root.go lists the commands. serve.go applies
// the process-wide settings and runs the server, which is in package server.
//
// Packages command and bench implement the commands that talk to a running server, and security
// those for certificates, users, ACLs and quotas. Package logtool implements the commands that read
// a data directory, and doctor can check either. The commands share these packages:
//   - remote sends requests to a server.
//   - profile stores the addresses and credentials of clusters, and implements chronos profile.
//   - prompt asks for confirmations and passwords.
//   - output prints results.
//   - flagvalue parses flag values.
//   - usage reports command-line errors.
//   - defaults holds the default values that the server and the commands have in common.
//
// A package in this list does not import the packages listed before it.
package main
