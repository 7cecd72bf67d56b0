package producers

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/progress"
)

func TestGate(t *testing.T) {
	type note struct {
		kind   progress.LogKind
		end    batch.Offset
		dueNow bool
	}
	tests := []struct {
		name  string
		notes []note
		to    progress.LogKind
		marks progress.Marks
		open  bool
	}{
		{name: "nothing sent yet", to: progress.Visible, open: true},
		{name: "same log never waits", notes: []note{{progress.Visible, 9, false}}, to: progress.Visible, open: true},
		{name: "to staging, earlier one above HW", notes: []note{{progress.Visible, 9, false}}, to: progress.Staging},
		{
			name: "to staging, earlier one below HW", notes: []note{{progress.Visible, 9, false}}, to: progress.Staging,
			marks: progress.Marks{HighWatermarks: [2]batch.Offset{progress.Visible: 9}}, open: true,
		},
		{name: "to visible, staged above HW", notes: []note{{progress.Staging, 4, false}}, to: progress.Visible},
		{
			name: "to visible, staged below HW, nothing due", notes: []note{{progress.Staging, 4, false}}, to: progress.Visible,
			marks: progress.Marks{HighWatermarks: [2]batch.Offset{progress.Staging: 4}}, open: true,
		},
		{
			name: "to visible, due-now records not delivered", notes: []note{{progress.Staging, 4, true}}, to: progress.Visible,
			marks: progress.Marks{HighWatermarks: [2]batch.Offset{progress.Staging: 4}, NowDone: 3},
		},
		{
			name: "to visible, due-now records delivered", notes: []note{{progress.Staging, 4, true}}, to: progress.Visible,
			marks: progress.Marks{HighWatermarks: [2]batch.Offset{progress.Staging: 4}, NowDone: 4}, open: true,
		},
		{
			name:  "a later staged batch without due-now records hides none",
			notes: []note{{progress.Staging, 4, true}, {progress.Staging, 6, false}}, to: progress.Visible,
			marks: progress.Marks{HighWatermarks: [2]batch.Offset{progress.Staging: 6}, NowDone: 3},
		},
	}
	for _, tc := range tests {
		t.Run(tc.name, func(t *testing.T) {
			var g Gate
			for _, n := range tc.notes {
				g.Note(n.kind, n.end, n.dueNow)
			}
			if got := g.IsOpen(tc.to, tc.marks); got != tc.open {
				t.Fatalf("open = %v, want %v", got, tc.open)
			}
		})
	}
}
