// Command soak runs a server under mixed load for several minutes, and checks for resource leaks
// and data loss.
//
//	make soak ARGS=-minutes=2
//
// Producers write plain and scheduled records to several topics with size-based retention. Each of
// these topics has a consumer group whose membership keeps changing. Other clients write keyed
// records to a compacted topic, and create, use and delete temporary topics.
//
// The server's resident memory, goroutines, file descriptors and disk usage are sampled every few
// seconds. After a warm-up they must stay close to their baseline. At the end, each group must have
// read every acknowledged record, in order, at only one offset and not before its due time. The
// compacted topic must hold the last value of each key.
package main
