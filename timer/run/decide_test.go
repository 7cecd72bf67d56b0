package run

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// home is a partition in memory.
type home struct {
	Context
	t       *testing.T
	facts   map[string][]byte
	wakeUps map[string]staging.WakeUp // the last one of each run, unless it was cancelled
	last    Change
	recent  Recent
}

func newHome(t *testing.T) *home {
	c := Context{Now: 1_000_000, Partition: 2, RetentionMs: 5000, MaxDelayMs: 10_000, Room: 1}
	return &home{Context: c, t: t, facts: map[string][]byte{}, wakeUps: map[string]staging.WakeUp{}}
}

func (h *home) Fact(key string) ([]byte, bool, error) {
	value, ok := h.facts[key]
	return value, ok, nil
}

func (h *home) FactKeys(from, to string, fn func(string) bool) error {
	for _, key := range slices.Sorted(maps.Keys(h.facts)) {
		if key >= from && key < to && !fn(key) {
			break
		}
	}
	return nil
}

func (h *home) Scan(from, to string, fn func(string, []byte) bool) error {
	return h.FactKeys(from, to, func(key string) bool { return fn(key, h.facts[key]) })
}

func (h *home) must(err error) {
	h.t.Helper()
	if err != nil {
		h.t.Fatal(err)
	}
}

func equal[T comparable](h *home, what string, got, want T) {
	h.t.Helper()
	if got != want {
		h.t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}

// do applies requests in as many decisions as they need.
func (h *home) do(requests ...Request) (all []Result) {
	h.t.Helper()
	for len(all) < len(requests) {
		all = append(all, h.decide(requests[len(all):])...)
	}
	return all
}

// decide stores one change, and checks the invariants.
func (h *home) decide(requests []Request) []Result {
	h.t.Helper()
	h.Stamp.Offset++
	results, c, err := Decide(h, requests, h.Context)
	h.must(err)
	h.decideWithCopies(requests, results, &c)
	for _, key := range c.Forget {
		delete(h.facts, key)
	}
	for _, f := range c.Keep {
		_, exists := h.facts[f.Key]
		equal(h, "a value is replaced", exists && strings.HasPrefix(f.Key, spaceValues), false)
		h.facts[f.Key] = f.Value
	}
	for _, id := range c.Cancel {
		delete(h.wakeUps, id)
	}
	for _, w := range c.WakeUps {
		equal(h, "a pending wake-up is left behind", w.Due <= h.Now && h.wakeUps[w.ID].Due > h.Now, false)
		h.wakeUps[w.ID] = w
	}
	h.last = c
	h.checkInvariants()
	h.checkCopies()
	return results
}

func (h *home) want(o Outcome, r Request) Result {
	h.t.Helper()
	got := h.do(r)[0]
	equal(h, fmt.Sprintf("%s %.20s (%.200s)", r.Op, r.ID, got.Detail), got.Outcome, o)
	if o != Done && r.Source == nil && got.Revision == (Stamp{}) {
		equal(h, "facts of a refused request", len(h.last.Keep), 0)
	}
	return got
}

func (h *home) head(id string) Head {
	head, err := readHead(h, id)
	h.must(err)
	return head
}

func (h *home) ids() (all []string) {
	for key := range h.facts {
		if strings.HasPrefix(key, spaceHeads) {
			all = append(all, key[len(spaceHeads):])
		}
	}
	slices.Sort(all)
	return all
}

func (h *home) checkInvariants() {
	h.t.Helper()
	var counts Counts
	ids, values, open, keys := h.ids(), 0, map[string]int32{}, map[string]int{}
	for _, id := range ids {
		r := h.head(id)
		counts[slices.Index(States[:], r.State)]++
		values += int(r.Count)
		if r.Parent != "" && !r.State.HasEnded() {
			open[r.Parent]++
			parent := h.head(r.Parent)
			equal(h, id+" has lost its parent", parent.exists() && !parent.isExpired(h.Now), true)
			equal(h, id+" outlives its parent uncancelled", parent.State.HasEnded() && !r.IsCancelled, false)
		}
		_, hasKey := h.facts[dueKey(r.State, r.Due, id)]
		equal(h, id+" has its due key", hasKey, true)
		hasTurn, w := r.Turn != Stamp{}, h.wakeUps[id]
		equal(h, id+" has a turn", hasTurn, r.State == Open && r.Due != entry.Never)
		if hasTurn {
			equal(h, "the wake-up of "+id, fmt.Sprint(string(w.Value), w.Due),
				fmt.Sprint(entry.Position(r.Turn).String(), r.Due))
		}
	}
	for _, id := range ids {
		equal(h, "the open children of "+id, h.head(id).OpenChildren, open[id])
	}
	for id, w := range h.wakeUps {
		equal(h, id+" has a wake-up without a turn", w.Due > h.Now && h.head(id).Turn == Stamp{}, false)
	}
	for key := range h.facts {
		keys[key[:1]]++
	}
	got, err := Count(h)
	h.must(err)
	equal(h, "counts", got, counts)
	equal(h, "due keys", keys[spaceDue], len(ids))
	equal(h, "values and consumed keys", keys[spaceValues], values+keys[spaceExpiries])
	h.checkRounds()
}

// values returns the data of a run's values of one kind.
func (h *home) values(id string, kind Kind) string {
	r, err := Load(h, Lookup{ID: id, WantsAll: true}, h.Now)
	h.must(err)
	var all []string
	for _, v := range r.Values {
		if v.Kind == kind {
			all = append(all, string(v.State)+string(v.Data))
		}
	}
	return strings.Join(all, " ")
}

// list reads all pages.
func (h *home) list(q Query) (ids []string) {
	for q.Limit = 2; ; {
		page, err := List(h, q, h.Partition, h.Now)
		h.must(err)
		for i := range page.Heads {
			ids = append(ids, page.Heads[i].ID)
		}
		if page.Next == nil {
			return ids
		}
		q.From = page.Next
	}
}

func start(id string) Request { return Request{Op: OpStart, ID: id, Name: "flow"} }

func signal(id, key string) Request {
	return Request{Op: OpSignal, ID: id, Name: "paid", Key: key, Data: quote(key)}
}

func op(o Op, id string) Request { return Request{Op: o, ID: id, Reason: "why"} }

// commit returns the request of a worker that has just received the run.
func (h *home) commit(id string, c Commit) Request {
	head := h.head(id)
	c.Revision, c.Inputs = head.Revision, head.Inputs
	return Request{Op: OpCommit, ID: id, Commit: &c}
}

func step(name string, data json.RawMessage) Commit {
	return Commit{Values: []NewValue{{Kind: KindOutcome, Call: CallStep, Name: name, Data: data}}}
}

func sleep(name string, ms int64) Commit {
	return Commit{Suspend: &Suspension{Timers: []Timer{{Call: CallSleep, Name: name, AfterMs: ms}}}}
}

func fork(name string, index int32, n int) Commit {
	return Commit{Children: []Children{{Name: name, Index: index, Workflow: "child", Data: make([]json.RawMessage, n)}}}
}

func complete(result string) Commit { return Commit{End: &End{State: Completed, Data: quote(result)}} }

// sized returns a value of n bytes.
func sized(n int) json.RawMessage { return quote(strings.Repeat("v", n-2)) }

func TestOutcomesByState(t *testing.T) {
	ops := []Request{
		start("a"), signal("a", "new"), op(OpCancel, "a"), op(OpRetry, "a"), op(OpTerminate, "a"), op(OpDelete, "a"),
	}
	for state, outcomes := range map[State][]Outcome{
		"":         {Done, Done, Unknown, Unknown, Unknown, Unknown},
		Unstarted:  {Done, Done, Unknown, Unknown, Unknown, Done},
		Open:       {Duplicate, Done, Done, Refused, Done, Refused},
		Stalled:    {Duplicate, Done, Done, Done, Done, Refused},
		Completed:  {Duplicate, Ended, Ended, Ended, Ended, Done},
		Terminated: {Duplicate, Ended, Ended, Ended, Ended, Done},
	} {
		for i, r := range ops {
			t.Run(fmt.Sprint(r.Op, " ", state), func(t *testing.T) {
				h := newHome(t)
				switch state {
				case Unstarted:
					h.do(signal("a", "old"))
				case Open:
					h.do(start("a"))
				case Stalled:
					h.do(start("a"))
					h.do(Request{Op: OpStall, ID: "a", Turn: h.head("a").Turn})
				case Completed:
					h.do(start("a"))
					h.do(h.commit("a", complete("ok")))
				case Terminated:
					h.do(start("a"), op(OpTerminate, "a"))
				default:
				}
				equal(h, "state", h.head("a").State, state)
				h.want(outcomes[i], r)
			})
		}
	}
}

func TestInvalidRequestsChangeNothing(t *testing.T) {
	h, long := newHome(t), strings.Repeat("n", NameBytesMax)
	h.want(Done, Request{Op: OpStart, ID: long, Name: long, Data: sized(ValueBytesMax), DelayMs: h.MaxDelayMs})
	h.want(Done, start("a"))
	h.want(Done, h.commit("a", step("used", nil)))
	h.want(Done, h.commit("a", fork("map", 0, 2)))
	h.want(Done, h.commit("a", Commit{Progress: sized(ProgressBytesMax)}))
	deep := strings.Repeat("[", depthMax+1) + strings.Repeat("]", depthMax+1)
	for _, r := range []Request{
		start(""), start(long + "n"), start("~1.a"), start(`"a"`), start("\xff"), signal("a", ""),
		op("other", "a"), op(OpStart, "b"), op(OpCommit, "a"),
		{Op: OpCancel, ID: "a", Reason: strings.Repeat("r", ReasonBytesMax+1)},
		{Op: OpStart, ID: "b", Name: "flow", DelayMs: h.MaxDelayMs + 1},
		{Op: OpStart, ID: "b", Name: "flow", At: h.Now + UnixMs(h.MaxDelayMs) + 1},
	} {
		h.want(Invalid, r)
	}
	for _, c := range []Commit{
		step("used", nil), step("", nil), step("s", []byte("text")), step("s", []byte(deep)),
		step("s", sized(ValueBytesMax+1)), sleep("s", -1), sleep("s", h.MaxDelayMs+1),
		fork("map", 1, 2), fork("new", 0, 0), fork("new", -1, 1), fork("new", 0, EntriesMax+1),
		{Values: slices.Repeat(step("twice", nil).Values, 2)},
		{Values: []NewValue{{Kind: KindSignal, Call: CallStep, Name: "s"}}},
		{Progress: sized(ProgressBytesMax + 1)},
		{End: &End{State: Terminated}},
		{End: &End{State: Completed}, Suspend: &Suspension{}},
		{Version: -1},
	} {
		h.want(Invalid, h.commit("a", c))
	}
	h.want(Unknown, signal("~2.00", "k"))
}

func TestFullPartitionRefusesOnlyDirectStarts(t *testing.T) {
	h, forwarded := newHome(t), start("c")
	forwarded.Source = &Source{}
	got := h.do(start("a"), start("b"), forwarded)
	equal(h, "outcomes", fmt.Sprint(got[0].Outcome, " ", got[1].Outcome, " ", got[2].Outcome), "done full done")
}

func TestFullRunStalls(t *testing.T) {
	for _, limit := range []string{"bytes", "values"} {
		h := newHome(t)
		h.do(start("a"))
		head := h.head("a")
		for i := 0; head.Count < ValuesMax && head.Bytes < BytesMax; i++ {
			var c Commit
			if limit == "bytes" {
				c = step(fmt.Sprintf("%02d", i), sized(min(ValueBytesMax, int(BytesMax-head.Bytes)-2)))
			}
			for n := 0; limit == "values" && n < min(EntriesMax, int(ValuesMax-head.Count)); n++ {
				c.Values = append(c.Values, step(fmt.Sprint(i, "-", n), nil).Values...)
			}
			h.want(Done, h.commit("a", c))
			head = h.head("a")
		}
		h.want(Full, signal("a", "direct"))
		equal(h, "the turn ends", h.want(Full, h.commit("a", step("last", nil))).EndsTurn, true)
		forwarded := signal("a", "forwarded")
		forwarded.Source = &Source{}
		h.want(Done, forwarded)
		h.want(Full, op(OpRetry, "a"))
		h.want(Done, op(OpCancel, "a"))
		equal(h, "state", h.head("a").State, Stalled)
		equal(h, "values", h.head("a").Count, head.Count+3)
		h.want(Done, op(OpTerminate, "a"))
	}
}

func TestOpenChildrenAreLimited(t *testing.T) {
	h := newHome(t)
	h.do(start("a"))
	for i := range int32(OpenChildrenMax / EntriesMax) {
		h.want(Done, h.commit("a", fork("map", i*EntriesMax, EntriesMax)))
	}
	equal(h, "open children", h.head("a").OpenChildren, OpenChildrenMax)
	h.want(Invalid, h.commit("a", fork("more", 0, 1)))
}

func TestRevisionFencesWorkers(t *testing.T) {
	h := newHome(t)
	h.do(start("a"))
	one, other := h.commit("a", step("left", nil)), h.commit("a", step("right", nil))
	got := h.do(one, other)
	equal(h, "the first commit", got[0], Result{Outcome: Done, Revision: h.head("a").Revision})
	equal(h, "the second commit", got[1].Outcome, Lost)
	h.want(Lost, one)
	equal(h, "version", h.head("a").Version, 1)

	stale, stall := h.commit("a", complete("stale")), Request{Op: OpStall, ID: "a", Turn: h.head("a").Turn}
	h.want(Done, Request{Op: OpSweep, ID: "a", At: h.Now})
	equal(h, "repairs before the due time", h.last.Repairs, 0)
	h.Now++
	overdue, err := Overdue(h, h.Now-1, h.Now)
	h.must(err)
	h.do(overdue...)
	equal(h, "repairs", h.last.Repairs, 1)
	h.want(Lost, stale)
	h.want(Lost, stall)
	h.want(Done, h.commit("a", Commit{Suspend: &Suspension{}}))
	h.want(Lost, h.commit("a", complete("without a turn")))
}

func TestDeadlineIsStoredOnce(t *testing.T) {
	h := newHome(t)
	h.do(start("a"))
	deadline := h.Now + 100
	h.want(Done, h.commit("a", sleep("nap", 100)))
	h.Now += 40
	h.want(Done, signal("a", "k"))
	equal(h, "due after a signal", h.head("a").Due, h.Now)
	h.want(Done, h.commit("a", sleep("nap", h.MaxDelayMs+1)))
	equal(h, "due after a replay", h.head("a").Due, deadline)
	equal(h, "deadlines", h.values("a", KindDeadline), strconv.Itoa(int(deadline)))
}

func TestInputDuringATurn(t *testing.T) {
	for _, input := range []Request{signal("a", "k"), op(OpCancel, "a")} {
		h := newHome(t)
		h.do(start("a"))
		suspension := h.commit("a", sleep("nap", 100))
		h.want(Done, input)
		h.want(Duplicate, input)
		got := h.want(Done, suspension)
		equal(h, "the result", got, Result{Done, "", h.Stamp, input.Op == OpCancel, true})
		equal(h, "due", h.head("a").Due, h.Now)
	}
}

func TestOnlyCancellationEndsADelay(t *testing.T) {
	h := newHome(t)
	h.do(Request{Op: OpStart, ID: "a", Name: "flow", DelayMs: 100}, signal("a", "k"))
	equal(h, "due after a signal", h.head("a").Due, h.Now+100)
	h.do(op(OpCancel, "a"))
	equal(h, "due after a cancellation", h.head("a").Due, h.Now)
}

func TestLastChildWakesItsParent(t *testing.T) {
	h, c := newHome(t), fork("map", 0, 2)
	h.do(start("a"))
	c.Suspend = &Suspension{}
	h.want(Done, h.commit("a", c))
	children := h.list(Query{Parent: "a"})
	partition, _ := HomeOfChild(children[0])
	equal(h, "the child's home", partition, h.Partition)
	h.want(Done, h.commit(children[0], complete("ok")))
	equal(h, "due with an open child", h.head("a").Due, entry.Never)
	h.want(Done, op(OpTerminate, children[1]))
	equal(h, "due", h.head("a").Due, h.Now)
	equal(h, "results", h.values("a", KindChild), `completed"ok" terminated"why"`)
}

func TestParentCancelsAndOutlastsItsChildren(t *testing.T) {
	h, c := newHome(t), fork("map", 0, 1)
	h.do(start("a"))
	c.CancelsChildren = true
	h.want(Done, h.commit("a", c))
	equal(h, "the child is cancelled", h.head(h.list(Query{Parent: "a"})[0]).IsCancelled, true)
	h.want(Done, h.commit("a", fork("map", 1, 1)))
	h.want(Done, h.commit("a", complete("ok"))) // The invariants require the cancellation.
	h.Now += 2 * UnixMs(h.RetentionMs)
	h.want(Refused, op(OpDelete, "a"))
	for _, id := range h.list(Query{Parent: "a"}) {
		h.want(Done, h.commit(id, Commit{End: &End{State: Cancelled}}))
	}
	equal(h, "expiry", h.head("a").Due, h.Now+UnixMs(h.RetentionMs))
	h.do(op(OpDelete, "a"), start("a"))
	h.want(Done, h.commit("a", fork("map", 0, 1)))
	equal(h, "children of the new run", len(h.list(Query{Parent: "a"})), 1)
}

func TestRunsExpire(t *testing.T) {
	h := newHome(t)
	h.do(signal("early", "k"), signal("unstarted", "k"), start("ended"), op(OpTerminate, "ended"))
	h.Now += UnixMs(h.RetentionMs) - 1
	h.want(Duplicate, start("ended"))
	h.want(Done, start("early"))
	h.Now++
	equal(h, "the early signal", h.values("early", KindSignal), `"k"`)
	r, err := Load(h, Lookup{ID: "ended"}, h.Now)
	h.must(err)
	equal(h, "the expired run", r, nil)
	equal(h, "the list", fmt.Sprint(h.list(Query{})), "[early]")
	h.want(Done, start("ended"))
	equal(h, "values of the new run", h.head("ended").Count, 1)
	expired, err := Expired(h, 0, h.Now)
	h.must(err)
	h.do(expired...)
	equal(h, "the stored runs", fmt.Sprint(h.ids()), "[early ended]")
}

func TestMarksDropRepeatedRequests(t *testing.T) {
	h := newHome(t)
	from := func(partition int32, position Stamp, key string) Request {
		r := signal("a", key)
		r.Source = &Source{partition, position}
		return r
	}
	h.do(from(0, Stamp{Offset: 5}, "a"), from(0, Stamp{Offset: 5}, "b"), from(1, Stamp{Offset: 1}, "c"))
	h.want(Duplicate, from(0, Stamp{Offset: 4}, "d"))
	h.want(Done, from(0, Stamp{Offset: 6}, "e"))
	equal(h, "signals", h.values("a", KindSignal), `"a" "c" "e"`)
	h.want(Done, op(OpDelete, "a"))
	h.want(Duplicate, from(0, Stamp{Offset: 6}, "e"))
}

func TestListFilters(t *testing.T) {
	h := newHome(t)
	h.Room = 9
	h.do(start("a1"), start("a2"), start("b1"), Request{Op: OpStart, ID: "b2", Name: "other"}, signal("c", "k"))
	h.do(h.commit("a1", sleep("nap", 9)), h.commit("b1", sleep("nap", 5)), h.commit("a2", Commit{Version: 3}))
	for want, q := range map[string]Query{
		"[a1 a2 b1 b2 c]": {}, "[b1 a1]": {State: Waiting}, "[a2 b2]": {State: Active}, "[c]": {State: Unstarted},
		"[a1 a2]": {Prefix: "a"}, "[b1]": {Prefix: "b", State: Waiting}, "[b2]": {Workflow: "other"},
		"[a2]": {Version: 3}, "[]": {Parent: "a1"},
	} {
		equal(h, fmt.Sprintf("%+v", q), fmt.Sprint(h.list(q)), want)
	}
}

func (h *home) randomRequest(rng *rand.Rand) Request {
	ids := append(h.ids(), "a", "ab", "b", "c")
	id, name := ids[rng.IntN(len(ids))], strconv.Itoa(rng.IntN(5))
	c := []Commit{
		step(name, nil), sleep(name, rng.Int64N(500)), fork(name, rng.Int32N(3), 1+rng.IntN(2)), complete(name),
		{Suspend: &Suspension{}},
		restart(name), restart(name, name),
	}[rng.IntN(7)]
	c.CancelsChildren = rng.IntN(8) == 0
	all := []Request{
		start(id), signal(id, name), op(OpCancel, id), op(OpRetry, id), op(OpTerminate, id), op(OpDelete, id),
		{Op: OpStart, ID: id, Name: "flow", DelayMs: rng.Int64N(500)},
		{Op: OpStall, ID: id, Turn: h.head(id).Turn},
		{Op: OpSweep, ID: id, At: h.Now},
		{Op: OpSweep, ID: id, Key: digestOf(SignalLabel{"paid", name}.label())},
		h.forwarded(signal(id, name)), h.forwarded(op(OpCancel, id)),
	}
	all = append(all, slices.Repeat([]Request{h.commit(id, c)}, 7)...)
	return all[rng.IntN(len(all))]
}

func TestRandomHistoriesKeepTheInvariants(t *testing.T) {
	for seed := range seeds.Many(30) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h, rng := newHome(t), rand.New(rand.NewPCG(seed, 1))
			for range 300 {
				h.Now += UnixMs(rng.IntN(2) * rng.IntN(200))
				requests := make([]Request, 1+rng.IntN(4))
				for i := range requests {
					requests[i] = h.randomRequest(rng)
				}
				h.do(requests...)
			}
			var byState []string
			for _, s := range append(States[:], Waiting, Active) {
				if s.IsShown() {
					byState = append(byState, h.list(Query{State: s})...)
				}
			}
			slices.Sort(byState)
			equal(h, "the lists of all states", fmt.Sprint(byState), fmt.Sprint(h.list(Query{})))
		})
	}
}

// Kafka's signals can fill a run far beyond its limits, and no batch may grow with them.
func TestLargeRunIsForgottenInParts(t *testing.T) {
	h := newHome(t)
	flood := []Request{start("a")}
	for i := range 2 * workMax {
		r := signal("a", strconv.Itoa(i))
		r.Source = &Source{Position: Stamp{Offset: h.Stamp.Offset + 1}}
		h.Stamp.Offset++
		flood = append(flood, r)
	}
	h.do(append(flood, op(OpTerminate, "a"))...)
	left, decisions := []Request{op(OpDelete, "a"), start("a")}, 0
	for ; len(left) > 0 && decisions < 10; decisions++ {
		results, c, err := Decide(h, left, h.Context)
		h.must(err)
		equal(h, "the batch is too large", len(c.Forget) > workMax+2, false)
		for _, key := range c.Forget {
			delete(h.facts, key)
		}
		for _, f := range c.Keep {
			h.facts[f.Key] = f.Value
		}
		for _, r := range results {
			equal(h, "outcome", r.Outcome, Done)
		}
		left = left[len(results):]
		r, err := Load(h, Lookup{ID: "a"}, h.Now)
		h.must(err)
		equal(h, "the run is visible", r != nil, len(left) == 0)
	}
	equal(h, "decisions", decisions, 3)
	equal(h, "the signals of the new run", h.values("a", KindSignal), "")
}

func TestAStepsFailureIsTheReasonUntilItsOutcome(t *testing.T) {
	h := newHome(t)
	h.want(Done, Request{Op: OpStart, ID: "a", Name: "w"})
	for i, row := range []struct {
		kind             Kind
		step, data, want string
	}{
		{KindFailure, "x", `{"error":"down"}`, `step "x" has failed: down`},
		{KindFailure, "x", `{"deferred":true}`, `step "x" has failed: down`},
		{KindOutcome, "y", `{}`, `step "x" has failed: down`},
		{KindFailure, "x", `{"error":"` + strings.Repeat("é", 501) + `"}`, `step "x" has failed: ` + strings.Repeat("é", 500)},
		{KindOutcome, "x", `{}`, ""},
	} {
		v := NewValue{Kind: row.kind, Call: CallStep, Name: row.step, Data: json.RawMessage(row.data)}
		if row.kind == KindFailure {
			v.Index = int32(1 + i)
		}
		h.want(Done, Request{Op: OpCommit, ID: "a", Commit: &Commit{Revision: h.Stamp, Values: []NewValue{v}}})
		equal(h, "the reason", h.head("a").Reason, row.want)
	}
}

func TestAFailedTurnIsTheReasonUntilTheNextCommit(t *testing.T) {
	h := newHome(t)
	h.want(Done, Request{Op: OpStart, ID: "a", Name: "w"})
	commit := func(o Outcome, c Commit) {
		c.Revision = h.head("a").Revision
		h.want(o, Request{Op: OpCommit, ID: "a", Commit: &c})
	}
	commit(Invalid, Commit{Failure: "bug", End: &End{State: Completed}})
	commit(Done, Commit{Failure: "bug", Version: 7})
	equal(h, "the reason", h.head("a").Reason, "the last turn has failed: bug")
	equal(h, "the version", h.head("a").Version, 0)
	commit(Done, Commit{Suspend: &Suspension{}})
	equal(h, "the reason", h.head("a").Reason, "")
}
