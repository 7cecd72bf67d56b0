// Package producers knows what each producer has sent to a partition: whether a batch came before,
// may come now, and belongs to an open transaction. It is Kafka's ProducerStateManager.
//
// One Window serves both logs of a partition. Its Judge methods change nothing; Accept, Begin and
// End follow once the batch is in a log. A Replay builds the same window from a snapshot and the
// headers behind it. A Gate keeps a producer's batches a prefix across the two logs.
//
// The package is pure: no file, clock or lock. A window belongs to its partition's mutex.
package producers
