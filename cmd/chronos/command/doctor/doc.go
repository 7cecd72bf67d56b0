// Package doctor implements chronos doctor, which reports a server's problems and their remedies.
//
// The command requests /health/details from a running server (command.go), or builds the same
// report from the data directory of a stopped server (files.go). It prints both in the same format.
package doctor
