// Package runs tests workflows under faults, on a real single node and on three real brokers. It
// has the load of package runload. Meanwhile, brokers are killed or frozen, clean their staging
// logs, lose their indexes, and return to a backup, and the jobs are purged. Before each restore
// and at the end, package runoracle judges what the clients and the workers have seen.
//
// The tests TestRunsIn... have workers of the Python and TypeScript libraries, which are killed,
// frozen, stopped and replaced by another version in the middle of steps and undos.
// TestRunsUnderPowerCuts runs the servers in its own process, on disks that lose unsynced data.
//
// A seed fixes each client's choices, but not the order of goroutines, so a failure may need
// several runs to recur. It prints the history of the run. These are the flags:
//
//	-random.seed N       the first seed
//	-runs.count N        the number of seeds
//	-runs.for D          how long the faults of a seed last at least
//	-runs.fresh D        the CPU time after which TestFreshSeeds begins no seed
//	-runs.fresh.count N  the number of its seeds, instead of a time
//	-runs.lanes N        how many of those run at once
//
// This command prints the flags that repeat each seed, and at the end how often each case and each
// fault has occurred:
//
//	.ci/test runs -v -run TestFreshSeeds -runs.fresh 30m -runs.for 30s -timeout 2h
package runs
