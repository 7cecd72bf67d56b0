package idoracle

import (
	"slices"
	"strconv"
	"strings"
	"testing"
)

// parse reads a history whose events are separated by semicolons. The groups are g and h, the ID is a unless
// id= names another, and the recovery ends at 100. An acknowledgement at 0 is none.
//
//	put VALUE INVOKED ACKED, cancel - INVOKED ACKED, prefix - INVOKED ACKED; with options such as stream=s
//	job VALUE PARTITION, which appends to that partition
//	ok VALUE BEGAN GROUPS, fail VALUE BEGAN GROUPS; for a job that ends at once
//	replace, unique; the latter concerns g
func parse(text string) *History {
	h := &History{Groups: []Group{{Name: "g"}, {Name: "h"}}, Recovered: 100}
	at := func(word string) Time {
		n, _ := strconv.Atoi(word)
		return Time(n)
	}
	for event := range strings.SplitSeq(text, ";") {
		switch w := strings.Fields(event); w[0] {
		case "replace":
			h.ReplacesJobs = true
		case "unique":
			h.Groups[0].IsUnique = true
		case "job":
			h.Jobs = append(h.Jobs, Job{Run{Value: w[1]}, int32(at(w[2])), int64(len(h.Jobs))})
		case "ok", "fail":
			for _, group := range w[3] {
				a := Attempt{Run: Run{Value: w[1]}, Group: string(group), Began: at(w[2]), Ended: at(w[2]) + 1}
				if w[0] == "ok" {
					a.Succeeded, a.Confirmed = true, a.Ended
				}
				h.Attempts = append(h.Attempts, a)
			}
		default:
			options := map[string]string{"id": "a"}
			for _, option := range w[4:] {
				name, value, _ := strings.Cut(option, "=")
				options[name] = value
			}
			h.Ops = append(h.Ops, Op{
				Kind: map[string]Kind{"put": Put, "cancel": Cancel, "prefix": CancelPrefix}[w[0]], ID: options["id"],
				Value: strings.Trim(w[1], "-"), Invoked: at(w[2]), Acked: at(w[3]), Stream: options["stream"],
				Transaction: options["txn"], Rule: options["rule"], PendingUntil: at(options["until"]),
				IsAborted: slices.Contains(w, "aborted"),
			})
		}
	}
	return h
}

func TestHistories(t *testing.T) {
	const x, y = "put x 1 2; job x 0; ", "put y 20 21; job y 0; "
	for _, c := range []struct {
		name, history string
		violates      int
	}{
		{"a job runs", x + "ok x 5 gh", 0},
		{"a job is lost in one group", x + "ok x 5 g", 2},
		{"a retry is lost", x + "ok x 5 g; fail x 5 h", 2},
		{"a record is lost", "put x 1 2", 2},
		{"nobody sent the job", "job x 0", 3},

		{"a cancelled job is dropped", x + "cancel - 10 11", 0},
		{"a fetch overlaps the cancellation", x + "cancel - 10 13; ok x 12 g", 0},
		{"a cancelled job runs", x + "cancel - 10 11; ok x 12 g", 1},
		{"a cancelled job is retried", x + "fail x 5 g; cancel - 10 11; fail x 200 g", 1},
		{"a later job is dropped", "cancel - 10 11;" + y + "ok y 30 g", 2},
		{"a concurrent job runs", "cancel - 10 25;" + y + "ok y 30 gh", 0},
		{"the groups disagree about the order", "cancel - 10 25;" + y + "ok y 30 g", 2},
		{"a delivery orders an unanswered put", "put x 1 0; job x 0; fail x 5 g; cancel - 10 11; ok x 12 gh", 1},

		{"a sequence spares the job", "cancel - 20 21 stream=s; put y 20 21 stream=s; job y 0", 2},
		{"a sequence cancels the job", "put y 20 21 stream=s; cancel - 20 21 stream=s; job y 0; ok y 30 gh", 1},
		{"a later batch acknowledges", x + "cancel - 10 0 stream=s; cancel - 11 12 stream=s id=b; ok x 13 gh", 1},

		{"a pending record is replaced", "put x 1 2 until=50;" + y + "ok y 30 gh", 0},
		{"a replaced record is delivered", "put x 1 2 until=50; job x 1; ok x 60 gh;" + y + "ok y 30 gh", 1},
		{"a job is not replaced", x + y + "ok x 30 gh; ok y 30 gh", 0},
		{"a job is replaced without the config", x + y + "ok y 30 gh", 2},
		{"a job is replaced", "replace;" + x + y + "ok y 30 gh", 0},
		{"a replaced job runs", "replace;" + x + y + "ok x 30 g; ok y 30 gh", 1},
		{"a unique queue keeps the old job", "replace; unique;" + x + y + "ok x 30 g; ok y 30 h", 0},
		{"a unique queue replaces", "replace; unique;" + x + y + "ok y 30 gh", 2},
		{
			"a declaration keeps the runs",
			"replace; put x 1 2 rule=r until=50; job x 0; put y 20 21 rule=r; job y 0; ok x 30 gh; ok y 30 gh", 0,
		},
		{
			"a declaration loses a run",
			"replace; put x 1 2 rule=r until=50; job x 0; put y 20 21 rule=r; job y 0; ok y 30 gh", 2,
		},
		{
			"another rule keeps the runs",
			"replace; put x 1 2 rule=r until=50; job x 0; put y 20 21 rule=q; job y 0; ok x 30 gh; ok y 30 gh", 1,
		},

		{"a duplicate of a finished job", "unique;" + x + y + "ok x 5 gh; ok y 30 h", 2},
		{"a duplicate of a cancelled job", "unique;" + x + "cancel - 10 11;" + y + "ok y 30 h", 2},
		{"a duplicate in another partition", "unique; put x 1 2; job x 1;" + y + "ok x 30 gh; ok y 30 h", 2},

		{"unanswered, nowhere", x + "cancel - 10 0; ok x 200 gh", 0},
		{"unanswered, everywhere by the recovery", x + "cancel - 10 0; ok x 50 g", 0},
		{"unanswered, in one group", x + "cancel - 10 0; ok x 200 g", 3},
		{"unanswered, in one partition", x + "put y 3 4; job y 1; cancel - 10 0; ok x 200 gh", 3},
		{"an unanswered put replaces nothing", "replace;" + x + "put y 20 0; job y 1; ok x 200 gh; ok y 200 gh", 3},
		{"a prefix stops halfway", x + "prefix - 10 0 id=; ok x 200 g", 0},
		{"an acknowledged prefix is exact", x + "prefix - 10 11 id=; ok x 200 g", 1},
		{"an aborted cancellation applies", x + "cancel - 10 0 txn=t aborted", 3},
		{"an aborted put applies", "put x 1 0 aborted; job x 0; ok x 5 gh", 3},
		{"half a commit", x + "cancel - 10 0 txn=t; put y 10 0 txn=t id=b; job y 0; ok y 30 gh; ok x 200 gh", 3},
		{
			"half a commit of cancellations",
			x + "put y 1 2 id=b; job y 0; cancel - 10 0 txn=t; cancel - 10 0 txn=t id=b; ok x 200 gh", 3,
		},
	} {
		h := parse(c.history)
		r := Check(h)
		got := 0
		if len(r.Violations) > 0 {
			got = r.Violations[0].Assertion
		}
		if got != c.violates || r.Undecided != 0 {
			t.Errorf("%s: got %+v, want the assertion %d\n%s", c.name, r, c.violates, h.Describe("a"))
		}
	}
}

func TestTooManyOrdersAreUndecided(t *testing.T) {
	h := parse(strings.Repeat("cancel - 1 2;", 12) + "put x 3 4")
	if r := Check(h); r.Undecided != 1 || len(r.Violations) != 0 {
		t.Errorf("got %+v", r)
	}
}
