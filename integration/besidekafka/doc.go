// Package besidekafka tests chronos relay between real servers and Apache Kafka. It runs the
// commands and the ACLs of docs/kafka/beside.md and the examples in packaging, kills processes
// under traffic, and restores backups. It needs Maven and Java 25, and runs with make relay.
//
// One oracle judges a workflow queue whose requests come from Kafka.
// Another judges cancellations while each part is moved, killed, frozen and restored.
// ARGS=-relay.for=15m lengthens that, and -relay.separate runs a command for each direction.
package besidekafka
