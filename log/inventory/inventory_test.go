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
		got, _ := decode(string(corrupt))
		for name, row := range got {
			if !slices.Equal(row, rows[name]) {
				t.Fatalf("with bit %d flipped, row %q is %v", bit, name, row)
			}
		}
	}
	stale, _ := encode(map[string][]int64{"a": {9}}, 0)
	if got, _ := decode(string(text) + string(stale)); len(got) != 3 || got["a"][0] != 1 {
		t.Errorf("with a line of another file at the end, the rows are %v", got)
	}
}

func TestEveryCutIsNoticed(t *testing.T) {
	rows := map[string][]int64{"a": {1, 20}, "b": {300}}
	judge := func(file []byte) Condition {
		_, intact := decode(string(file))
		return conditionOf(string(file), intact)
	}
	file, end, _ := encodeFile(rows)
	for size := range len(file) {
		if got := judge(file[:size]); got != CutShort {
			t.Fatalf("after %d of %d bytes, the condition is %d", size, len(file), got)
		}
	}
	copy(file[end:], "a torn line")
	if got, _ := decode(string(file)); judge(file) != Whole || len(got) != len(rows) {
		t.Errorf("after a crash, the condition is %d, and the rows are %v", judge(file), got)
	}
	old, _ := encode(rows, 0) // as version 0.5.0 writes it
	if whole, torn := judge(old), judge(append(old, "a torn line"...)); whole != Unsized || torn != Damaged {
		t.Errorf("without a size, the conditions are %d and %d", whole, torn)
	}
}
