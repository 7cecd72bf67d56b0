// Package ids tests the rules of schedule IDs and jobs from end to end. Clients reuse a few IDs
// through every door, running jobs replace themselves, and an application declares its recurring
// records at each start. Meanwhile, workers are held back, queues are reset or created, the topic
// is paused, a partition is offline, and brokers fail. At the end, all dead jobs are redriven, the
// queues are drained, and package idoracle judges what the clients have seen.
//
// TestSimulatedQueues runs complete servers in one process, with power cuts, lost indexes,
// isolated and deposed leaders, skewed clocks and outages of the store. TestRealBrokers kills and
// freezes processes, and adds librdkafka. It also runs against a release that CHRONOS_BIN names.
//
// TestRealDirectories has the six brokers from which IDs get owners. Leaders fail, the topic grows,
// and a seventh broker is removed. After each of those, the directories must come into use again.
//
// In TestLibraries, the client for Python or TypeScript sends all operations and runs all jobs.
// Three brokers are killed, frozen and restarted in turn. Workers are frozen, stopped and killed
// while they run jobs, and handlers hang until their time limit. The load lasts until each of those
// has happened.
//
// Each seed has some of the features in features_test.go, and the default seeds together have all.
// If a feature has had no effect, a test adds a few seeds with it, and fails if it still has none.
// See effects_test.go and seeds_test.go.
//
// A seed fixes the features and each client's choices, but not the order of goroutines, so a
// failure may need several runs to recur. These flags help to find its cause:
//
//	-random.seed N  the first seed
//	-ids.count N    the number of seeds
//	-ids.without A  features to leave out, separated by commas
//	-ids.logs       print the servers' warnings
//
// Without the features reuse, deployments, successors and offline, each ID has one record and no
// cancellation.
package ids
