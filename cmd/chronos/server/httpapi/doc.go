// Package httpapi implements the JSON admin API under /v1, which inspects and changes scheduled
// records, share groups and the cluster. openapi.yaml describes every route and is served too.
// Tests compare it with the route table and with actual responses.
//
// A command is a request that changes state. A command that fails with a 4xx status has had no
// effect. Every command can be retried: a record that is no longer pending produces a normal
// response, not an error. Requests that cover many records process one bounded page and return a
// cursor.
//
// Producing records is the exception: a retry needs an idempotency key, and the requests have
// their own limits. See produce.go and package ingest.
//
// Package httpauth identifies the caller, and each route declares the ACLs that it needs. See
// check.go. Without a login, a client gets no more than at the Kafka port, unless the operator
// allows it. Commands are never accepted from a cross-origin web page. See guard.go.
package httpapi
