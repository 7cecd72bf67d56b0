package idoracle

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"
)

// parse reads a history whose events are separated by semicolons. Times are in seconds, and an acknowledgement at 0
// is none. The groups are g and h, a lock lasts 10, the recovery ends at 100, and the queues are drained at 300.
//
//	put VALUE INVOKED ACKED       options: id (a by default), stream, txn, aborted, message, now, pending, deadline,
//	                              every, count, until, content, overlap
//	cancel - INVOKED ACKED        options: id, stream, txn, aborted, message
//	prefix - INVOKED ACKED
//	job RUN PARTITION             appends a record; options: at, due, key, id, extra, for
//	ok|fail|dead RUN BEGAN GROUPS attempts the last record of the run; options: first, done, unconfirmed
//	replace, unique, ordered      the last two concern g
//	alone                         there is no group h
//	later|reset INVOKED ACKED     h is created then, or is what follows a reset of g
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
		switch w[0] {
		case "put", "cancel", "prefix":
			h.Ops = append(h.Ops, w.op())
		case "job":
			h.Jobs = append(h.Jobs, w.job(h))
		case "ok", "fail", "dead":
			h.Attempts = append(h.Attempts, w.attempts(h)...)
		case "replace":
			h.ReplacesJobs = true
		case "unique":
			h.Groups[0].IsUnique = true
		case "ordered":
			h.Groups[0].IsOrdered = true
		case "alone":
			h.Groups = h.Groups[:1]
		case "reset":
			h.Groups[0].IsAbandoned, h.Groups[1].Queue = true, "g"
			fallthrough
		case "later":
			h.Groups[1].Invoked, h.Groups[1].Acked = at(w[1]), at(w[2])
		case "skew":
			h.Skew = at(w[1])
		default:
			panic("unknown event " + event)
		}
	}
	return h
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

func (w words) op() Op {
	return Op{
		Kind: map[string]Kind{"put": Put, "cancel": Cancel, "prefix": CancelPrefix}[w[0]], ID: w.option("id", "a"),
		Value: strings.Trim(w[1], "-"), Invoked: at(w[2]), Acked: at(w[3]), IsAborted: w.has("aborted"),
		Stream: w.option("stream", ""), Transaction: w.option("txn", ""), MessageID: w.option("message", ""),
		IsImmediate: w.has("now"), PendingUntil: w.time("pending"), Deadline: w.time("deadline"),
		Content: w.option("content", ""), Overlap: Overlap(w.option("overlap", "")),
		Rule: Rule{w.option("every", ""), w.time("every"), number(w.option("count", "")), w.time("until")},
	}
}

func (w words) job(h *History) Job {
	value, _, _ := strings.Cut(w[1], ".")
	id := "a"
	if i := slices.IndexFunc(h.Ops, func(o Op) bool { return o.Value == value }); i >= 0 {
		id = h.Ops[i].ID
	}
	return Job{
		Run: Run{value, int32(number(w[2])), w[1]}, Offset: int64(len(h.Jobs)), ID: w.option("id", id),
		Key: w.option("key", ""), Due: cmp.Or(w.time("due"), w.time("at")), Appended: w.time("at"),
		IsExtra: w.has("extra"), RedrivenFor: w.option("for", ""),
	}
}

func (w words) attempts(h *History) (all []Attempt) {
	a := Attempt{Run: Run{Value: w[1]}, Began: at(w[2]), Ended: at(w[2]) + time.Second/4}
	for _, j := range h.Jobs {
		if j.Position == w[1] && (a.Position == "" || !w.has("first")) {
			a.Run, a.Offset = j.Run, j.Offset
		}
	}
	a.Verdict = map[string]Verdict{"ok": Succeeds, "fail": Fails, "dead": IsRejected}[w[0]]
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
