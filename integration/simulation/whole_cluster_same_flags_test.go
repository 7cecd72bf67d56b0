package simulation

import (
	"slices"
	"testing"
)

// The brokers that are not listed have the lowest IDs, with which a listed broker would bootstrap.
func TestABrokerThatIsNotInPeersJoinsAndNeverBootstraps(t *testing.T) {
	inScenario(t, func(o *scenario) {
		for range 5 {
			o.add().flags.Peers = map[int32]string{3: addrOf(3), 4: addrOf(4), 5: addrOf(5)}
		}
		m := o.machines
		// All peers respond to the unlisted brokers, but cannot bootstrap.
		o.drops = func(f *frame) bool { return f.from.id >= 3 && f.to.id >= 3 }
		for _, one := range m {
			o.start(one)
		}
		o.rounds(200)
		if n := o.countLogged("no broker of a cluster responds"); n != 2 || len(m[0].files())+len(m[1].files()) > 0 {
			o.fail("the wait is logged %d times; the brokers have the files %v and %v", n, m[0].files(), m[1].files())
		}
		o.converge()
		if n := len(m[0].broker.View().Brokers); n != 5 {
			o.fail("the cluster has %d brokers", n)
		}
		o.makeMain(m[0])
	})
}

func TestBrokersOutliveTheirPeers(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.postToAll(o.main, 3)
		for _, one := range m {
			o.end(one)
			one.flags.Join, one.flags.Peers = nil, map[int32]string{7: addrOf(7), 8: addrOf(8), 9: addrOf(9)}
		}
		o.converge()
		o.wipe(m[0]) // Only the heartbeats of the others lead it to its cluster.
		o.converge()
		o.untilHealthy()
		o.postToAll(o.main, 3)
	})
}

func TestARunningBrokerReportsThatItIsOutOfSync(t *testing.T) {
	const ofGroup = 1 // the kind of frame
	for name, drops := range map[string]func(f *frame, bad *machine) bool{
		"isolated":       func(f *frame, bad *machine) bool { return f.to == bad || f.from == bad },
		"deaf":           func(f *frame, bad *machine) bool { return f.to == bad },
		"mute":           func(f *frame, bad *machine) bool { return f.from == bad },
		"one link":       func(f *frame, bad *machine) bool { return f.to == bad && f.from.id == 1 },
		"gets no writes": func(f *frame, bad *machine) bool { return f.to == bad && f.data[1] == ofGroup },
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, func(o *scenario, m []*machine) {
				isBehind := func(m *machine) bool { return len(m.broker.View().OutOfSync()) > 0 }
				o.untilHealthy()
				o.until("all are in sync", func() bool { return !slices.ContainsFunc(m, isBehind) })
				o.drops = func(f *frame) bool { return drops(f, m[2]) }
				o.rounds(100)
				for range 100 {
					o.round()
					if !isBehind(m[2]) || isBehind(m[1]) || !m[2].broker.View().IsReady() {
						o.fail("broker 3 is behind in %v, and broker 2 in %v", m[2].broker.View().OutOfSync(),
							m[1].broker.View().OutOfSync())
					}
				}
				o.drops = nil
				o.until("all are in sync again", func() bool { return !slices.ContainsFunc(m, isBehind) })
			})
		})
	}
}
