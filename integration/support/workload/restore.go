package workload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/history"
)

// Checkpoint is what the clients had sent, and had been told, at one moment. A backup must have all
// that was confirmed before it began, and nothing that was sent after it ended.
type Checkpoint struct {
	entries map[history.Key]entry
	seen    map[recordKey]history.Read
	offsets map[string]map[int32]int64 // by group
	jobs    map[recordKey]job
}

// Checkpoint returns the current state of a load that has a share group.
func (w *World) Checkpoint() *Checkpoint {
	w.Helper()
	var copied map[int32]int64
	w.Await(func() (err error) {
		copied, err = w.OffsetsOf(Copier)
		return err
	})
	c := w.LocalCheckpoint()
	c.offsets[Copier] = copied
	return c
}

// LocalCheckpoint is like Checkpoint, but needs no broker, and lacks the offsets of the copier.
func (w *World) LocalCheckpoint() *Checkpoint {
	c := &Checkpoint{
		entries: map[history.Key]entry{},
		offsets: map[string]map[int32]int64{Readers: w.Tracker.Committed()},
	}
	w.shares.Lock()
	c.jobs = maps.Clone(w.shares.jobs)
	w.shares.Unlock()
	w.Tracker.Lock()
	defer w.Tracker.Unlock()
	c.seen = maps.Clone(w.Tracker.seen)
	for key, e := range w.Tracker.entries {
		c.entries[key] = *e
	}
	return c
}

// Restored compares a cluster with the load of the cluster from whose backup it was restored.
type Restored struct {
	*World
	before, after, final *Checkpoint
	// held has the events that were in the partition logs of the backup, and read the offsets of the
	// group Readers.
	held map[recordKey]history.Read
	read map[int32]int64
	// added has the records that were written after the restore.
	added []history.Write
}

// Restored returns the checks for a cluster that has not finished its restore. The load of w must
// have ended. The backup began after before, and ended before after. The caller must defer End.
func (w *World) Restored(t *testing.T, c *harness.Cluster, before, after *Checkpoint) *Restored {
	r := &Restored{World: New(t, 0, w.Timeout), before: before, after: after}
	r.final, r.Tracker.aborted = w.LocalCheckpoint(), w.Tracker.aborted
	r.Attach(c)
	return r
}

func (r *Restored) events() (reads []history.Read) {
	r.Helper()
	_, reads = r.AwaitWritten(Events, nil)
	return reads
}

// VerifyHeld checks that each partition is a prefix of the original one, and has all records
// and committed offsets from before the backup. No broker may have delivered a record yet.
func (r *Restored) VerifyHeld() {
	r.Helper()
	r.held = map[recordKey]history.Read{}
	ends := map[int32]int64{}
	for _, read := range r.events() {
		at := recordKey{read.Partition, read.Offset}
		r.held[at], ends[read.Partition] = read, read.Offset+1
		if was, ok := r.final.seen[at]; ok && (was.Key != read.Key || was.StampMs != read.StampMs) {
			r.Tracker.Violation("O: the original has %+v, and the restore %+v", was, read)
		}
	}
	for at, read := range r.before.seen {
		if _, ok := r.held[at]; !ok {
			r.Tracker.Violation("L: %+v was read before the backup, and is not restored", read)
		}
	}
	r.read = r.verifyOffsets(Readers, ends)
	// A new producer aborts the transaction that was open in the backup.
	fence := r.Client(kgo.TransactionalID(Copier))
	r.Must(r.RetryAdmin(nil, func(ctx context.Context) error {
		_, _, err := fence.ProducerID(ctx)
		return err
	}))
	r.verifyOffsets(Copier, ends)
}

func (r *Restored) verifyOffsets(group string, ends map[int32]int64) (offsets map[int32]int64) {
	r.Helper()
	r.Await(func() (err error) {
		offsets, err = r.OffsetsOf(group)
		return err
	})
	for p := range int32(Partitions) {
		if floor := r.before.offsets[group][p]; offsets[p] < floor || offsets[p] > ends[p] {
			r.Tracker.Violation("G: %s has the offset %d in partition %d; want %d to %d", group,
				offsets[p], p, floor, ends[p])
		}
	}
	return offsets
}

// Write produces a plain and a scheduled record to each partition, which Verify then expects.
func (r *Restored) Write() {
	r.Helper()
	var records []*kgo.Record
	for n := range int32(2 * Partitions) {
		write := history.Write{
			Producer: kinds, Number: len(r.added), Partition: n % Partitions,
		}
		if n >= Partitions {
			write.DueMs = DueIn(Ahead)
		}
		r.added = append(r.added, write)
		records = append(records, RecordOf(Events, write.Partition, write.Key, write.DueMs))
	}
	r.ProduceAll(r.Client(kgo.StopProducerOnDataLossDetected()), records)
}

// Damage is what the clients of the original cluster notice when they move to the restored one.
type Damage struct {
	Acknowledged int // by the original cluster, without the records that were cancelled or replaced
	Lost         int // of those
	Redelivered  int // scheduled records that both clusters have delivered
	Reread       int // records that the group Readers had committed, and gets again
}

// Verify waits for the deliveries that follow the end of the restore, and runs all other oracles.
func (r *Restored) Verify() Damage {
	r.Helper()
	var pending map[history.Key]bool
	var reads []history.Read
	r.Await(func() (err error) {
		// A record moves from the pending ones to the topic, so this order misses none.
		if pending, err = r.pendingEvents(); err == nil {
			reads = r.events()
			err = r.checkEnded(pending, reads)
		}
		return err
	})
	r.verifyEvents(pending, reads)

	// The copier's transactions are whole if exactly the events below its offsets have copies.
	r.Await(func() error {
		ids, err := r.pendingIDs(copies)
		if len(ids) > 0 {
			return violated("S", "%d copies are pending", len(ids))
		}
		return err
	})
	ends := map[int32]int64{}
	for _, read := range reads {
		ends[read.Partition] = read.Offset + 1
	}
	copied := r.verifyOffsets(Copier, ends)
	r.verifyCopies(slices.DeleteFunc(slices.Clone(reads), func(read history.Read) bool {
		return read.Offset >= copied[read.Partition]
	}))
	r.verifyJobs(reads)
	return r.damage(reads)
}

// pendingEvents returns the pending events. Only those that wait for their cancellation or
// replacement with longDelay may remain.
func (r *Restored) pendingEvents() (map[history.Key]bool, error) {
	ids, err := r.pendingIDs(Events)
	pending := map[history.Key]bool{}
	for _, id := range ids {
		number, notNumber := strconv.Atoi(id)
		key := history.Key{Producer: withID, Number: number}
		isLong := r.after.entries[key].dueMs > DueIn(shortDelay)
		if notNumber != nil || !isLong || pending[key] {
			return nil, violated("S", "%d events are pending, one with the ID %q", len(ids), id)
		}
		pending[key] = true
	}
	return pending, err
}

// checkEnded returns an error while a record is pending although its cancellation was acknowledged
// before the backup, or although its replacement is delivered.
func (r *Restored) checkEnded(pending map[history.Key]bool, reads []history.Read) error {
	for key := range pending {
		if r.before.entries[key].endedMs != 0 {
			return violated("P", "%+v is pending, although it was cancelled or replaced", key)
		}
	}
	for _, read := range reads {
		if old := r.final.entries[read.Key].replaces; old != nil && pending[*old] {
			return violated("P", "%+v is pending, although %+v has replaced it", *old, read)
		}
	}
	return nil
}

func (r *Restored) verifyEvents(pending map[history.Key]bool, reads []history.Read) {
	r.Helper()
	possible := newTracker()
	for key, e := range r.after.entries {
		e.isAcked = r.before.entries[key].isAcked && !pending[key]
		possible.entries[key] = &e
	}
	must, may := possible.writes(reads)
	ordered := slices.DeleteFunc(slices.Clone(reads), func(read history.Read) bool {
		return read.Producer != plain
	})
	r.Check(OracleError("L", history.Lost(append(must, r.added...), reads)),
		OracleError("P", history.Phantom(append(may, r.added...), reads)),
		OracleError("D", history.Duplicate(reads)), OracleError("S", history.Early(reads)),
		OracleError("O", history.OutOfOrder(ordered)), OracleError("O", history.Dense(reads)))
	for _, read := range reads {
		if endedMs := r.before.entries[read.Key].endedMs; endedMs != 0 && read.StampMs > endedMs {
			r.Tracker.Violation("P: %+v was delivered, although it was ended at %d", read, endedMs)
		}
	}
}

// verifyJobs runs the share group. It must get each record that it had not accepted by the end of
// the backup, and none whose acceptance was confirmed before the backup.
func (r *Restored) verifyJobs(reads []history.Read) {
	r.Helper()
	jobs := map[recordKey]job{}
	for at, j := range r.after.jobs {
		if _, ok := r.held[at]; ok {
			j.isConfirmed = r.before.jobs[at].isConfirmed
			jobs[at] = j
		}
	}
	r.joinSharers(jobs)
	mayBeDropped := func(key history.Key) bool { return r.after.entries[key].mayEnd }
	r.Await(func() error { return r.shares.checkAllAccepted(reads, mayBeDropped) })
}

func (r *Restored) damage(reads []history.Read) (d Damage) {
	delivered, restored := map[history.Key]bool{}, map[history.Key]bool{}
	for _, read := range r.final.seen {
		delivered[read.Key] = true
	}
	for _, read := range reads {
		restored[read.Key] = true
		if _, isHeld := r.held[recordKey{read.Partition, read.Offset}]; !isHeld {
			if delivered[read.Key] {
				d.Redelivered++
			}
		} else if read.Offset >= r.read[read.Partition] &&
			read.Offset < r.final.offsets[Readers][read.Partition] {
			d.Reread++
		}
	}
	for key, e := range r.final.entries {
		if e.isAcked && !e.mayEnd {
			d.Acknowledged++
			if !restored[key] {
				d.Lost++
			}
		}
	}
	return d
}

// pendingIDs returns the schedule ID, or "", of each pending record of a topic.
func (w *World) pendingIDs(topic string) (ids []string, _ error) {
	client := http.Client{Timeout: w.Timeout, Transport: &http.Transport{DisableKeepAlives: true}}
	base := "http://" + w.Broker(w.Controller()).HTTPAddr() + "/v1/schedules?"
	for query := (url.Values{"topic": {topic}}); ; {
		var page struct {
			Schedules []struct{ ID string }
			Cursor    string `json:"next_cursor"`
		}
		resp, err := client.Get(base + query.Encode())
		if err != nil {
			return nil, err
		}
		err = errors.Join(json.NewDecoder(resp.Body).Decode(&page), resp.Body.Close())
		if err != nil || resp.StatusCode != http.StatusOK {
			return nil, errors.Join(fmt.Errorf("list the pending records: %s", resp.Status), err)
		}
		for _, s := range page.Schedules {
			ids = append(ids, s.ID)
		}
		if page.Cursor == "" {
			return ids, nil
		}
		query.Set("cursor", page.Cursor)
	}
}
