package idoracle

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
)

// parse reads a history whose events are separated by semicolons. Times are in seconds, and an acknowledgement at 0
// is none. The groups are g and h, a lock lasts 10, the recovery ends at 100, and the queues are drained at 300.
//
//	put VALUE INVOKED ACKED       options: id (a by default), stream, txn, aborted, message, now, pending, deadline,
//	                              every, first, delay, count, until, content, key, overlap, plain
//	cancel - INVOKED ACKED        options: id, stream, txn, aborted, message
//	prefix - INVOKED ACKED
//	job RUN PARTITION             appends a record; options: at, due, key, id, extra, for, cut
//	ok|fail|dead RUN BEGAN GROUPS attempts the last record of the run; options: first, done, unconfirmed
//	drop RUN BEGAN GROUPS         the same, and discards the job
//	letter OFFSET                 a dead letter of a job in partition 0; option: cut
//	fetch FROM TO GROUP           option: exact
//	steady                        partition 0 has one leader throughout, by the epochs of two other records
//	elected                       the same records, with two epochs
//	fault FROM TO
//	unique, ordered, backoff N    these concern g
//	all-unique, pauses
//	alone                         there is no group h
//	later|reset INVOKED ACKED     h is created then, or is what follows a reset of g
//	first INVOKED ACKED           h is created then, and there is no group g
//	skew N
//
// A run is a value, such as x, or a value with a number, such as x.1.
func parse(text string) *History {
	h := &History{
		Lock: 10 * time.Second, Recovered: at("100"), Drained: at("300"),
		Groups: []Group{{Name: "g", Queue: "g"}, {Name: "h", Queue: "h"}},
	}
	for event := range strings.SplitSeq(text, ";") {
		w := words(strings.Fields(event))
		if len(w) == 0 {
			continue
		}
		w.addTo(h)
	}
	return h
}

func (w words) addTo(h *History) {
	switch w[0] {
	case "put", "cancel", "prefix":
		h.Ops = append(h.Ops, w.op())
	case "job":
		h.Jobs = append(h.Jobs, w.job(h))
	case "ok", "fail", "dead", "drop":
		h.Attempts = append(h.Attempts, w.attempts(h)...)
	case "letter":
		h.DeadLetters = append(h.DeadLetters, DeadLetter{Offset: int64(number(w[1])), Digest: w.digest()})
	case "fetch":
		h.Fetches = append(h.Fetches, Fetch{Span{at(w[1]), at(w[2])}, w[3], w.has("exact")})
	case "fault":
		h.Faults = append(h.Faults, Span{at(w[1]), at(w[2])})
	case "steady", "elected":
		for i, appended := range []Time{time.Second, h.Recovered} {
			o := Op{Kind: Put, ID: fmt.Sprint("other", i), Value: fmt.Sprint("other", i), Deadline: 1}
			j := Job{Value: o.Value, Offset: int64(len(h.Jobs)), ID: o.ID, Appended: appended}
			if w[0] == "elected" {
				j.Epoch = int32(i)
			}
			h.Ops, h.Jobs = append(h.Ops, o), append(h.Jobs, j)
		}
	case "pauses":
		h.HasPauses = true
	case "skew":
		h.Skew = at(w[1])
	default:
		w.changeGroups(h)
	}
}

func (w words) changeGroups(h *History) {
	switch w[0] {
	case "all-unique":
		h.Groups[0].IsUnique, h.Groups[1].IsUnique = true, true
	case "unique":
		h.Groups[0].IsUnique = true
	case "ordered":
		h.Groups[0].IsOrdered = true
	case "backoff":
		h.Groups[0].Backoff = at(w[1])
	case "alone":
		h.Groups = h.Groups[:1]
	case "first":
		h.Groups = h.Groups[1:]
		h.Groups[0].Invoked, h.Groups[0].Acked = at(w[1]), at(w[2])
	case "reset":
		h.Groups[0].IsAbandoned, h.Groups[1].Queue = true, "g"
		fallthrough
	case "later":
		h.Groups[1].Invoked, h.Groups[1].Acked = at(w[1]), at(w[2])
	default:
		panic("unknown event " + w[0])
	}
}

func number(word string) int {
	n, _ := strconv.Atoi(word)
	return n
}

func at(word string) Time { return Time(number(word)) * time.Second }

// words is one event.
type words []string

func (w words) has(flag string) bool { return slices.Contains(w, flag) }

func (w words) option(name, otherwise string) string {
	for _, word := range w {
		if value, ok := strings.CutPrefix(word, name+"="); ok {
			return value
		}
	}
	return otherwise
}

func (w words) time(name string) Time { return at(w.option(name, "")) }

// digest is 0, as that of every put, unless the record lacks content.
func (w words) digest() uint32 {
	if w.has("cut") {
		return 1
	}
	return 0
}

func (w words) op() Op {
	return Op{
		Kind: map[string]Kind{"put": Put, "cancel": Cancel, "prefix": CancelPrefix}[w[0]], ID: w.option("id", "a"),
		Value: strings.Trim(w[1], "-"), Sent: at(w[2]), Invoked: at(w[2]), Acked: at(w[3]),
		IsAborted: w.has("aborted"),
		Stream:    w.option("stream", ""), Transaction: w.option("txn", ""), MessageID: w.option("message", ""),
		IsImmediate: w.has("now") || w.has("plain"), PendingUntil: w.time("pending"), Deadline: w.time("deadline"),
		Content: w.option("content", ""), Overlap: Overlap(w.option("overlap", "")),
		Key: w.option("key", ""), Delay: w.time("delay"), IsPlain: w.has("plain"),
		Rule: Rule{w.option("every", ""), w.time("every"), w.time("first"), number(w.option("count", "")), w.time("until")},
	}
}

func (w words) job(h *History) Job {
	value, _, _ := strings.Cut(w[1], ".")
	id := "a"
	if i := slices.IndexFunc(h.Ops, func(o Op) bool { return o.Value == value }); i >= 0 {
		if id = h.Ops[i].ID; h.Ops[i].IsPlain {
			id = ""
		}
	}
	return Job{
		Run: Run{value, int32(number(w[2])), w[1]}, Offset: int64(len(h.Jobs)), ID: w.option("id", id),
		Key: w.option("key", ""), Due: cmp.Or(w.time("due"), w.time("at")), Appended: w.time("at"),
		IsExtra: w.has("extra"), RedrivenFor: w.option("for", ""), Digest: w.digest(),
	}
}

func (w words) attempts(h *History) (all []Attempt) {
	a := Attempt{Value: w[1], Began: at(w[2]), Ended: at(w[2]) + time.Second/4}
	for _, j := range h.Jobs {
		if j.Position == w[1] && (a.Position == "" || !w.has("first")) {
			a.Run, a.Offset = j.Run, j.Offset
		}
	}
	a.Verdict = map[string]Verdict{"ok": Succeeds, "fail": Fails, "dead": IsRejected, "drop": IsDiscarded}[w[0]]
	a.Reported = cmp.Or(w.time("done"), a.Ended+time.Second/4)
	if !w.has("unconfirmed") {
		a.Confirmed = a.Reported + time.Second/4
	}
	for _, group := range w[3] {
		a.Group = string(group)
		all = append(all, a)
	}
	return all
}
