package run

import (
	"maps"
	"reflect"
	"strconv"
	"testing"
)

// decideWithCopies checks that the copies do not change a decision. It is part of every test's requests.
func (h *home) decideWithCopies(requests []Request, want []Result, change *Change) {
	h.t.Helper()
	c := h.Context
	c.Recent = &h.recent
	results, got, err := Decide(h, requests, c)
	h.must(err)
	equal(h, "the results with copies are equal", reflect.DeepEqual(results, want), true)
	equal(h, "the change with copies is equal", reflect.DeepEqual(got.Facts, change.Facts), true)
	h.recent.Note(&got, h.Stamp.Offset)
	if h.Stamp.Offset%7 == 0 {
		h.recent.Age()
	}
}

func (h *home) checkCopies() {
	h.t.Helper()
	all := map[string]Copy{}
	maps.Copy(all, h.recent.old)
	maps.Copy(all, h.recent.young)
	checked := 0
	for id := range all {
		for _, l := range []Lookup{{ID: id}, {ID: id, WantsAll: true}, {ID: id, WantsAll: true, Turn: &h.Stamp}} {
			want, err := Load(h, l, h.Now)
			h.must(err)
			if got := h.recent.Get(id).Load(l, h.Now); !reflect.DeepEqual(got, want) {
				h.t.Fatalf("the copy gives %+v for %+v, and the facts give %+v", got, l, want)
			}
		}
		checked++
		if checked == 20 { // Each read sorts all facts.
			return
		}
	}
}

type countedFacts struct {
	Facts
	reads int
}

func (c *countedFacts) Fact(key string) ([]byte, bool, error) {
	c.reads++
	return c.Facts.Fact(key)
}

func TestCommitOfARecentRunReadsNoFacts(t *testing.T) {
	h := newHome(t)
	h.want(Done, Request{Op: OpStart, ID: "a", Name: "w"})
	facts, c := &countedFacts{Facts: h}, h.Context
	c.Recent = &h.recent
	commit := &Commit{Revision: h.Stamp, Values: []NewValue{{Kind: KindOutcome, Call: CallStep, Name: "s"}}}
	results, _, err := Decide(facts, []Request{{Op: OpCommit, ID: "a", Commit: commit}}, c)
	h.must(err)
	equal(h, "the outcome", results[0].Outcome, Done)
	equal(h, "reads", facts.reads, 0)
}

func TestCopiesAreBounded(t *testing.T) {
	h := newHome(t)
	h.Room = 10_000
	var requests []Request
	for i := range h.Room {
		requests = append(requests, Request{Op: OpStart, ID: strconv.FormatInt(i, 10), Name: "w"})
	}
	h.do(requests...)
	equal(h, "the first run has a copy", h.recent.Get("0").Run != nil, false)
	equal(h, "the last run has a copy", h.recent.Get("9999").Run != nil, true)
	equal(h, "the copies fit", (len(h.recent.old)+len(h.recent.young))*headBytes < 2*generationBytesMax, true)
	h.recent.Age()
	h.recent.Age()
	equal(h, "copies after two sweeps", len(h.recent.old)+len(h.recent.young), 0)
}
