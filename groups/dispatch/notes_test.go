package dispatch_test

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// noteStore holds the notes of a partition in the harness.
type noteStore struct {
	sync.Mutex
	byKey          map[int64][][]byte
	appends, bytes int
	// isOff simulates a topic without history. While isFailing is set, appends fail, but are stored if
	// keepsFailed is set too.
	isOff, isFailing, keepsFailed bool
	lacksSchedule                 bool
	// isIdle simulates a single node without a commit to share, and isCut a key with too many notes.
	isIdle, isCut bool
}

func (s *noteStore) change(f func(*noteStore)) {
	s.Lock()
	defer s.Unlock()
	f(s)
}

func (l *leaderLog) HasSchedule() (has bool) {
	l.p.notes.change(func(s *noteStore) { has = !s.lacksSchedule })
	return has
}

func (l *leaderLog) StoresNotes() (stores bool) {
	l.p.notes.change(func(s *noteStore) { stores = !s.isOff })
	return stores
}

func (l *leaderLog) AppendNotes(_ context.Context, notes []dispatch.Note, due <-chan struct{}) (err error) {
	waits := false
	l.p.notes.change(func(s *noteStore) { waits = s.isIdle })
	if waits {
		<-due
	}
	if l.Check() != nil || l.epoch < l.p.epoch || l.n.isCrashing.Load() {
		return errNotLeader
	}
	l.p.notes.change(func(s *noteStore) {
		if s.isFailing {
			err = errors.New("the disk is full")
		}
		if s.isFailing && !s.keepsFailed {
			return
		}
		s.appends++
		if s.byKey == nil {
			s.byKey = map[int64][][]byte{}
		}
		for _, n := range notes {
			if len(n.Data) > dispatch.NoteBytesMax {
				l.n.w.t.Errorf("a note has %d bytes", len(n.Data))
			}
			s.byKey[n.Key], s.bytes = append(s.byKey[n.Key], n.Data), s.bytes+len(n.Data)
		}
	})
	return err
}

func (l *leaderLog) Notes(_ context.Context, key int64) (notes [][]byte, isCut bool, _ error) {
	l.p.notes.change(func(s *noteStore) { notes, isCut = slices.Clone(s.byKey[key]), s.isCut })
	return notes, isCut, nil
}

// jobHistories returns the history of each offset of a partition, without waiting for a change in flight.
func (w *harness) jobHistories(p *partition) []dispatch.JobHistory {
	ctx, cancel := context.WithCancel(w.t.Context())
	cancel()
	return must(p.leader.d.JobHistories(ctx, p.key, w.storedJobs(p)))
}

func (w *harness) storedJobs(p *partition) []dispatch.StoredJob {
	stored, jobs := w.progress(p), make([]dispatch.StoredJob, p.end)
	for i := range jobs {
		jobs[i] = dispatch.StoredJobOf(groupID, &stored, batch.Offset(i), clock.ToMs(w.clock.Now()))
	}
	return jobs
}
