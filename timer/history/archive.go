package history

import "cmp"

// This file copies the journal to the staging log and back. An archive is a batch with copies of
// events. A seal, which is part of a settlement, states how far the archives are complete.

// WriteArchives passes the events that no seal covers yet to write, as the payloads of batches with
// the time now. It returns the seal for the settlement that follows them. applied is the progress
// of the index when s was copied.
func (s *State) WriteArchives(
	store Store, applied Ends, now UnixMs, write func(payload []byte) error,
) (seal []byte, _ error) {
	p := Payload{
		Type: Archive, To: s.have.union(applied), Since: max(s.Since, s.archivedSince),
		Previous: s.archivedAt,
	}
	// No iterator stays open during a write, which may wait for other replicas.
	for next := max(s.unarchived, s.first); next < s.next; {
		var failed error
		from, to := seqKey(tableChunks, next), seqKey(tableChunks, s.next)
		next = s.next
		err := store.Scan(from, to, func(key, events []byte) bool {
			if p.Len() >= PayloadBytesUsual {
				next = seqOf(key)
				return false
			}
			failed = eachRaw(events, func(r *Raw) error {
				if !s.archived.covers(&r.Event) && r.Time >= s.Since {
					p.Add(r)
				}
				return nil
			})
			return failed == nil
		})
		if err = cmp.Or(err, failed); err == nil && p.Len() > 0 {
			err = write(p.Take())
			p.Previous = now
		}
		if err != nil {
			return nil, err
		}
	}
	p.Type = Seal
	return p.Take(), nil
}

// Apply takes in the payload of a batch that has the given staging offset and time.
func (j *Journal) Apply(p *Payload, at Offset, time UnixMs) {
	switch p.Type {
	case NewEvents:
		p.each(func(r *Raw) {
			r.Offset = at
			j.Add(r)
		})
	case Archive:
		j.FirstArchive, j.archivedAt = cmp.Or(j.FirstArchive, at), time
		// Retention may have deleted deliveries that the journal lacks.
		if j.have.PartitionLog < p.To.PartitionLog {
			p.each(func(r *Raw) {
				if r.Kind == Delivered {
					j.Add(r)
				}
			})
		}
	case Seal:
		j.archived, j.archivedSince = j.archived.union(p.To), p.sinceAfter(j.archivedSince, time)
		if j.archived.reaches(j.candidateEnds) {
			j.unarchived, j.candidate, j.candidateEnds = j.candidate, j.next, j.have
		}
		if j.archived.reaches(j.have) {
			j.unarchived = j.next
		}
	}
}

// sinceAfter returns the Since of the seals up to p, which has the given time. A seal overrules
// the earlier ones if they are ahead of it, because they come from a wrong clock.
func (p *Payload) sinceAfter(earlier, time UnixMs) UnixMs {
	if earlier > time+skewMaxMs {
		return p.Since
	}
	return max(earlier, p.Since)
}

// Restorer refills an empty journal from the archives, for a rebuild of the index. It is given
// the archives and settlements in log order, before any event is derived from the logs.
type Restorer struct {
	Journal *Journal
	To      Ends // the ends of the logs

	hasBegun bool
	sealed   Ends
	since    UnixMs // of the seals
	// unsealed has the ends of what settlements without a seal have allowed to be deleted. The next
	// two fields have the time of the latest such settlement for each log.
	unsealed                  Ends
	stagingAt, partitionLogAt UnixMs
}

// Add takes in an archive or a seal, whose batch has the given staging offset and time.
func (r *Restorer) Add(p *Payload, at Offset, time UnixMs) {
	j := r.Journal
	// Cleaning goes from old to new, so the archives that it has deleted precede all that are left.
	if !r.hasBegun && p.Previous != 0 {
		j.LoseBefore(p.Previous + 1)
	}
	r.hasBegun, j.archivedAt = true, max(j.archivedAt, p.Previous)
	if p.Type == Seal {
		r.sealed, r.since = r.sealed.union(p.To), p.sinceAfter(r.since, time)
		return
	}
	j.FirstArchive, j.archivedAt = cmp.Or(j.FirstArchive, at), time
	p.each(func(raw *Raw) {
		if r.To.covers(&raw.Event) {
			j.add(raw)
		}
	})
}

// AddUnsealed takes in a settlement without a seal, which has the given time and allows the
// deletion of the logs below deleted.
func (r *Restorer) AddUnsealed(deleted Ends, time UnixMs) {
	r.unsealed = r.unsealed.union(deleted)
	if deleted.Staging > 0 {
		r.stagingAt = max(r.stagingAt, time)
	}
	if deleted.PartitionLog > 0 {
		r.partitionLogAt = max(r.partitionLogAt, time)
	}
}

// Finish makes the journal accept the events that the archives lack, and notes which may be lost.
// It reports whether the staging log was cleaned without a seal.
func (r *Restorer) Finish() (wasCleanedUnsealed bool) {
	j := r.Journal
	j.have = Ends{min(r.sealed.Staging, r.To.Staging), min(r.sealed.PartitionLog, r.To.PartitionLog)}
	j.archived, j.unarchived, j.candidate = j.have, j.next, j.next
	j.LoseBefore(r.since)
	if r.unsealed.PartitionLog > r.sealed.PartitionLog {
		j.LoseBefore(r.partitionLogAt + 1)
	}
	if r.unsealed.Staging > r.sealed.Staging {
		j.LoseBefore(r.stagingAt + 1)
	}
	return r.unsealed.Staging > r.sealed.Staging
}
