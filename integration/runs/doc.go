// Package runs tests workflows under faults, on a real single node and on three real brokers.
// Clients start, signal and cancel runs over HTTP and Kafka, also in transactions. Workers speak
// the HTTP protocol, and some freeze until another has their run. Meanwhile, brokers are killed or
// frozen, clean their staging logs, and lose their indexes. At the end, package runoracle judges
// what the clients and the workers have seen.
//
// A seed fixes each client's choices, but not the order of goroutines, so a failure may need
// several runs to recur. These are the flags:
//
//	-random.seed N  the first seed
//	-runs.count N   the number of seeds
//	-runs.for D     how long the faults of a seed last at least
package runs
