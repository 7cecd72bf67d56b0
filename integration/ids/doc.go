// Package ids tests the rule of schedule IDs from end to end. Clients reuse a few IDs through every
// door while workers are held back and brokers fail. At the end, all dead jobs are redriven, the
// queues are drained, and package idoracle judges what the clients have seen.
//
// TestSimulatedQueues runs complete servers in one process, with power cuts, lost indexes,
// isolated and deposed leaders, skewed clocks and outages of the store. TestRealBrokers kills and
// freezes processes, and adds librdkafka. It also runs against a release that
// CHRONOS_BIN names.
//
// A seed fixes the features and each client's choices, but not the order of goroutines, so a
// failure may need several runs to recur. These flags help to find its cause:
//
//	-random.seed N  the first seed
//	-ids.count N    the number of seeds
//	-ids.without A  features to leave out, separated by commas
//	-ids.logs       print the servers' warnings
//
// Without the feature reuse, each ID has one record and no cancellation.
package ids
