// Package service is the base of the operations that the commands, chronos apply and the HTTP API
// share. Each rule has its only implementation in a subpackage.
//
//	commands, apply          HTTP routes        parse and print
//	          service/...                       decide and warn
//	remote.Cluster           server/admin       send Kafka requests
//	         kafkaproto/api                     validate, authorize, audit
//
// An operation keeps no state. It takes a typed request, and returns a result and warnings. Each
// caller keeps its own names and JSON. Operations send only standard Kafka requests, so that the
// commands need no HTTP port, and work with Apache Kafka.
//
// The tests in cmd/chronos/interfaces_*test.go send each case through every interface.
package service
