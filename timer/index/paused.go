package index

import (
	"context"

	"github.com/chronosdb/chronosdb/timer/dues"
	"github.com/chronosdb/chronosdb/timer/entry"
)

const (
	// pausedMax bounds the paused records that a summary knows.
	pausedMax = 1 << 16
	// pausedChunk is small, because most recurring records are far apart in the index.
	pausedChunk = 256
)

// pausedKeys has the keys of a partition's paused records. It is not stored, so after a start it
// covers only the keys below unread, and those that have changed since.
type pausedKeys struct {
	keys   map[entry.Key]struct{}
	unread entry.Key
}

func (p *pausedKeys) note(entries []entry.Entry) {
	for i := range entries {
		switch e := &entries[i]; {
		case !e.Flags.Has(entry.Recurs):
		case !e.Flags.Has(entry.Paused) || !dues.AwaitsDelivery(e.Flags):
			delete(p.keys, e.Key)
		case p.keys == nil:
			p.keys = map[entry.Key]struct{}{e.Key: {}}
		case len(p.keys) < pausedMax:
			p.keys[e.Key] = struct{}{}
		}
	}
}

func (p *pausedKeys) apply(c *Change) {
	if len(p.keys) > 0 {
		for _, removed := range [][]entry.Key{c.Remove, c.merged} {
			for _, k := range removed {
				delete(p.keys, k)
			}
		}
	}
	p.note(c.Add)
	p.note(c.Update)
}

// Paused returns the due times of the paused records, in no order. The first call reads the
// recurring entries. If ctx ends before that is done, isComplete is false, and the next call goes
// on.
func (s *Summary) Paused(ctx context.Context) (all []UnixMs, isComplete bool, err error) {
	for err == nil {
		var from entry.Key
		s.locked(func() { from = s.unreadRecurring() })
		isComplete = from == entry.MaxKey
		if isComplete || ctx.Err() != nil {
			break
		}
		select {
		case s.gate <- struct{}{}:
			err = s.readPaused()
			s.leave()
		case <-ctx.Done():
		}
	}
	s.locked(func() {
		for k := range s.mu.paused.keys {
			all = append(all, k.Due)
		}
	})
	return all, isComplete, err
}

// unreadRecurring returns a lower bound of the recurring entries that Paused has yet to read. The
// caller holds the lock.
func (s *Summary) unreadRecurring() entry.Key {
	p := &s.mu.paused
	if p.unread == entry.MaxKey {
		return p.unread
	}
	if due := s.mu.Next(p.unread.Due, true); due == entry.Never {
		p.unread = entry.MaxKey
	} else {
		p.unread = entry.Max(p.unread, entry.FirstKeyAt(due))
	}
	return p.unread
}

// readPaused reads one chunk. The caller holds the gate.
func (s *Summary) readPaused() error {
	var from entry.Key
	s.locked(func() { from = s.unreadRecurring() })
	chunk := make([]entry.Entry, 0, pausedChunk)
	err := s.ix.Scan(s.p, from, pausedChunk, func(e entry.Entry) bool {
		chunk = append(chunk, e)
		return true
	})
	if err != nil {
		return err
	}
	s.locked(func() {
		s.mu.paused.note(chunk)
		s.mu.paused.unread = entry.MaxKey
		if len(chunk) == pausedChunk {
			s.mu.paused.unread = chunk[pausedChunk-1].Key.After()
		}
	})
	return nil
}
