package dispatch_test

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/chronosdb/chronosdb/groups/dispatch"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/replication/progress"
)

// partition is an in-memory partition that all brokers share. Tests change it only while all other
// goroutines are blocked.
type partition struct {
	key         share.Partition
	batches     []batch.Batch
	aborted     []abortedTxn
	start, end  batch.Offset
	leader      *node
	epoch       batch.LeaderEpoch
	epochEnds   []batch.Offset // by epoch
	watchers    progress.Watchers
	reads       atomic.Int64
	keptBytes   atomic.Int64 // read through ReadFor
	startsAtEnd bool         // a new group starts at the log end
	onFirst     func()       // called by InitialOffset
	notes       noteStore
	withheld    atomic.Pointer[withholding]
	ids         scheduleIDs
}

type abortedTxn struct {
	dispatch.Aborted
	marker batch.Offset
}

func valueOf(offset batch.Offset) string { return fmt.Sprint("job ", offset) }

// build returns a batch that starts at the log end. Each record has a key of padding bytes.
func (p *partition) build(records, padding int, o batch.BuilderOptions) batch.Batch {
	o.BaseOffset = p.end
	b := batch.NewBuilder(o)
	for i := range batch.Offset(records) {
		if err := b.Append(batch.RecordFields{
			Value: []byte(valueOf(p.end + i)), Key: make([]byte, padding),
		}); err != nil {
			panic(err)
		}
	}
	return must(b.Build(nil))
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func (p *partition) add(b batch.Batch) {
	p.batches, p.end = append(p.batches, b), b.LastOffset()+1
	p.watchers.Advance(func() [progress.Isolations]batch.Offset { return [...]batch.Offset{p.end, p.end} })
}

func (p *partition) produce(records int) {
	p.add(p.build(records, 0, batch.BuilderOptions{}.NoProducer()))
}

// jobSpec describes a record with a key or schedule options.
type jobSpec struct {
	key, name  string
	deadline   time.Time
	overlap    batch.Overlap
	staged     batch.Offset // the position of a redriven job
	isRedriven bool         // is the same for all jobs of a batch
}

// deliver appends a batch as scheduled delivery would.
func (p *partition) deliver(jobs ...jobSpec) { p.appendJobs(len(jobs) > 0 && jobs[0].isRedriven, jobs) }

func (p *partition) appendJobs(isRedrive bool, jobs []jobSpec) {
	now := clock.ToMs(time.Now())
	o := batch.BuilderOptions{BaseOffset: p.end, BaseTimestamp: now, Attributes: batch.AttrDelivery}.NoProducer()
	if slices.ContainsFunc(jobs, func(j jobSpec) bool { return !j.deadline.IsZero() || j.overlap != batch.OverlapAllow }) {
		o = o.WithJobOptions()
	} else if slices.ContainsFunc(jobs, func(j jobSpec) bool { return j.name != "" }) {
		o = o.WithJobNames()
	}
	if isRedrive {
		o.Attributes = 0
		o = o.WithJobOptions()
	}
	b := batch.NewBuilder(o)
	for i, j := range jobs {
		f := batch.RecordFields{TimestampMs: now, Value: []byte(valueOf(p.end + batch.Offset(i))), Key: []byte(j.key)}
		add := func(name string, value any) {
			f.Headers = append(f.Headers, batch.Header{Key: name, Value: fmt.Append(nil, value)})
		}
		if j.name != "" {
			add(batch.HeaderJobName, j.name)
		}
		if !j.deadline.IsZero() {
			add(batch.HeaderJobDeadline, j.deadline.UnixMilli())
		}
		if j.overlap != batch.OverlapAllow {
			add(batch.HeaderJobOverlap, j.overlap)
		}
		if j.overlap != batch.OverlapAllow && j.staged == 0 {
			add(batch.HeaderPosition, fmt.Sprintf("1.%d.%d", j.overlap, p.end+batch.Offset(i)))
		} else if j.name != "" { // Most tests stage each record at its offset, plus one.
			add(batch.HeaderPosition, fmt.Sprintf("0.%d.0", cmp.Or(j.staged, p.end+batch.Offset(i)+1)))
		}
		must(0, b.Append(f))
	}
	p.add(must(b.Build(nil)))
}

// transact appends a transaction and its marker.
func (p *partition) transact(records int, commits bool) {
	first := p.end
	b := p.build(records, 0, batch.BuilderOptions{
		Attributes: batch.AttrTransactional, ProducerID: 7, Codec: compression.Snappy,
	})
	p.batches, p.end = append(p.batches, b), b.LastOffset()+1 // No fetch may wake before the marker.
	marker := batch.BuildMarker(batch.Marker{Commit: commits}, 7, 0, 0)
	marker.SetBaseOffset(p.end)
	if !commits {
		p.aborted = append(p.aborted, abortedTxn{dispatch.Aborted{ProducerID: 7, First: first}, p.end})
	}
	p.add(marker)
}

// compact removes the records at the given offsets.
func (p *partition) compact(removed ...batch.Offset) {
	var kept []batch.Batch
	for _, b := range p.batches {
		var keep []bool
		_ = dispatch.EachRecord(b, func(offset batch.Offset, _ batch.Record) {
			keep = append(keep, !slices.Contains(removed, offset))
		})
		if slices.Contains(keep, true) {
			r := must(batch.NewReader(b, 1<<20))
			kept = append(kept, must(new(batch.Pruner).Append(nil, r, keep, batch.NoTimestamp)))
			r.Close()
		}
	}
	p.batches = kept
}

// truncate removes the batches at and after end.
func (p *partition) truncate(end batch.Offset) {
	p.batches, p.end = slices.DeleteFunc(p.batches, func(b batch.Batch) bool { return b.BaseOffset() >= end }), end
}

var errNotLeader = errors.New("not the leader")

// leaderLog implements dispatch.Log for one broker and leader epoch.
type leaderLog struct {
	p     *partition
	n     *node
	epoch batch.LeaderEpoch
}

func (l *leaderLog) Topic() string                  { return topicName }
func (l *leaderLog) LeaderEpoch() batch.LeaderEpoch { return l.epoch }
func (l *leaderLog) Settings(string) dispatch.Settings {
	s := l.n.w.settings
	l.p.withIDs(func(ids *scheduleIDs) { s.SparesBelow = ids.sparesBelow })
	return s
}

func (l *leaderLog) InitialOffset(string) (batch.Offset, error) {
	if l.p.onFirst != nil {
		l.p.onFirst()
	}
	if err := l.p.withheld.Load().check(0); err != nil {
		return 0, err
	}
	if l.p.startsAtEnd {
		return l.p.end, nil
	}
	return l.p.start, nil
}

func (l *leaderLog) EpochEnd(e batch.LeaderEpoch) batch.Offset { return l.p.epochEnds[e] }

func (l *leaderLog) Start() batch.Offset         { return l.p.start }
func (l *leaderLog) Served(int, int)             {}
func (l *leaderLog) Unwatch(w *progress.Watcher) { l.p.watchers.Remove(w) }

// End does not advance for a deposed leader, which receives no more records.
func (l *leaderLog) End(bool) batch.Offset {
	if l.epoch < l.p.epoch {
		return l.EpochEnd(l.epoch)
	}
	return l.p.end
}

func (l *leaderLog) Watch(w *progress.Watcher, above batch.Offset) {
	l.p.watchers.Add(w, above)
	if l.End(false) > above {
		w.Wake()
	}
}

func (l *leaderLog) Check() error {
	l.n.w.fence.Load()
	if l.n.leads[l.p.key.Index] != l.epoch {
		return errNotLeader
	}
	return nil
}

func (l *leaderLog) Read(
	dst []byte, from batch.Offset, maxBytes int, isCommitted bool,
) (_ []byte, aborted []dispatch.Aborted, _ error) {
	l.p.reads.Add(1)
	if from < l.p.start {
		return dst, nil, errors.New("out of range")
	}
	if err := l.p.withheld.Load().check(from); err != nil {
		return dst, nil, err
	}
	before := len(dst)
	for _, b := range l.p.batches {
		if b.LastOffset() < from {
			continue
		}
		if b.BaseOffset() >= l.End(false) || len(dst) > before && len(dst)-before+len(b) > maxBytes {
			break
		}
		dst = append(dst, b...)
	}
	for _, t := range l.p.aborted {
		if isCommitted && t.marker >= from {
			aborted = append(aborted, t.Aborted)
		}
	}
	return dst, aborted, l.Check()
}

func (l *leaderLog) ReadFor(
	_ string, dst []byte, from batch.Offset, maxBytes int, isCommitted bool,
) ([]byte, []dispatch.Aborted, error) {
	out, aborted, err := l.Read(dst, from, maxBytes, isCommitted)
	l.p.keptBytes.Add(int64(len(out) - len(dst)))
	return out, aborted, err
}

func (l *leaderLog) Acquired(string, batch.Offset) {}
