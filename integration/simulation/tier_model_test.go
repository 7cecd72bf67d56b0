package simulation

import (
	"bytes"
	"encoding/json"
	"errors"
	"slices"
	"sort"
	"strings"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/tier"
)

// tieredLog is the model of a tiered partition.
type tieredLog struct {
	// batches has all that were ever committed. They come from local logs, never from the store.
	batches []batch.Batch
	// deletable is the offset below which retention or a client has allowed a deletion.
	deletable batch.Offset
	// These are what the leader of the highest epoch has last shown.
	epoch    batch.LeaderEpoch
	earliest batch.Offset
	state    tier.State
}

func (l *tieredLog) end() batch.Offset {
	if len(l.batches) == 0 {
		return 0
	}
	return l.batches[len(l.batches)-1].LastOffset() + 1
}

// from returns the batches from the one that has an offset.
func (l *tieredLog) from(offset batch.Offset) []batch.Batch {
	return l.batches[sort.Search(len(l.batches), func(i int) bool { return l.batches[i].LastOffset() >= offset }):]
}

// watchTiers extends the models, and checks what the leaders show. It runs before each step that can delete records.
func (d *tiering) watchTiers() {
	for _, m := range d.machines {
		for i := range d.models {
			p, l := d.replicaOn(m, int32(i)), &d.models[i]
			if p == nil {
				continue
			}
			if p.HighWatermark() > l.end() {
				m.check(p.ReadAll(l.end(), func(b batch.Batch) error {
					l.batches = append(l.batches, slices.Clone(b))
					return nil
				}))
			}
			if p.IsLeader() {
				d.watchLeader(m, p, l)
			}
		}
	}
}

func (d *tiering) watchLeader(m *machine, p *partition.Partition, l *tieredLog) {
	status, _ := p.RemoteStatus()
	if strings.Contains(status.CollectProblem, "another history") && d.totals[recoveries] == 0 {
		d.fail("broker %d reports for %s: %s", m.id, p.Name(), status.CollectProblem)
	}
	if status.End > l.end() {
		d.fail("broker %d has uploaded %s up to %d, and only %d is committed", m.id, p.Name(), status.End, l.end())
	}
	earliest := p.LogStart()
	if earliest > l.deletable {
		d.fail("the earliest offset of %s jumps to %d on broker %d, beyond %d", p.Name(), earliest, m.id, l.deletable)
	}
	if p.LeaderEpoch() < l.epoch {
		return
	}
	if earliest < l.earliest {
		d.fail("the earliest offset of %s falls from %d to %d on broker %d", p.Name(), l.earliest, earliest, m.id)
	}
	if earliest > l.earliest {
		d.totals[startsAdvanced]++
	}
	l.epoch, l.earliest, l.state = p.LeaderEpoch(), earliest, status.State
}

// allowRetention notes what the newest configs let a leader delete now. Its uncommitted batches count, as in Kafka.
func (d *tiering) allowRetention(p *partition.Partition, index int32) {
	if !p.IsLeader() {
		return
	}
	l, c, size := &d.models[index], d.latestImage().TopicByID(d.main).Config, int64(0)
	local := p.Replica().Log(progress.PartitionLog)
	_ = local.Batches(p.HighWatermark(), local.End(), func(b batch.Batch) error { // A failure ends the process.
		size += int64(len(b))
		return nil
	})
	for _, b := range l.from(l.deletable) {
		size += int64(len(b))
	}
	for _, b := range l.from(l.deletable) {
		size -= int64(len(b))
		isExcess := c.RetentionBytes >= 0 && size >= c.RetentionBytes
		if !isExcess && d.now.UnixMilli()-int64(b.MaxTimestamp()) <= c.RetentionMs {
			break
		}
		l.deletable = b.LastOffset() + 1
	}
}

// fetchAll compares all visible batches of a replica with the model. It returns the error of the first failed fetch.
func (d *tiering) fetchAll(p *partition.Partition, index int32) error {
	d.watchTiers()
	l := &d.models[index]
	r := partition.FetchRead{
		From: min(p.LogStart(), l.earliest), MinOne: true, CurrentEpoch: -1, LastFetchedEpoch: -1, AnyReplica: true,
	}
	for r.From < p.HighWatermark() {
		r.MaxBytes, r.ReadCommitted = oneOf(d.rng, 1, 4<<10, 1<<20), r.From < p.LastStable()
		data, state, err := p.Read(nil, r)
		if err != nil {
			return err
		}
		if r.From < p.Replica().Log(progress.PartitionLog).Start() {
			d.totals[map[bool]counter{true: remoteFetches, false: remoteFollowerFetches}[p.IsLeader()]]++
		}
		for isFirst := true; isFirst || len(data) > 0; isFirst = false {
			want := l.from(r.From)[0]
			if !bytes.HasPrefix(data, want) {
				d.fail("a fetch of %s lacks the batch at offset %d", p.Name(), r.From)
			}
			if r.ReadCommitted && want.IsTransactional() && !want.IsControl() {
				d.checkOutcome(p, want, state.Aborted)
			}
			data, r.From = data[len(want):], want.LastOffset()+1
		}
	}
	return nil
}

func (d *tiering) checkOutcome(p *partition.Partition, b batch.Batch, aborted []partition.AbortedTxn) {
	isHidden := slices.ContainsFunc(aborted, func(t partition.AbortedTxn) bool {
		return t.ProducerID == b.ProducerID() && t.First <= b.LastOffset()
	})
	if isHidden != d.aborts[b.ProducerID()] {
		d.fail("offset %d of %s, whose local log starts at %d, is hidden: %v", b.BaseOffset(), p.Name(), p.LocalStart(),
			isHidden)
	}
	if isHidden && b.LastOffset() < p.LocalStart() {
		d.totals[remoteAborts]++
	}
}

// checkReplica reads a replica amid faults. One that lags by more than the delay may refer to deleted objects.
func (d *tiering) checkReplica(m *machine, index int32) {
	p := d.replicaOn(m, index)
	if p == nil {
		return
	}
	switch err := d.fetchAll(p, index); {
	case errors.Is(err, partition.ErrNotLeader) && !p.IsLeader():
	case errors.Is(err, tier.ErrUnavailable) && d.isDown:
	case errors.Is(err, tier.ErrDamaged) && stateOf(p) != d.models[index].state:
	case err != nil && m.isLive():
		d.fail("fetch from broker %d: %w", m.id, err)
	}
}

// wantReadable requires that a replica serves all visible records.
func (d *tiering) wantReadable(m *machine, index int32) {
	p, l := d.replicaOn(m, index), &d.models[index]
	if err := d.fetchAll(p, index); err != nil || p.LogStart() != l.earliest || p.HighWatermark() != l.end() {
		d.fail("broker %d has %s from %d to %d, want %d to %d: %v", m.id, p.Name(), p.LogStart(), p.HighWatermark(),
			l.earliest, l.end(), err)
	}
	if found, err := p.OffsetForTime(partition.EarliestTimestamp, false); p.IsLeader() && found.Offset != l.earliest {
		d.fail("the earliest offset of %s is %d, want %d: %v", p.Name(), found.Offset, l.earliest, err)
	}
}

func (d *tiering) wantAllReadable(index int32) {
	for _, node := range d.groupOf(index).Nodes() {
		d.wantReadable(d.machines[node-1], index)
	}
}

// garbage returns the objects of a partition that its visible records do not need. It reads the manifest by
// replication/tier/FORMAT.md, and requires that the data objects have no gap or overlap.
func (d *tiering) garbage(index int32) []string {
	s := d.models[index].state
	prefix, needed, next := tier.Prefix(s.Area, index), map[string]bool{}, s.Start
	var walk func(name string)
	walk = func(name string) {
		var list struct {
			Pages   []tier.Entry `json:"pages"`
			Objects []tier.Entry `json:"objects"`
		}
		if err := json.Unmarshal(d.store.Peek(prefix+name), &list); err != nil {
			d.fail("read %s%s: %w", prefix, name, err)
		}
		needed[prefix+name], needed[prefix+name+".copy"] = true, true
		for _, page := range list.Pages {
			d.totals[pagesVerified]++
			walk(page.Name)
		}
		for _, o := range list.Objects {
			if max(o.Base, s.Start) != next {
				d.fail("%s%s begins at %d, want %d", prefix, o.Name, o.Base, next)
			}
			needed[prefix+o.Name], next = o.End > s.Start, max(o.End, s.Start)
		}
	}
	walk(s.Root)
	if next != s.Next() {
		d.fail("the objects in %s end at %d, want %d", prefix, next, s.Next())
	}
	return slices.DeleteFunc(d.store.Keys(prefix), func(key string) bool { return needed[key] })
}

// verifyTier checks a partition of a converged fleet. It uploads once more, because only a later root makes garbage
// of a failed upload.
func (d *tiering) verifyTier(index int32) {
	d.wantAllReadable(index)
	d.write(index, 3)
	d.uploadAll(index)
	d.collectAll(index)
	if left := d.garbage(index); len(left) > 0 {
		d.fail("garbage remains: %v", left)
	}
	if s, _ := d.replicaOn(d.awaitLeader(index), index).RemoteStatus(); s.UploadProblem+s.CollectProblem+s.Damage != "" {
		d.fail("main-%d reports %+v", index, s)
	}
	d.converge()
	d.wantAllReadable(index)
}

// committedValues counts the records in the models by value.
func (d *tiering) committedValues() map[string]int {
	counts := map[string]int{}
	for i := range d.models {
		for _, b := range d.models[i].batches {
			r, err := batch.NewReader(b, 1<<20)
			for ok := err == nil; ok; {
				var record batch.Record
				if record, ok, err = r.Next(); ok {
					counts[string(record.Value)]++
				}
			}
			if err != nil {
				d.fail("read offset %d of main-%d: %w", b.BaseOffset(), i, err)
			}
		}
	}
	return counts
}
