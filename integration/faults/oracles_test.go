package faults

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/chronosdb/chronosdb/integration/history"
)

func lettered(oracle string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", oracle, err)
}

// judge ends the load, lets all that is under way arrive, and asks every oracle.
func (w *world) judge() {
	w.calm()
	// Its end is that of the test, if a producer hangs.
	hangs := time.AfterFunc(*patience, w.others.cancel)
	w.senders.stop()
	if err := w.producer.Flush(w.others.ctx); !hangs.Stop() || err != nil {
		w.Fatalf("V: producers still wait for answers after %s", *patience)
	}
	w.await(w.nothingWaits)
	var reads []history.Read
	w.await(func() error {
		records, err := w.readAll(events)
		if err != nil {
			return err
		}
		reads = readsOf(records)
		return errors.Join(w.book.lost(reads), w.hasCommitted(readers, reads), w.hasCommitted(copier, reads))
	})
	w.check(w.book.judge(reads))
	w.judgeCopies(reads)
	w.logFigures(reads)
}

// nothingWaits finds what was not delivered, or was ended and is still there.
func (w *world) nothingWaits() error {
	for _, node := range nodes {
		waiting, err := w.Broker(node).Metrics().Sum("chronos_pending_records")
		if err != nil || waiting > 0 {
			return errors.Join(fmt.Errorf("S: %v records wait at broker %d", waiting, node), err)
		}
	}
	return nil
}

func (w *world) hasCommitted(group string, reads []history.Read) error {
	ends := map[int32]int64{}
	for _, r := range reads {
		ends[r.Partition] = r.Offset + 1
	}
	told, err := w.offsetsOf(group)
	if err != nil || !maps.Equal(told, ends) {
		return errors.Join(fmt.Errorf("V: %s has committed %v of %v", group, told, ends), err)
	}
	return nil
}

// writes returns what has to be among the events, and what may be.
func (b *book) writes(reads []history.Read) (must, may []history.Write) {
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

func (b *book) lost(reads []history.Read) error {
	b.Lock()
	defer b.Unlock()
	must, _ := b.writes(reads)
	return lettered("L", history.Lost(must, reads))
}

// judge holds the events against what producers and readers were told.
func (b *book) judge(reads []history.Read) error {
	b.Lock()
	defer b.Unlock()
	_, may := b.writes(reads)
	ordered := slices.DeleteFunc(slices.Clone(reads), func(r history.Read) bool { return r.Producer != plain })
	all := []error{
		lettered("D", history.Duplicate(reads)), lettered("P", history.Phantom(may, reads)),
		lettered("O", history.OutOfOrder(ordered)), lettered("O", history.Dense(reads)),
		lettered("S", history.Early(slices.Concat(reads, slices.Collect(maps.Values(b.seen))))),
	}
	if len(b.seen) > len(reads) {
		all = append(all, fmt.Errorf("L: the readers have seen %d records, and %d are left", len(b.seen), len(reads)))
	}
	for i, found := 0, 0; i < len(reads) && found < breachesMax; i++ {
		if err := b.judgeOne(reads[i]); err != nil {
			all, found = append(all, err), found+1
		}
	}
	return errors.Join(all...)
}

func (b *book) judgeOne(r history.Read) error {
	seen, isSeen := b.seen[place{r.Partition, r.Offset}]
	e := b.entries[r.Key]
	switch {
	case !isSeen:
		return fmt.Errorf("G: the readers have skipped %+v", r)
	case seen.Key != r.Key || seen.StampMs != r.StampMs:
		return fmt.Errorf("O: the readers have seen %+v, and now there is %+v", seen, r)
	case e != nil && e.offset >= 0 && e.offset != r.Offset:
		return fmt.Errorf("O: %+v was acknowledged at offset %d", r, e.offset)
	case e != nil && e.endedMs != 0 && r.StampMs > e.endedMs:
		return fmt.Errorf("P: %+v has come, though it was cancelled or replaced by %d", r, e.endedMs)
	}
	return nil
}

// judgeCopies wants each event copied once, by a transaction that was not aborted.
func (w *world) judgeCopies(originals []history.Read) {
	var writes []history.Write
	for _, r := range originals {
		key := history.Key{Producer: int(r.Partition), Number: int(r.Offset)}
		writes = append(writes, history.Write{Key: key, Partition: (r.Partition + 1) % partitions})
	}
	records, reads := w.awaitWritten(copies, writes)
	w.check(lettered("D", history.Duplicate(reads)), lettered("S", history.Early(reads)))
	var ordered []history.Read
	for i, r := range reads {
		if r.DueMs == 0 {
			ordered = append(ordered, r)
		}
		reads[i].DueMs = 0 // each attempt has its own
	}
	w.check(lettered("P", history.Phantom(writes, reads)), lettered("O", history.OutOfOrder(ordered)))
	w.book.Lock()
	defer w.book.Unlock()
	for _, r := range records {
		if n, err := strconv.Atoi(string(r.Key)); err != nil || w.book.aborted[n] {
			w.book.breachLocked("P: offset %d of partition %d of copies is of the aborted transaction %q",
				r.Offset, r.Partition, r.Key)
		}
	}
}

func (w *world) logFigures(reads []history.Read) {
	text := fmt.Sprintf("%d events; longest wait:", len(reads))
	for _, work := range []string{acks, names, transactions, commits} {
		p := w.book.paceOf(work)
		text += fmt.Sprintf(" %s %s (of %d),", work, p.longest.Round(time.Millisecond), p.count)
	}
	w.Logf("%s %s", text, lateness(reads))
}

func lateness(reads []history.Read) string {
	var late []int64
	for _, r := range reads {
		if r.DueMs != 0 {
			late = append(late, r.StampMs-r.DueMs)
		}
	}
	slices.Sort(late)
	return fmt.Sprintf("late: median %d ms, p99 %d ms, most %d ms",
		late[len(late)/2], late[len(late)*99/100], late[len(late)-1])
}
