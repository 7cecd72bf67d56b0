package recordid

import "slices"

// This file limits a lookup to the IDs that a directory has found in one Raft group. An ID's place
// is its index in the concatenation of Scheduled, Cancelled and MessageIDs.

// All returns the IDs by their places.
func (l *Lookup) All() []string { return slices.Concat(l.Scheduled, l.Cancelled, l.MessageIDs) }

// Subset returns the lookup of the IDs at some ascending places.
func (l *Lookup) Subset(places []int) *Lookup {
	part := &Lookup{LockMode: l.LockMode, Header: l.Header, IsTxnStaged: l.IsTxnStaged}
	cancelled, messageIDs := len(l.Scheduled), len(l.Scheduled)+len(l.Cancelled)
	for _, i := range places {
		switch {
		case i < cancelled:
			part.Scheduled = append(part.Scheduled, l.Scheduled[i])
		case i < messageIDs:
			part.Cancelled = append(part.Cancelled, l.Cancelled[i-cancelled])
		default:
			part.MessageIDs = append(part.MessageIDs, l.MessageIDs[i-messageIDs])
		}
	}
	return part
}

// Widen turns the result of l.Subset(places) into one of l. It drops indexes that are out of range.
func (l *Lookup) Widen(r *LookupResult, places []int) {
	messageIDs := len(l.Scheduled) + len(l.Cancelled)
	split, _ := slices.BinarySearch(places, messageIDs)
	named := places[:split]
	r.Superseded, r.InTxn = widen(r.Superseded, named), widen(r.InTxn, named)
	r.Jobs, r.Recurring = widen(r.Jobs, named), widen(r.Recurring, named)
	var duplicates []int
	for _, i := range r.Duplicates {
		if uint(i) < uint(len(places)-split) {
			duplicates = append(duplicates, places[split+i]-messageIDs)
		}
	}
	r.Duplicates = duplicates
}

func widen[V any](byIndex map[int]V, places []int) map[int]V {
	if len(byIndex) == 0 {
		return nil
	}
	byPlace := make(map[int]V, len(byIndex))
	for i, v := range byIndex {
		if uint(i) < uint(len(places)) {
			byPlace[places[i]] = v
		}
	}
	return byPlace
}
