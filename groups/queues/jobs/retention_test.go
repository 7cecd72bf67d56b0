package jobs

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
)

func TestOnlyTimeEndsTheScansOfRetention(t *testing.T) {
	isLate := false
	n := &Service{guard: guard{map[share.Partition]endedLetters{}, map[tallyKey]*pointerScan{}}}
	pass := &guardPass{n: n, ctx: t.Context(), isLate: func() bool { return isLate }}
	d := &deadLetters{n: n, group: "mailers", topic: "dlq.mails", scanned: scanBytesMax}
	if !pass.mayRead(d) || !d.canScan() {
		t.Error("the limit of a request ends a scan")
	}

	isLate = true
	wantHold := func(err error, e *queues.Expiring, from int64) {
		t.Helper()
		if err != nil || int64(e.Limit) != from || !strings.Contains(e.Held, "ran out of time to read dlq.mails") {
			t.Errorf("%s is held from %d on: %q, %v; want %d and the cause", e.Topic, e.Limit, e.Held, err, from)
		}
	}
	letters := &queues.Expiring{Topic: "dlq.mails", Start: 2, Limit: 9}
	n.guard.ended[letters.Key] = endedLetters{below: 5}
	wantHold(pass.guardLetters(letters), letters, 5)
	source := &queues.Expiring{Topic: "mails", Limit: 9}
	wantHold(d.holdOriginals(pass, &letterPartition{end: 1}, []*queues.Expiring{source}), source, 0)
}
