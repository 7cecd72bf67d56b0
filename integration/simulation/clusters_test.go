package simulation

import (
	"flag"
	"testing"
)

var (
	clusterSeed  = flag.String("cluster.seed", "", "the seeds of clusters to run, separated by commas; none runs many")
	clusterSeeds = flag.Int("cluster.seeds", 0, "how many random seeds of clusters to run; 0 runs the same few only")
	clusterSteps = flag.Int("cluster.ops", clusters.fullOps, "operations per seed of clusters")
)

// Counters of cluster histories.
const (
	takeOvers         counter = "take-overs"
	stepDowns         counter = "leaders that became followers"
	zombies           counter = "zombie leaders"
	lostDisks         counter = "disks lost"
	transfers         counter = "snapshot transfers"
	followerCleanings counter = "staging logs cleaned by followers"
	replicasCompared  counter = "replicas compared"
	probes            counter = "clones started as single nodes"
)

var clusters = exploration{
	test: "TestClusters", flags: "cluster", history: historyOfACluster, chunk: 10, fullOps: 300, meanSeeds: 40,
	minima: []minimum{
		{takeOvers, 4, 2},
		{stepDowns, 0.5, 0},
		{zombies, 0.3, 0},
		{lostDisks, 0.1, 0},
		{transfers, 0.5, 0},
		{followerCleanings, 0.05, 0},
		{replicasCompared, 1, 0},
		{probes, 0.5, 0},
		{deliveries, 30, 0},
		{sortedWrites, 2, 0},
		{sortedReads, 2, 0},
	},
}

// historyOfACluster runs either workload on three members, or on five.
func historyOfACluster(seed uint64, ops int) (totals, error) {
	size := []int{3, 3, 5}[seed%3]
	if seed%2 == 0 {
		p := newPlanner(seed)
		p.mayShare(seed)
		p.replicate(size)
		return p.history(ops)
	}
	tr := newTraffic(seed, seed%8 == 1)
	tr.mayShare(seed)
	tr.replicate(size)
	return tr.history(2 * ops)
}

// TestClusters explores random histories of replicated nodes.
func TestClusters(t *testing.T) {
	switch {
	case *clusterSeed != "":
		clusters.runHere(t, *clusterSeed, *clusterSteps)
	case *clusterSeeds > 0:
		clusters.explore(t, randomSeeds(*clusterSeeds), *clusterSteps)
	default:
		t.Skip("run with -cluster.seeds or -cluster.seed; TestFewClusters runs always")
	}
}

// TestFewClusters runs the same few histories every time.
func TestFewClusters(t *testing.T) {
	clusters.explore(t, firstSeeds(100), *clusterSteps)
}
