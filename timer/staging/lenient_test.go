package staging

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
)

// A repeated declaration is compared with the stored headers, which have no nulls, negative delays or microseconds.
// It would then start the job afresh at its next declaration.
func TestStagedHeadersArePlain(t *testing.T) {
	job := []batch.Header{header(batch.HeaderScheduleID, "a"), header(batch.HeaderScheduleEvery, "1h"), {Key: "mine"}}
	sent := append(slices.Clone(job),
		batch.Header{Key: batch.HeaderScheduleTs}, batch.Header{Key: batch.HeaderScheduleCron},
		batch.Header{Key: batch.HeaderMessageID}, header(batch.HeaderScheduleDelay, "-5s"),
		header(batch.HeaderScheduleUntil, fmt.Sprint(int64(testNow+9)*1000)))
	plain := append(job, header(batch.HeaderScheduleDelay, "0"),
		header(batch.HeaderScheduleUntil, fmt.Sprint(int64(testNow+9))))
	for _, isTxn := range []bool{false, true} {
		stage := func(headers []batch.Header) batch.Batch {
			p := plan()
			p.Transactional, p.Split = isTxn, p.Split || isTxn
			b, _, err := Stage(nil, clientBatch(t, compression.None, clientRecord{Value: "v", Headers: headers}), p)
			if err != nil {
				t.Fatal(err)
			}
			return b
		}
		if got, want := stage(sent), stage(plain); !slices.Equal(got, want) {
			t.Errorf("in a transaction: %v: staged as %+v, want %+v", isTxn, readAll(t, got), readAll(t, want))
		}
	}
}
