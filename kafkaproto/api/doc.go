// Package api implements the Kafka protocol APIs. Most APIs have their own file. The comment on
// each handler describes its behavior, its deliberate differences from Kafka, and what changed in
// each version.
//
// The table in table.go is the only list of APIs. The ApiVersions response, request dispatch and
// the list in APIS.md are all derived from it.
//
// A request is processed in two stages:
//
//  1. Service.Start runs on the connection's reader goroutine, in request order. It decodes the
//     request and does the work that must happen in that order, such as appending a batch. The
//     handler returns a Reply.
//  2. The connection's writer goroutine completes the Reply after all earlier replies on that
//     connection. In this stage a produce request waits for durability and a fetch waits for data.
//     A waiting request is "parked": it blocks on channels and never polls.
//
// Each row of the table declares the ACL check that can refuse a whole request (access.go), and the
// handler checks the individual topics and groups (authorize.go). Verdicts are never cached, so a
// revoked permission also ends for open sessions and parked requests.
//
// The package reaches the lower layers through small interfaces: Replicas, Partition, Cluster,
// Groups, Transactions and Shares. Those layers do not know Kafka's error codes. A single table in
// errors.go maps their errors to codes, and refusal.go logs each rejected request.
package api
