// Package runload puts a workflow queue under load, and has package runoracle judge the history.
//
// Clients start, signal, cancel and terminate runs over HTTP and Kafka, also in transactions, and
// repeat signals that a restart has forgotten. An operator retries the stalled runs. Steps and
// undos fail, also for good, and some cancel or signal their own runs. The workers have two
// versions, and the older one lacks a workflow.
//
// The package's own workers speak the HTTP protocol. Some of them freeze until another has their
// run, send commits of old revisions, or stall runs without a cause. A Witness lets the workers of
// a client library take their place.
package runload
