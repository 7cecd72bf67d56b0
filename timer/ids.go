package timer

import (
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file looks up pending records by schedule ID. A quoted ID is an ID that an older version
// stored with its JSON quotes. The fence blocks the delivery of a record while a change to it is in
// the staging log but not yet in the index.

// EachPendingID calls fn(i) for each ids[i] that a pending or an ended record of this partition may
// have, either in the index or in a batch that is not applied yet. hashes must come from
// staging.HashIDString. The caller must prevent concurrent appends of these IDs to this partition.
func (s *Schedule) EachPendingID(ids []string, hashes []uint64, fn func(i int)) error {
	// The fence lacks the IDs of the batches that a recovering schedule has yet to read.
	if s.IsRecovering() {
		for i := range ids {
			fn(i)
		}
		return nil
	}
	if s.quotedIDs.Load() {
		return s.eachPendingOrQuotedID(ids, fn)
	}
	marks := make([]bool, 2*len(ids))
	fenced, indexed := marks[:len(ids)], marks[len(ids):]
	// Check the fence first, because IDs move from the fence to the index.
	isFenced := s.fence.markFenced(hashes, fenced)
	if !s.index.MayHaveIDs(s.partition, hashes, indexed) && !isFenced {
		return nil
	}
	var asked []string
	var places []int
	for i, id := range ids {
		if indexed[i] && !fenced[i] {
			asked, places = append(asked, id), append(places, i)
		}
	}
	isPending := fenced
	err := s.index.FindIDs(s.partition, asked,
		func(i int, m index.IDMapping) { isPending[places[i]] = !m.Deleted })
	for i := 0; i < len(ids) && err == nil; i++ {
		if isPending[i] {
			fn(i)
		}
	}
	return err
}

// planFilter returns the job that builds the index's filter of IDs, or nil. The caller has the step
// lock.
func (s *Schedule) planFilter() func() {
	if s.step.failed != nil || s.isBuildingFilter.Load() {
		return nil
	}
	build := s.index.PlanIDFilter(s.partition, s.Pending()+s.stats.ended.Load())
	if build == nil {
		return nil
	}
	s.isBuildingFilter.Store(true)
	return func() {
		defer s.isBuildingFilter.Store(false)
		s.inTurn(s.o.Resources.filters, func() { build(s.stop) })
	}
}

// eachPendingOrQuotedID implements EachPendingID for a partition that has quoted IDs.
func (s *Schedule) eachPendingOrQuotedID(ids []string, fn func(i int)) error {
	for i, id := range ids {
		// Check the fence first, because IDs move from the fence to the index.
		_, isFenced := s.fence.blocked(staging.HashIDString(id))
		entries, err := s.PendingByID(id)
		if err != nil {
			return err
		}
		m, _, err := s.index.FindID(s.partition, id)
		if err != nil {
			return err
		}
		if isFenced || len(entries) > 0 || m.Ended != "" {
			fn(i)
		}
	}
	return nil
}

// ScanIDs returns the hashes of up to limit indexed schedule IDs, starting at from. If from is
// empty, it adds those of the batches that are not applied yet. next is empty at the end. ok is
// false if the hashes might not cover all IDs that have a pending record.
func (s *Schedule) ScanIDs(from string, limit int) (hashes []uint64, next string, ok bool) {
	ok = !s.IsRecovering()
	if ok && from == "" {
		// Read the fence first, because IDs move from the fence to the index.
		hashes, ok = s.fence.hashes()
	}
	if !ok {
		return nil, "", false
	}
	var ids []string
	err := s.index.ScanIDs(s.partition, "", from, func(m index.IDMapping) bool {
		ids = append(ids, m.ID)
		return len(ids) <= limit
	})
	if len(ids) > limit {
		ids, next = ids[:limit], ids[limit]
	}
	for _, id := range ids {
		if hashes = append(hashes, staging.HashIDString(id)); len(id) > 1 && id[0] == '"' {
			hashes = append(hashes, staging.HashIDString(id[1:len(id)-1])) // It may be a quoted ID.
		}
	}
	return hashes, next, err == nil
}

// CountIDs estimates the number of schedule IDs, on the assumption that every record has one.
func (s *Schedule) CountIDs() int64 {
	return s.Pending() + s.stats.ended.Load() + int64(s.fence.size())
}

// LookupID returns the pending record with exactly the given schedule ID.
func (s *Schedule) LookupID(id string) (e entry.Entry, ok bool, err error) {
	return s.pendingAt(func() (entry.Key, bool, error) { return s.index.LookupID(s.partition, id) })
}

// PendingIDs returns up to limit schedule IDs of pending records, in ascending order. It includes
// only IDs that have the prefix and are not less than from.
func (s *Schedule) PendingIDs(prefix, from string, limit int) ([]string, error) {
	return s.index.ListIDs(s.partition, prefix, from, limit)
}

// PendingMappings is like PendingIDs, but most mappings also have their record's entry.
func (s *Schedule) PendingMappings(
	prefix, from string, limit int,
) (all []index.IDMapping, _ error) {
	err := s.index.ScanIDs(s.partition, prefix, from, func(m index.IDMapping) bool {
		if m.Ended == "" {
			all = append(all, m)
		}
		return len(all) < limit
	})
	return all, err
}

// Older versions kept the JSON quotes around a schedule ID as part of the ID, and such records may
// still be pending. New IDs are unquoted (batch.WithoutQuotes), so a cancellation or replacement
// has to match both forms. A partition with quoted IDs records this in each decision
// (FlagQuotedIDs). A replay then matches both forms for these decisions only, and not for those of
// an older version.

// quotedID returns the form in which an older version stored an ID that was sent in quotes.
func quotedID(id string) string { return `"` + id + `"` }

// findQuotedIDs reports whether any pending record has a quoted ID. One check during recovery
// suffices, because no quoted IDs are added later.
func (s *Schedule) findQuotedIDs() (bool, error) {
	ids, err := s.index.ListIDs(s.partition, `"`, "", 1)
	return len(ids) > 0, err
}

// HasQuotedIDs reports whether pending records may have quoted IDs. The caller passes the result in
// staging.Plan.
func (s *Schedule) HasQuotedIDs() bool { return s.quotedIDs.Load() }

// PendingByID returns the pending records with the given schedule ID, in no particular order. There
// is at most one, plus one that an older version stored under the quoted ID.
func (s *Schedule) PendingByID(id string) (entries []entry.Entry, err error) {
	forms := []string{id}
	if s.quotedIDs.Load() {
		forms = append(forms, quotedID(id))
	}
	for _, name := range forms {
		e, ok, err := s.LookupID(name)
		if err != nil {
			return nil, err
		}
		if ok {
			entries = append(entries, e)
		}
	}
	return entries, nil
}

// ForQuotedIDs extends commands propagated from another partition with a copy for the quoted form
// of each ID, if this partition has quoted IDs.
func (s *Schedule) ForQuotedIDs(commands []staging.Command) []staging.Command {
	if !s.quotedIDs.Load() {
		return commands
	}
	all := make([]staging.Command, 0, 2*len(commands))
	for _, c := range commands {
		all = append(all, c)
		// No version accepted longer IDs.
		if quoted := quotedID(string(c.ID)); len(quoted) <= staging.CommandIDMax {
			c.ID = []byte(quoted)
			all = append(all, c)
		}
	}
	return all
}
