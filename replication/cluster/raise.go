package cluster

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file raises a cluster below metadata.LowestLevel as it starts. Until then a broker serves no
// client, and stops if a peer lacks that level. "Upgrades" in DESIGN.md has the reasons.

// oldPeer is a broker of this cluster whose version lacks metadata.LowestLevel.
type oldPeer struct {
	node int32
	addr string
}

func (p *oldPeer) refusal() error {
	return fmt.Errorf("%w: broker %d at %s runs a version before 0.7.0, which allows no rolling "+
		"upgrade; stop all brokers, install this version on each, and then start them all; nothing is "+
		"lost meanwhile", ErrRefused, p.node, p.addr)
}

// oldPeerOf returns the sender of a heartbeat if it lacks metadata.LowestLevel, and otherwise nil.
func oldPeerOf(node int32, n *topology.Heartbeat) *oldPeer {
	if n.Level >= metadata.LowestLevel {
		return nil
	}
	return &oldPeer{node, n.PeerAddr}
}

// needsRaise reports whether image is that of a cluster below metadata.LowestLevel. In any other
// cluster it is the old peer that stops, because it cannot apply the metadata.
func needsRaise(image *metadata.Image) bool { return image.IsCluster() && !image.IsRaised() }

// CheckPeers runs between Join and Open. If the cluster needs its raise, it listens for heartbeats,
// and returns ErrRefused if a peer lacks the level. The caller has then written nothing that the
// peer's version cannot read.
func (b *Broker) CheckPeers(ctx context.Context, image *metadata.Image) error {
	if !needsRaise(image) || image.BrokerCount() == 1 {
		return nil
	}
	for range listenRounds {
		if err := b.pause(ctx, joinInterval); err != nil {
			return err
		}
		if p := b.oldPeer.Load(); p != nil {
			return p.refusal()
		}
	}
	return nil
}

// raise proposes metadata.LowestLevel, once all brokers run and support it. Any broker does so,
// because the controller may run 0.7.0. A failed change is planned again on the next run.
func (b *Broker) raise() {
	plan := func(image *metadata.Image) ([]metadata.Command, error) {
		v := b.View()
		var ignored []int32
		if isStandby(image) {
			ignored = downIn(v)
		}
		return topology.PlanUpgrade(image, v, metadata.LowestLevel, ignored...)
	}
	if commands, _ := plan(b.store.Image()); len(commands) > 0 {
		_, _ = b.Change(b.ctx, plan)
	}
}

// isStandby reports whether a cluster is just taking over from a backup, which needs only a quorum.
// Version 0.7.0 may restore at level 6. A missing broker of an older version stops at the raise.
func isStandby(image *metadata.Image) bool { return image.Restore() != nil }

// planRestoredLevel gives a restored cluster the level of a new one, once all its brokers run and
// support that. The restore cannot, because a broker of the same standby may be older.
func planRestoredLevel(image *metadata.Image, v *topology.View) []metadata.Command {
	if !isStandby(image) {
		return nil
	}
	commands, _ := topology.PlanUpgrade(image, v, metadata.FeatureLevel)
	return commands
}

func downIn(v *topology.View) (nodes []int32) {
	for _, s := range v.Brokers {
		if !s.IsAlive {
			nodes = append(nodes, s.Node)
		}
	}
	return nodes
}

// RaiseObstacle names the brokers for which the raise to metadata.LowestLevel waits, and the
// operator's next step. It returns "" if there are none.
func (b *Broker) RaiseObstacle() string {
	v := b.View()
	if v.Image == nil || !needsRaise(v.Image) || b.now() < topology.SilenceTicks {
		return "" // Just after startup, this broker cannot know yet which brokers are alive.
	}
	var down []string
	for _, node := range downIn(v) {
		down = append(down, fmt.Sprint(node))
	}
	if len(down) == 0 || isStandby(v.Image) {
		return ""
	}
	return fmt.Sprintf("the upgrade waits for the brokers that are down: %s; start them with this "+
		"version or, if they are permanently lost, run: chronos cluster upgrade --lost %[1]s --http "+
		"ADDRESS", strings.Join(down, ","))
}

// awaitRaise waits until the host has applied an image of metadata.LowestLevel.
func (b *Broker) awaitRaise(ctx context.Context) error {
	isRaised := func() bool { return b.applied.Load().IsRaised() }
	if isRaised() {
		return nil
	}
	for logged := ""; ; {
		err := b.until(ctx, b.now()+topology.SilenceTicks, isRaised)
		if err == nil {
			b.o.Logger.Info("the cluster is upgraded", zap.Int("feature_level", b.applied.Load().Level()))
		}
		if !errors.Is(err, errTimeout) {
			return err
		}
		if why := b.RaiseObstacle(); why != "" && why != logged {
			logged = why
			b.o.Logger.Warn("this broker accepts no clients yet: " + why)
		}
	}
}
