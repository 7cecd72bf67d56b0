package replication

import (
	"fmt"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/replication/datadir"
)

const (
	// openReportEvery is the delay before Open first reports its progress, and the minimum interval
	// between reports.
	openReportEvery = time.Second
	// openCheckBytes is the number of bytes read between two checks of whether a report is due.
	openCheckBytes = 1 << 20
)

// OpenStage is a stage of Open.
type OpenStage uint8

const (
	// OpenReplay replays the commit journal into the logs.
	OpenReplay OpenStage = iota
	// OpenPartitions opens the partitions.
	OpenPartitions
)

// String names the items that the stage counts.
func (s OpenStage) String() string {
	switch s {
	case OpenReplay:
		return "commit journal: log"
	case OpenPartitions:
		return "partition"
	default:
		return fmt.Sprintf("OpenStage(%d)", uint8(s))
	}
}

// OpenProgress is the progress of one stage of Open.
type OpenProgress struct {
	Stage      OpenStage
	Done       int   // number of finished logs or partitions
	All        int   // total number of logs or partitions
	BytesRead  int64 // bytes read from the partitions' logs so far
	BytesTotal int64 // total bytes to read, according to the recovery points
	Elapsed    time.Duration
	Left       time.Duration // estimated time left; negative if unknown
}

// String formats the progress for an operator.
func (p OpenProgress) String() string {
	const megabyte = 1 << 20
	text := fmt.Sprintf("%v %d of %d", p.Stage, min(p.Done+1, p.All), p.All)
	if p.Stage == OpenPartitions {
		text = fmt.Sprintf("%s, %d of %d MiB read", text, p.BytesRead/megabyte, p.BytesTotal/megabyte)
	}
	if p.Left < 0 {
		return text
	}
	return fmt.Sprintf("%s, about %v left", text, p.Left.Round(time.Second))
}

// openProgress tracks one stage of Open. It is safe for concurrent use.
type openProgress struct {
	o     *Options
	stage OpenStage
	all   int
	began time.Time
	// tails returns the bytes to read in the directories that are not done yet. It inspects each
	// directory, so it is called only when a report is due. It is nil if there is nothing to read.
	tails func(done map[string]bool) int64

	read    atomic.Int64 // bytes read so far
	extra   atomic.Int64 // additional bytes to read for rebuilding an index
	pending atomic.Int64 // bytes read since the last check

	mu struct { // held during a report
		lockorder.Mutex[lockorder.Files]
		reported time.Time       // time of the last report, or of the start
		done     map[string]bool // names of the finished logs or directories
		finished int64           // bytes read from the entries in done
		total    int64           // bytes to read; 0 until the first report
	}
}

func newOpenProgress(o *Options, stage OpenStage, all int) *openProgress {
	p := &openProgress{o: o, stage: stage, all: all, began: o.Clock.Now()}
	p.mu.reported = p.began
	p.mu.done = map[string]bool{}
	return p
}

// add counts n bytes that were read from a log.
func (p *openProgress) add(n int) {
	p.read.Add(int64(n))
	if p.pending.Add(int64(n)) < openCheckBytes {
		return
	}
	p.pending.Store(0)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.maybeReportLocked()
}

// done records a finished log or partition, and the bytes that were read from it.
func (p *openProgress) done(name string, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.mu.done[name] = true
	p.mu.finished += bytes
	p.maybeReportLocked()
}

// maybeReportLocked reports the progress if a report is due.
func (p *openProgress) maybeReportLocked() {
	now := p.o.Clock.Now()
	if now.Sub(p.mu.reported) < openReportEvery {
		return
	}
	if p.mu.total == 0 && p.tails != nil {
		p.mu.total = p.mu.finished + p.tails(p.mu.done)
		now = p.o.Clock.Now() // Inspecting the directories took time.
	}
	p.mu.reported = now
	r := OpenProgress{
		Stage: p.stage, Done: len(p.mu.done), All: p.all,
		BytesRead: p.read.Load(), Elapsed: now.Sub(p.began),
	}
	r.BytesTotal = max(p.mu.total+p.extra.Load(), r.BytesRead)
	r.Left = estimate(r)
	p.o.Logger.Info("recovering", zap.Stringer("stage", r.Stage), zap.Int("done", r.Done),
		zap.Int("all", r.All),
		zap.Int64("bytes_read", r.BytesRead), zap.Int64("bytes_total", r.BytesTotal),
		zap.Duration("elapsed", r.Elapsed), zap.Duration("left", r.Left))
	p.o.OnOpenProgress(r)
}

// estimate extrapolates the time left. It uses the byte counts if there is enough to read, and
// otherwise the number of finished items.
func estimate(r OpenProgress) time.Duration {
	done, all := float64(r.BytesRead), float64(r.BytesTotal)
	if r.BytesTotal < openCheckBytes {
		done, all = float64(r.Done), float64(r.All)
	}
	if done == 0 {
		return -1
	}
	return time.Duration(float64(r.Elapsed) * (all - done) / done)
}

// tailsOf sums the bytes that recovery must read in the unfinished partition directories. It
// ignores errors, because opening the partition reports them.
func tailsOf(o *Options, dirs []string, done map[string]bool) (sum int64) {
	for _, dir := range dirs {
		if done[dir] {
			continue
		}
		for _, logDir := range []string{dir, o.FS.PathJoin(dir, datadir.Staging)} {
			if n, err := log.InspectTail(o.FS, logDir); err == nil {
				sum += n
			}
		}
	}
	return sum
}

// partitionRead counts the bytes that are read from one partition.
type partitionRead struct {
	all   *openProgress
	bytes int64 // owned by the goroutine that opens the partition
}

// onRead implements partition.Spec.OnRead.
func (r *partitionRead) onRead(ahead, done int) {
	r.all.extra.Add(int64(ahead))
	r.bytes += int64(done)
	r.all.add(done)
}
