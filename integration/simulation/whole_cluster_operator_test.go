package simulation

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	brokers "github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// The operator does only what the manual and the error messages say. The simulation knows what has really happened,
// and fails if a broker asks for more than that justifies.

// Counters of the operator's actions.
const (
	advisedWipes counter = "disks emptied on a broker's advice"
	recoveries   counter = "forced recoveries"
)

var (
	// asksForEmptyDisk matches the errors that tell the operator to start a broker with an empty directory.
	asksForEmptyDisk = regexp.MustCompile(`an empty (data directory|directory|disk|one)`)
	// vitalFile matches the files without which, as the manual says, a broker cannot start.
	vitalFile = regexp.MustCompile(`^` + dataDir + `/(groups/|metadata/|journal/|broker$)`)
	// asksForFormat matches the error that tells the operator what to write into the file FORMAT.
	asksForFormat = regexp.MustCompile(`FORMAT is corrupt: replace its content with the line "(.*)"`)
)

// operate is the operator's turn in a round of an incident.
func (o *scenario) operate() {
	if o.incident.isRestoringAll && o.incident.faultFreeSince.IsZero() {
		return // As the manual says, the broker with the newest backup must be there when the others start.
	}
	o.acceptClocks()
	for _, m := range o.machines {
		o.addJoinIfUnreachable(m)
		if !m.isRunning && m.keptDown == 0 && (m.refusal == nil || o.oneIn(10)) {
			o.restart(m)
		}
	}
	o.recoverIfLost()
}

// restart starts a broker that has exited, with an empty directory if its last error asks for one.
func (o *scenario) restart(m *machine) {
	if o.incident != nil && m.refusal != nil && asksForEmptyDisk.MatchString(m.refusal.Error()) {
		if !m.isRestored && !o.incident.emptied[m] && !slices.ContainsFunc(m.flipped, vitalFile.MatchString) {
			o.fail("broker %d asks for an empty directory, although it could heal by itself: %w", m.id, m.refusal)
		}
		o.totals[advisedWipes]++
		o.replaceDisk(m)
		o.incident.recordIntervention()
	}
	if line := asksForFormat.FindStringSubmatch(fmt.Sprint(m.refusal)); line != nil {
		if err := m.fs.WriteFileAtomic(dataDir+"/FORMAT", []byte(line[1]+"\n")); err != nil {
			o.fail("repair FORMAT: %w", err)
		}
	}
	o.start(m)
}

// replaceDisk gives a machine an empty disk, and leaves its flags as they are.
func (o *scenario) replaceDisk(m *machine) {
	flags := m.flags
	o.destroy(func() { o.wipe(m) })
	o.incident.replaced[m], o.incident.emptied[m] = true, true
	delete(o.incident.torn, m)
	if o.incident.isRestoringAll {
		delete(o.incident.imageOfBackup, m)
		o.forgetUnknownIDs()
	}
	m.flags = flags
	if !m.hasSeeds() {
		o.totals[emptyFirstDisks]++
	}
}

// forgetUnknownIDs allows the reuse of producer IDs that no remaining backup has recorded.
func (o *scenario) forgetUnknownIDs() {
	known := batch.ProducerID(0)
	for _, image := range append(slices.Collect(maps.Values(o.incident.imageOfBackup)), o.incident.image) {
		_, next, _ := metadata.Apply(image, metadata.Command{AllocateProducerIDs: &metadata.AllocateProducerIDs{Count: 1}})
		known = max(known, next.FirstID)
	}
	maps.DeleteFunc(o.ids, func(id batch.ProducerID, _ bool) bool { return id >= known })
}

// addJoinIfUnreachable adds --join to a broker with an empty disk and no seeds, if the other
// brokers may have another address for it. It would otherwise wait for them for ever.
func (o *scenario) addJoinIfUnreachable(m *machine) {
	if m.hasSeeds() || !o.incident.emptied[m] || m.isUp() {
		return
	}
	if o.staleNames != nil || o.incident.hasMoved {
		o.logf("broker %d is given --join", m.id)
		o.end(m)
		m.flags.Join = o.otherAddrs(m)
	}
}

// operatorDelay is how long a health report must advise a recovery before the operator plans one.
const operatorDelay = 8 * time.Second

// asksToStop matches the recovery errors that tell the operator to declare another broker lost.
var asksToStop = regexp.MustCompile(`does not know the disk of broker (\d+)|broker (\d+) has committed metadata`)

// recoverIfLost begins a forced recovery if a broker has advised it for a while, after the faults have stopped.
func (o *scenario) recoverIfLost() {
	i := o.incident
	hasFlips := slices.ContainsFunc(o.machines, func(m *machine) bool { return len(m.flipped) > 0 })
	if i.faultFreeSince.IsZero() || len(i.replaced) == 0 && !hasFlips || i.isRecovering() {
		return
	}
	advisers := slices.DeleteFunc(o.up(), func(m *machine) bool {
		return !slices.ContainsFunc(m.m.ClusterReport().Problems(), func(g topology.GroupReport) bool {
			return strings.Contains(g.Problem.Remedy, "chronos cluster recover") && o.hasLostMajority(g.ID)
		})
	})
	if len(advisers) == 0 {
		i.advisedSince = i.now
	} else if i.now.Sub(i.advisedSince) >= operatorDelay && i.now.Sub(i.faultFreeSince) >= operatorDelay {
		at := oneOf(o.rng, advisers...)
		i.recovery = o.spawn(nil, func() {
			o.call(at, func(r *replication.Manager) { o.recoverAt(r.Broker()) })
			i.advisedSince = i.now.Add(time.Second - operatorDelay)
		})
	}
}

// hasLostMajority reports whether a Raft group cannot regain a quorum by itself. A member counts as
// lost if its disk was replaced, if its Raft log is corrupt, or if a torn write makes it wait for a
// lost member before it votes.
func (o *scenario) hasLostMajority(id metadata.ReplicaGroupID) bool {
	i := o.incident
	return slices.ContainsFunc(o.up(), func(at *machine) bool {
		g, lost := at.m.Image().ReplicaGroup(id), 0
		if g == nil {
			return false
		}
		for _, node := range g.Nodes() {
			if m := o.machines[node-1]; i.replaced[m] || o.awaitsLostMember(m, id) || m.hasLostRaftLog(id) {
				lost++
			}
		}
		return 2*lost >= len(g.Members)
	})
}

// hasLostRaftLog reports whether a bit was flipped in groups/ID, or in groups/ID.N of a rebuilt member.
func (m *machine) hasLostRaftLog(id metadata.ReplicaGroupID) bool {
	return slices.ContainsFunc(m.flipped, regexp.MustCompile(fmt.Sprintf(`^%s/groups/%d[./]`, dataDir, id)).MatchString)
}

func (o *scenario) awaitsLostMember(m *machine, id metadata.ReplicaGroupID) bool {
	if !m.isUp() || m.broker.View().Broker(m.id) == nil {
		return false
	}
	return slices.ContainsFunc(m.broker.View().Broker(m.id).Members, func(s topology.MemberState) bool {
		return s.Group == id &&
			slices.ContainsFunc(s.AwaitsVoters, func(node int32) bool {
				awaited := o.machines[node-1]
				return o.incident.replaced[awaited] || awaited.hasLostRaftLog(id)
			})
	})
}

// recoverAt runs chronos cluster recover. It declares the brokers lost that could not register with
// their empty disks. They join as new brokers afterwards.
func (o *scenario) recoverAt(b *brokers.Broker) {
	i := o.incident
	lost := slices.DeleteFunc(slices.Clone(o.machines), func(m *machine) bool { return m.isUp() || !i.emptied[m] })
	for _, m := range lost {
		defer m.keepDown()()
		o.end(m)
		m.flags = brokers.Options{Join: o.otherAddrs(m)}
	}
	plan, err := b.PlanRecovery(o.ctx(), idsOf(lost))
	o.logf("the plan of a recovery without %v is %+v, %v", idsOf(lost), plan, err)
	if named := asksToStop.FindStringSubmatch(fmt.Sprint(err)); named != nil {
		id, _ := strconv.Atoi(named[1] + named[2])
		o.replaceDisk(o.machines[id-1])
		i.recordIntervention()
	}
	if err != nil || len(plan.Groups) == 0 {
		return
	}
	for _, g := range plan.Groups {
		// A broker that other groups need, and whose metadata was restored or lost its last write, can rejoin the
		// metadata only in this way, which loses nothing.
		takesBack := g.ID == metadata.MetadataGroup && !g.MayLose &&
			slices.ContainsFunc(o.up(), func(m *machine) bool { return m.isRestored || i.torn[m] != nil })
		// A follower takes no records of a partition that its metadata lacks, so its group waits for the metadata.
		awaitsMetadata := !g.MayLose && o.hasLostMajority(metadata.MetadataGroup)
		if !takesBack && !awaitsMetadata && !i.mayForce[g.ID] && !o.hasLostMajority(g.ID) {
			o.fail("the recovery would force group %d, which should heal by itself", g.ID)
		}
		i.mayForce[g.ID] = true
	}
	o.markAllInDoubt()
	_, err = b.Recover(o.ctx(), topology.RecoveryRequest{
		Lost: plan.Lost, PlanID: plan.ID, AcceptLoss: plan.MayLose(), AcceptEmpty: plan.EmptiesPartitions(),
	})
	o.logf("the recovery ends with %v", err)
	if err == nil {
		o.totals[recoveries]++
		i.recordIntervention()
		image := b.View().Image
		o.abandon(func(l *message) bool {
			t := image.TopicByID(l.topic)
			return t == nil || int(l.index) >= len(t.Partitions)
		})
	}
}
