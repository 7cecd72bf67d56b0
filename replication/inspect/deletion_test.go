package inspect

import (
	"context"
	"testing"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// TestVerifyReportsEveryFinding checks that the bounded buffer of findings loses none.
func TestVerifyReportsEveryFinding(t *testing.T) {
	for _, n := range []int{1, findingsHeldMax - 1, findingsHeldMax, 3*findingsHeldMax + 5} {
		reported, most := 0, 0
		v := &dirVerification{o: VerifyOptions{FS: vfs.NewCrash(1), DataDir: "/data"}}
		v.out.isCorrupt = map[string]bool{}
		v.o.OnFinding = func(log.Finding) { reported++ }
		job := verifyJob{name: "metadata", dir: "/data/metadata"}
		job.read = func(
			_ context.Context, _ string, onFinding func(log.Finding),
		) ([]log.VerifySummary, error) {
			for i := range n {
				onFinding(log.Finding{Severity: log.SeverityCorrupt, Position: int64(i), Err: vfs.ErrIO})
				most = max(most, i+1-reported)
			}
			return nil, nil
		}
		if err := v.run(t.Context(), job); err != nil {
			t.Fatal(err)
		}
		if reported != n || v.out.dirs[0].Problems != n || most >= findingsHeldMax {
			t.Errorf("%d of %d findings were reported, at most %d buffered, %+v", reported, n, most, v.out.dirs)
		}
	}
}
