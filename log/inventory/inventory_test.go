package inventory

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/vfs"
)

func TestSyncedRowsSurviveAndTheFileStaysSmall(t *testing.T) {
	rng, disk := rand.New(rand.NewPCG(1, 1)), vfs.NewCrash(1)
	want := map[string][]int64{}
	for range 3 {
		v, err := Read(disk, "/", zap.NewNop())
		if err != nil {
			t.Fatal(err)
		}
		for name, row := range want {
			if got := v.Get(name); !slices.Equal(got, row) {
				t.Fatalf("row %s is %v, want %v", name, got, row)
			}
		}
		for range 600 {
			name := fmt.Sprint(strings.Repeat("x", 200), rng.IntN(8))
			want[name] = []int64{rng.Int64(), -1}[:rng.IntN(3)]
			v.Set(name, want[name]...)
			if err := v.Sync(); err != nil {
				t.Fatal(err)
			}
		}
		if info, err := disk.Stat(v.path()); err != nil || info.Size() > slackBytes+8000 {
			t.Fatalf("the file is %+v, %v", info, err)
		}
		disk = disk.Crash(0, rng)
	}
}

// A row that was never written could accuse an intact file.
func TestCorruptionOnlyLosesRows(t *testing.T) {
	rows := map[string][]int64{"a": {1, 20}, "b": {300}, "c": {4}}
	text, _ := encode(rows, 0)
	for bit := range 8 * len(text) {
		corrupt := slices.Clone(text)
		corrupt[bit/8] ^= 1 << (bit % 8)
		for name, row := range decode(string(corrupt)) {
			if !slices.Equal(row, rows[name]) {
				t.Fatalf("with bit %d flipped, row %q is %v", bit, name, row)
			}
		}
	}
	stale, _ := encode(map[string][]int64{"a": {9}}, 0)
	if got := decode(string(text) + string(stale)); len(got) != 3 || got["a"][0] != 1 {
		t.Errorf("with a line of another file at the end, the rows are %v", got)
	}
}
