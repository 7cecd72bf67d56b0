// Package queue implements chronos queue and chronos share. Most subcommands of the first are those
// of the second, with one name in place of a group and a topic (queue.go).
//
// create, delete, config, work and push use the Kafka protocol, and the others use the HTTP API.
// The rules of a queue's settings are in package service/queue, and package worker runs the jobs.
package queue
