// Package run implements chronos run, which starts, changes and shows the runs of a workflow queue.
//
// All subcommands use the HTTP API. The rules of a run are in timer/run. The client libraries
// define what a call's outcome contains, and calls.go reads that.
package run
