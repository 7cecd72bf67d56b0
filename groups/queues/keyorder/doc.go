// Package keyorder finds the producers whose partitioning breaks a control of a queue. A share
// group orders and limits a key within a partition, so all producers must put a key in the same
// one. Uniqueness requires that of a schedule ID, which has its own Sample.
//
// A Sample remembers where each client has put a few keys. It keeps the keys with the lowest
// hashes, so two clients that share their keys keep the same ones, on whichever brokers they were
// seen. The order is broken if a key is in two partitions, or if two clients demonstrably use
// different known partitioners. A fleet that agrees on any partitioner, known or not, is in order.
//
// The package is pure. Package shares takes the samples, and merges them at one broker.
package keyorder
