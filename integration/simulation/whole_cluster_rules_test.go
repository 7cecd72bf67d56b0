package simulation

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication"
	brokers "github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

// inFleet runs a history on three brokers with the main topic, and verifies the result.
func inFleet(t *testing.T, history func(o *scenario, m []*machine)) {
	t.Helper()
	inScenario(t, func(o *scenario) {
		o.start(o.add())
		o.join()
		o.join()
		o.converge()
		o.makeMain(o.machines[0])
		history(o, o.machines)
	})
}

func inScenario(t *testing.T, history func(o *scenario)) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, 1)
	o := newScenario(1)
	o.limits.SnapshotEvery = 0
	if err := o.run(func() { history(o); o.finishAll() }); err != nil {
		t.Fatal(err)
	}
}

// postToAll sends a plain record to each partition of a topic, and waits for the acknowledgements.
func (o *scenario) postToAll(id metadata.TopicID, partitions int32) {
	for i := range partitions {
		o.finish("a record is acknowledged", o.post(&message{topic: id, index: i}))
	}
}

func (o *scenario) create(m *machine, spec replication.TopicSpec) *metadata.Topic {
	var created *metadata.Topic
	if err := o.do(m, func() (err error) { created, err = m.m.CreateTopic(spec, false); return err }); err != nil {
		o.fail("make %s: %w", spec.Name, err)
	}
	o.created = append(o.created, created.ID)
	return created
}

// onBrokers returns the spec of a single-partition topic on the given brokers. The first is its
// preferred leader.
func onBrokers(name string, nodes ...int32) replication.TopicSpec {
	return replication.TopicSpec{
		Name: name, Partitions: -1, ReplicationFactor: -1,
		Assignment: map[int32][]int32{0: nodes},
	}
}

// countLogged counts the lines of the trace that contain text. The trace includes the brokers'
// logs.
func (f *fleet) countLogged(text string) (n int) {
	f.logf("the logs are read")
	for _, line := range f.trace {
		if strings.Contains(line, text) {
			n++
		}
	}
	return n
}

// loggedCorruption reports whether a broker has logged corruption, or the member state "damaged". It ignores the
// phrases that mention corruption only as one possible cause of a torn write or a read error.
func (f *fleet) loggedCorruption() bool {
	f.logf("the logs are read")
	ignore := strings.NewReplacer("torn or corrupt", "", "torn it, or it is corrupt", "", "corrupt or unreadable", "")
	text := ignore.Replace(strings.Join(f.trace, "\n"))
	return strings.Contains(text, "corrupt") || strings.Contains(text, "damaged")
}

func TestAllLosePowerRightAfterATopicIsMade(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.postToAll(o.create(m[1], replication.TopicSpec{Name: "t", Partitions: 6, ReplicationFactor: -1}).ID, 6)
		for _, one := range m {
			one.cutPower(0, o.rng)
		}
		o.converge()
		if o.loggedCorruption() {
			o.fail("an intact disk is reported as corrupt")
		}
	})
}

func TestBrokersTakeProducerIDsAtOnce(t *testing.T) {
	inFleet(t, func(o *scenario, _ []*machine) {
		for range 12 {
			o.client(func() { o.producerID() })
		}
	})
}

func TestAChangeIsPlannedAgainWhenAnotherComesDuringThePlan(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		plans := 0
		plan := func(*metadata.Image) (_ []metadata.Command, err error) {
			plans++
			if plans > 1 {
				return nil, nil
			}
			if _, err = m[1].m.NextProducerID(); err == nil {
				err = m[0].broker.Sync(o.ctx())
			}
			return []metadata.Command{{AllocateProducerIDs: &metadata.AllocateProducerIDs{Count: 1}}}, err
		}
		err := o.do(m[0], func() error { _, err := m[0].broker.Change(o.ctx(), plan); return err })
		if err != nil || plans != 2 {
			o.fail("after %d plans: %v", plans, err)
		}
	})
}

func TestTwoBrokersGrowATopicAtOnce(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		spec := replication.GrowSpec{ID: o.create(m[0], onBrokers("t", 1, 2, 3)).ID, Partitions: 2}
		var errs [2]error
		var requests [2]*task
		for i := range requests {
			requests[i] = o.spawn(m[i], func() { _, errs[i] = m[i].m.AddPartitions(o.ctx(), spec, false) })
		}
		for _, one := range requests {
			o.finish("a request has completed", one)
		}
		if (errs[0] == nil) == (errs[1] == nil) || !errors.Is(errors.Join(errs[:]...), metadata.ErrInvalidPartitions) {
			o.fail("they end with %v", errs)
		}
	})
}

func TestAGrowthFailsIfItCannotKeepAPause(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		spec := replication.GrowSpec{
			ID: o.create(m[0], onBrokers("t", 3)).ID, Partitions: 2, Assignment: [][]int32{{1}},
		}
		if err := o.do(m[0], func() error { return m[0].m.PauseTopic(o.ctx(), "t", true) }); err != nil {
			o.fail("pause: %w", err)
		}
		o.stop(m[2])
		err := o.do(m[0], func() error { _, err := m[0].m.AddPartitions(o.ctx(), spec, false); return err })
		if err == nil || !strings.Contains(err.Error(), "may lack a pause of topic t") {
			o.fail("the growth ends with %v", err)
		}
		o.start(m[2])
	})
}

// A frozen broker must not use up the timeout, because the request may have more topics.
func TestAFrozenBrokerTakesAPartOfARequestsTime(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		asked := m[m[0].broker.View().Controller()-1]
		o.isolate(m[int(asked.id)%len(m)])
		ctx, began := timed{o.ctx(), o.now.Add(2 * time.Second)}, o.now
		err := o.do(asked, func() error {
			created := asked.m.CreateTopicsContext(ctx, []replication.TopicSpec{
				{Name: "t", Partitions: 1, ReplicationFactor: -1},
			}, false)[0]
			if created.Err == nil {
				o.created = append(o.created, created.Topic.ID)
			}
			return created.Err
		})
		o.drops = nil
		if err != nil || o.now.Sub(began) > time.Second {
			o.fail("after %v: %v", o.now.Sub(began), err)
		}
	})
}

// timed is a context with a deadline by the fleet's clock.
type timed struct {
	context.Context
	deadline time.Time
}

func (c timed) Deadline() (time.Time, bool) { return c.deadline, true }

func TestDuplicateProposalChangesNothing(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		var sent []frame
		o.drops = func(one *frame) bool {
			if strings.Contains(string(one.data), `"Verb":"propose"`) {
				sent = append(sent, *one)
			}
			return false
		}
		created := o.create(m[1], onBrokers("t", 1, 2, 3))
		o.drops, o.deleted[created.ID] = nil, true
		if err := o.do(m[2], func() error { return m[2].m.DeleteTopic(created.ID) }); err != nil || len(sent) == 0 {
			o.fail("%d proposals were sent; delete the topic: %v", len(sent), err)
		}
		o.network = append(o.network, sent...)
	})
}

func TestSingleNodeGrowsIntoClusterWithItsData(t *testing.T) {
	inScenario(t, func(o *scenario) {
		o.beginSingle(o.add())
		o.converge()
		o.postToAll(o.main, 4)
		// The joining brokers learn of their Raft groups long before they get Raft messages, and must not
		// bootstrap them.
		o.drops = func(one *frame) bool { return one.from.id == 1 && one.data[1] == 1 && !one.isOfMetadata() }
		o.join()
		o.join()
		o.rounds(80)
		if o.countLogged("this member became the leader map[broker:2")+
			o.countLogged("this member became the leader map[broker:3") > 0 {
			o.fail("a broker without data became a leader")
		}
		o.converge()
		o.wipe(o.machines[0])
	})
}

// TestFollowerWithoutTopicMetadata checks that a follower does not treat an unknown topic as
// deleted, and accept its Raft entries without their batches.
func TestFollowerWithoutTopicMetadata(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.create(m[0], onBrokers("first", 1, 2, 3))
		o.drops = func(one *frame) bool { return one.to == m[2] && one.isOfMetadata() }
		o.postToAll(o.create(m[0], onBrokers("second", 1, 2, 3)).ID, 1)
	})
}

func TestATopicIsDeletedWhileABrokerIsDown(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		old := o.create(m[0], onBrokers("t", 1, 2, 3))
		o.postToAll(old.ID, 1)
		o.end(m[2])
		o.postToAll(old.ID, 1)
		o.deleted[old.ID] = true
		if o.do(m[1], func() error { return m[1].m.DeleteTopic(old.ID) }) != nil {
			o.fail("the topic is not deleted")
		}
		o.postToAll(o.create(m[0], onBrokers("t", 1, 2, 3)).ID, 1)
		o.rounds(30)
		if !m[0].m.Image().IsDeleted(old.ID) {
			o.fail("the topic is forgotten while a broker has its files")
		}
	})
}

func TestEpochRisesWhenGroupRestartsEmpty(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		g := o.create(m[0], onBrokers("alone", 3)).Partitions[0].Group
		for range 3 {
			o.end(m[2])
			o.converge()
		}
		before := m[0].broker.View().Leadership(g).Term
		o.wipe(m[2])
		m[2].mayBeRefused = true
		o.start(m[2])
		o.until("the start ends", func() bool { return !m[2].isRunning })
		if !strings.Contains(fmt.Sprint(m[2].refusal), "--accept-loss") {
			o.fail("an empty disk that replaces the only replica gives %v", m[2].refusal)
		}
		m[2].flags.AcceptLoss = true
		o.converge()
		if after := m[0].broker.View().Leadership(g).Term; after <= before || o.countLogged("had the only replica") != 1 {
			o.fail("the epoch was %d, and is %d; the loss is logged %d times", before, after,
				o.countLogged("had the only replica"))
		}
	})
}

func TestCorruptReplicaIsKeptWhileNeeded(t *testing.T) {
	withVictim(t, func(v victim, m []*machine) {
		v.end(m[2])
		v.postToAll(v.topic.ID, 1)
		v.truncate(m[1])
		v.start(m[1])
		v.rounds(200)
		if v.member(m[1]).Condition != raftgroup.Corrupt || v.isRebuilt(m[1]) {
			v.fail("the replica was dropped although only one other member has the record")
		}
		v.converge()
		if !v.isRebuilt(m[1]) {
			v.fail("the replica was not rebuilt")
		}
	})
}

// A coordinator stays active for as long as its partition reports that it is the leader.
func TestAPartitionThatGoesOfflineLeadsNoMore(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		created := o.create(m[0], onBrokers("t", 1, 2, 3))
		o.postToAll(created.ID, 1)
		p, err := m[0].m.Partition(created.ID, 0)
		m[0].check(err)
		p.JobFailed("a test", log.ErrCorrupt)
		o.converge()
		if p.IsLeader() {
			o.fail("it still leads")
		}
	})
}

// startSoleBroker starts a cluster of one broker with two extra topics, and takes the first topic's
// partition offline.
func (o *scenario) startSoleBroker() (m *machine, bad, good *metadata.Topic) {
	m = o.add()
	o.start(m)
	o.converge()
	o.makeMain(m)
	spec := func(name string) replication.TopicSpec {
		return replication.TopicSpec{Name: name, Partitions: 1, ReplicationFactor: -1}
	}
	bad, good = o.create(m, spec("bad")), o.create(m, spec("good"))
	o.postToAll(bad.ID, 1)
	p, err := m.m.Partition(bad.ID, 0)
	m.check(err)
	p.JobFailed("a test", log.ErrCorrupt)
	return m, bad, good
}

func TestSoleVoterWithLearnersToleratesCorruptPartition(t *testing.T) {
	inScenario(t, func(o *scenario) {
		m, bad, good := o.startSoleBroker()
		o.stop(m)
		m.check(m.fs.WriteFileAtomic(dataDir+"/topics/"+bad.ID.String()+"-0/00000000000000000000.log", nil))
		o.start(m)
		o.join()
		o.join()
		o.rounds(100)
		o.stop(m)
		o.start(m)
		o.postToAll(good.ID, 1)
		o.deleted[bad.ID] = o.do(m, func() error { return m.m.DeleteTopic(bad.ID) }) == nil
	})
}

func TestConcurrentIDInTwoRaftGroups(t *testing.T) {
	inFleet(t, func(o *scenario, _ []*machine) {
		for range 20 { // Give each broker a block of producer IDs, so that two messages start simultaneously.
			o.finish("there is an id", o.client(func() { o.producerID() }))
		}
		for i := range int32(3) {
			for k := range int32(2) {
				o.post(&message{topic: o.main, index: i + k, id: fmt.Sprint("m", i)})
				o.post(&message{topic: o.main, index: i + k, scheduleID: fmt.Sprint("n", i), due: o.now.Add(farAhead)})
			}
			o.until("all are acknowledged", func() bool { return o.clients == 0 })
		}
	})
}

func TestFastFailoverAndReturnToPreferredLeader(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		g := o.create(m[0], onBrokers("t", 2, 3, 1)).Partitions[0].Group
		o.end(m[1])
		m[0].broker.Gone(addrOf(2))
		m[2].broker.Gone(addrOf(2))
		o.rounds(2)
		if m[0].broker.View().Leadership(g).Node != 3 {
			o.fail("two ticks after a death, %+v leads", m[0].broker.View().Leadership(g))
		}
		o.converge()
		o.until("the first one leads again", func() bool { return m[0].broker.View().Leadership(g).Node == 2 })
	})
}

// TestRejectedStarts checks that the error gives the reason, and that the directory is unchanged.
func TestRejectedStarts(t *testing.T) {
	for name, c := range map[string]struct {
		want    string
		prepare func(o *scenario, m *machine)
	}{
		"a used id": {"broker 2 is already running", func(_ *scenario, m *machine) { m.as = 2 }},
		"a clock": {"its clock differs from those of the other brokers by 1h0m0s", func(o *scenario, m *machine) {
			m.clock.Set(o.now.Add(time.Hour))
		}},
		"another cluster":  {"but its peers belong to cluster", func(o *scenario, m *machine) { o.serveAlone(m, false) }},
		"a single's data":  {"joins with an empty directory", func(o *scenario, m *machine) { o.serveAlone(m, true) }},
		"another node's":   {"start with --node-id 4", func(o *scenario, m *machine) { o.serveAlone(m, false); m.as = 5 }},
		"a periodic fsync": {"fsync mode", func(_ *scenario, m *machine) { m.options.FsyncMode = log.Periodic }},
	} {
		t.Run(name, func(t *testing.T) {
			inFleet(t, func(o *scenario, _ []*machine) {
				m := o.add()
				c.prepare(o, m)
				m.flags.Join, m.mayBeRefused = []string{addrOf(1)}, true
				before := m.files()
				o.start(m)
				o.until("the start ends", func() bool { return !m.isRunning })
				if after := m.files(); !strings.Contains(fmt.Sprint(m.refusal), c.want) || !slices.Equal(before, after) {
					o.fail("it ends with %v; the directory had %v, and has %v", m.refusal, before, after)
				}
				o.machines = o.machines[:3]
			})
		})
	}
}

// serveAlone lets a machine be a single node, or a cluster of its own, for a moment.
func (o *scenario) serveAlone(m *machine, isSingle bool) {
	o.isFounded = false // It founds a cluster of its own.
	m.isSingle = isSingle
	o.start(m)
	o.until("it has opened its directory", func() bool { return m.m != nil })
	o.rounds(5)
	o.stop(m)
	m.isSingle = false
}

// files lists the data directory, except for the files that every start creates.
func (m *machine) files() (all []string) {
	names, _ := m.fs.List(dataDir)
	for _, name := range slices.Sorted(slices.Values(names)) {
		if data, _ := m.fs.ReadFile(dataDir + "/" + name); name != "LOCK" && string(data) != log.Format+"\n" {
			all = append(all, fmt.Sprintf("%s %x", name, data))
		}
	}
	return all
}

func TestBootstrapWaitsForAllPeers(t *testing.T) {
	inScenario(t, func(o *scenario) {
		for range 3 {
			o.add().flags.Peers = map[int32]string{1: addrOf(1), 2: addrOf(2), 3: addrOf(3)}
		}
		o.start(o.machines[0])
		o.start(o.machines[1])
		o.rounds(200)
		if n := o.countLogged("waiting for all of --peers"); n != 2 || len(o.machines[0].files()) > 0 {
			o.fail("the wait for peers is logged %d times; the first broker has the files %v", n, o.machines[0].files())
		}
	})
}

func TestADiskThatWasReplacedIsRefused(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.end(m[2])
		old := m[2].fs
		o.wipe(m[2])
		o.converge()
		o.end(m[2])
		replacing := m[2].fs
		m[2].mount(old)
		m[2].mayBeRefused = true
		o.start(m[2])
		o.until("the start ends", func() bool { return !m[2].isRunning })
		if !errors.Is(m[2].refusal, brokers.ErrRefused) {
			o.fail("it ends with %v", m[2].refusal)
		}
		m[2].mount(replacing)
	})
}

func TestAPeerOfANewerFormat(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		if err := m[0].broker.Receive([]byte{2, 1, 0, 1, 1}); err == nil || !strings.Contains(err.Error(), "version 2") {
			o.fail("its frame gives %v", err)
		}
	})
}

// TestASecondEmptyDiskWaits checks that a second empty disk is not registered until the first is
// rebuilt. The Raft group would otherwise lose a majority of its voters.
func TestASecondEmptyDiskWaits(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.postToAll(o.main, 4)
		o.wipe(m[1])
		o.drops = func(one *frame) bool { return one.to == m[1] && one.data[1] == 1 && !one.isOfMetadata() }
		o.start(m[1])
		o.until("the broker serves", func() bool { return m[1].isUp() && m[1].broker.Serves() })
		o.end(m[2])
		old := m[2].fs
		o.wipe(m[2])
		o.start(m[2])
		o.rounds(100)
		if m[2].isUp() || o.countLogged("without its old disk") != 1 {
			o.fail("registered: %v; the reason is logged %d times", m[2].isUp(), o.countLogged("without its old disk"))
		}
		o.end(m[2])
		m[2].mount(old)
	})
}

// A power cut between registration and the first write leaves a registered broker with an empty
// disk.
func TestBrokerThatNeverVotedRegistersAgain(t *testing.T) {
	inScenario(t, func(o *scenario) {
		o.start(o.add())
		o.join()
		o.converge()
		second := o.machines[1]
		o.wipe(second)
		o.join()
		o.until("the third broker is registered", func() bool { return o.countLogged("registered a broker") == 2 })
		o.start(second)
		o.converge()
		o.makeMain(second)
	})
}

func TestCorruptSoleReplicaCostsOnePartition(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		bad, good := o.create(m[0], onBrokers("bad", 1)), o.create(m[0], onBrokers("good", 1))
		o.postToAll(bad.ID, 1)
		p, err := m[0].m.Partition(bad.ID, 0)
		m[0].check(err)
		p.JobFailed("a test", log.ErrCorrupt)
		o.postToAll(good.ID, 1)
		o.stop(m[0])
		m[0].check(m[0].fs.WriteFileAtomic(dataDir+"/topics/"+bad.ID.String()+"-0/00000000000000000000.log", nil))
		o.start(m[0])
		o.postToAll(good.ID, 1)
		if _, err := m[0].m.Partition(bad.ID, 0); !errors.Is(err, partition.ErrOffline) {
			o.fail("the corrupt partition gives %v", err)
		}
		o.deleted[bad.ID] = o.do(m[1], func() error { return m[1].m.DeleteTopic(bad.ID) }) == nil
	})
}

func TestALeaderThatWasReplacedSaysNoOffsetIsOutOfRange(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		created := o.create(m[0], onBrokers("t", 1, 2, 3))
		m[0].isPaused = true
		o.postToAll(created.ID, 1)
		m[0].isPaused = false
		p, err := m[0].m.Partition(created.ID, 0)
		m[0].check(err)
		err = o.do(m[0], func() error {
			_, _, err := p.Read(nil, partition.FetchRead{From: 1, CurrentEpoch: -1, LastFetchedEpoch: -1})
			return err
		})
		if !errors.Is(err, partition.ErrNotLeader) {
			o.fail("the fetch returned %v", err)
		}
	})
}

func TestScheduleIDsAcrossADeadLink(t *testing.T) {
	inFleet(t, func(o *scenario, _ []*machine) {
		o.drops = func(one *frame) bool { return one.from.id+one.to.id == 3 }
		for i := range int32(4) {
			o.finish("a record with a schedule ID is acknowledged",
				o.post(&message{topic: o.main, index: i, scheduleID: "n", due: o.now.Add(farAhead)}))
		}
	})
}
