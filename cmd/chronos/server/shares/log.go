package shares

import (
	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// ledLog is a partition in one leader epoch: a dispatch.Log.
type ledLog struct {
	n     *Node
	p     *partition.Partition
	epoch batch.LeaderEpoch
}

func (l *ledLog) Topic() string { return l.p.Topic() }

func (l *ledLog) LeaderEpoch() batch.LeaderEpoch { return l.epoch }

func (l *ledLog) EpochEnd(e batch.LeaderEpoch) batch.Offset {
	_, end := l.p.EpochEnd(e)
	if l.Check() != nil { // A log that is not led may be cut, or not be whole.
		return batch.NoOffset
	}
	return end
}

func (l *ledLog) Check() error { return l.p.In(l.epoch).Check() }

func (l *ledLog) Settings(group string) dispatch.Settings {
	s := l.n.settings(group, l.p.Config().Retry)
	// A letter about a letter would go round for ever.
	s.Buries = s.Buries && s.DeadLetterTopic != l.p.Topic()
	return s
}

func (l *ledLog) First(group string) (batch.Offset, error) {
	c := l.n.config(group)
	return offsetAt(l.p, resetTime(c, l.n.now()), c.ReadsCommitted)
}

// offsetAt is Partition.OffsetForTime with the end in the place of none.
func offsetAt(p *partition.Partition, time int64, isCommitted bool) (batch.Offset, error) {
	end, err := p.OffsetForTime(partition.LatestTimestamp, isCommitted) // before any more can come
	if err != nil || time == partition.LatestTimestamp {
		return end.Offset, err
	}
	if time == partition.EarliestTimestamp {
		return p.LogStart(), nil // OffsetForTime would read the disk for the leader epoch.
	}
	found, err := p.OffsetForTime(time, isCommitted)
	if found.Offset < 0 {
		return end.Offset, err
	}
	return found.Offset, err
}

func (l *ledLog) Start() batch.Offset { return l.p.LogStart() }

func (l *ledLog) End(isCommitted bool) batch.Offset {
	if isCommitted {
		return l.p.LastStable()
	}
	return l.p.HighWatermark()
}

func (l *ledLog) Read(
	dst []byte, from batch.Offset, maxBytes int, isCommitted bool,
) (_ []byte, aborted []dispatch.Aborted, err error) {
	dst, state, err := l.p.Read(dst, partition.FetchRead{
		From: from, MaxBytes: maxBytes, MinOne: true, ReadCommitted: isCommitted,
		CurrentEpoch: l.epoch, LastFetchedEpoch: batch.NoLeaderEpoch,
	})
	for _, t := range state.Aborted {
		aborted = append(aborted, dispatch.Aborted(t))
	}
	return dst, aborted, err
}

func (l *ledLog) Served(bytes, records int) { l.p.Served(bytes, records) }

func (l *ledLog) Watch(w *progress.Watcher, above batch.Offset) { l.p.Watch(w, above) }

func (l *ledLog) Unwatch(w *progress.Watcher) { l.p.Unwatch(w) }
