package server

import (
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/logqueue"
)

func TestLogReading(t *testing.T) {
	for _, test := range []struct {
		stats          logqueue.Stats
		hasJustDropped bool
		want           condition.Level
	}{
		{logqueue.Stats{Dropped: 3, Stall: time.Second, Waiting: 1}, false, condition.Fine},
		{logqueue.Stats{Dropped: 3}, true, condition.Near},
		{logqueue.Stats{Dropped: 3, IsLosing: true}, false, condition.Near},
		{logqueue.Stats{Stall: time.Hour}, false, condition.Near},
		{logqueue.Stats{Stall: time.Hour, Waiting: 1}, false, condition.Failing},
	} {
		if got := logReading(test.stats, test.hasJustDropped); got.Level != test.want {
			t.Errorf("%+v: %+v", test, got)
		}
	}
}
