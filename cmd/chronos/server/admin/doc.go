// Package admin gives the HTTP API what Kafka's admin clients and consumers have: topics, configs,
// records, consumer groups, users and ACLs. It also defines their JSON forms. The rules that it
// shares with the commands are in package service, for which it is a Cluster (cluster.go).
//
// The package is a Kafka client inside the broker. It runs Kafka requests through the broker's own
// handlers as the HTTP caller (client.go), so validation, ACLs and the audit log are those of the
// Kafka protocol. A request for another broker's coordinator travels there with the caller's
// principal.
//
// Offsets, sizes and records come from the partition leaders instead (survey.go, scan.go). A leader
// merges and cuts its records, so that a page of a large topic does not move whole batches between
// brokers. Leaders do not check these calls. The first broker has authorized the topic.
//
// The package stores nothing, and no goroutine outlives a call. A read waits for a broker at most
// once, and then returns a partial result that names that broker.
package admin
