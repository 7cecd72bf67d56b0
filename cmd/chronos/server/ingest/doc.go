// Package ingest produces the records of an HTTP request, for programs without a Kafka client.
//
// The broker that receives a request acts as its producer. It decodes the body (decode.go), checks
// every record against the topic's configs and chooses its partition (plan.go), and has the leaders
// append the batches (node.go, leader.go). Schedule options and idempotency keys become control
// headers, so that HTTP and Kafka clients share one parser and one set of IDs. Preview runs the
// same steps on a schedule alone, and returns its first due times (preview.go).
//
// The package stores nothing, and authorizes nothing: package httpapi does that. An invalid request
// fails before its first write, which includes the creation of its topic. After that, each batch
// succeeds or fails on its own. A batch is sent again only if it is certain that no leader has
// appended it, so the server itself never causes a duplicate.
package ingest
