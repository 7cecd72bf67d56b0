package server_test

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/timer"
)

func TestHealthNamesTheGroupWhoseOldJobExhaustsTheMemoryForIDs(t *testing.T) {
	seeds.Long(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	s := &coldServer{t: t, ctx: ctx}
	s.Server, _ = start(t, server.Options{}.Simulated(nil, func(o *replication.Options) {
		o.ScheduleLimits = timer.Limits{Entries: 64, AheadBytes: 4096, FlightBytes: 4096, Unapplied: 16, JobIDBytes: 1}
	}))
	s.AwaitCoordinators(ctx)
	tick := time.NewTicker(50 * time.Millisecond)
	defer tick.Stop()
	awaitWarning := func(want bool) {
		for strings.Contains(s.call("GET /health/details", 200, ""), `group \"q\" still needs offset 0 of q-0`) != want {
			<-tick.C
		}
	}
	s.call(`POST /v1/queues {"name":"q","partitions":1}`, 200, "")
	s.call(`POST /v1/topics/q/records {"value":"v","schedule":{"in":"0s","id":"a"}}`, 200, "")
	awaitWarning(true)
	s.call("DELETE /v1/topics/q", 200, "")
	awaitWarning(false)
}
