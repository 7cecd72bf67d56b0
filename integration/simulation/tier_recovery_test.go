package simulation

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// fork isolates broker 1, and returns the history of the other two, which a recovery will declare lost.
func (d *tiering) fork() *tiering {
	lost := *d
	lost.models[0].batches = slices.Clone(d.models[0].batches)
	lost.foreign, d.foreign = d.machines[:1], d.machines[1:]
	d.isolate(d.machines[0])
	return &lost
}

func (d *tiering) recoverFirst() {
	d.totals[recoveries]++
	d.mustRecover(d.machines[0], d.machines[1:]...)
	d.awaitLeader(0)
}

func (d *tiering) wipeOthers() {
	d.wipeAll(d.machines[1:]...)
	d.foreign, d.drops = nil, nil
}

// wantUnavailable requires that a consumer of remote records gets an error which does not reset its position.
func (d *tiering) wantUnavailable(m *machine) {
	if err := d.fetchAll(d.replicaOn(m, 0), 0); !errors.Is(err, tier.ErrUnavailable) ||
		errors.Is(err, log.ErrOffsetOutOfRange) {
		d.fail("a fetch from broker %d returns %v", m.id, err)
	}
}

// takeOver requires that the leader waits for the operator, and then adopts a manifest.
func (d *tiering) takeOver() {
	d.write(0, 6)
	m := d.awaitLeader(0)
	d.wantUnavailable(m)
	d.withoutChanges(func() {
		d.wantError(d.upload(m, 0, 0).err, metadata.ConfigRemoteTakeover)
		d.collect(m, 0, 0)
		d.must(d.retain(m, 0))
	})
	d.set(metadata.ConfigRemoteTakeover + "=true")
	d.uploadAll(0)
}

// The root of the survivor has been collected. The newest manifest has other records at its next offsets.
func TestTieredRecoveryFromAStaleSurvivor(t *testing.T) {
	inTiers(t, func(d *tiering, _ []*machine) {
		lost := d.fork()
		lost.extend(6)
		lost.extend(6)
		lost.collectAll(0)
		d.wipeOthers()
		d.recoverFirst()
		d.takeOver()
		d.discardOtherHistory(lost.models[0].batches, lost.models[0].state.End)
	})
}

// discardOtherHistory requires that the collector keeps the batches that a lost history had uploaded up to an offset.
// It then deletes their objects, as an operator would.
func (d *tiering) discardOtherHistory(lost []batch.Batch, end batch.Offset) {
	d.extend(20)
	for range 3 {
		d.wantError(d.collect(d.awaitLeader(0), 0, 0).err, "only copy")
		d.rounds(deleteDelayRounds)
	}
	for _, b := range lost {
		has := func(key string) bool { return bytes.Contains(d.store.Peek(key), b) }
		if b.LastOffset() < end && !slices.ContainsFunc(d.store.Keys(".data"), has) {
			d.fail("offset %d of the lost history is gone", b.BaseOffset())
		}
	}
	for _, key := range d.garbage(0) {
		d.store.Poke(key, nil)
	}
}

// The only replica starts again at offset 0, and later deletes more offsets than it had before.
func TestTieredTakeoverAfterALostDisk(t *testing.T) {
	withStore(t, func(d *tiering) {
		d.form(d.add())
		d.main = d.create(d.machines[0], onBrokers("single", 3)).ID
		d.converge()
		d.models = [4]tieredLog{}
		d.enable()
		d.extend(12)
		lost, m := d.models[0], d.machines[2]
		d.wipe(m)
		d.totals[recoveries]++
		d.models[0], m.flags.AcceptLoss = tieredLog{}, true
		d.converge()
		d.uploadAll(0)
		d.wantError(d.collect(m, 0, 0).err, "(offsets 0 to 29)")
		d.set(metadata.ConfigRemoteTakeover + "=true")
		d.write(0, 14)
		d.must(d.deleteRecords(m, 0, 13*bulkRecords))
		d.discardOtherHistory(lost.batches, lost.state.End)
		d.verifyTier(0)
	})
}

// recoverInTransfer loses the other brokers when a snapshot transfer has given broker 1 the local log of partition 0,
// but not its bounds.
func (d *tiering) recoverInTransfer() {
	m := d.machines[0]
	d.write(1, 12)
	hasLog := func() bool {
		p := d.replicaOn(m, 0)
		return p != nil && p.LocalStart() > 0 && !p.Replica().IsBlank()
	}
	d.drops = func(*frame) bool { return hasLog() }
	d.start(m)
	d.until("the log is copied", hasLog)
	if s := stateOf(d.replicaOn(m, 0)); s.Area != "" {
		d.fail("broker 1 already has the state %+v", s)
	}
	d.wipeOthers()
	d.recoverFirst()
}

func TestTieredRecoveryWithoutBounds(t *testing.T) {
	for _, growsFirst := range []bool{false, true} {
		inTiers(t, func(d *tiering, m []*machine) {
			d.wipe(m[0])
			d.recoverInTransfer()
			if growsFirst {
				d.converge()
				d.elect(m[2])
			}
			d.takeOver()
		})
	}
}

func TestTieredRecoveryWithBoundsFromBeforeTheFirstUpload(t *testing.T) {
	withStore(t, func(d *tiering) {
		d.form(d.add())
		d.enable()
		d.write(0, 1)
		d.stop(d.machines[0])
		d.extend(12)
		d.recoverInTransfer()
		d.takeOver()
		d.converge()
		d.verifyTier(0)
	})
}

func TestTieredRecoveryWhileTheLostBrokersRun(t *testing.T) {
	inTiers(t, func(d *tiering, m []*machine) {
		lost := d.fork()
		d.recoverFirst()
		for range 2 {
			lost.extend(6)
			d.extend(6)
		}
		d.withoutChanges(func() {
			for _, side := range []*tiering{d, lost, d, lost} {
				d.wantError(side.collect(side.leader(0), 0, 0).err, "another history")
				d.rounds(deleteDelayRounds)
				side.wantReadable(side.leader(0), 0)
			}
		})
		d.wipeOthers()
		d.set(metadata.ConfigRemoteTakeover + "=true")
		d.discardOtherHistory(lost.models[0].batches, lost.models[0].state.End)
		d.set(metadata.ConfigRemoteTakeover + "=false")
		d.wantReadable(m[0], 0)
	})
}
