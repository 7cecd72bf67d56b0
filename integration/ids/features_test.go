package ids

import (
	"flag"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/appclients"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

var (
	seedCount = flag.Uint64("ids.count", 0, "the number of seeds; 0 is the test's default")
	without   = flag.String("ids.without", "", "features to leave out, separated by commas")
	showsLogs = flag.Bool("ids.logs", false, "print the warnings of the simulated servers")
)

func TestMain(m *testing.M) {
	harness.QuickTests(TestDefaultSeedsHaveEveryFeature, TestAMissingEffectGetsFurtherSeeds)
	harness.Main(m, appclients.Remove)
}

type feature string

const (
	reuse        feature = "reuse"
	faults       feature = "faults"
	replicated   feature = "replicated"
	transactions feature = "transactions"
	recurrence   feature = "recurrence"
	extraRuns    feature = "extra-runs"
	ordering     feature = "ordering"
	fairness     feature = "fairness"
	uniqueness   feature = "uniqueness"
	retries      feature = "retries"
	deadLetters  feature = "dead-letters"
	redrives     feature = "redrives" // during the load; every run has one at its end
	history      feature = "history"
	tiering      feature = "tiering"
	moves        feature = "moves"
	successors   feature = "successors" // Running jobs replace themselves.
	prefixes     feature = "prefixes"
	abandonment  feature = "abandonment"
	twoGroups    feature = "two-groups"
	backlog      feature = "backlog" // The last group has no workers until the recovery.
	skew         feature = "skew"
	messageIDs   feature = "message-ids"
	deadlines    feature = "deadlines"
	overlaps     feature = "overlaps"
	deployments  feature = "deployments"
	resets       feature = "resets"
	laterQueue   feature = "later-queue"
	cleanup      feature = "cleanup"      // Dead jobs are cancelled after the servers have forgotten all finished ones.
	httpWorkers  feature = "http-workers" // Without them, the oracle knows more of the locks.
	firstQueue   feature = "first-queue"  // The topic has no group until the middle of the load.
	joinedGroup  feature = "joined-group" // A worker creates it, so it has Kafka's defaults.
	largeJobs    feature = "large-jobs"
	offline      feature = "offline" // The topic has one replica, and lacks a partition for a while.
	plainRecords feature = "plain-records"
	pauses       feature = "pauses"
	directories  feature = "directories" // Simulated brokers look up IDs as a large cluster does.
)

// chances gives the percentage of the seeds that have each feature.
var chances = []struct {
	feature feature
	percent int
}{
	{reuse, 100},
	{faults, 85},
	{transactions, 60},
	{recurrence, 50},
	{ordering, 30},
	{fairness, 30},
	{uniqueness, 35},
	{retries, 60},
	{deadLetters, 60},
	{redrives, 40},
	{history, 50},
	{tiering, 30},
	{moves, 25},
	{successors, 75},
	{prefixes, 50},
	{abandonment, 60},
	{backlog, 30},
	{skew, 50},
	{replicated, 75},
	{twoGroups, 50},
	{extraRuns, 85},
	{messageIDs, 60},
	{deadlines, 50},
	{overlaps, 50},
	{deployments, 70},
	{resets, 35},
	{laterQueue, 35},
	{cleanup, 50},
	{httpWorkers, 75},
	{firstQueue, 25},
	{joinedGroup, 50},
	{largeJobs, 35},
	{offline, 25},
	{plainRecords, 25},
	{pauses, 25},
	{directories, 50},
}

type features []feature

// seedBlock is the default number of seeds. The seeds of one block draw from different quarters of the percentages,
// so together they draw every feature.
const seedBlock = 4

// needs lists the features that another one brings with it.
var needs = map[feature]features{
	moves:        {replicated},
	directories:  {replicated},
	resets:       {twoGroups},
	cleanup:      {deadLetters},
	backlog:      {twoGroups},
	overlaps:     {recurrence},
	largeJobs:    {deadLetters},
	plainRecords: {ordering, transactions},
	pauses:       {plainRecords, ordering},
}

// excludes lists the features that cannot take place beside another one.
var excludes = map[feature]features{
	firstQueue: {joinedGroup},
	offline:    {moves},
}

func featuresOf(seed uint64) (all features) {
	const part = 100 / seedBlock
	rng := rand.New(rand.NewPCG(seed/seedBlock, 0))
	for _, c := range chances {
		roll := rng.Perm(seedBlock)[seed%seedBlock]*part + rng.IntN(part)
		if roll < c.percent && !isOmitted(c.feature) {
			all = append(append(all, c.feature), needs[c.feature]...)
		}
	}
	for f, others := range excludes {
		if all.has(f) {
			all = all.except(others...)
		}
	}
	if !all.has(recurrence) {
		all = all.except(extraRuns)
	}
	if !all.has(deadLetters) {
		all = all.except(redrives)
	}
	slices.Sort(all)
	return slices.DeleteFunc(slices.Compact(all), isOmitted)
}

func isOmitted(f feature) bool { return slices.Contains(strings.Split(*without, ","), string(f)) }

func TestDefaultSeedsHaveEveryFeature(t *testing.T) {
	var all features
	for seed := range uint64(seedBlock) {
		all = append(all, featuresOf(seed)...)
	}
	for _, c := range chances {
		if !all.has(c.feature) && !isOmitted(c.feature) {
			t.Errorf("no default seed has the feature %s", c.feature)
		}
	}
}

func (all features) has(f feature) bool { return slices.Contains(all, f) }

func (all features) except(omitted ...feature) features {
	return slices.DeleteFunc(slices.Clone(all), features(omitted).has)
}

// brokers returns the size of the cluster. Three replicas can only move among four brokers.
func (all features) brokers() int {
	switch {
	case all.has(moves):
		return 4
	case all.has(replicated):
		return 3
	}
	return 1
}

func chance(rng *rand.Rand, percent int) bool { return rng.IntN(100) < percent }
