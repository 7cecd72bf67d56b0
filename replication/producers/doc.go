// Package producers tracks the idempotent and transactional producers of a partition, like Kafka's
// ProducerStateManager. It decides whether a batch is a retry, is in sequence, and belongs to an
// open transaction.
//
// One State covers both logs of a partition. Its Check methods change nothing. The partition calls
// Accept, Begin and End after it has appended the batch. Replay rebuilds the same state from a
// snapshot and the later batch headers. Gate keeps a producer's batches in order across the two
// logs.
//
// The package uses no files, clocks or locks. The partition's mutex guards its State.
package producers
