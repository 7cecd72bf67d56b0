package scrub

import (
	"cmp"
	"errors"
	"io"
	"slices"
	"strings"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/clock"
)

const (
	// stepBytes is how much one step reads. The throttle counts each step as at least stepBytesMin, so
	// that many small logs are not opened in a burst.
	stepBytes, stepBytesMin = 1 << 20, 64 << 10
	// startPause delays the scrub, so that it does not compete with a server that has just started.
	startPause = time.Minute
	// savePause is the interval at which progress is saved. A crash repeats at most that much reading.
	savePause = time.Minute
	// badRangePause is the time between two checks of a range in which a read has failed.
	badRangePause = 5 * time.Second
	// badRangesMax bounds the number of such ranges. At the bound the pass waits.
	badRangesMax = 256
)

// pass is one scrub of all logs, sorted by directory. It reads each log up to the end offset that
// the log had when the pass reached it.
type pass struct {
	o         *Options
	saved     progress
	isLoaded  bool
	isUnsaved bool
	queue     []*log.Log // the logs after saved.At; nil until they are listed
	bytes     int64

	// readAt throttles all reads. resumeAt delays only the pass, and not the checks of bad ranges.
	readAt, resumeAt, saveAt time.Duration
}

// step reads one chunk, from a bad range if its check is due, and returns the pause until the next
// step.
func (p *pass) step(now time.Duration) time.Duration {
	if !p.isLoaded {
		p.isLoaded = p.load()
		if !p.isLoaded {
			return retryPause
		}
		p.resumeAt = now + min(startPause, p.o.Interval)
	}
	if now < p.readAt {
		return p.readAt - now
	}
	pause := max(p.untilDue(), p.resumeAt-now)
	if len(p.saved.BadRanges) >= badRangesMax {
		pause = idleMax
	}
	var bad *span
	for _, s := range p.saved.BadRanges {
		if s.dueAt-now <= pause {
			bad, pause = s, s.dueAt-now
		}
	}
	if pause > 0 {
		return min(pause, idleMax)
	}
	before := p.bytes
	if bad != nil {
		p.revisit(bad, now)
	} else {
		p.advance(now)
	}
	if p.isUnsaved && now >= p.saveAt {
		p.save()
		p.saveAt = now + savePause
	}
	charged := max(p.bytes-before, stepBytesMin)
	pause = time.Duration(float64(charged) / float64(p.o.BytesPerSecond) * float64(time.Second))
	p.readAt = now + pause
	return pause
}

// untilDue returns the time until the pass has something to read.
func (p *pass) untilDue() time.Duration {
	age := p.o.Clock.Now().Sub(p.saved.Began.Time())
	if p.saved.At != nil || age < 0 { // A negative age means that the clock has been changed.
		return 0
	}
	return max(p.o.Interval-age, 0)
}

// advance reads the next chunk of the pass. After an error, the rest of the segment becomes a bad
// range.
func (p *pass) advance(now time.Duration) {
	p.isUnsaved = true
	if p.saved.At == nil {
		p.saved.Began, p.saved.At, p.queue = clock.ToMs(p.o.Clock.Now()), &span{}, nil
	}
	if p.saved.At.From >= p.saved.At.End && !p.nextLog() {
		p.saved.At, p.saved.Finished, p.saveAt = nil, clock.ToMs(p.o.Clock.Now()), 0
		p.o.Logger.Info("the scrub has read all logs", zap.Int("bad_segments", len(p.saved.BadRanges)),
			zap.Duration("took", p.saved.Finished.Time().Sub(p.saved.Began.Time())))
		return
	}
	at := p.saved.At
	segmentEnd, err := p.read(at)
	if err == nil {
		return
	}
	bad := &span{Log: at.Log, From: at.From, End: min(segmentEnd, at.End), log: at.log}
	at.From, p.resumeAt = bad.End, now+retryPause
	if !slices.ContainsFunc(p.saved.BadRanges, func(s *span) bool {
		return s.Log == bad.Log && s.From == bad.From
	}) {
		p.saved.BadRanges, p.saveAt = append(p.saved.BadRanges, bad), 0
		p.record(bad, err, now)
	}
}

// nextLog turns to the next log that has records, and reports false if there is none.
func (p *pass) nextLog() bool {
	if p.queue == nil {
		p.queue = slices.DeleteFunc(p.o.Logs(), func(l *log.Log) bool {
			return p.nameOf(l) <= p.saved.At.Log
		})
		slices.SortFunc(p.queue, func(a, b *log.Log) int { return cmp.Compare(p.nameOf(a), p.nameOf(b)) })
	}
	for len(p.queue) > 0 {
		l := p.queue[0]
		p.queue[0], p.queue = nil, p.queue[1:]
		if l.Start() < l.End() {
			p.saved.At = &span{Log: p.nameOf(l), From: l.Start(), End: l.End(), log: l}
			return true
		}
	}
	return false
}

func (p *pass) nameOf(l *log.Log) string {
	return strings.TrimPrefix(l.Stored().Dir(), p.o.FS.PathJoin(p.o.Dir))
}

// revisit reads the next chunk of a bad range, which may have been repaired, restored or deleted.
func (p *pass) revisit(bad *span, now time.Duration) {
	_, err := p.read(bad)
	p.record(bad, err, now)
	if err == nil && bad.From >= bad.End {
		p.saved.BadRanges = slices.DeleteFunc(p.saved.BadRanges, func(s *span) bool { return s == bad })
		p.isUnsaved = true
	}
}

// record stores the result of a read in a bad range, and logs new corruption.
func (p *pass) record(bad *span, err error, now time.Duration) {
	var corrupt *log.CorruptError
	switch {
	case err == nil:
		bad.finding, bad.dueAt = nil, now
		return
	case errors.As(err, &corrupt):
		found := &Finding{corrupt.File, corrupt.Position, bad.From, corrupt.Err.Error()}
		if bad.finding == nil || *bad.finding != *found {
			p.o.Logger.Error("the scrub has found a corrupt batch", zap.String("file", found.File),
				zap.Int64("position", found.Position), zap.Int64("offset", int64(found.Offset)),
				zap.String("problem", found.Problem))
		}
		bad.finding = found
	}
	bad.dueAt = now + badRangePause
}

// read checks one chunk of a span, and advances From past the intact batches.
func (p *pass) read(s *span) (segmentEnd log.Offset, err error) {
	var done log.Scrubbed
	if err = log.ErrClosed; s.log != nil {
		done, err = s.log.Stored().Scrub(s.From, stepBytes)
	}
	if errors.Is(err, log.ErrClosed) { // The log may have been reopened.
		logs := p.o.Logs()
		if i := slices.IndexFunc(logs, func(l *log.Log) bool { return p.nameOf(l) == s.Log }); i >= 0 {
			s.log, p.queue = logs[i], nil
			done, err = s.log.Stored().Scrub(s.From, stepBytes)
		}
	}
	if errors.Is(err, io.EOF) || errors.Is(err, log.ErrClosed) {
		s.From = s.End
		return s.End, nil
	}
	s.From, p.bytes = done.Next, p.bytes+done.Bytes
	return done.SegmentEnd, err
}
