// Package shares joins share groups to a server: it gives package dispatch its partitions, finds
// coordinators and leaders at whichever broker, and does what an operator asks of a group.
//
// All that may be at another broker is a call (calls.go), which runs in place on a single node.
// Each call bears being repeated.
//
// The monitor (monitor.go) does what no request triggers, and feeds metrics and health conditions.
// Retention asks the coordinators before it deletes in a topic that waits for them (retention.go).
package shares
