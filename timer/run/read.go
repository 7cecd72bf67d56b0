package run

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/timer/entry"
)

func readHead(facts factReader, id string) (Head, error) {
	value, ok, err := facts.Fact(HeadKey(id))
	if !ok {
		return Head{ID: id}, err
	}
	h, err := decodeHead(id, value)
	if err != nil {
		return Head{ID: id}, fmt.Errorf("run %q: %w", id, err)
	}
	return h, nil
}

func readValue(facts factReader, id, key string) (v Value, ok bool, _ error) {
	value, ok, err := facts.Fact(key)
	if !ok {
		return v, false, err
	}
	v, err = decodeValue(key[len(valuesKey(id)):], value)
	if err != nil {
		return v, false, fmt.Errorf("a value of run %q: %w", id, err)
	}
	return v, true, nil
}

// Count returns the number of runs in each state.
func Count(facts Facts) (Counts, error) {
	value, ok, err := facts.Fact(spaceCounts)
	if !ok {
		return Counts{}, err
	}
	return decodeCounts(value)
}

// Query selects runs. An empty field selects all.
type Query struct {
	State    State  `json:"state,omitempty"` // one that IsShown
	Workflow string `json:"workflow,omitempty"`
	Version  int32  `json:"version,omitempty"`
	Parent   string `json:"parent,omitempty"`
	Prefix   string `json:"prefix,omitempty"` // of the ID
	// From is the Next of the previous page.
	From  []byte `json:"from,omitempty"`
	Limit int    `json:"limit"`
}

// Page is a part of a list. Next is nil if it is the last. It may have no run although it is not.
type Page struct {
	Heads []Head `json:"heads"`
	Next  []byte `json:"next,omitempty"`
}

// scannedMax bounds the runs that one page examines.
const scannedMax = 10_000

// List returns runs in the order of their IDs. A query for a state alone orders them by Due.
func List(facts Facts, q Query, partition int32, now UnixMs) (page Page, _ error) {
	from, to, idAt, err := q.keys(facts, partition, now)
	if err != nil {
		return page, err
	}
	scanned := 0
	scanErr := facts.FactKeys(max(from, string(q.From)), to, func(key string) bool {
		if len(page.Heads) >= q.Limit || scanned == scannedMax {
			page.Next = []byte(key)
			return false
		}
		scanned++
		var h Head
		h, err = readHead(facts, key[idAt:])
		if q.matches(&h, now) {
			page.Heads = append(page.Heads, h)
		}
		return err == nil
	})
	return page, cmp.Or(err, scanErr)
}

// keys returns the range to scan, and the place of the IDs in its keys.
func (q *Query) keys(facts Facts, partition int32, now UnixMs) (from, to string, at int, _ error) {
	switch {
	case q.Parent != "":
		parent, err := readHead(facts, q.Parent)
		if q.State == Stalled { // They have one due time, so this also is the order of their IDs.
			from = dueKey(Stalled, entry.Never, childPrefix(&parent, partition))
			return from, endOf(from), dueKeyBytes, err
		}
		from = HeadKey(familyPrefix(&parent, partition))
		return from, endOf(from), len(spaceHeads), err
	case q.State == "" || q.Prefix != "":
		return HeadKey(q.Prefix), endOf(HeadKey(q.Prefix)), len(spaceHeads), nil
	case q.State == Active:
		return dueKey(Open, math.MinInt64, ""), dueKey(Open, now+1, ""), dueKeyBytes, nil
	case q.State == Waiting:
		return dueKey(Open, now+1, ""), endOf(dueKey(Open, entry.Never, "")), dueKeyBytes, nil
	}
	return dueKey(q.State, now+1, ""), endOf(dueKey(q.State, entry.Never, "")), dueKeyBytes, nil
}

func (q *Query) matches(h *Head, now UnixMs) bool {
	return h.exists() && !h.isExpired(now) && strings.HasPrefix(h.ID, q.Prefix) &&
		cmp.Or(q.State, h.StateAt(now)) == h.StateAt(now) && cmp.Or(q.Parent, h.Parent) == h.Parent &&
		cmp.Or(q.Workflow, h.Workflow) == h.Workflow && cmp.Or(q.Version, h.Version) == h.Version
}

// Expired returns up to EntriesMax requests that forget the runs and the consumed keys that have
// expired from a time on.
func Expired(facts Facts, from, now UnixMs) (all []Request, err error) {
	for _, s := range States {
		if s.expires() && err == nil {
			all, err = appendSweeps(all, facts, s, from, now+1, math.MinInt64)
		}
	}
	if err != nil {
		return nil, err
	}
	err = facts.FactKeys(expiryKey(from, "", ""), expiryKey(now+1, "", ""), func(key string) bool {
		if digestAt := expiryKeyBytes - digestBytes; len(all) < EntriesMax {
			all = append(all,
				Request{Op: OpSweep, ID: key[expiryKeyBytes:], Key: key[digestAt:expiryKeyBytes]})
		}
		return len(all) < EntriesMax
	})
	return all, err
}

// blockedSampleMax bounds the runs that Blocked examines.
const blockedSampleMax = 100

// Blocked returns the runs whose workers have failed or deferred their last turns. It examines the
// active runs that were due first from a time on, because such a run keeps its due time.
func Blocked(facts Facts, from, now UnixMs) ([]Head, error) {
	q := Query{State: Active, From: []byte(dueKey(Open, from, "")), Limit: blockedSampleMax}
	page, err := List(facts, q, 0, now)
	return slices.DeleteFunc(page.Heads,
		func(h Head) bool { return !strings.HasPrefix(h.Reason, turnFailed) }), err
}

// Overdue returns up to EntriesMax requests that give new turns to the runs that were due in [from,
// before). They may be sent once no job of those wake-ups is left.
func Overdue(facts Facts, from, before UnixMs) ([]Request, error) {
	return appendSweeps(nil, facts, Open, from, before, before)
}

func appendSweeps(all []Request, facts Facts, s State, from, to, at UnixMs) ([]Request, error) {
	err := facts.FactKeys(dueKey(s, from, ""), dueKey(s, to, ""), func(key string) bool {
		if len(all) < EntriesMax {
			all = append(all, Request{Op: OpSweep, ID: key[dueKeyBytes:], At: at})
		}
		return len(all) < EntriesMax
	})
	return all, err
}
