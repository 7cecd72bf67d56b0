package replication

import (
	"errors"
	"fmt"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/txnindex"
)

// learnTransactions finds out which transactions are open at the end of the partition log: those of
// the producer snapshot, and what has become of them and of others since. All of the log is
// durable. The window is complete but for its transactions.
func (p *Partition) learnTransactions(r *windowReplay) error {
	if err := p.openAborted(r.snapshot.abortedEnd); err != nil {
		return err
	}
	for _, first := range p.mu.window.openTransactions() {
		p.mu.unstable.begin(first)
	}
	if r.transactional {
		from := max(r.snapshot.ends[visible], p.log.Start())
		if err := eachTransactional(p.log, from, p.log.End(), p.replayTransactional); err != nil {
			return fmt.Errorf("replay transactions of partition %s: %w", p.Name(), err)
		}
	}
	p.mu.unstable.passed(p.log.End())
	p.firstUnstable.Store(int64(p.mu.unstable.first()))
	return nil
}

// openAborted opens the transaction index as it was at the producer snapshot.
func (p *Partition) openAborted(end batch.Offset) (err error) {
	p.aborted, err = txnindex.Open(p.node.FS, p.dir, end)
	if errors.Is(err, txnindex.ErrDamaged) {
		return p.rebuildAborted()
	}
	return err
}

// replayTransactional takes the next transactional batch of the partition log; of one with records,
// only the header.
func (p *Partition) replayTransactional(b batch.Batch) error {
	id := b.ProducerID()
	if p.mu.window.gateOf(id) == nil {
		return nil // of nobody
	}
	if !b.IsControl() {
		p.beginLocked(id, b.BaseOffset())
		return nil
	}
	m, ok, err := batch.ReadMarker(b)
	if err != nil || !ok {
		return err
	}
	if p.endLocked(id, b.BaseOffset(), m) < abortedUnsavedMax {
		return nil
	}
	return p.aborted.Save() // Without a snapshot, this may be all that the log has ever had.
}

// eachTransactional calls fn for every transactional batch that holds an offset in [from, to). It
// reads the markers, and of the others only the headers. Those that compaction has emptied are left
// out: their transactions have ended, and their markers may be gone.
func eachTransactional(
	l *log.Log, from, to batch.Offset, fn func(b batch.Batch) error,
) error {
	var buf []byte
	return l.Headers(from, to, func(h batch.Batch, _ int) error {
		if !h.IsTransactional() || h.Count() == 0 {
			return nil
		}
		if !h.IsControl() {
			return fn(h)
		}
		var err error
		if buf, err = readWhole(l, buf[:0], h); err != nil {
			return err
		}
		if len(buf) == 0 { // a compaction has removed it meanwhile
			return nil
		}
		return fn(buf)
	})
}

// readWhole appends the batch of a header to dst.
func readWhole(l *log.Log, dst []byte, h batch.Batch) ([]byte, error) {
	return l.Read(dst, log.ReadRequest{
		From: h.BaseOffset(), Bound: h.LastOffset() + 1, MaxBytes: h.Length(), MinOne: true,
	})
}
