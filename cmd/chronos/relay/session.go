package relay

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/task"
)

const (
	// retryInterval is the least time between two attempts at the partitions that wait.
	retryInterval = 5 * time.Second
	// resumeWindow is how long after its use a code of --resume covers the gaps that are found.
	resumeWindow = time.Minute
	// roundInterval is the least time between two transactions, unless there is a backlog.
	roundInterval = 10 * time.Millisecond
	// The size of transactions doubles while they take less than roundTime, and halves otherwise.
	roundTime = time.Second
)

// session copies records in one producer epoch. Any failure of the target ends it, and the next
// session finds out from the stored position what was committed. One goroutine owns it.
type session struct {
	*route
	w        *writer
	position position // as committed
	source   topic
	reader   *reader
	held     map[int32]*record // the refused record at which a partition waits
	// isStalled is set if the reader has left out or given up a partition that is not held.
	isStalled             bool
	retryAt, resumesUntil time.Duration
}

// runSession returns nil when ctx ends or the member is no longer active.
func (r *route) runSession(ctx context.Context, m *member, v *view) error {
	client, err := r.o.To.NewStreamClient(DefaultName,
		append(slices.Clip(quickRetries), explicitTransactions())...)
	if err != nil {
		return err
	}
	defer client.Close()
	s := &session{
		route: r, w: &writer{client: client, lanes: map[place]*lane{}}, held: map[int32]*record{},
		reader: r.read(topic{}, nil),
	}
	defer func() { s.reader.fetchers.Stop() }()
	if err := s.begin(ctx, m); err != nil {
		return fmt.Errorf("target: %w", err)
	}
	began := r.o.Clock.Elapsed()
	err = s.reopen(ctx, v.source)
	for size := chunkBytes; err == nil && ctx.Err() == nil && m.isActive.Load(); {
		select {
		case <-ctx.Done():
		case <-m.changed:
		case later := <-r.views:
			if err = v.update(later); err == nil && v.at > began {
				err = s.observe(ctx, v)
			}
		case first := <-s.reader.chunks:
			size, err = s.round(ctx, first, size)
		}
	}
	return err
}

// begin fences all earlier sessions, and then loads what they have committed.
func (s *session) begin(ctx context.Context, m *member) (err error) {
	ctx, cancel := context.WithTimeout(ctx, transactionTimeout)
	defer cancel()
	s.w.topics = describe(ctx, s.w.client, s.writtenTopics()...)
	for _, t := range s.w.topics {
		if t.isMissing() {
			return errRejoin
		} else if t.err != nil {
			return t.err
		}
	}
	if err := m.confirm(ctx, s.id); err != nil {
		return err
	}
	if !s.o.AtLeastOnce {
		s.w.txn, err = fence(ctx, s.w.client, s.id, s.o.Clock)
		if err != nil {
			return err
		}
	}
	if !m.isChecked {
		if err := s.checkReverse(ctx, s.w.topics[s.id].cluster); err != nil {
			return err
		}
		m.isChecked = true
	}
	if _, err := s.transact(ctx, nil, barrierKey, s.Route.String()); err != nil {
		return err
	}
	s.position, err = s.load(ctx, s.w.lanes[place{s.id, 0}].response.BaseOffset)
	if err != nil {
		return fmt.Errorf("cannot read the position in topic %s: %w", s.id, err)
	}
	s.status.become(Active, s.position.Marks...)
	return nil
}

func (s *session) resumeCode() string { return fmt.Sprint(s.digest(), "-", s.position.Resumed+1) }

// withRemedy completes the message of a gap or of a replaced source.
func (s *session) withRemedy(err error) error {
	return fmt.Errorf("%w, restart all instances with --resume %s", err, s.resumeCode())
}

// reopen replaces the reader with one that starts at the committed position.
func (s *session) reopen(ctx context.Context, source topic) error {
	s.reader.fetchers.Stop()
	s.source, s.isStalled, s.reader = source, false, s.read(source, nil)
	resumes := slices.Contains(s.o.Resume, s.resumeCode())
	next, err := s.position.fit(source, resumes)
	if err != nil {
		s.status.set(about{subject: aboutIdentity}, s.withRemedy(err))
		for p := range s.position.Marks {
			s.status.set(about{aboutReading, int32(p)}, nil)
		}
		return nil
	}
	s.status.set(about{subject: aboutIdentity}, nil)
	if resumes {
		s.logger.Warn("resuming with the source as it is now", zap.String("code", s.resumeCode()))
		next.Resumed, s.resumesUntil = next.Resumed+1, s.o.Clock.Elapsed()+resumeWindow
	}
	if resumes || next.Source != s.position.Source || len(next.Marks) != len(s.position.Marks) {
		if err := s.commit(ctx, next, nil); err != nil {
			return err
		}
	}
	var cursors []*cursor
	for i, m := range next.Marks {
		if p, n := int32(i), len(s.w.topics[s.Target].leaders); s.o.KeepPartitions && i >= n {
			s.status.set(about{aboutReading, p}, fmt.Errorf("partition %d of %s waits, because the target "+
				"has only %d; add partitions to %s, or omit --keep-partitions", p, s.Source, n, s.Target))
			s.isStalled = true
		} else if s.held[p] == nil {
			cursors = append(cursors, &cursor{mark: m, partition: p})
		}
	}
	s.reader = s.read(source, cursors)
	return nil
}

// observe follows the changes of leaders and partitions, and retries the partitions that wait.
func (s *session) observe(ctx context.Context, v *view) error {
	if isReplaced(s.w.topics, v.written) {
		return errRejoin
	}
	s.status.set(about{subject: aboutSession}, nil)
	for name, t := range v.written {
		if t.err == nil && len(t.leaders) >= len(s.w.topics[name].leaders) { // A broker may lag.
			s.w.topics[name] = t
		}
	}
	isSame := v.source.id == s.source.id && slices.Equal(v.source.leaders, s.source.leaders)
	isDue := v.at >= s.retryAt && (s.isStalled || len(s.held) > 0)
	if v.sourceDown > 0 || isSame && !isDue {
		return nil
	}
	s.retryAt = v.at + retryInterval
	if held := slices.Collect(maps.Values(s.held)); len(held) > 0 {
		clear(s.held)
		if err := s.commit(ctx, s.position, held); err != nil {
			return err
		}
		if isSame && !s.isStalled && len(s.held) == len(held) {
			return nil // A new reader would interrupt slow fetches.
		}
	}
	return s.reopen(ctx, v.source)
}

// round copies up to size bytes of what the reader has, and returns the size of the next round.
func (s *session) round(ctx context.Context, first chunk, size int) (int, error) {
	began := s.o.Clock.Elapsed()
	records, failed := s.reader.take(first, size)
	hasBacklog := len(s.reader.chunks) > 0
	next := s.position
	next.Marks = slices.Clone(next.Marks)
	for _, c := range failed {
		err := fmt.Errorf("partition %d of %s waits: %w", c.partition, s.Source, c.err)
		if g, isGap := errors.AsType[*gap](err); isGap && began < s.resumesUntil {
			s.logger.Warn("resuming after a gap", zap.Int32("partition", c.partition),
				zap.String("cause", g.cause), zap.Int64("offset", g.resumeAt))
			next.Marks[c.partition], s.retryAt, err = markAt(g.resumeAt), 0, nil
		} else if isGap {
			err = s.withRemedy(err)
		}
		s.status.set(about{aboutReading, c.partition}, err)
		s.isStalled = true
	}
	if len(records) == 0 && slices.Equal(next.Marks, s.position.Marks) {
		return size, nil
	}
	err := s.commit(ctx, next, records)
	took := s.o.Clock.Elapsed() - began
	if took > roundTime {
		return max(size/2, chunkBytes), err
	} else if took < roundInterval && !hasBacklog {
		task.Sleep(s.o.Clock, roundInterval-took, ctx.Done())
	}
	return min(size*2, s.roundBytes), err
}
