package run

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// Context is all that a decision depends on, besides the facts and the requests.
type Context struct {
	// Now must come from a trusted clock. Stamp must differ from that of every other change.
	Now       UnixMs
	Stamp     Stamp
	Partition int32
	// RetentionMs is how long an ended or unstarted run is kept.
	RetentionMs, MaxDelayMs int64
	// Room is the number of further wake-ups that the partition's limit allows.
	Room int64
	// HeldAt, unless it is 0, takes the place of Now for expiry, because a restore is unfinished.
	HeldAt UnixMs
	// Recent, if set, saves reads. It does not change the decision.
	Recent *Recent
}

// Change is the effect of some requests. It must be stored as one batch.
type Change struct {
	staging.Facts
	Ended   []string // the IDs of the runs that have got their results
	Repairs int      // the runs that had lost their jobs
	drafts  []*draft // the changed ones
	counts  *Counts  // nil if they have not changed
}

// Decide applies requests in their order. The facts must include all earlier changes. An error
// comes from reading them, and then nothing may be stored. If the change would be too large, the
// last requests get no results, and need another decision.
func Decide(facts Facts, requests []Request, c Context) ([]Result, Change, error) {
	x := &decision{Context: c, facts: facts, drafts: map[string]*draft{}, marks: map[int32]Stamp{}}
	results := make([]Result, 0, len(requests))
	for i := 0; i < len(requests) && x.err == nil && x.hasRoom(); i++ {
		r := &requests[i]
		if err := r.Check(); err != nil {
			results = append(results, Result{Outcome: Invalid, Detail: err.Error()})
		} else if d := x.load(r.ID); d.hasRemains || i > 0 && d.sharesWithRestart(r) {
			break
		} else if r.Source != nil && !x.advanceMark(r.Source) {
			results = append(results, Result{Outcome: Duplicate})
		} else {
			results = append(results, x.apply(d, r))
		}
	}
	x.finish()
	return results, x.change, x.err
}

func (x *decision) hasRoom() bool { return len(x.order) < workMax && x.forgotten < workMax }

// sharesWithRestart reports whether a request must wait for the next decision, because a restart is
// the only one for its run.
func (d *draft) sharesWithRestart(r *Request) bool {
	return d.hasRestarted || d.isChanged && r.Op == OpCommit && r.Commit.Restart != nil
}

// advanceMark reports whether a forwarded request is new.
func (x *decision) advanceMark(s *Source) bool {
	mark, isKnown := x.marks[s.Partition]
	if !isKnown {
		value, ok, err := x.facts.Fact(markKey(s.Partition))
		if ok {
			mark, err = decodeMark(value)
		}
		isKnown, x.err = ok, cmp.Or(x.err, err)
	}
	if isKnown && entry.Position(s.Position).Compare(entry.Position(mark)) <= 0 {
		return false
	}
	x.marks[s.Partition] = s.Position
	return true
}

var done = Result{Outcome: Done}

func (d *draft) answer(o Outcome, format string, args ...any) Result {
	return Result{Outcome: o, Detail: fmt.Sprintf("run %q ", d.ID) + fmt.Sprintf(format, args...)}
}

func (x *decision) apply(d *draft, r *Request) Result {
	switch r.Op {
	case OpStart:
		return x.start(d, r)
	case OpSignal:
		return x.signal(d, r)
	case OpCommit:
		return x.commit(d, r.Commit)
	case OpDelete:
		return x.delete(d)
	case OpStall:
		if d.State != Open || d.Turn != r.Turn {
			return Result{Outcome: Lost}
		}
		if d.isCancellationUntold { // It would also have resumed the run a moment later.
			x.resume(d)
		} else {
			x.stall(d, r.Reason)
		}
		return done
	case OpSweep:
		if r.Key != "" {
			x.sweepConsumed(d, r.Key)
		} else if d.State == Open && d.Due < r.At {
			x.setTurn(d, x.Now)
			x.change.Repairs++
		}
		return done
	default:
		return x.interrupt(d, r)
	}
}

func (x *decision) start(d *draft, r *Request) Result {
	isForwarded := r.Source != nil
	switch {
	case d.exists() && d.State != Unstarted:
		return Result{Outcome: Duplicate}
	case r.DelayMs < 0 || r.DelayMs > x.MaxDelayMs ||
		!isForwarded && r.At > x.Now+UnixMs(x.MaxDelayMs):
		return d.answer(Invalid, "would start in more than chronos.schedule.max.delay.ms, which is %d",
			x.MaxDelayMs)
	case x.Room <= 0 && !isForwarded:
		return d.answer(Full, "cannot start, because its partition has reached "+
			"chronos.schedule.max.pending; retry later, or raise the limit")
	}
	x.Room--
	x.begin(d, r.Name, r.Data, max(x.Now+UnixMs(r.DelayMs), r.At))
	return done
}

func (x *decision) begin(d *draft, workflow string, data json.RawMessage, at UnixMs) {
	d.State, d.Workflow, d.StartedAt = Open, workflow, x.Now
	argument := Label{Kind: KindData}
	x.add(d, Value{Label: argument, Data: data})
	if d.IsCancelled { // A cancellation ends a delay.
		at = x.Now
	}
	x.setTurn(d, at)
	d.IsDelayed = d.Due > x.Now
	x.stallIfOverfull(d, argument)
}

func (x *decision) signal(d *draft, r *Request) Result {
	v := Value{Kind: KindSignal, Name: r.Name, Key: r.Key, Data: r.Data}
	v.isForwarded = r.Source != nil && d.Round > 0
	_, isKnown := x.find(d, v.Label)
	switch {
	case isKnown || r.Source == nil && x.wasConsumed(d, v.Label):
		return Result{Outcome: Duplicate}
	case d.State.HasEnded():
		return d.answer(Ended, "is %s, so it does not get %s", d.State, v.describe())
	case !d.exists() && strings.HasPrefix(d.ID, childMark):
		return d.answer(Unknown, "does not exist")
	case r.Source == nil && (d.Count >= ValuesMax || d.Bytes+v.size() > BytesMax):
		return d.answer(Full, "has no room for %s: %s", v.describe(), limitsText)
	}
	x.awaitStart(d)
	x.add(d, v)
	x.noteInput(d)
	x.stallIfOverfull(d, v.Label)
	if d.State == Unstarted {
		return d.answer(Done, "has not started, so the signal is kept for it, for the retention")
	}
	return done
}

// awaitStart keeps the inputs of a run that has not started for the retention.
func (x *decision) awaitStart(d *draft) {
	d.State = cmp.Or(d.State, Unstarted)
	if d.State == Unstarted {
		d.Due = x.Now + UnixMs(x.RetentionMs)
	}
}

// noteInput begins a new turn, unless the current one is due. Its worker may be running then, and
// learns of the input when it suspends the run.
func (x *decision) noteInput(d *draft) {
	d.Inputs++
	if d.State == Open && d.Due > x.Now && !d.IsDelayed {
		x.setTurn(d, x.Now)
	}
}

var limitsText = fmt.Sprintf("a run holds at most %d values and %d MiB", ValuesMax, BytesMax>>20)

// stallIfOverfull follows a value that could not be refused. No job thus exceeds the limits.
func (x *decision) stallIfOverfull(d *draft, last Label) {
	if d.State == Open && d.isOverfull() {
		x.stall(d, fmt.Sprintf("%s has filled the run: %s; terminate it, and divide its work among "+
			"several runs", last.describe(), limitsText))
	}
}

func (x *decision) stall(d *draft, reason string) {
	x.setTurn(d, entry.Never)
	d.State, d.Reason = Stalled, reason
}

func (x *decision) resume(d *draft) {
	d.State, d.Reason = Open, ""
	x.setTurn(d, x.Now)
}

// interrupt cancels, retries or terminates a run.
func (x *decision) interrupt(d *draft, r *Request) Result {
	// No producer learns the result, and its start may still be on the way.
	isKeptEarly := r.Op == OpCancel && r.Source != nil && !strings.HasPrefix(d.ID, childMark)
	switch {
	case (!d.exists() || d.State == Unstarted) && !isKeptEarly:
		return d.answer(Unknown, "has not started, or has expired")
	case d.State.HasEnded():
		return d.answer(Ended, "is %s", d.State)
	case r.Op == OpTerminate:
		x.end(d, Terminated, quote(r.Reason))
	case r.Op == OpCancel && d.IsCancelled:
		return Result{Outcome: Duplicate}
	case r.Op == OpCancel:
		x.cancel(d, r.Reason)
		x.cancelChildren(d) // Their turns may come before their parent's.
	case d.State != Stalled:
		return d.answer(Refused, "is %s; only a stalled run can be retried", d.StateAt(x.Now))
	case d.isOverfull():
		return d.answer(Full, "cannot go on: %s; terminate it", limitsText)
	default:
		x.resume(d)
	}
	return done
}

func quote(text string) json.RawMessage {
	data, _ := json.Marshal(text) // A string cannot fail.
	return data
}

func (x *decision) cancel(d *draft, reason string) {
	cancellation := Label{Kind: KindCancellation}
	x.awaitStart(d)
	x.add(d, Value{Label: cancellation, Data: quote(reason)})
	d.IsCancelled, d.IsDelayed, d.isCancellationUntold = true, false, d.State == Open
	if d.State == Stalled && !d.isOverfull() {
		x.resume(d)
	}
	x.noteInput(d)
	x.stallIfOverfull(d, cancellation)
}

// descendantsMax bounds the runs below a run's own children that one request cancels.
const descendantsMax = 1000

// cancelChildren cancels all open children, and then theirs, level by level. The children of a run
// that exceed descendantsMax are left to that run's next turn.
func (x *decision) cancelChildren(d *draft) {
	if d.OpenChildren == 0 {
		return
	}
	parents, room := x.cancelEach(d, x.childIDs(d)), descendantsMax
	for ; len(parents) > 0; parents = parents[1:] {
		if p := parents[0]; p.OpenChildren > 0 && int(p.OpenChildren) <= room {
			ids := x.childIDs(p)
			parents, room = append(parents, x.cancelEach(p, ids)...), room-len(ids)
		}
	}
}

// childIDs returns those of the present round, with the ended ones.
func (x *decision) childIDs(d *draft) (ids []string) {
	prefix := childPrefix(&d.Head, x.Partition)
	x.eachKeyIn(prefixRange(HeadKey(prefix)), func(key string) bool {
		ids = append(ids, key[len(spaceHeads):])
		return true
	})
	for _, other := range x.order { // They may not be stored yet.
		if strings.HasPrefix(other.ID, prefix) {
			ids = append(ids, other.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// cancelEach spares a child that is already cancelled, and thus what that has started since.
func (x *decision) cancelEach(parent *draft, ids []string) (cancelled []*draft) {
	for _, id := range ids {
		if c := x.load(id); c.Parent == parent.ID && !c.State.HasEnded() && !c.IsCancelled {
			x.cancel(c, "its parent has ended or was cancelled")
			cancelled = append(cancelled, c)
		}
	}
	return cancelled
}

// end stores a run's result, also in its parent, and cancels its open children.
func (x *decision) end(d *draft, state State, result json.RawMessage) {
	x.add(d, Value{Kind: KindResult, Data: result})
	x.setTurn(d, entry.Never)
	d.State, d.Reason = state, ""
	if state == Failed {
		d.Reason = errorOf(result)
	}
	x.change.Ended = append(x.change.Ended, d.ID)
	x.cancelChildren(d)
	x.setExpiry(d)
	if d.Parent == "" {
		return
	}
	parent := x.load(d.Parent)
	l := Label{Kind: KindChild, Call: CallMap, Name: d.Call, Index: d.Index}
	x.add(parent, Value{Label: l, State: state, Data: result})
	parent.OpenChildren--
	// An earlier result is no input, or each would make the parent read all the others again.
	if parent.OpenChildren == 0 {
		x.noteInput(parent)
	}
	x.setExpiry(parent)
	x.stallIfOverfull(parent, l)
}

// setExpiry keeps an ended run for as long as it has open children, and then for the retention.
func (x *decision) setExpiry(d *draft) {
	if d.State.HasEnded() && d.OpenChildren == 0 {
		d.Due = x.Now + UnixMs(x.RetentionMs)
	}
}

func (x *decision) delete(d *draft) Result {
	switch {
	case !d.exists():
		return d.answer(Unknown, "does not exist, or has expired")
	case !d.State.expires():
		return d.answer(Refused, "is %s; cancel or terminate it first", d.StateAt(x.Now))
	case d.OpenChildren > 0:
		return d.answer(Refused, "has %d open children; wait for them, or terminate them",
			d.OpenChildren)
	}
	x.forget(d)
	return done
}
