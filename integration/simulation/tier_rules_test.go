package simulation

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/tier"
	"github.com/chronosdb/chronosdb/replication/tier/tiertest"
)

// K names a pull request in apache/kafka, and R an issue or pull request in redpanda-data/redpanda.

func withStore(t *testing.T, history func(d *tiering)) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, 1)
	d := newTiering(1)
	d.limits.SnapshotEvery, d.limits.MarkBytes = 0, 0
	if err := d.run(func() { history(d) }); err != nil {
		t.Fatal(err)
	}
}

// form starts three brokers. Broker 1 is the controller, and broker 2 leads both partitions of the main topic.
func (d *tiering) form(first *machine) {
	d.start(first)
	d.join()
	d.join()
	d.converge()
	spec := onBrokers("main", 2, 1, 3)
	spec.Assignment[1] = spec.Assignment[0]
	d.main = d.create(first, spec).ID
	d.converge()
}

// inTiers runs a history that begins with remote records in partition 0, and verifies that partition.
func inTiers(t *testing.T, history func(d *tiering, m []*machine)) {
	t.Helper()
	withStore(t, func(d *tiering) {
		d.form(d.add())
		d.enable()
		d.extend(12)
		for _, m := range d.machines {
			if d.replicaOn(m, 0).Replica().Log(progress.PartitionLog).Start() == 0 {
				d.fail("broker %d has kept all records", m.id)
			}
		}
		history(d, d.machines)
		if !d.deleted[d.main] {
			d.converge()
			d.verifyTier(0)
		}
	})
}

// extend writes batches to partition 0, and uploads them.
func (d *tiering) extend(batches int) {
	d.write(0, batches)
	d.uploadAll(0)
}

func (d *tiering) elect(m *machine) {
	d.until(fmt.Sprint("broker ", m.id, " leads"), func() bool {
		d.transfer(0, m)
		return d.leader(0) == m
	})
}

// depose has another leader elected, without the knowledge of m.
func (d *tiering) depose(m *machine) {
	d.isolate(m)
	m.isPaused = true
	d.awaitLeader(0)
}

func (d *tiering) wantError(err error, text string) {
	if err == nil || !strings.Contains(err.Error(), text) {
		d.fail("want an error with %q, got %v", text, err)
	}
}

// withoutChanges requires that do neither adds nor deletes an object.
func (d *tiering) withoutChanges(do func()) {
	before := d.store.Keys("")
	do()
	if !slices.Equal(before, d.store.Keys("")) {
		d.fail("the store had %v, and now has %v", before, d.store.Keys(""))
	}
}

// K 22661: a new leader counted the bytes that are in both tiers twice, and deleted records early.
func TestTieredBytesCountOnceAtANewLeader(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		d.set("local.retention.bytes=70000", "retention.bytes=80000")
		d.extend(12)
		d.elect(m[2])
		d.must(d.retain(m[2], 0)) // It has not read the manifest yet.
		d.uploadAll(0)
		d.must(d.retain(m[2], 0))
		if d.models[0].earliest != 0 {
			d.fail("retention has deleted below its limit")
		}
		d.extend(6)
		d.must(d.retain(d.leader(0), 0))
		if d.models[0].earliest == 0 {
			d.fail("retention has deleted nothing above its limit")
		}
	})
}

// K 14301: the earliest offset jumped to the local log when the last replica restarted.
func TestTieredStartOutlastsTheLastReplica(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		d.isDown = true
		d.must(d.deleteRecords(m[1], 0, 4))
		d.stop(m[0])
		d.end(m[2])
		m[1].cutPower(0, d.rng)
		d.converge()
		d.must(d.retain(d.awaitLeader(0), 0))
		d.wantUnavailable(d.leader(0))
		d.isDown = false
	})
}

// R 1791: uploads left a gap or an overlap when the next leader had other segment boundaries.
func TestTieredUploadsContinueInOtherSegments(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		d.must(d.deleteRecords(m[1], 0, 11*bulkRecords))
		d.wipe(m[2])
		d.converge()
		d.set("local.retention.bytes=30000")
		d.extend(8)
		firstEnd := func(m *machine) batch.Offset {
			return d.replicaOn(m, 0).Replica().Log(progress.PartitionLog).SealedSegments()[0].End
		}
		if firstEnd(m[1]) == firstEnd(m[2]) {
			d.fail("both replicas have a segment that ends at %d", firstEnd(m[1]))
		}
		d.set("local.retention.bytes=0")
		for _, next := range []*machine{m[2], m[1], m[2]} {
			d.write(0, 4)
			d.elect(next)
			d.uploadAll(0)
		}
	})
}

// freezeUpload returns an upload of broker 2 that has stored its only data object, and no manifest yet.
func (d *tiering) freezeUpload() *tierJob {
	d.collectAll(0)
	d.write(0, 2)
	j := d.upload(d.machines[1], 0, 2)
	if orphans := d.garbage(0); !j.isFrozen || len(orphans) != 1 {
		d.fail("the upload has stored %v", orphans)
	}
	return j
}

// wantFenced finishes a job, which must not change the committed state.
func (d *tiering) wantFenced(j *tierJob) {
	before := d.models[0].state
	d.thaw(j)
	d.converge()
	if d.models[0].state != before {
		d.fail("a superseded %s has replaced %+v with %+v", j.kind, before, d.models[0].state)
	}
}

// R 8560: objects stayed forever when the leadership moved during their upload.
func TestTieredOrphansOfAnEarlierEpochAreCollected(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		j := d.freezeUpload()
		d.elect(m[2])
		d.elect(m[1])
		d.wantFenced(j)
	})
}

func TestTieredUncommittedRoundBelowTheStartIsCollected(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		j := d.freezeUpload()
		d.elect(m[2])
		d.wantFenced(j)
		d.must(d.deleteRecords(d.awaitLeader(0), 0, d.models[0].end()))
		d.uploadAll(0)
	})
}

// R 6796: the objects of a topic stayed forever when it was deleted during an outage, before a restart.
func TestTieredTopicIsPurgedAfterAnOutage(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		area := d.models[0].state.Area
		d.isDown, d.deleted[d.main] = true, true
		m[0].check(d.do(m[0], func() error { return m[0].m.DeleteTopic(d.main) }))
		d.wantError(d.do(m[0], m[0].m.CollectRemote), tiertest.ErrDown.Error())
		d.converge()
		d.wipe(m[0])
		m[1].cutPower(0, d.rng)
		m[2].cutPower(0, d.rng)
		d.converge()
		d.isDown = false
		d.until("the area is forgotten", func() bool {
			for _, one := range m {
				one.check(d.do(one, one.m.CollectRemote))
			}
			return len(d.latestImage().RetiredAreas()) == 0
		})
		if left := d.store.Keys(area); len(left) > 0 {
			d.fail("the store still has %v", left)
		}
	})
}

// A leader freezes before and after each request of a job. Meanwhile its successor uploads, deletes and collects.
func TestTieredLeaderFreezesAtEachStep(t *testing.T) {
	seeds.Long(t)
	for _, start := range []func(*tiering, *machine, int32, int) *tierJob{(*tiering).upload, (*tiering).collect} {
		for _, isReelected := range []bool{false, true} {
			step := 1
			for isFrozen := true; isFrozen; step++ {
				inTiers(t, func(d *tiering, m []*machine) {
					d.extend(2)
					d.must(d.collect(m[1], 0, 0))
					d.must(d.deleteRecords(m[1], 0, 2*bulkRecords+1))
					d.write(0, 6)
					j := start(d, m[1], 0, step)
					if isFrozen = j.isFrozen; isFrozen {
						d.overtake(j, isReelected)
					}
				})
			}
			if step < 16 {
				t.Errorf("a job has only %d steps", step)
			}
		}
	}
}

func (d *tiering) overtake(j *tierJob, isReelected bool) {
	d.depose(j.m)
	d.must(d.deleteRecords(d.leader(0), 0, 4*bulkRecords+1))
	d.extend(3)
	d.collectAll(0)
	j.m.isPaused = false
	if isReelected {
		d.converge()
		d.elect(j.m)
	}
	d.wantFenced(j)
	d.must(d.upload(j.m, 0, 0)) // A deposed leader forgets its findings here.
	if s, _ := j.p.RemoteStatus(); s.Damage != "" {
		d.fail("the frozen %s reports intact records as damaged: %s", j.kind, s.Damage)
	}
}

// A deposed leader keeps collecting by its old root, which lacks the objects of its successor.
func TestTieredDeposedCollectorSparesLaterObjects(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		d.depose(m[1])
		d.extend(6)
		m[1].isPaused = false
		d.collectAlone(m[1])
	})
}

// collectAlone lets an isolated leader collect twice before it notices that it has no quorum.
func (d *tiering) collectAlone(m *machine) {
	d.must(d.collect(m, 0, 0))
	d.passTime(d.remote.DeleteDelay)
	d.must(d.collect(m, 0, 0))
	if !d.replicaOn(m, 0).IsLeader() {
		d.fail("broker %d has resigned", m.id)
	}
}

// A root is committed after the next round has begun. That round has the same stamp, so its objects are garbage.
func TestTieredRoundNeedsItsRootUnchanged(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		j, old := d.freezeUpload(), d.models[0].state
		d.write(0, 2)
		d.isolate(m[1])
		d.thaw(j)
		j = d.upload(m[1], 0, 4)
		d.drops = nil
		d.until("the first root is committed", func() bool { return d.models[0].state != old })
		d.collectAll(0)
		d.wantFenced(j)
	})
}

func TestTieredLeaderDeletesOnlyByCommittedState(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		d.write(0, 10)
		p := d.replicaOn(m[1], 0)
		before := p.LocalStart()
		d.isolate(m[1])
		d.must(d.upload(m[1], 0, 0))
		d.must(d.retain(m[1], 0))
		if p.LocalStart() != before {
			d.fail("the local log starts at %d without a commit", p.LocalStart())
		}
		d.collectAlone(m[1])
		d.depose(m[1])
	})
}

func TestTieredUploadStopsAtTheHighWatermark(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		d.isolate(m[1])
		for range 6 {
			_, err := tryAppend(d.replicaOn(m[1], 0), bulkBatch(d.now, batch.BuilderOptions{}.NoProducer(), 3000), nil)
			m[1].check(err)
		}
		d.round()
		before := len(d.store.Keys(".data"))
		d.must(d.upload(m[1], 0, 0))
		if len(d.store.Keys(".data")) != before+1 {
			d.fail("the two committed batches are in %d objects", len(d.store.Keys(".data"))-before)
		}
		d.depose(m[1])
	})
}

func TestTieredUploadSpansARegroup(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		for _, split := range [][]int32{{0}, nil} {
			j := d.freezeUpload()
			d.regroup(split...)
			d.converge()
			d.elect(m[1])
			d.wantFenced(j)
			d.uploadAll(0)
		}
	})
}

// Broker 3 misses that tiering was turned off, and on again with a longer retention.
func TestTieredLeaderWithStaleMetadata(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		d.set("retention.bytes=1")
		d.turnOffWithout(m[2])
		d.enable("retention.bytes=-1")
		d.extend(12)
		d.write(0, 6)
		d.elect(m[2])
		d.withoutChanges(func() { d.wantError(d.upload(m[2], 0, 0).err, "metadata does not know") })
		d.must(d.retain(m[2], 0))
		d.wantReadable(m[2], 0)
	})
}

// turnOffWithout turns tiering off, while a follower gets no metadata.
func (d *tiering) turnOffWithout(m *machine) {
	d.drops = func(one *frame) bool { return one.to == m && one.isOfMetadata() }
	d.models[0].deletable = d.replicaOn(m, 0).LocalStart()
	d.set("remote.storage.enable=false", "remote.log.delete.on.disable=true")
	d.uploadAll(0)
}

// Broker 3 misses that tiering was turned off, and finds a partition without a state.
func TestTieredLeaderDoesNotReviveARetiredArea(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		d.turnOffWithout(m[2])
		d.write(0, 6)
		d.elect(m[2])
		d.withoutChanges(func() { d.wantError(d.upload(m[2], 0, 0).err, "metadata does not know") })
		d.wantReadable(m[2], 0)
		d.converge()
		d.enable()
	})
}

func TestTieredReplicaCopiesOnlyTheLocalLog(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		d.isDown = true
		d.wipe(m[2])
		d.converge()
		d.elect(m[2])
		local := d.replicaOn(m[2], 0).Replica().Log(progress.PartitionLog)
		if local.Start() != 10*bulkRecords || local.Size() > 7<<10 || m[2].m.Remote().Stats() != (tier.Stats{}) {
			d.fail("the replica has %d bytes from offset %d, after %+v", local.Size(), local.Start(), m[2].m.Remote().Stats())
		}
		d.write(0, 1)
		d.isDown = false
	})
}

func TestTieredSingleNodeGrows(t *testing.T) {
	withStore(t, func(d *tiering) {
		m := d.add()
		m.isSingle = true
		d.start(m)
		d.main = d.create(m, replication.TopicSpec{Name: "main", Partitions: 1, ReplicationFactor: -1}).ID
		d.enable()
		d.extend(12)
		d.must(d.deleteRecords(m, 0, 4))
		m.cutPower(0, d.rng)
		d.end(m)
		m.isSingle = false
		d.start(m)
		d.join()
		d.join()
		d.converge()
		d.until("the partition has three replicas", func() bool { return len(d.groupOf(0).Members) == 3 })
		d.converge()
		d.elect(d.machines[1])
		d.verifyTier(0)
		d.stop(m) // Its file still has the state of the single node.
		d.converge()
		d.elect(m)
		d.verifyTier(0)
	})
}

func TestTieredTopicNeedsOneStore(t *testing.T) {
	withStore(t, func(d *tiering) {
		d.form(d.add())
		restartWith := func(c tier.Config) {
			d.stop(d.machines[2])
			d.machines[2].options.Remote = c
			d.converge()
		}
		restartWith(tier.Config{})
		d.wantTieringRefused("broker 3", "without --remote-storage")
		restartWith(tier.Config{Open: new(tiertest.Store).Open})
		d.wantTieringRefused("broker 3", "the same bucket")
		restartWith(d.remote)
		d.enable()
		d.verifyTier(0)
	})
}

// wantTieringRefused tries both a new topic and an existing one.
func (d *tiering) wantTieringRefused(texts ...string) {
	m, spec := d.machines[0], onBrokers("new", 1, 2)
	spec.Configs = map[string]string{metadata.ConfigRemoteStorageEnable: "true"}
	d.withoutChanges(func() {
		createErr := d.do(m, func() error { _, err := m.m.CreateTopic(spec, false); return err })
		for _, err := range []error{createErr, d.trySet(m, "remote.storage.enable=true")} {
			for _, text := range texts {
				d.wantError(err, text)
			}
			if !errors.Is(err, metadata.ErrInvalidConfig) {
				d.fail("want an invalid config, got %w", err)
			}
		}
	})
}
