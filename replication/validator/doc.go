// Package validator checks a produced batch against its topic's config, like Kafka's LogValidator:
// size, records, keys, timestamps and codec.
//
// It needs no partition state. Every decompression of a produced batch goes through the node's
// single Validator, which bounds the memory that decompression uses.
package validator
