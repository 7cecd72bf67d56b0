package timer

import (
	"slices"

	"github.com/chronosdb/chronosdb/timer/idfilter"
	"github.com/chronosdb/chronosdb/timer/jobfloor"
)

// This file says for which schedule IDs a share group may still have a job, so that the other
// cancellations store no cutoff. It gives package jobfloor the deliveries, the log ends and the
// time, and adds what the rows know about dead jobs. See "Jobs" in DESIGN.md.

// Floor is what the coordinators of share groups have said about a partition.
type Floor = jobfloor.Floor

// Replays is the part of a Floor that concerns resets and later groups.
type Replays = jobfloor.Replays

// NoFloor is the floor of a partition that no share group reads.
const NoFloor = jobfloor.None

// forgetJobs returns to the state of a follower, which knows nothing.
func (s *Schedule) forgetJobs() {
	s.rows.forget()
	s.completions.forget()
	s.jobFloor.Forget()
}

// beginJobs starts a leadership. The caller has the step lock.
func (s *Schedule) beginJobs() {
	end := s.partitionLog.End()
	if s.step.applied.Staging == 0 {
		end = 0 // Nothing was ever delivered.
	}
	s.jobFloor.Lead(end, s.uncommittedDueNowFrom() < s.stagingLog.End())
	// BeginFloor reads any rows, which could take long.
	if first, err := s.index.ListRows(s.partition, "", 1); err == nil && len(first) == 0 {
		s.rows.setEmpty()
	}
	s.o.NeedsFloor(true)
}

func (s *Schedule) needFloor() {
	if isFirst := s.jobFloor.WantQuery(); isFirst {
		s.o.NeedsFloor(false)
	}
}

// noteDeliveredJobs remembers the IDs in the delivery that is about to be appended.
func (s *Schedule) noteDeliveredJobs() {
	hashes := s.step.jobHashes[:0]
	for i := range s.step.withOptions {
		if r := &s.step.withOptions[i]; r.id != "" {
			hashes = append(hashes, r.hash)
		} else if r.extraOf != "" {
			hashes = append(hashes, idfilter.Hash(r.extraOf))
		}
	}
	s.step.jobHashes = hashes
	if len(hashes) > 0 {
		s.noteJobs(hashes, s.partitionLog.End()+Offset(len(s.step.sending)))
	}
}

// ExpectJobs remembers the hashed IDs of jobs that are no ordinary deliveries: a redriven job after
// its append, and an extra run from its acceptance on, because no lookup finds that pending.
func (s *Schedule) ExpectJobs(hashes ...uint64) { s.noteJobs(hashes, s.partitionLog.End()+1) }

// noteJobs remembers the IDs of deliveries that end at an offset of the partition log.
func (s *Schedule) noteJobs(hashes []uint64, end Offset) {
	hasQueues := s.o.HasQueues()
	if hasQueues {
		s.needFloor()
	}
	s.jobFloor.Add(hashes, end, hasQueues)
}

// HasTooManyJobs reports whether a share group still needs deliveries whose IDs the leader has
// forgotten for lack of memory.
func (s *Schedule) HasTooManyJobs() bool { return s.jobFloor.HasOverflowed() }

// HasQueues returns false if no share group has or may get a job from the partition.
func (s *Schedule) HasQueues() bool {
	if !s.o.HasQueues() {
		return false
	}
	s.needFloor()
	return s.rows.mayHavePins() || s.jobFloor.HasFloor()
}

// HasGroups returns false if no share group reads the partition now or has a dead job from it.
func (s *Schedule) HasGroups() bool { return s.jobFloor.MayHaveGroups() || s.rows.mayHavePins() }

// MayHaveJobs returns the ascending indexes of the IDs for which MayHaveJob is true. hashes belong
// to the IDs. It is several times faster than single calls.
func (s *Schedule) MayHaveJobs(ids []string, hashes []uint64) []int {
	if len(hashes) == 0 {
		return nil
	}
	found := s.jobFloor.Matches(hashes)
	if len(found) == len(hashes) {
		return found
	}
	pinned := slices.DeleteFunc(s.rows.matchPins(hashes), func(i int) bool {
		_, isFound := slices.BinarySearch(found, i)
		return isFound || !s.confirmPin(ids[i])
	})
	if len(pinned) > 0 {
		found = slices.Sorted(slices.Values(append(found, pinned...)))
	}
	return found
}

// MayHaveJob returns false if no share group has an unfinished or dead job with an unquoted ID.
// Only a delivery or a pin changes that. It reads the disk if the ID may have a pin.
func (s *Schedule) MayHaveJob(id []byte, hash uint64) bool {
	return s.jobFloor.MayHave(hash) || s.rows.mayHavePin(hash) && s.confirmPin(string(id))
}

// confirmPin returns false if the filter of the pins has wrongly matched an ID.
func (s *Schedule) confirmPin(id string) bool {
	if s.rows.hasSummary() { // Otherwise the index may be recovering.
		if isPinned, err := s.IsPinned(id); err == nil && !isPinned {
			return false
		}
	}
	if s.limits.Paths != nil {
		s.limits.Paths.NeededPins.Add(1)
	}
	return true
}

// Unpinned has IDs that the filter of the pins matches wrongly. The zero value has none.
type Unpinned struct {
	asOf PinVersion
	ids  map[string]bool
}

// FindUnpinned does the reads for later calls of MayHaveJobBy with unquoted IDs.
func (s *Schedule) FindUnpinned(ids []string) (u Unpinned) {
	if !s.rows.mayHavePins() {
		return u
	}
	u.asOf = s.PinVersion()
	for _, id := range ids {
		if s.rows.mayHavePin(idfilter.Hash(id)) && !s.confirmPin(id) {
			if u.ids == nil {
				u.ids = map[string]bool{}
			}
			u.ids[id] = true
		}
	}
	return u
}

// MayHaveJobBy is MayHaveJob for a caller that must not read the disk.
func (s *Schedule) MayHaveJobBy(u Unpinned, id []byte, hash uint64) bool {
	return s.jobFloor.MayHave(hash) ||
		s.rows.mayHavePin(hash) && (!u.ids[string(id)] || u.asOf != s.PinVersion())
}

// PinVersion returns the argument for MayHaveGotJob.
func (s *Schedule) PinVersion() PinVersion { return s.rows.pinVersion() }

// MayHaveGotJob returns false if MayHaveJob is still false for all hashed IDs. since must precede
// those calls. It reads nothing from the disk.
func (s *Schedule) MayHaveGotJob(hashes []uint64, since PinVersion) bool {
	return len(hashes) > 0 && (len(s.jobFloor.Matches(hashes)) > 0 ||
		s.PinVersion() != since && len(s.rows.matchPins(hashes)) > 0)
}

// LowerFloor announces that a share group needs the records from an offset on, or soon will.
func (s *Schedule) LowerFloor(from Offset) {
	s.jobFloor.Claim(from)
	s.wakeForJobIDs()
}

// BeginFloor is called before the coordinators are asked for the floor, and may read all rows. The
// caller passes their answer to finish, or else begins again later.
func (s *Schedule) BeginFloor() (finish func(Floor)) {
	term := s.jobFloor.BeginQuery(s.o.Clock.Elapsed())
	s.readRows(false)
	return func(f Floor) {
		mark, isKnown := s.rows.mark() // This precedes the moment; see HasMarkedSince.
		f.Replays.MarkedTo = mark.End
		now := jobfloor.Moment{Staging: Offset(s.dueNowFrom.Load())}
		now.PartitionLog, now.StagingEnd, now.At = s.partitionLog.End(), s.stagingLog.End(), s.wall()
		if isIdle := s.jobFloor.FinishQuery(term, f, now, !s.o.ClockTrusted()); !isIdle || !isKnown {
			s.needFloor()
		}
		s.wakeForJobIDs()
	}
}
