package pending

import (
	"bytes"
	"cmp"

	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// The index has neither keys nor expiries, and its order scatters the reads of records over the
// staging log. Such a read costs as much as a hundred records in sequence. A page that keeps
// reading records which it does not return therefore reads the partition's whole log once.

const (
	// pageSieveBytesMax bounds the staging logs that one page reads. Beyond it, the page goes on
	// reading single records.
	pageSieveBytesMax = 512 << 20
	// sieveBytesPerRead is how much of a staging log each wasted read justifies. A page reaches
	// pageSieveBytesMax well before pageScanMax.
	sieveBytesPerRead = 128 << 10
)

// sieve is what one page knows about the records of one partition without reading them.
type sieve struct {
	wasted  int64 // the records that the page has read and not returned
	isTried bool

	// The sets cover the offsets below end, which is 0 until the log has been read. They have first
	// positions, also of records that are no longer pending.
	end      timer.Offset
	matching *entry.Set // has the filter's key and prefix
	expiring *entry.Set // matches, and would expire before the target of a move
	// If hasFew is set, few has the original keys of all matches.
	few    []entry.Key
	hasFew bool
}

func (v *sieve) covers(e entry.Entry) bool   { return e.Offset < v.end }
func (v *sieve) excludes(e entry.Entry) bool { return v.covers(e) && !v.matching.Has(e.First()) }
func (v *sieve) expires(e entry.Entry) bool  { return v.covers(e) && v.expiring.Has(e.First()) }

func (l *lister) sieveOf(part *partition.Partition) *sieve {
	v := l.sieves[part]
	if v == nil {
		v = new(sieve)
		l.sieves[part] = v
	}
	return v
}

// waste notes a read whose record the page does not return, and fills the sieve once that pays.
func (l *lister) waste(part *partition.Partition, v *sieve) {
	v.wasted++
	if v.isTried || l.f.ID != "" {
		return
	}
	size := part.Schedule().StagedBytes()
	if size > min(v.wasted*sieveBytesPerRead, l.sieveBytes) {
		return
	}
	l.sieveBytes -= size
	v.isTried = true
	// Single reads report the errors that concern pending records, and outlast a cleaning.
	if filled, err := l.sift(part.Schedule()); err == nil {
		*v = filled
	}
}

// sift reads a staging log into a sieve.
func (l *lister) sift(s *timer.Schedule) (v sieve, err error) {
	v = sieve{isTried: true, matching: entry.NewSet(), expiring: entry.NewSet(), hasFew: true}
	key, prefix, due := l.f.Key, []byte(l.f.IDPrefix), timer.UnixMs(0)
	if l.isCounting && l.f.Reach != nil && l.f.Reach.Due != 0 {
		due = max(l.f.Reach.Due, l.binding.now)
	}
	fewMax := min(int(s.Pending()/seekEntries), pageScanMax)
	v.end, err = s.ScanStaged(l.ctx, func(k entry.Key, r *staging.Record) error {
		if key != nil && (r.Record.Key == nil || !bytes.Equal(key, r.Record.Key)) {
			return nil
		}
		if len(prefix) > 0 || due != 0 {
			options, err := r.Decision.Options()
			if err != nil || !bytes.HasPrefix(options.ID, prefix) {
				return err
			}
			if options.HasExpire() && options.Expire <= due {
				v.expiring.Add(k.Position)
			}
		}
		v.matching.Add(k.Position)
		v.hasFew = v.hasFew && len(v.few) < fewMax
		if v.hasFew {
			v.few = append(v.few, k)
		}
		return nil
	})
	return v, err
}

// fillFromSieve gives a source all its remaining entries, by looking up the few matches.
func (l *lister) fillFromSieve(s *source, v *sieve) error {
	var entries []entry.Entry
	for _, k := range v.few {
		e, ok, err := s.part.Schedule().FindStaged(k)
		if err = cmp.Or(err, l.ctx.Err()); err != nil {
			return s.part.ScheduleError(err)
		}
		if ok {
			entries = append(entries, e)
		}
	}
	s.entries, s.next = l.f.sorted(entries, s.next), entry.MaxKey
	return nil
}
