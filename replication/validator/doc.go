// Package validator holds a producer's batch against the rules of its topic, as Kafka's
// LogValidator does: size, records, keys, timestamps and codec.
//
// It needs the batch and the topic's configs, and nothing of a partition. All that inflates a batch
// on its way in goes through the node's one Validator, which bounds the memory for that.
package validator
