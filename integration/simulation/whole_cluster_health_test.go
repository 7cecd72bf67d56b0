package simulation

import (
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
)

// untilHealthy waits until every broker is ready and reports no problem.
func (o *scenario) untilHealthy() {
	o.until("all brokers are ready and report no problem", func() bool {
		return !slices.ContainsFunc(o.machines, func(m *machine) bool {
			return !m.isUp() || !m.broker.View().IsReady() || len(m.m.ClusterReport().Problems()) > 0
		})
	})
}

func TestABrokerWhoseDiskHangsGivesUpItsLeaderships(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.untilHealthy()
		controller := m[0].broker.View().Controller()
		hung, other := m[controller-1], m[controller%3]
		operation := hung.m.StallTimer().Begin()
		o.rounds(70)
		for range 100 { // It must not get a leadership back either.
			o.round()
			r := other.m.ClusterReport()
			for _, g := range r.Groups {
				if g.Node == hung.id || !g.IsConfirmed || g.Problem.Cause != topology.CauseNone {
					o.fail("beside a hung disk: %+v", g)
				}
			}
			if hung.broker.View().IsReady() || !other.broker.View().Hangs(hung.id) {
				o.fail("the hung disk is not reported")
			}
		}
		o.create(other, onBrokers("later", other.id))
		operation.End()
		o.untilHealthy()
		o.until("it is the controller again", func() bool { return other.broker.View().Controller() == hung.id })
	})
}

func TestAllDisksHangAndComeBack(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		var operations []vfs.Operation
		for _, one := range m {
			operations = append(operations, one.m.StallTimer().Begin())
		}
		o.rounds(100)
		for _, g := range m[0].m.ClusterReport().Groups {
			if g.Problem.Cause != topology.CauseDiskHangs || !g.Problem.IsLasting() {
				o.fail("with all disks hung: %+v", g)
			}
		}
		for _, operation := range operations {
			operation.End()
		}
		o.untilHealthy()
		o.postToAll(o.main, 3)
	})
}

func TestABrokerWithAnEmptyDiskIsReadyOnlyWithItsReplicas(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.postToAll(o.main, 3)
		o.wipe(m[2])
		const ofGroup = 1 // the kind of frame
		o.drops = func(f *frame) bool { return f.to == m[2] && f.data[1] == ofGroup && !f.isOfMetadata() }
		o.start(m[2])
		o.until("the broker serves", func() bool { return m[2].isUp() && m[2].broker.Serves() })
		o.rounds(100)
		if m[2].broker.View().IsReady() {
			o.fail("it is ready although it cannot copy its replicas")
		}
		o.drops = nil
		o.until("it is ready", func() bool { return m[2].isUp() && m[2].broker.View().IsReady() })
		for _, g := range m[2].m.ClusterReport().Groups {
			if i := slices.IndexFunc(g.Members, func(r topology.MemberReport) bool { return r.Node == 3 }); i >= 0 &&
				!g.Members[i].IsInSync {
				o.fail("it is ready without its replica: %+v", g)
			}
		}
	})
}

func TestAColdStartBecomesReady(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		for _, one := range m {
			o.end(one)
		}
		o.start(m[0])
		o.start(m[1])
		o.until("two of three are ready", func() bool {
			return m[0].isUp() && m[0].broker.View().IsReady() && m[1].isUp() && m[1].broker.View().IsReady()
		})
	})
}

func TestAnOfflinePartitionOnASoleReplicaIsReportedEverywhere(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		bad := o.create(m[0], onBrokers("bad", 1))
		o.create(m[0], onBrokers("good", 1))
		o.untilHealthy()
		p, err := m[0].m.Partition(bad.ID, 0)
		m[0].check(err)
		p.JobFailed("a test", log.ErrCorrupt)
		o.rounds(10)
		problems := m[1].m.ClusterReport().Problems()
		if len(problems) != 1 || problems[0].Problem.Cause != topology.CausePartitionOffline ||
			problems[0].Problem.Partitions != 1 {
			o.fail("another broker reports %+v", problems)
		}
		meta := bad.Partitions[0]
		leader, offline := m[1].broker.View().Writable(meta.Group)
		if leader != 1 || len(offline) != 1 || offline[0] != meta.Number {
			o.fail("clients are told of leader %d, and that %v are offline", leader, offline)
		}
		o.deleted[bad.ID] = o.do(m[1], func() error { return m[1].m.DeleteTopic(bad.ID) }) == nil
		o.untilHealthy()
	})
}

func TestALeaderThatAcceptsNoClientsIsReported(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.postToAll(o.main, 1)
		o.drops = (*frame).isOfMetadata
		for _, one := range m {
			o.end(one)
		}
		for _, one := range m {
			o.start(one)
		}
		o.until("the groups are reported", func() bool {
			return m[0].isUp() && slices.ContainsFunc(m[0].m.ClusterReport().Problems(), func(g topology.GroupReport) bool {
				return g.IsConfirmed && g.Problem.Cause == topology.CauseLeaderStarting
			})
		})
		o.drops = nil
		o.untilHealthy()
	})
}
