package queues

import (
	"io"
	"slices"
	"testing"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"
)

func TestOnlyRepeatedFailuresOfTheSweepAreLogged(t *testing.T) {
	core, logs := observer.New(zap.WarnLevel)
	var note sweepNote
	for _, result := range "x.x.xxxxxxx.xx" {
		note.report(zap.New(core), map[rune]error{'x': io.EOF}[result])
	}
	var got []any
	for _, line := range logs.All() {
		got = append(got, line.ContextMap()["sweeps"])
	}
	if want := []any{uint64(2), uint64(4), uint64(2)}; !slices.Equal(got, want) {
		t.Errorf("the log has lines after %v failures, want %v", got, want)
	}
}
