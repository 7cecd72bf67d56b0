package simulation

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/replication"
	brokers "github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/recordid"
)

// usesDirectories selects the seeds whose few brokers look up IDs as a large cluster does.
func usesDirectories(seed uint64) bool { return seed >= 1000 && seed%3 == 1 }

const directoryHits counter = "batches that directories have answered"

// TestFewDirectories runs fixed histories with directories, among them some with regroups.
func TestFewDirectories(t *testing.T) {
	for _, e := range []exploration{fleets, regroups} {
		e.minima = []minimum{{directoryHits, 1, 1}}
		e.explore(t, []uint64{1000, 1003, 1006, 1009}, *fleetSteps)
	}
}

func inFleetWithDirectories(t *testing.T, history func(o *scenario, m []*machine)) {
	t.Helper()
	inFleet(t, func(o *scenario, m []*machine) {
		o.usesDirectories = true
		for _, one := range m {
			one.broker.ForceDirectories(&o.directoryHits)
		}
		history(o, m)
	})
}

// postIDs sends message IDs and schedule IDs to a partition of the main topic.
func (o *scenario) postIDs(prefix string, count int, index int32) {
	for i := range count {
		id := fmt.Sprint(prefix, i)
		o.finish("a message ID is acknowledged", o.post(&message{topic: o.main, index: index, id: id}))
		o.finish("a schedule ID is acknowledged",
			o.post(&message{topic: o.main, index: index, scheduleID: id, due: o.now.Add(farAhead)}))
	}
}

// awaitDirectories sends new IDs until the directories have answered many in a row, so that all are complete.
func (o *scenario) awaitDirectories() {
	for tries, inRow := 0, 0; inRow < 24; tries++ {
		if tries == 500 {
			o.fail("the directories stay incomplete")
		}
		before := o.directoryHits.Load()
		o.finish("a new ID is acknowledged",
			o.post(&message{topic: o.main, index: int32(tries % 4), id: fmt.Sprint("new", len(o.messages))}))
		inRow++
		if o.directoryHits.Load() == before {
			inRow = 0
		}
	}
}

// The model checks at the end of each history that every ID has had one record.
func TestDirectoriesFindOlderAndNewerIDs(t *testing.T) {
	inFleet(t, func(o *scenario, m []*machine) {
		o.postIDs("listed", 6, 0)
		o.usesDirectories = true
		for _, one := range m {
			one.broker.ForceDirectories(&o.directoryHits)
		}
		o.awaitDirectories()
		before := o.directoryHits.Load()
		o.postIDs("registered", 6, 1)
		o.postIDs("listed", 6, 2)
		o.postIDs("registered", 6, 3)
		if hits := o.directoryHits.Load() - before; hits < 36 {
			o.fail("the directories have answered %d of 36 batches", hits)
		}
	})
}

func TestDirectoriesOutlastEachBroker(t *testing.T) {
	inFleetWithDirectories(t, func(o *scenario, m []*machine) {
		for i, one := range m {
			o.awaitDirectories()
			o.postIDs(fmt.Sprint("before", i), 4, int32(i))
			o.end(one)
			o.postIDs(fmt.Sprint("during", i), 4, int32(i))
			o.converge()
			o.awaitDirectories()
			o.postIDs(fmt.Sprint("before", i), 4, int32(i+1))
			o.postIDs(fmt.Sprint("during", i), 4, int32(i+1))
		}
	})
}

func TestALookupThatBypassesTheDirectoriesResetsThem(t *testing.T) {
	inFleetWithDirectories(t, func(o *scenario, m []*machine) {
		o.awaitDirectories()
		for _, one := range m {
			one.broker.ForceDirectories(nil)
		}
		o.postIDs("bypassed", 12, 0)
		for _, one := range m {
			one.broker.ForceDirectories(&o.directoryHits)
		}
		o.postIDs("bypassed", 12, 1)
	})
}

func TestConcurrentIDsInDirectories(t *testing.T) {
	inFleetWithDirectories(t, func(o *scenario, _ []*machine) {
		o.awaitDirectories()
		for i := range int32(9) {
			for k := range int32(2) {
				o.post(&message{topic: o.main, index: (i + k) % 4, id: fmt.Sprint("m", i)})
				o.post(&message{topic: o.main, index: (i + k) % 4, scheduleID: fmt.Sprint("n", i), due: o.now.Add(farAhead)})
			}
			o.until("all are acknowledged", func() bool { return o.clients == 0 })
		}
	})
}

// A new ID needs only its owner, so it is accepted while another Raft group has no leader.
func TestSixBrokersUseDirectoriesByThemselves(t *testing.T) {
	inScenario(t, func(o *scenario) {
		o.start(o.add())
		spec := replication.TopicSpec{Name: "main", Partitions: -1, ReplicationFactor: -1, Assignment: map[int32][]int32{}}
		for i := range int32(6) {
			spec.Assignment[i] = []int32{1 + i}
			if i > 0 {
				o.joinInRack("")
			}
		}
		o.converge()
		o.main = o.create(o.machines[0], spec).ID
		for began := o.now; o.now.Sub(began) < 3*time.Second; o.rounds(1) {
			o.postIDs(fmt.Sprint("early", len(o.messages), "-"), 4, 0)
		}
		last := o.machines[5]
		o.end(last)
		var all []*message
		for i := range 6 {
			all = append(all, &message{topic: o.main, id: fmt.Sprint("late", i)})
			o.post(all[i])
		}
		o.until("an ID is acknowledged without the last broker", func() bool { return o.clients < len(all) })
	})
}

// The owner is the last to hear of a batch that does not register, and meanwhile another one registers the same ID.
func TestABypassingLookupRacesWithARegistration(t *testing.T) {
	for i := range 6 {
		inFleetWithDirectories(t, func(o *scenario, m []*machine) {
			o.awaitDirectories()
			id, v := fmt.Sprint("raced", i), m[0].broker.View()
			topic := v.Image.TopicByID(o.main)
			leader := func(index int32) *machine { return m[v.LeaderOf(topic, index).Node-1] }
			owner := leader(int32(recordid.OwnerOf(id, len(topic.Partitions))))
			first := int32(slices.IndexFunc([]int32{0, 1, 2, 3}, func(k int32) bool { return leader(k) != owner }))
			second := int32(slices.IndexFunc([]int32{0, 1, 2, 3},
				func(k int32) bool { return leader(k) != owner && leader(k) != leader(first) }))
			leader(first).broker.ForceDirectories(nil)
			var held []frame
			o.delays = func(f frame) bool {
				isHeld := f.from == leader(first) && f.to == owner && bytes.Contains(f.data, []byte("look up IDs"))
				if isHeld {
					held = append(held, f)
				}
				return isHeld
			}
			o.post(&message{topic: o.main, index: first, id: id})
			o.until("the lookup is on its way to the owner", func() bool { return len(held) > 0 })
			o.rounds(2)
			o.finish("the second batch is acknowledged", o.post(&message{topic: o.main, index: second, id: id}))
			o.delays, o.network = nil, append(o.network, held...)
			o.until("all are acknowledged", func() bool { return o.clients == 0 })
		})
	}
}

// The recovered Raft group could have IDs that its listing lacked, and lead before an owner has the new metadata.
func TestARecoveryResetsTheDirectoriesBeforeItCommits(t *testing.T) {
	inFleetOfFive(t, func(o *scenario, m []*machine) {
		o.usesDirectories = true
		for _, one := range m {
			one.broker.ForceDirectories(&o.directoryHits)
		}
		spec := onBrokers("t", 2, 3, 1)
		spec.Assignment[1] = []int32{4, 5, 1}
		topic, sent := o.create(m[0], spec).ID, 0
		post := func() *task { // Partition 0 gets and owns the ID.
			for sent++; recordid.OwnerOf(fmt.Sprint("id", sent), 2) != 0; {
				sent++
			}
			return o.post(&message{topic: topic, id: fmt.Sprint("id", sent)})
		}
		for o.directoryHits.Load() == 0 && sent < 500 {
			o.finish("an ID is acknowledged", post())
		}
		o.wipeAll(m[3], m[4])
		o.finish("an ID needs only its owner", post())

		plan, _ := o.tryPlan(m[1], m[3], m[4])
		isSuspended := false
		o.delays = func(f frame) bool {
			isSuspended = isSuspended || bytes.Contains(f.data, []byte("recovery suspend"))
			return isSuspended && bytes.Contains(f.data, []byte("recovery holdings"))
		}
		if err := o.tryRecover(m[1], plan); !errors.Is(err, brokers.ErrRecoveryInterrupted) {
			o.fail("the recovery is not interrupted: %v", err)
		}
		o.delays = nil
		before, waiting := o.directoryHits.Load(), post()
		o.rounds(200) // The client tries random brokers, and backs off.
		if o.directoryHits.Load() != before {
			o.fail("a directory from before the suspension has answered")
		}
		o.mustRecover(m[1], m[3], m[4])
		o.finish("the ID is acknowledged", waiting)
		o.machines = m[:3]
		o.wantThreeReplicas()
	})
}
