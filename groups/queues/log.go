package queues

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/tier"
	idhistory "github.com/chronosdb/chronosdb/timer/history"
)

// notesWaitMax is how long a read of notes waits for the partition's index.
const notesWaitMax = 2 * time.Second

// leaderLog implements dispatch.Log for a partition during one leader epoch.
type leaderLog struct {
	n     *Node
	p     *partition.Partition
	epoch batch.LeaderEpoch
	// searchedAt is the time of the first InitialOffset. A search for a time that moves on could need
	// another download at each attempt.
	searchedAt clock.UnixMs
	target     atomic.Pointer[letterTarget]
}

// ErrRemote matches every *dispatch.RemoteError.
var ErrRemote error = &dispatch.RemoteError{}

// convert turns an error of remote storage into the dispatcher's form.
func (l *leaderLog) convert(err error) error {
	if !errors.Is(err, tier.ErrUnavailable) {
		return err
	}
	remote := &dispatch.RemoteError{Cause: err, LocalStart: l.p.LocalStart()}
	if pending := tier.AsPending(err); pending != nil {
		remote.Notify = pending.Notify
	}
	return remote
}

// ReadBatches reads up to the high watermark, and waits for a download.
func (n *Node) ReadBatches(
	ctx context.Context, p *partition.Partition, from batch.Offset, maxBytes int,
) ([]byte, error) {
	return (&leaderLog{n: n, p: p, epoch: p.LeaderEpoch()}).Await(ctx, nil, from, maxBytes)
}

func (l *leaderLog) Topic() string { return l.p.Topic() }

func (l *leaderLog) LeaderEpoch() batch.LeaderEpoch { return l.epoch }

func (l *leaderLog) EpochEnd(e batch.LeaderEpoch) batch.Offset {
	_, end := l.p.EpochEnd(e)
	if l.Check() != nil { // After leadership is lost, the log may be truncated or incomplete.
		return batch.NoOffset
	}
	return end
}

func (l *leaderLog) Check() error { return l.p.InEpoch(l.epoch).Check() }

func (l *leaderLog) Settings(group string) dispatch.Settings {
	s, to := l.n.settings(group, l.p.Config().Retry), l.letterTarget(group)
	s.DeadLetterTopic, s.IsAutomatic = to.topic, to.isAutomatic
	// Dead-lettering a record of the dead-letter topic itself would loop forever.
	s.WritesDeadLetters = to.topic != "" && to.topic != l.p.Topic()
	if group == l.p.Topic() && l.n.IsWorkflowQueue(group) {
		s.WritesDeadLetters, s.StallsRuns = true, true
		s.IsPaused = s.IsPaused || l.p.Runs().StandStill()
	}
	s.SparesBelow = l.p.SparesBelow()
	return s
}

func (l *leaderLog) InitialOffset(group string) (batch.Offset, error) {
	c := l.n.config(group)
	l.searchedAt = cmp.Or(l.searchedAt, l.n.now())
	first, err := l.p.OffsetAt(resetTime(c, l.searchedAt), c.ReadsCommitted)
	named, _ := c.NamedDeadLetterTopic()
	isDefault := c.LookbackMs() == metadata.ResetToLatest && named == ""
	if skipped := first - l.Start(); err == nil && isDefault && skipped > 0 {
		l.n.o.Logger.Warn("a new share group starts after the existing records; if they are jobs, "+
			"run chronos queue create, which says how to get them back",
			zap.String("group", fmt.Sprintf("%.100s", group)), zap.String("partition", l.p.Name()),
			zap.Int64("records", int64(skipped)))
	}
	return first, l.convert(err)
}

func (l *leaderLog) Start() batch.Offset { return l.p.LogStart() }

func (l *leaderLog) End(isCommitted bool) batch.Offset {
	if isCommitted {
		return l.p.LastStable()
	}
	return l.p.HighWatermark()
}

func (l *leaderLog) Read(
	dst []byte, from batch.Offset, maxBytes int, isCommitted bool,
) ([]byte, []dispatch.Aborted, error) {
	return l.read(tier.Reader{}, dst, from, maxBytes, isCommitted)
}

func (l *leaderLog) ReadFor(
	group string, dst []byte, from batch.Offset, maxBytes int, isCommitted bool,
) ([]byte, []dispatch.Aborted, error) {
	return l.read(tier.Reader{Group: group, Topic: l.Topic()}, dst, from, maxBytes, isCommitted)
}

func (l *leaderLog) Acquired(group string, last batch.Offset) {
	if remote := l.p.Remote(); remote != nil && last+1 >= l.p.LocalStart() {
		remote.EndTurn(tier.Reader{Group: group, Topic: l.Topic()})
	}
}

func (l *leaderLog) read(
	who tier.Reader, dst []byte, from batch.Offset, maxBytes int, isCommitted bool,
) (_ []byte, aborted []dispatch.Aborted, err error) {
	dst, state, err := l.p.Read(dst, partition.FetchRead{
		From: from, MaxBytes: maxBytes, MinOne: true, ReadCommitted: isCommitted,
		CurrentEpoch: l.epoch, LastFetchedEpoch: batch.NoLeaderEpoch, Reader: who,
	})
	for _, t := range state.Aborted {
		aborted = append(aborted, dispatch.Aborted(t))
	}
	return dst, aborted, l.convert(err)
}

func (l *leaderLog) HasSchedule() bool { return l.p.Schedule() != nil }

func (l *leaderLog) StoresNotes() bool { return l.p.Config().HistoryMs > 0 }

func (l *leaderLog) AppendNotes(
	ctx context.Context, notes []dispatch.Note, due <-chan struct{},
) error {
	all, now := make([]idhistory.Note, len(notes)), l.n.now()
	for i, note := range notes {
		all[i] = idhistory.Note{Offset: batch.Offset(note.Key), Time: now, Data: note.Data}
	}
	if err := l.p.AppendNotes(all); err != nil {
		return err
	}
	// Another leader may have replaced the notes in the meantime.
	return cmp.Or(l.p.AwaitNotes(ctx, due), l.Check())
}

func (l *leaderLog) Notes(ctx context.Context, key int64) (all [][]byte, isCut bool, _ error) {
	ctx, cancel := context.WithTimeout(ctx, notesWaitMax)
	defer cancel()
	notes, isCut, err := l.p.Notes(ctx, batch.Offset(key))
	for _, note := range notes {
		all = append(all, note.Data)
	}
	return all, isCut, err
}

func (l *leaderLog) Served(bytes, records int) { l.p.CountFetched(bytes, records) }

func (l *leaderLog) Watch(w *progress.Watcher, above batch.Offset) { l.p.Watch(w, above) }

func (l *leaderLog) Unwatch(w *progress.Watcher) { l.p.Unwatch(w) }
