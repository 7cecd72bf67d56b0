// Package queue sets up a job queue: a topic, a dead-letter topic and a share group. It serves
// chronos queue create and POST /v1/queues, which differ only in how they reach the Kafka handlers.
//
// A creation keeps no state of its own. It reads what exists (kafka.go), compares that with what
// the flags ask for (flags.go, plan.go), has the server validate the missing steps, and applies
// them (creation.go). Each step is atomic, and the group's start offsets come last. A run that is
// interrupted therefore leaves a subset of the queue, which the next run completes.
//
// chronos apply uses the same steps for the topics and queues of a file (declare.go). The values
// that a file names replace the existing ones, and so do those of a request with "update".
//
// chronos queue config and POST /v1/queues/NAME/limits use the same flags and steps for a queue
// that exists (change.go). They write only the settings that were named, and create nothing.
//
// dead_letter_name.go says when a new dead-letter topic is named after the group.
//
// limits.go has one row for each limit, with its config, its flag and its JSON field. Every way of
// changing a queue gets its warnings from warnings.go.
package queue
