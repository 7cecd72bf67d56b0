// Package queues connects share groups to a server. It gives package dispatch access to partitions,
// routes requests to group coordinators and partition leaders, and implements the admin operations:
// list, describe, reset and cancel. Package jobs adds the operations on single jobs and dead
// letters, and package pull serves HTTP workers. DESIGN.md explains the lists of jobs, the redrives
// and the cancellations.
//
// Every operation that may run on another broker is a Call (rpc.go), which becomes a direct call if
// the target is this node. Every RPC is safe to retry.
//
// The monitor (monitor.go) does the background work, and supplies metrics and health conditions. If
// a topic is configured to wait for share groups, retention asks the coordinators before it deletes
// records (retention.go).
package queues
