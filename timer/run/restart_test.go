package run

import (
	"encoding/hex"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// restart consumes the signals that the function signal has made with some keys.
func restart(data string, keys ...string) Commit {
	r := &Restart{Data: quote(data)}
	for _, key := range keys {
		r.Consumed = append(r.Consumed, SignalLabel{"paid", key})
	}
	return Commit{Restart: r}
}

func (h *home) forwarded(r Request) Request {
	h.Stamp.Offset++
	r.Source = &Source{Position: h.Stamp}
	return r
}

func (h *home) load(id string) *Run {
	r, err := Load(h, Lookup{ID: id, WantsAll: true}, h.Now)
	h.must(err)
	return r
}

// summary lists the values of a run with their sequences.
func (h *home) summary(id string) string {
	var all []string
	for _, v := range h.load(id).Values {
		all = append(all, fmt.Sprintf("%d %s %s", v.Sequence, v.Kind, v.Data))
	}
	return strings.Join(all, ", ")
}

func (h *home) sweep() {
	expired, err := Expired(h, 0, h.Now)
	h.must(err)
	equal(h, "a full disk accepts the sweep", AreStops(expired), true)
	h.do(expired...)
}

func (h *home) countKeys(space string) (n int) {
	for key := range h.facts {
		if strings.HasPrefix(key, space) {
			n++
		}
	}
	return n
}

// checkRounds is part of checkInvariants.
func (h *home) checkRounds() {
	h.t.Helper()
	for key := range h.facts {
		if !strings.HasPrefix(key, spaceExpiries) {
			continue
		}
		id, digest := key[expiryKeyBytes:], key[expiryKeyBytes-digestBytes:expiryKeyBytes]
		expiry, err := decodeExpiry(h.facts[consumedKey(id, digest)])
		h.must(err)
		equal(h, "the place of a consumed key", key, expiryKey(expiry, digest, id))
	}
	for _, id := range h.ids() {
		head := h.head(id)
		if head.Round == 0 || head.isExpired(h.Now) {
			continue
		}
		values, bytes, older := h.load(id).Values, int64(0), int32(0)
		for i, v := range values {
			equal(h, "the sequences ascend", i == 0 || v.Sequence > values[i-1].Sequence, true)
			bytes += v.size()
			if v.Kind == KindSignal && v.round != head.shelves.newer {
				older++
			}
		}
		equal(h, "the values of "+id, int32(len(values)), head.Count)
		equal(h, "the bytes of "+id, bytes, head.Bytes)
		equal(h, "the older signals of "+id, older, head.shelves.olderCount)
		equal(h, "the next sequence of "+id, values[len(values)-1].Sequence+1, head.nextSequence())
	}
}

func TestRestartForgetsOnlyItsRound(t *testing.T) {
	h, c := newHome(t), step("s", nil)
	h.do(start("a"), signal("a", "used"), signal("a", "seen"))
	c.Progress, c.Values = quote("half"), append(c.Values,
		NewValue{Kind: KindWaiting, Call: CallStep, Name: "undo s"},
		NewValue{Kind: KindFailure, Call: CallStep, Name: "t", Index: 1, Data: []byte(`{"error":"down"}`)})
	h.do(h.commit("a", c))
	c = restart("next", "used")
	c.Version = 4
	before, request := h.head("a"), h.commit("a", c)
	h.Now++
	got := h.do(signal("a", "unseen"), op(OpCancel, "a"), request, signal("a", "later"))
	equal(h, "the result", got[2], Result{Outcome: Done, Revision: h.head("a").Revision, IsCancelled: true})
	h.want(Lost, request)
	equal(h, "values", h.summary("a"),
		`2 signal "seen", 6 signal "unseen", 7 cancellation "why", 8 data "next", 9 signal "later"`)
	after := h.head("a")
	equal(h, "the head", fmt.Sprintf("%d %d %d %s %q", after.Round, after.Version, after.Inputs, after.Progress,
		after.Reason), `1 4 5 "half" ""`)
	equal(h, "the start", after.StartedAt, before.StartedAt)
	equal(h, "the turn", after.Turn, before.Turn)

	h.want(Done, h.commit("a", step("s", nil)))
	suspension := h.commit("a", sleep("nap", 100))
	suspension.Commit.Inputs = before.Inputs
	h.want(Done, suspension)
	equal(h, "due with unseen inputs", h.head("a").Due, h.Now)
	h.want(Done, h.commit("a", Commit{End: &End{State: Cancelled}}))
	equal(h, "the result", h.values("a", KindResult), `"why"`)
}

func TestInvalidRestartsChangeNothing(t *testing.T) {
	h := newHome(t)
	h.do(start("a"), signal("a", "k"))
	with := func(c Commit) Commit {
		c.Restart = &Restart{}
		return c
	}
	wantInvalid := func(c Commit, detail string) {
		t.Helper()
		got := h.want(Invalid, h.commit("a", c)).Detail
		equal(h, got, strings.HasPrefix(got, `run "a": `) && strings.Contains(got, detail), true)
	}
	for _, c := range []Commit{
		step("s", nil), sleep("s", 1), fork("map", 0, 1), fork("map", 0, 0), complete("ok"), {CancelsChildren: true},
	} {
		wantInvalid(with(c), "more than a restart")
	}
	wantInvalid(with(Commit{Failure: "bug"}), "more than a failure")
	wantInvalid(restart("", "other"), `signal "paid" with the key "other"`)
	wantInvalid(restart("", "k", "k"), "twice")
	wantInvalid(restart("", strings.Repeat("k", NameBytesMax+1)), "the key of a consumed signal")
	wantInvalid(restart("", make([]string, ValuesMax+1)...), "consumes 20001 signals")
	wantInvalid(Commit{Restart: &Restart{Data: sized(ValueBytesMax + 1)}}, "the data of its restart")
	h.want(Done, h.commit("a", fork("map", 0, 2)))
	wantInvalid(restart(""), "2 open children")
}

func TestConsumedKeysLastForTheRetention(t *testing.T) {
	h := newHome(t)
	h.do(start("a"), signal("a", "swept"), signal("a", "reused"))
	h.want(Done, h.commit("a", restart("", "swept", "reused")))
	h.do(h.forwarded(signal("a", "from Kafka")))
	h.want(Done, h.commit("a", restart("", "from Kafka")))
	h.Now += UnixMs(h.RetentionMs) - 1
	h.sweep()
	equal(h, "consumed keys", h.countKeys(spaceExpiries), 2)
	h.want(Duplicate, signal("a", "reused"))

	h.Now++
	stale, err := Expired(h, 0, h.Now)
	h.must(err)
	h.want(Done, signal("a", "reused"))
	h.want(Done, h.commit("a", restart("", "reused")))
	h.do(stale...)
	equal(h, "consumed keys after the sweep", h.countKeys(spaceExpiries), 1)
	h.want(Done, op(OpTerminate, "a"))
	h.want(Duplicate, signal("a", "reused"))

	h.want(Done, op(OpDelete, "a"))
	equal(h, "the facts that are left", fmt.Sprint(slices.Sorted(maps.Keys(h.facts))), "[c m0]")
	h.want(Done, signal("a", "reused"))
}

func TestEachRoundHasItsOwnChildren(t *testing.T) {
	h := newHome(t)
	h.do(start("a"))
	for round := range 3 {
		h.want(Done, h.commit("a", fork("map", 0, 1)))
		child := h.list(Query{Parent: "a", State: Active})[0]
		home, _ := HomeOfChild(child)
		equal(h, "the child's home", home, h.Partition)
		h.want(Done, h.commit(child, restart("again")))
		h.want(Done, Request{Op: OpStall, ID: child, Turn: h.head(child).Turn})
		equal(h, "the stalled children", fmt.Sprint(h.list(Query{Parent: "a", State: Stalled})), "["+child+"]")
		h.want(Done, h.commit("a", Commit{CancelsChildren: true}))
		h.want(Done, h.commit(child, complete(strconv.Itoa(round))))
		equal(h, "the results", h.values("a", KindChild), fmt.Sprintf(`completed"%d"`, round))
		h.want(Done, h.commit("a", restart("")))
	}
	equal(h, "children", len(h.list(Query{Parent: "a"})), 3)
}

func TestLimitsCountWhatIsStored(t *testing.T) {
	h := newHome(t)
	h.do(start("a"))
	for range BytesMax/ValueBytesMax + 1 {
		h.want(Done, h.commit("a", step("s", sized(ValueBytesMax))))
		h.want(Done, h.commit("a", restart("")))
	}
	for i := range BytesMax/ValueBytesMax - 1 {
		h.want(Done, Request{Op: OpSignal, ID: "a", Name: "s", Key: strconv.Itoa(i), Data: sized(ValueBytesMax)})
	}
	h.want(Full, h.commit("a", Commit{Restart: &Restart{Data: sized(ValueBytesMax)}}))
	equal(h, "state", h.head("a").State, Stalled)
}

// agingFacts counts what reads cost in an index that keeps each forgotten key.
type agingFacts struct {
	*home
	ever  map[string]bool
	steps int
}

func (a *agingFacts) Fact(key string) ([]byte, bool, error) {
	a.steps++
	return a.home.Fact(key)
}

func (a *agingFacts) FactKeys(from, to string, fn func(string) bool) error {
	for key := range a.ever {
		if from <= key && key < to {
			a.steps++
		}
	}
	return a.home.FactKeys(from, to, fn)
}

func (a *agingFacts) Scan(from, to string, fn func(string, []byte) bool) error {
	return a.FactKeys(from, to, func(key string) bool { return fn(key, a.facts[key]) })
}

// cost applies a request without copies, and returns the steps of its reads.
func (a *agingFacts) cost(r Request) int {
	a.steps = 0
	_, c, err := Decide(a, []Request{r}, a.Context)
	a.must(err)
	for _, f := range c.Keep {
		a.ever[f.Key] = true
	}
	a.want(Done, r)
	return a.steps
}

func TestRoundsCostTheSameAtAnyAge(t *testing.T) {
	const rounds = 60
	for name, c := range map[string]struct{ unwanted, backlog int }{
		"no signal stays": {}, "unwanted signals": {unwanted: 40}, "a steady backlog": {backlog: 5},
	} {
		t.Run(name, func(t *testing.T) {
			h := newHome(t)
			a := &agingFacts{home: h, ever: map[string]bool{}}
			a.cost(start("a"))
			for i := range c.unwanted + c.backlog {
				a.cost(signal("a", strconv.Itoa(i-c.unwanted)))
			}
			for round := range rounds {
				a.cost(signal("a", strconv.Itoa(round+c.backlog)))
				a.cost(h.commit("a", step(fmt.Sprint("book ", round), nil)))
				a.steps = 0
				r, err := Load(a, Lookup{ID: "a", WantsAll: true}, h.Now)
				h.must(err)
				if limit := len(r.Values) + c.backlog + 3; a.steps > limit {
					t.Fatalf("the load in round %d takes %d steps, want at most %d", round, a.steps, limit)
				}
				if steps := a.cost(h.commit("a", restart("", strconv.Itoa(round)))); steps > 7 {
					t.Fatalf("the restart of round %d takes %d steps, want at most 7", round, steps)
				}
			}
		})
	}
}

// The model has the keys that wait, in their order, and the times of the consumed ones.
func TestNoRestartLosesOrRepeatsASignal(t *testing.T) {
	for seed := range seeds.Many(10) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			h, rng := newHome(t), rand.New(rand.NewPCG(seed, 2))
			h.do(start("a"))
			var waiting []string
			consumedAt := map[string]UnixMs{}
			for range 200 {
				h.Now += UnixMs(rng.IntN(300))
				switch key := strconv.Itoa(rng.IntN(12)); rng.IntN(6) {
				case 0:
					h.sweep()
				case 1, 2:
					var keys []string
					waiting = slices.DeleteFunc(waiting, func(key string) bool {
						isKept := rng.IntN(2) == 0
						if !isKept {
							keys, consumedAt[key] = append(keys, key), h.Now
						}
						return !isKept
					})
					h.want(Done, h.commit("a", restart("", keys...)))
				default:
					if slices.Contains(waiting, key) || h.Now < consumedAt[key]+UnixMs(h.RetentionMs) {
						h.want(Duplicate, signal("a", key))
					} else {
						h.want(Done, signal("a", key))
						waiting = append(waiting, key)
					}
				}
				equal(h, "signals", strings.ReplaceAll(h.values("a", KindSignal), `"`, ""), strings.Join(waiting, " "))
			}
		})
	}
}

// storedRestart has the facts of a run in round 2, as version 0.8.0 writes them. Never change them.
var storedRestart = map[string]string{
	"c":                                "0100020000000000",
	"d\x01\x80\x00\x00\x00\x00\x0fB@a": "",
	"ha":                               "020101010000040580897a80897a80897a5200010001000604666c6f77000000000208010001",
	"m0":                               "010002",
	"v\x01a\a\x00\x00\x00\x00\x00\x00": "010380897a00052277687922",
	"v\x01a\x06\x00\x00\x00\x00\x00\x04paidold":                                     "010180897a0005226f6c6422",
	"v\x01a\xfd8345b85747c7c3b2cab05b2e4dae128a":                                    "0190d77a",
	"v\x01a\xfe\x00\x00\x00\x00\x00\x00\x00\x01\x06\x00\x00\x00\x00\x00\x04paidnew": "010580897a7f05226e657722",
	"v\x01a\xfe\x00\x00\x00\x00\x00\x00\x00\x02\x00\x00\x00\x00\x00\x00\x00":        "010680897a00052274776f22",
	"v\x01a\xfe\x00\x00\x00\x00\x00\x00\x00\x02\x01\x01\x00\x00\x00\x00\x01s":       "010780897a000622646f6e6522",
	"x\x80\x00\x00\x00\x00\x0fU\xc88345b85747c7c3b2cab05b2e4dae128aa":               "",
}

func TestStoredRestartOpens(t *testing.T) {
	written, h := newHome(t), newHome(t)
	written.do(start("a"), signal("a", "old"), signal("a", "used"), op(OpCancel, "a"))
	written.do(written.commit("a", restart("one", "used")), written.forwarded(signal("a", "new")))
	written.do(written.commit("a", restart("two")))
	written.do(written.commit("a", step("s", quote("done"))))
	for key, value := range written.facts {
		if got := hex.EncodeToString(value); got != storedRestart[key] || len(written.facts) != len(storedRestart) {
			t.Errorf("this version writes %q: %q,", key, got)
		}
	}
	for key, text := range storedRestart {
		value, err := hex.DecodeString(text)
		h.must(err)
		_, err = DecodeFact(key, value)
		h.must(err)
		h.facts[key] = value
	}
	h.Stamp, h.wakeUps = written.Stamp, written.wakeUps
	equal(h, "values", h.summary("a"),
		`1 signal "old", 3 cancellation "why", 5 signal "new", 6 data "two", 7 outcome "done"`)
	h.want(Duplicate, signal("a", "used"))
	h.want(Done, h.commit("a", restart("three", "old", "new")))
	equal(h, "values of the next round", h.summary("a"), `3 cancellation "why", 8 data "three"`)
	equal(h, "round", h.head("a").Round, 3)
	equal(h, "consumed keys", h.countKeys(spaceExpiries), 2)
}
