// Package faults runs a mixed workload on three broker processes while it kills or freezes them,
// corrupts their files or partitions their network. It then compares the responses that clients
// received with the final contents of each replica.
//
// Package workload has the clients and the oracles, and explains the letter at the start of each
// failure message.
//
// Each fault scenario is one entry of the table rows. With -short=false, go test runs a few of
// them, and make faults runs all.
//
// TestApplications checks the guarantees as applications see them, through franz-go, librdkafka and
// the Java client with their default timeouts, with and without TLS. One event adds producers with
// short timeouts. The events are in the table lanes, and the oracles in package workload/apps.
// make faults runs it too.
// With -short=false, go test runs a short form with librdkafka alone.
package faults
