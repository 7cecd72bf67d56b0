package simulation

import (
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/metadatatest"
)

// inStoppedOldFleet is inFleet for a filled cluster that is stopped whole at level 2. After the
// history, the cluster must be at level want, and have all its records.
func inStoppedOldFleet(t *testing.T, want int, history func(o *scenario, m []*machine)) {
	t.Helper()
	inFleet(t, func(o *scenario, m []*machine) {
		o.fillMain()
		o.converge()
		for _, one := range m {
			o.stop(one)
		}
		for _, one := range m {
			if err := metadatatest.SetLevel(one.fs, dataDir+"/metadata", 2); err != nil {
				o.fail("lower the level: %w", err)
			}
		}
		history(o, m)
		o.wantThreeReplicas()
		for _, one := range m {
			if level := one.m.Image().Level(); level != want {
				o.fail("broker %d is at level %d", one.id, level)
			}
		}
	})
}

// startWaiting starts some brokers, which must neither raise the level nor serve without the others.
func (o *scenario) startWaiting(lost string, machines ...*machine) {
	for _, m := range machines {
		o.start(m)
	}
	o.rounds(150)
	for _, m := range machines {
		if why := m.broker.RaiseObstacle(); m.broker.Serves() || m.m.Image().IsRaised() ||
			!strings.Contains(why, "cluster upgrade --lost "+lost+" ") {
			o.fail("broker %d is at level %d; serves: %t; waits for: %s", m.id, m.m.Image().Level(), m.broker.Serves(), why)
		}
	}
}

func (o *scenario) awaitServing(machines ...*machine) {
	o.until("the brokers serve", func() bool {
		return !slices.ContainsFunc(machines, func(m *machine) bool { return !m.broker.Serves() })
	})
}

func (o *scenario) upgrade(at *machine, lost ...*machine) (from int, err error) {
	err = o.do(at, func() (err error) { from, err = at.broker.Upgrade(o.ctx(), idsOf(lost)); return err })
	return from, err
}

func TestUpgradeNeedsEveryBroker(t *testing.T) {
	inStoppedOldFleet(t, metadata.FeatureLevel, func(o *scenario, m []*machine) {
		o.startWaiting("3", m[0], m[1])
		_, err := o.upgrade(m[0])
		o.wantRefusal(err, "broker 3 is down")
		o.start(m[2])
		o.awaitServing(m...)
		if from, err := o.upgrade(m[0]); err != nil || from != metadata.LowestLevel {
			o.fail("upgrade from level %d: %v", from, err)
		}
	})
}

func TestUpgradeRemovesLostBrokers(t *testing.T) {
	inStoppedOldFleet(t, metadata.FeatureLevel, func(o *scenario, m []*machine) {
		o.wipe(m[0])
		o.startWaiting("1", m[1], m[2])
		if from, err := o.upgrade(m[1], m[0]); err != nil || from != 2 || m[1].m.Image().Broker(1) != nil {
			o.fail("upgrade from level %d: %v", from, err)
		}
		o.awaitServing(m[1], m[2])
	})
}

func TestAnEmptyDiskCompletesAnUpgrade(t *testing.T) {
	inStoppedOldFleet(t, metadata.LowestLevel, func(o *scenario, m []*machine) {
		o.wipe(m[0])
		o.startWaiting("1", m[1], m[2])
		o.start(m[0])
		o.awaitServing(m...)
	})
}

func TestAnUpgradeWithoutAQuorumNamesTheRecovery(t *testing.T) {
	inStoppedOldFleet(t, metadata.LowestLevel, func(o *scenario, m []*machine) {
		o.wipeAll(m[0], m[1])
		o.startWaiting("1,2", m[2])
		_, err := o.upgrade(m[2], m[0], m[1])
		o.wantRefusal(err, "chronos cluster recover")
		o.mustRecover(m[2], m[0], m[1])
		o.awaitServing(m[2])
	})
}

func TestTheRaiseSurvivesPowerCuts(t *testing.T) {
	inStoppedOldFleet(t, metadata.LowestLevel, func(o *scenario, m []*machine) {
		for range 8 {
			for _, one := range m {
				if !one.isRunning {
					o.start(one)
				}
			}
			o.rounds(25 + o.rng.IntN(25)) // The raise comes within this time of the last start.
			one := m[o.rng.IntN(len(m))]
			one.cutPower(0, o.rng)
			o.end(one)
		}
	})
}
