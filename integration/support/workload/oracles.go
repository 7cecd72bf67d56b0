package workload

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/integration/support/history"
)

// OracleError prefixes a non-nil error with the letter of an oracle. doc.go lists the letters.
func OracleError(oracle string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", oracle, err)
}

func violated(oracle, format string, args ...any) error {
	return OracleError(oracle, fmt.Errorf(format, args...))
}

// Verify stops the producers, waits for all outstanding records, and runs every oracle.
func (w *World) Verify() {
	w.AwaitHealthy()
	// If a producer hangs, this timer ends the workload and the test fails.
	hangs := time.AfterFunc(w.Timeout, w.others.cancel)
	w.senders.Stop()
	if err := w.producer.Flush(w.Ctx); !hangs.Stop() || err != nil {
		w.Fatalf("V: producers still wait for responses after %s", w.Timeout)
	}
	w.Await(w.CheckNonePending)
	var reads []history.Read
	w.Await(func() error {
		records, err := w.ReadAll(Events)
		if err != nil {
			return err
		}
		reads = readsOf(records)
		return errors.Join(w.Tracker.lost(reads), w.hasCommitted(Readers, reads),
			w.hasCommitted(Copier, reads))
	})
	w.Check(w.Tracker.verify(reads))
	w.verifyCopies(reads)
	if w.shares != nil {
		w.Await(func() error { return w.shares.checkAllAccepted(reads, w.Tracker.mayBeDropped) })
	}
	w.logStats(reads)
}

// CheckNonePending returns an error while any broker has pending records, whether undelivered or
// not properly cancelled.
func (w *World) CheckNonePending() error {
	for _, node := range w.Nodes() {
		waiting, err := w.Broker(node).Metrics().Sum("chronos_pending_records")
		if err != nil || waiting > 0 {
			return errors.Join(violated("S", "%v records are pending at broker %d", waiting, node), err)
		}
	}
	return nil
}

func (w *World) hasCommitted(group string, reads []history.Read) error {
	ends := map[int32]int64{}
	for _, r := range reads {
		ends[r.Partition] = r.Offset + 1
	}
	reported, err := w.OffsetsOf(group)
	if err != nil || !maps.Equal(reported, ends) {
		return errors.Join(violated("V", "%s has committed %v of %v", group, reported, ends), err)
	}
	return nil
}

// writes returns the records that must be in the events topic, and the records that may be.
func (b *Tracker) writes(reads []history.Read) (must, may []history.Write) {
	found := map[history.Key]int32{}
	for _, r := range reads {
		found[r.Key] = r.Partition
	}
	for key, e := range b.entries {
		write := history.Write{Key: key, Partition: e.partitions[0], DueMs: e.dueMs}
		if partition, ok := found[key]; ok && slices.Contains(e.partitions, partition) {
			write.Partition = partition
		}
		if may = append(may, write); e.isAcked && !e.mayEnd {
			must = append(must, write)
		}
	}
	return must, may
}

func (b *Tracker) lost(reads []history.Read) error {
	b.Lock()
	defer b.Unlock()
	must, _ := b.writes(reads)
	return OracleError("L", history.Lost(must, reads))
}

// verify compares the final contents of the events topic with the responses that producers and
// consumers received.
func (b *Tracker) verify(reads []history.Read) error {
	b.Lock()
	defer b.Unlock()
	_, may := b.writes(reads)
	ordered := slices.DeleteFunc(slices.Clone(reads), func(r history.Read) bool {
		return r.Producer != plain
	})
	all := []error{
		OracleError("D", history.Duplicate(reads)), OracleError("P", history.Phantom(may, reads)),
		OracleError("O", history.OutOfOrder(ordered)), OracleError("O", history.Dense(reads)),
		OracleError("S", history.Early(slices.Concat(reads, slices.Collect(maps.Values(b.seen))))),
	}
	if len(b.seen) > len(reads) {
		all = append(all, violated("L", "the readers have seen %d records, and %d are left",
			len(b.seen), len(reads)))
	}
	for i, found := 0, 0; i < len(reads) && found < violationsMax; i++ {
		if err := b.verifyRecord(reads[i]); err != nil {
			all, found = append(all, err), found+1
		}
	}
	return errors.Join(all...)
}

func (b *Tracker) verifyRecord(r history.Read) error {
	seen, isSeen := b.seen[recordKey{r.Partition, r.Offset}]
	e := b.entries[r.Key]
	switch {
	case !isSeen:
		return violated("G", "the readers have skipped %+v", r)
	case seen.Key != r.Key || seen.StampMs != r.StampMs:
		return violated("O", "the readers have seen %+v, and now there is %+v", seen, r)
	case e != nil && e.offset >= 0 && e.offset != r.Offset:
		return violated("O", "%+v was acknowledged at offset %d", r, e.offset)
	case e != nil && e.endedMs != 0 && r.StampMs > e.endedMs:
		return violated("P", "%+v was delivered, although it was cancelled or replaced at %d", r,
			e.endedMs)
	}
	return nil
}

// verifyCopies checks that each event was copied exactly once, by a transaction that was not
// aborted.
func (w *World) verifyCopies(originals []history.Read) {
	var writes []history.Write
	for _, r := range originals {
		key := history.Key{Producer: int(r.Partition), Number: int(r.Offset)}
		writes = append(writes, history.Write{Key: key, Partition: (r.Partition + 1) % Partitions})
	}
	records, reads := w.AwaitWritten(copies, writes)
	w.Check(OracleError("D", history.Duplicate(reads)), OracleError("S", history.Early(reads)))
	var ordered []history.Read
	for i, r := range reads {
		if r.DueMs == 0 {
			ordered = append(ordered, r)
		}
		reads[i].DueMs = 0 // Each attempt has a different due time.
	}
	w.Check(OracleError("P", history.Phantom(writes, reads)),
		OracleError("O", history.OutOfOrder(ordered)))
	w.Tracker.Lock()
	defer w.Tracker.Unlock()
	for _, r := range records {
		if n, err := strconv.Atoi(string(r.Key)); err != nil || w.Tracker.aborted[n] {
			w.Tracker.violationLocked(
				"P: offset %d of partition %d of copies is of the aborted transaction %q",
				r.Offset, r.Partition, r.Key)
		}
	}
}

func (w *World) logStats(reads []history.Read) {
	text := fmt.Sprintf("%d events; longest wait:", len(reads))
	for _, work := range []string{acks, idOps, transactions, commits} {
		p := w.Tracker.progressOf(work)
		text += fmt.Sprintf(" %s %s (of %d),", work, p.longest.Round(time.Millisecond), p.count)
	}
	w.Logf("%s %s", text, Lateness(reads))
}

// Lateness describes how late the scheduled records among reads were delivered.
func Lateness(reads []history.Read) string {
	var late []int64
	for _, r := range reads {
		if r.DueMs != 0 {
			late = append(late, r.StampMs-r.DueMs)
		}
	}
	slices.Sort(late)
	return fmt.Sprintf("late: median %d ms, p99 %d ms, max %d ms",
		late[len(late)/2], late[len(late)*99/100], late[len(late)-1])
}
