// Package clients tests the server binary with the Go clients other than franz-go: sarama,
// segmentio/kafka-go, and confluent-kafka-go over librdkafka.
//
// It is a separate module, so that the product does not depend on these clients. Package harness
// builds cmd/chronos from the repository, or runs the binary in CHRONOS_BIN. Each client runs the
// same tests through a small adapter.
//
// make clients runs the tests against three brokers, and kills a broker wherever a test calls kill.
// It then kills brokers at arbitrary moments while a worker program of each library runs.
//
// The tests in the directory secure connect these clients, franz-go, kcat and kafkajs through TLS
// and each authentication mechanism.
package clients
