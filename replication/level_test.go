package replication

import (
	"testing"

	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// startUpgraded returns a node whose directory looks like one of version 0.4.0.
func startUpgraded(t *testing.T) *node {
	n := startNode(t)
	n.wantLevel(metadata.FeatureLevel)
	n.noError(n.Close())
	n.makeLike040()
	n.open()
	return n
}

func (n *node) wantLevel(want int) {
	n.t.Helper()
	has5 := want >= metadata.Release050Level
	if n.Level() != want || n.Supports(metadata.FeatureCutoffs) != has5 || n.RemembersEnded() != has5 {
		n.t.Fatalf("the level is %d, want %d; cutoffs: %t; ended series: %t", n.Level(), want,
			n.Supports(metadata.FeatureCutoffs), n.RemembersEnded())
	}
}

func (n *node) wantLastingLevel(want int) {
	n.t.Helper()
	for _, between := range []func(){func() {}, n.powerCut, n.restart} {
		between()
		n.wantLevel(want)
	}
}

func TestANewNodeHasTheHighestLevel(t *testing.T) {
	n := startNode(t)
	n.wantLastingLevel(metadata.FeatureLevel)
	if from, err := n.UpgradeNode(false); from != metadata.FeatureLevel || err != nil {
		t.Errorf("the upgrade returns %d, %v", from, err)
	}
}

func TestAnOlderNodeKeepsLevel4UntilItsUpgrade(t *testing.T) {
	n := startUpgraded(t)
	n.set(metadata.ConfigScheduleHistory, "5000")
	for _, isDryRun := range []bool{true, false} {
		n.wantLastingLevel(metadata.Release040Level)
		if from, err := n.UpgradeNode(isDryRun); from != metadata.Release040Level || err != nil {
			t.Fatalf("the upgrade returns %d, %v", from, err)
		}
	}
	n.wantLastingLevel(metadata.FeatureLevel)
}

func TestWhatVersion050DidByItselfRaisesANodesLevel(t *testing.T) {
	for name, use := range map[string]func(n *node){
		"a config": func(n *node) { n.set(metadata.ConfigScheduleReplaceJobs, "true") },
		"a startup default": func(n *node) {
			n.noError(n.Close())
			m, err := Open(Options{
				DataDir: "/data", FS: n.fs, Clock: n.clock, Manual: true,
				TopicDefaults: map[string]string{metadata.ConfigScheduleReplaceJobs: "true"},
			})
			n.noError(err)
			n.Manager = m
		},
		"a start of that version": func(n *node) {
			n.inventory.Raise(datadir.StartsRow, int64(n.Image().Starts())+1)
			n.noError(n.inventory.Sync())
			n.restart()
		},
	} {
		t.Run(name, func(t *testing.T) {
			n := startUpgraded(t)
			n.wantLevel(metadata.Release040Level)
			use(n)
			n.wantLastingLevel(metadata.FeatureLevel)
		})
	}
}
