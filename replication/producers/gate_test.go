package producers

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
)

func TestGate(t *testing.T) {
	type appended struct {
		kind   progress.LogKind
		end    batch.Offset
		dueNow bool
	}
	tests := []struct {
		name    string
		appends []appended
		to      progress.LogKind
		marks   progress.Watermarks
		open    bool
	}{
		{name: "nothing sent yet", to: progress.PartitionLog, open: true},
		{
			name: "same log never waits", appends: []appended{{progress.PartitionLog, 9, false}}, to: progress.PartitionLog,
			open: true,
		},
		{
			name: "to staging, earlier one above HW", appends: []appended{{progress.PartitionLog, 9, false}},
			to: progress.Staging,
		},
		{
			name: "to staging, earlier one below HW", appends: []appended{{progress.PartitionLog, 9, false}},
			to:    progress.Staging,
			marks: progress.Watermarks{HighWatermarks: [2]batch.Offset{progress.PartitionLog: 9}}, open: true,
		},
		{name: "to visible, staged above HW", appends: []appended{{progress.Staging, 4, false}}, to: progress.PartitionLog},
		{
			name: "to visible, staged below HW, nothing due", appends: []appended{{progress.Staging, 4, false}},
			to:    progress.PartitionLog,
			marks: progress.Watermarks{HighWatermarks: [2]batch.Offset{progress.Staging: 4}}, open: true,
		},
		{
			name: "to visible, due-now records not delivered", appends: []appended{{progress.Staging, 4, true}},
			to:    progress.PartitionLog,
			marks: progress.Watermarks{HighWatermarks: [2]batch.Offset{progress.Staging: 4}, NowDone: 3},
		},
		{
			name: "to visible, due-now records delivered", appends: []appended{{progress.Staging, 4, true}},
			to:    progress.PartitionLog,
			marks: progress.Watermarks{HighWatermarks: [2]batch.Offset{progress.Staging: 4}, NowDone: 4}, open: true,
		},
		{
			name:    "a later staged batch without due-now records hides none",
			appends: []appended{{progress.Staging, 4, true}, {progress.Staging, 6, false}}, to: progress.PartitionLog,
			marks: progress.Watermarks{HighWatermarks: [2]batch.Offset{progress.Staging: 6}, NowDone: 3},
		},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			var g Gate
			for _, n := range tc.appends {
				g.Track(n.kind, n.end, n.dueNow)
			}
			if got := g.IsOpen(tc.to, tc.marks); got != tc.open {
				t.Fatalf("open = %v, want %v", got, tc.open)
			}
		})
	}
}
