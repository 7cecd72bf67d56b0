//go:build !cgo

package clients

// confluentClient is a stub without cgo, because librdkafka is a C library.
var confluentClient = client{name: "confluent-kafka-go"}
