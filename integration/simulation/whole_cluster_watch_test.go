package simulation

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	brokers "github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

const (
	// writesAgainMax bounds the time from the end of the faults, or from the operator's last remedy, until every
	// partition takes a write.
	writesAgainMax = 30 * time.Second
	// falseOKMax bounds for how long a broker reports no problem while a partition takes no write.
	falseOKMax = 10 * time.Second
	// hungLeaderMax bounds for how long a broker whose disk hangs is shown as a leader, or as healthy.
	hungLeaderMax = 10 * time.Second
	// probeEvery is the interval after a successful probe, and probeAgain the interval after any
	// other.
	probeEvery, probeAgain = 3 * time.Second, 500 * time.Millisecond
)

// Counters of the availability checks.
const (
	probesAcked    counter = "probes acknowledged"
	outagesChecked counter = "health reports checked during an outage"
)

// watched is the state that the checks keep throughout a history.
type watched struct {
	clusterID string
	epochs    map[metadata.ReplicaGroupID]raftgroup.Term // the highest that any broker has shown
	shown     map[*machine]*shownEpochs
	probes    []*message
}

// shownEpochs are the leader epochs that one process has shown last.
type shownEpochs struct {
	by     *brokers.Broker
	epochs map[metadata.ReplicaGroupID]raftgroup.Term
}

type partitionOf struct {
	topic metadata.TopicID
	index int32
}

func (at partitionOf) String() string { return fmt.Sprintf("%x-%d", at.topic[:3], at.index) }

// probe tries to write to one partition throughout an incident.
type probe struct {
	nextAt, ackedAt time.Time
	failingSince    time.Time // zero if the last try was acknowledged
	// reportedOK is how long each broker has reported no problem since failingSince.
	reportedOK map[*machine]time.Duration
}

// watch runs the checks after a round.
func (o *scenario) watch() {
	for _, m := range o.up() {
		o.checkCluster(m)
		o.checkEpochs(m)
	}
	if o.incident != nil {
		o.incident.now = o.incident.now.Add(roundTime)
		o.checkWrites()
		o.checkHungDisks()
	}
}

func (o *scenario) checkCluster(m *machine) {
	id := m.m.Image().ClusterID()
	o.watched.clusterID = cmp.Or(o.watched.clusterID, id)
	if id != "" && id != o.watched.clusterID {
		o.fail("broker %d has begun a second cluster", m.id)
	}
}

// checkEpochs checks that the leader epochs that a process shows to clients never decrease.
func (o *scenario) checkEpochs(m *machine) {
	w := &o.watched
	if w.shown == nil {
		w.shown, w.epochs = map[*machine]*shownEpochs{}, map[metadata.ReplicaGroupID]raftgroup.Term{}
	}
	if w.shown[m] == nil || w.shown[m].by != m.broker {
		w.shown[m] = &shownEpochs{m.broker, map[metadata.ReplicaGroupID]raftgroup.Term{}}
	}
	if !m.broker.Serves() {
		return
	}
	v, shown := m.broker.View(), w.shown[m].epochs
	for _, g := range v.Image.ReplicaGroups() {
		epoch := v.Leadership(g.ID).Term
		if epoch < shown[g.ID] {
			o.fail("broker %d shows epoch %d of group %d after epoch %d", m.id, epoch, g.ID, shown[g.ID])
		}
		shown[g.ID], w.epochs[g.ID] = epoch, max(epoch, w.epochs[g.ID])
	}
}

// checkFinalEpochs checks that no leader of a converged fleet has a lower epoch than any broker has
// ever shown. Clients would ignore such a leader.
func (o *scenario) checkFinalEpochs() {
	v := o.machines[0].broker.View()
	for _, g := range v.Image.ReplicaGroups() {
		if epoch := v.Leadership(g.ID).Term; epoch < o.watched.epochs[g.ID] {
			o.fail("group %d is led in epoch %d, and epoch %d was shown", g.ID, epoch, o.watched.epochs[g.ID])
		}
	}
}

// eachProbed calls fn for the partitions that existed when the incident began, unless they may have been deleted.
func (o *scenario) eachProbed(fn func(t *metadata.Topic, index int32, p *probe)) {
	for _, t := range o.incident.image.Topics() {
		if _, isDeleting := o.deleted[t.ID]; isDeleting {
			continue
		}
		for i := range int32(len(t.Partitions)) {
			at := partitionOf{t.ID, i}
			if o.incident.probes[at] == nil {
				o.incident.probes[at] = &probe{}
			}
			fn(t, i, o.incident.probes[at])
		}
	}
}

// checkWrites probes all partitions. Brokers must report each partition that rejects writes, and
// all partitions must accept writes soon after the faults stop.
func (o *scenario) checkWrites() {
	reports := map[*machine]*topology.Report{}
	o.eachProbed(func(t *metadata.Topic, index int32, p *probe) {
		if !o.incident.now.Before(p.nextAt) {
			o.sendProbe(partitionOf{t.ID, index}, p)
		}
		if p.failingSince.IsZero() || o.incident.now.Sub(p.failingSince) < probeAgain {
			return
		}
		for _, m := range o.up() {
			if reports[m] == nil {
				reports[m] = m.m.ClusterReport()
			}
			o.totals[outagesChecked]++
			if !m.broker.Serves() || !reportsOK(reports[m], t.Partitions[index].Group) {
				continue
			}
			p.reportedOK[m] += roundTime
			if p.reportedOK[m] > falseOKMax {
				o.fail("%s-%d has taken no write for %v, and broker %d has reported no problem for %v", t.Name, index,
					o.incident.now.Sub(p.failingSince), m.id, falseOKMax)
			}
		}
		since := o.incident.faultFreeSince
		if !since.IsZero() && min(o.incident.now.Sub(since), o.incident.now.Sub(p.failingSince)) > writesAgainMax {
			o.fail("%s-%d of group %d takes no write %v after the faults have stopped", t.Name, index,
				t.Partitions[index].Group, writesAgainMax)
		}
	})
}

// reportsOK reports whether a broker sees no problem with a Raft group. A report that the leader is
// down counts as a problem, because a broker that cannot reach the leader knows no more.
func reportsOK(r *topology.Report, id metadata.ReplicaGroupID) bool {
	i := slices.IndexFunc(r.Groups, func(g topology.GroupReport) bool { return g.ID == id })
	return i >= 0 && !r.Groups[i].Problem.IsLasting() && !slices.Contains(r.Down(), r.Groups[i].Node)
}

// checkHungDisks checks that every broker reports a peer whose disk hangs, and does not name it as
// a leader.
func (o *scenario) checkHungDisks() {
	for _, hung := range o.up() {
		hung.hungFor += roundTime
		if !hung.hangs() || hung.hungFor <= hungLeaderMax {
			continue
		}
		for _, m := range o.up() {
			v := m.broker.View()
			if v.IsAlive(hung.id) && (!v.Hangs(hung.id) || slices.ContainsFunc(v.Image.ReplicaGroups(),
				func(g *metadata.ReplicaGroup) bool { return v.Leadership(g.ID).Node == hung.id })) {
				o.fail("the disk of broker %d has hung for %v, and broker %d does not show it", hung.id, hung.hungFor, m.id)
			}
		}
	}
}

// sendProbe offers a new record to each broker that believes that it leads a partition.
func (o *scenario) sendProbe(at partitionOf, p *probe) {
	p.nextAt = o.incident.now.Add(probeAgain)
	if p.failingSince.IsZero() {
		p.failingSince, p.reportedOK = o.incident.now, map[*machine]time.Duration{}
	}
	for _, m := range o.up() {
		if !m.isResponsive() || !m.broker.Serves() {
			continue
		}
		if replica, err := m.m.Partition(at.topic, at.index); err != nil || !replica.IsLeader() {
			continue
		}
		l := &message{topic: at.topic, index: at.index, value: fmt.Sprint("p", len(o.watched.probes), ".")}
		o.watched.probes = append(o.watched.probes, l)
		during := o.incident // The response may come after its end.
		o.spawn(nil, func() {
			if o.offerTo(m, l, l.batch(o.now, batch.NoProducerID)) {
				o.events++
				o.totals[probesAcked]++
				l.acked, p.failingSince = o.events, time.Time{}
				p.ackedAt, p.nextAt = during.now, during.now.Add(probeEvery)
			}
		})
	}
}

// allTookWrites reports whether every partition has taken a write since the faults stopped.
func (o *scenario) allTookWrites() (all bool) {
	all = true
	o.eachProbed(func(_ *metadata.Topic, _ int32, p *probe) {
		all = all && p.ackedAt.After(o.incident.faultFreeSince)
	})
	return all
}

// recordIntervention restarts the deadline by which partitions must accept writes.
func (i *incident) recordIntervention() {
	if !i.faultFreeSince.IsZero() {
		i.faultFreeSince = i.now
	}
}
