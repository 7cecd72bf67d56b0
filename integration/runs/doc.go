// Package runs tests workflows under faults, on a real single node and on three real brokers.
// Clients start, signal and cancel runs over HTTP and Kafka, also in transactions. Workers speak
// the HTTP protocol, and some freeze until another has their run. They also fail steps, stall runs,
// cancel children, and signal their own runs. Meanwhile, brokers are killed or frozen, clean their
// staging logs, lose their indexes, and return to a backup, and the jobs are purged. Before each
// restore and at the end, package runoracle judges what the clients and the workers have seen.
//
// A seed fixes each client's choices, but not the order of goroutines, so a failure may need
// several runs to recur. These are the flags:
//
//	-random.seed N  the first seed
//	-runs.count N   the number of seeds
//	-runs.for D     how long the faults of a seed last at least
//	-runs.fresh D   how long TestFreshSeeds begins new seeds
//	-runs.lanes N   how many of those run at once
//
// This command prints the flags that repeat each seed, and at the end the CPU time:
//
//	.ci/test runs -v -run TestFreshSeeds -runs.fresh 35m -runs.for 1m -timeout 1h
package runs
