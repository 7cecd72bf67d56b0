// Package bench implements chronos bench, which measures a running server over the Kafka protocol.
//
// A run (run.go) owns the clients and the topic. Its sender (sender.go) gives each record a key
// with the run's ID, a sequence number and the send time. Its reader (reader.go) uses those keys to
// find lost, duplicated and early records, and ignores the records of other producers. The three
// workloads (workloads.go) combine the two.
//
// The package load below it generates the records and computes the percentiles. The benchmark
// driver in integration/bench uses the same package.
package bench
