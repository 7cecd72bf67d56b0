// Package outbox forwards the rows of PostgreSQL's table chronos_outbox to their queues, through
// the HTTP API. DESIGN.md says why no row is lost, doubled or reordered.
//
// poll.go finds the queues with rows, forwarder.go gives each its turns, and lane.go takes them.
// horizon.go decides which numbers need not be read, and request.go and record.go what to send, all
// without I/O. table.go has the queries, and setup.go judges the table's version and trigger.
// connect.go and settings.go read the URL as psql does, and keep the password out of errors.
package outbox
