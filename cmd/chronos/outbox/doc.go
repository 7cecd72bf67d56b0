// Package outbox forwards the rows of PostgreSQL's table chronos_outbox to their queues, through
// the HTTP API. DESIGN.md says why no row is lost, doubled or reordered.
//
// forwarder.go gives each queue its turns, and lane.go takes them. request.go and record.go decide
// what to send, without I/O. table.go has the queries, and connect.go keeps the password out of
// errors.
package outbox
