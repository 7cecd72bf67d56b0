package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// checkTimeout limits the question to another broker whether a silent leader has been replaced.
const checkTimeout = 500 * time.Millisecond

// errUnassigned means that there is currently no broker to fetch from.
var errUnassigned = errors.New("no partition with a leader is assigned")

// TopicError is the error of one of the worker's topics.
type TopicError struct {
	Topic string
	Err   error
}

// Error implements error.
func (e *TopicError) Error() string { return fmt.Sprintf("topic %s: %v", e.Topic, e.Err) }

// Unwrap returns the broker's error.
func (e *TopicError) Unwrap() error { return e.Err }

// leader is the broker that leads a partition.
type leader struct{ node, epoch int32 }

// routes is what the worker knows about its partitions and their leaders.
type routes struct {
	assigned []partition
	brokers  []int32
	leaders  map[partition]leader
	names    map[[16]byte]string // by topic ID; replaced and never changed, because requests read it

	// isRouted means that the sessions reflect the assignment, and that no error has cast doubt on the
	// leaders.
	isRouted bool
	// refreshAt and checkAt are the earliest times of the next requests of maybeRefresh and
	// watchOverdue. checkAt is never while its request is in flight.
	refreshAt, checkAt time.Duration
	isRefreshing       bool
	checks             int
}

func (w *worker) metadata(
	ctx context.Context, node int32, timeout time.Duration,
) (*kmsg.MetadataResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	return w.cluster.metadata(ctx, node)
}

// adopt replaces the known brokers and leaders. It returns the error of the first topic with one.
func (r *routes) adopt(a *kmsg.MetadataResponse) (err error) {
	r.brokers, r.leaders, r.names = nil, leadersOf(a), map[[16]byte]string{}
	for _, b := range a.Brokers {
		r.brokers = append(r.brokers, b.NodeID)
	}
	for _, t := range a.Topics {
		if t.Topic == nil {
			continue
		}
		r.names[t.TopicID] = *t.Topic
		if t.ErrorCode != 0 && err == nil {
			err = &TopicError{*t.Topic, errorForCode(t.ErrorCode, nil)}
		}
	}
	return err
}

func leadersOf(a *kmsg.MetadataResponse) map[partition]leader {
	leaders := map[partition]leader{}
	for _, t := range a.Topics {
		for _, p := range t.Partitions {
			if p.Leader >= 0 {
				leaders[partition{t.TopicID, p.Partition}] = leader{p.Leader, p.LeaderEpoch}
			}
		}
	}
	return leaders
}

// maybeRefresh asks for the leaders if the worker is in doubt about them.
func (w *worker) maybeRefresh(ctx context.Context) {
	isNeeded := !w.isStopping() || slices.ContainsFunc(w.sessions, (*session).hasLocks)
	if w.isRouted || w.isRefreshing || !isNeeded || !w.isDue(w.refreshAt) {
		return
	}
	// A doubt that arises during the request clears isRouted again.
	w.isRouted, w.isRefreshing, w.refreshAt = true, true, w.now+retryBackoff
	w.goroutines.Go(func() {
		a, err := w.metadata(ctx, anyBroker, requestTimeout)
		w.post(func() { w.handleMetadata(a, err) })
	})
}

func (w *worker) handleMetadata(a *kmsg.MetadataResponse, err error) {
	w.isRefreshing = false
	if err == nil {
		err = w.adopt(a)
		if w.route() == 0 {
			err = cmp.Or(err, errUnassigned)
		}
	}
	if hasCode(err, kerr.TopicAuthorizationFailed) {
		w.stop(err)
	}
	w.noteTrouble(fromMetadata, err)
	w.isRouted = w.isRouted && err == nil
}

// route places each assigned partition in the session with its leader, and returns how many it has
// placed. The responding broker may not yet know all partitions that the coordinator has assigned.
func (w *worker) route() (placed int) {
	byLeader := map[int32]map[partition]bool{}
	for _, p := range w.assigned {
		if l, ok := w.leaders[p]; ok {
			if byLeader[l.node] == nil {
				byLeader[l.node] = map[partition]bool{}
			}
			byLeader[l.node][p] = true
			placed++
		}
	}
	for node := range byLeader {
		w.sessionWith(node)
	}
	w.moveJobs()
	for _, s := range w.sessions {
		s.wanted = byLeader[s.node]
	}
	w.isRouted = w.isRouted && placed == len(w.assigned)
	return placed
}

// sessionWith returns the session with a broker, which it adds if there is none.
func (w *worker) sessionWith(node int32) *session {
	i := slices.IndexFunc(w.sessions, func(s *session) bool { return s.node == node })
	if i < 0 {
		i, w.sessions = len(w.sessions), append(w.sessions, newSession(node))
	}
	return w.sessions[i]
}

func (w *worker) isOverdue(s *session) bool {
	return s.request != nil && w.isDue(s.request.sentAt+s.request.wait+retryBackoff)
}

// watchOverdue asks the other brokers for the leaders while a response is overdue. A leader that
// hangs or is cut off cannot report that it has been replaced.
func (w *worker) watchOverdue(ctx context.Context) {
	var silent []int32
	for _, s := range w.sessions {
		if w.isOverdue(s) {
			silent = append(silent, s.node)
			if (s.request.isRenewal || len(s.wanted) == 0) && !s.hasLocks() {
				s.request.cancel() // This frees the slots that the request has reserved.
			}
		}
	}
	if len(silent) == 0 || len(w.brokers) < 2 || !w.isDue(w.checkAt) {
		return
	}
	others := slices.DeleteFunc(slices.Clone(w.brokers),
		func(node int32) bool { return slices.Contains(silent, node) })
	if len(others) == 0 { // One silent coordinator delays the responses of all brokers.
		others = w.brokers
	}
	w.checks, w.checkAt = w.checks+1, never
	node := others[w.checks%len(others)]
	w.goroutines.Go(func() {
		a, err := w.metadata(ctx, node, checkTimeout)
		w.post(func() {
			w.checkAt = w.now + retryBackoff
			if err == nil {
				w.handleCheck(leadersOf(a))
			}
		})
	})
}

// handleCheck applies the leaders that are newer than the known ones. The jobs that cannot move
// away from a silent broker are lost.
func (w *worker) handleCheck(leaders map[partition]leader) {
	for p, l := range leaders {
		if known, ok := w.leaders[p]; ok && l.epoch > known.epoch {
			w.leaders[p] = l
		}
	}
	w.route()
	for _, s := range w.sessions {
		for j := range s.jobs {
			l, ok := leaders[j.id().partition]
			if ok && l.node != s.node && l.epoch > j.leaderEpoch && w.isOverdue(s) {
				w.lose(j, fmt.Errorf("broker %d has become the partition's leader", l.node))
			}
		}
	}
}
