package jobs

import (
	"cmp"
	"math"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
)

// This file reads dead letters backwards. A log can only be read forwards, so a reader takes one
// window of offsets after the other, from the end of its partition.

const (
	// sortedPartitionsMax limits the partitions of a dead-letter topic that a list merges.
	sortedPartitionsMax = 256
	// A window starts with one offset. It grows by windowGrowth, while it has less than windowBytes.
	windowGrowth, windowBytes = 4, 1 << 20
	// letterBytesGuess keeps the read for a small window small.
	letterBytesGuess = 4 << 10
)

// letterReader yields the selected dead letters of one partition, from the last to the first.
type letterReader struct {
	p     *letterPartition
	jobs  []Job        // of the last window, in the order of their offsets
	end   batch.Offset // of the unread offsets; 0 if there are none
	width batch.Offset // of the next window
	// before is the time of the earliest dead letter that was read. The unread ones are no newer.
	before clock.UnixMs
}

func newLetterReader(p *letterPartition, end batch.Offset) letterReader {
	return letterReader{p: p, end: p.Done.SkipBack(end), width: 1, before: math.MaxInt64}
}

// newest returns the latest time that the next job can have.
func (r *letterReader) newest() clock.UnixMs {
	if n := len(r.jobs); n > 0 {
		return r.jobs[n-1].DeadLetter.At
	}
	return r.before
}

func (r *letterReader) pop() *Job {
	last := &r.jobs[len(r.jobs)-1]
	r.jobs = r.jobs[:len(r.jobs)-1]
	return last
}

// read reads the next window. If scanBytesMax does not allow that, it returns false and leaves r
// unchanged.
func (r *letterReader) read(l *jobList) (ok bool, _ error) {
	d, start, before := l.letters, max(r.end-r.width, 0), r.before
	d.wanted = l.q.wanted()
	scanned, size := d.scanned, int(min(r.width*letterBytesGuess, letterReadBytes))
	var jobs []Job
	for from := r.p.Done.Skip(start); from < r.end; from = r.p.Done.Skip(from) {
		if !d.canScan() {
			return false, nil
		}
		var err, failure error
		from, err = d.scan(r.p, from, r.end, size, func(one *letter) bool {
			if one.Group != "" { // Only the server's own records have times that ascend.
				before = min(before, one.time)
			}
			var j Job
			var isSelected bool
			if j, isSelected, failure = l.jobOfLetter(r.p, one); isSelected {
				jobs = append(jobs, j)
			}
			return failure == nil
		})
		if err = cmp.Or(err, failure); err != nil {
			return false, err
		}
	}
	fitting := r.width * windowBytes / batch.Offset(max(d.scanned-scanned, 1))
	r.width = max(min(fitting, r.width*windowGrowth), 1)
	r.jobs, r.end, r.before = jobs, r.p.Done.SkipBack(start), before
	return true, nil
}

// letterReaders has a reader for each partition of the dead-letter topic.
type letterReaders []letterReader

// head returns the reader whose next job may be the newest, or nil if all have ended.
func (all letterReaders) head() (head *letterReader) {
	for i := range all {
		r := &all[i]
		if (len(r.jobs) > 0 || r.end > 0) && (head == nil || r.newest() > head.newest()) {
			head = r
		}
	}
	return head
}

// ends returns the value of newestCursor.Ends.
func (all letterReaders) ends() []batch.Offset {
	ends := make([]batch.Offset, len(all))
	for i := range all {
		ends[i] = all[i].end
		if jobs := all[i].jobs; len(jobs) > 0 {
			ends[i] = jobs[len(jobs)-1].DeadLetter.Offset + 1
		}
	}
	return ends
}
