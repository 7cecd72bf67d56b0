package server_test

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/entry"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// forgetfulServer remembers only the last record of each partition of its topic q.
type forgetfulServer struct {
	*coldServer
	paths timer.Paths
	ends  int // the records that addEnd has added
}

func startForgetful(t *testing.T) *forgetfulServer {
	seeds.Long(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	t.Cleanup(cancel)
	s := &forgetfulServer{coldServer: &coldServer{t: t, ctx: ctx}}
	var o server.Options
	o.Config.Dev = true // Its clock can advance.
	s.Server, _ = start(t, o.Simulated(nil, func(o *replication.Options) {
		o.SegmentBytes, o.ScheduleLimits = 16<<10, timer.DefaultLimits()
		o.ScheduleLimits.RecentJobs, o.ScheduleLimits.Paths = 1, &s.paths
		o.ScheduleLimits.ClaimHeldFor = time.Second
	}))
	s.AwaitCoordinators(ctx)
	return s
}

func (s *forgetfulServer) send(partition int, value, schedule string) {
	s.t.Helper()
	s.call(fmt.Sprintf(`POST /v1/topics/q/records {"partition":%d,"value":%q,"schedule":{%s}}`,
		partition, value, schedule), 200, "")
}

// await keeps the floor of partition 0 moving until a condition holds.
func (s *forgetfulServer) await(what string, holds func(*timer.Schedule) bool) {
	s.t.Helper()
	tick := time.NewTicker(200 * time.Millisecond)
	defer tick.Stop()
	for !holds(s.partition().Schedule()) {
		s.send(0, "", `"cancel":"nothing"`)
		select {
		case <-tick.C:
		case <-s.ctx.Done():
			s.t.Fatal("timeout: " + what)
		}
	}
}

func (s *forgetfulServer) partition() *partition.Partition {
	p, err := s.Replicas().Partition(s.Replicas().Image().Topic("q").ID, 0)
	s.check(err)
	return p
}

func (s *forgetfulServer) addEnd() (value string) {
	s.ends++
	value = fmt.Sprint("end-", s.ends)
	s.send(0, value, `"in":"0s"`)
	return value
}

// forget adds records until partition 0 no longer knows the IDs. The queue completes them, if there is one.
func (s *forgetfulServer) forget(hasQueue bool, ids ...string) {
	s.t.Helper()
	s.await("forget the jobs", func(schedule *timer.Schedule) bool {
		if hasQueue {
			s.settle("complete")
		} else {
			s.addEnd()
		}
		return !slices.ContainsFunc(ids, func(id string) bool {
			return schedule.MayHaveJob([]byte(id), staging.HashIDString(id))
		})
	})
}

// settle completes or fails the jobs of the queue up to a new last one, and returns their values.
func (s *forgetfulServer) settle(verb string) (values []string) {
	s.t.Helper()
	for last, isOver := s.addEnd(), false; !isOver; {
		var response struct {
			Jobs []struct{ Value, Receipt string }
		}
		s.check(json.Unmarshal([]byte(s.call(`POST /v1/shares/q/receive {"wait":"20s","max":99}`, 200, "")), &response))
		for _, j := range response.Jobs {
			how := "complete"
			if !strings.HasPrefix(j.Value, "end-") {
				values, how = append(values, j.Value), verb
			}
			isOver = isOver || j.Value == last
			s.call(fmt.Sprintf(`POST /v1/shares/q/%s {"receipt":%q}`, how, j.Receipt), 200, "")
		}
	}
	return values
}

func TestALaterQueueLeavesOutTheEndedJobsThatItsPartitionHasForgotten(t *testing.T) {
	s := startForgetful(t)
	s.call(`POST /v1/topics {"topic":"q","partitions":2}`, 200, "")
	ids := []string{"header", "command", "local", "postponed", "withdrawn", "again", "recurs", "elsewhere", "kept"}
	for _, id := range ids {
		s.send(0, id, fmt.Sprintf(`"id":%q`, id))
	}
	s.send(0, "plain", `"in":"0s"`)
	s.forget(false, ids...)
	s.send(1, "", `"cancel":"header"`)
	s.call(`POST /v1/schedules/cancel {"topic":"q","id":"command"}`, 200, "")
	s.call(`POST /v1/schedules/cancel {"topic":"q","id":"local","partition":0}`, 200, "")
	s.send(1, "later", `"id":"postponed","in":"1h"`)
	s.send(1, "later", `"id":"withdrawn","in":"1h"`)
	s.send(1, "", `"cancel":"withdrawn"`)
	s.send(0, "", `"cancel":"again"`)
	s.send(0, "successor", `"id":"again"`)
	s.send(1, "later", `"id":"recurs","in":"1h","every":"1h"`)
	s.call(`POST /v1/schedules/cancel {"topic":"q","id":"elsewhere","partition":1}`, 200, "")
	s.call(`POST /v1/queues {"name":"q"}`, 200, "")
	want := []string{"recurs", "elsewhere", "kept", "plain", "successor"}
	if got := s.settle("complete"); !slices.Equal(got, want) {
		t.Errorf("the queue runs %q, want %q", got, want)
	}
	if got := s.paths.RecalledCutoffs.Load(); got < 5 {
		t.Errorf("%d cutoffs were recalled, want at least 5", got)
	}
}

func TestAResetReplaysTheForgottenJobsThatWereCompletedButNoEndedOnes(t *testing.T) {
	s := startForgetful(t)
	s.call(`POST /v1/queues {"name":"q","partitions":1}`, 200, "")
	s.send(0, "skipped", `"id":"a"`)
	s.send(0, "kept", `"id":"b"`)
	s.call(`POST /v1/shares/q/reset {"topic":"q","to":"latest"}`, 200, "")
	s.send(0, "completed", `"id":"c"`)
	s.settle("complete")
	s.forget(true, "a", "c")
	s.send(0, "later", `"id":"a","in":"1h"`)
	s.send(0, "", `"cancel":"c"`)
	s.call(`POST /v1/shares/q/reset {"topic":"q","to":"earliest"}`, 200, "")
	if got, want := s.settle("complete"), []string{"kept", "completed"}; !slices.Equal(got, want) {
		t.Errorf("the queue runs %q, want %q", got, want)
	}
}

func TestACancellationReachesADeadJobLongAfterTheRetentionOfBothTopics(t *testing.T) {
	s := startForgetful(t)
	s.call(`POST /v1/queues {"name":"q","partitions":1,"attempts":1}`, 200, "")
	for _, id := range []string{"early", "late", "kept"} {
		s.send(0, id, fmt.Sprintf(`"id":%q`, id))
	}
	s.settle("fail")
	s.await("write the dead letters", func(*timer.Schedule) bool {
		return strings.Contains(s.call("GET /v1/shares/q", 200, ""), `"dead_lettered":3`)
	})
	s.send(0, "", `"cancel":"early"`)
	s.check(s.Advance(s.ctx, 400*24*time.Hour))

	// The floor passes a later job, and a pass of cleaning deletes what only the log's records need.
	s.send(0, "finished", `"id":"finished"`)
	s.settle("complete")
	s.forget(true, "finished")
	_, err := s.partition().DeleteRecords(s.ctx, s.partition().HighWatermark())
	s.check(err)
	s.call(`POST /v1/schedules/cancel {"topic":"q","id_prefix":"nothing"}`, 200, "")
	s.await("delete a row", func(schedule *timer.Schedule) bool {
		s.send(0, strings.Repeat(".", 8<<10), `"id":"filler","in":"1h"`)
		s.check(s.Replicas().CheckpointAll())
		s.Replicas().CleanStaging()
		c, err := schedule.Cutoffs([]byte("nothing at all"))
		s.check(err)
		return c == entry.Cutoffs{}
	})

	s.send(0, "", `"cancel":"late"`)
	s.call(`POST /v1/shares/q/redrive {}`, 200, "")
	if got := s.settle("complete"); !slices.Equal(got, []string{"kept"}) {
		t.Errorf("the redrive runs %q, want only the job that was not cancelled", got)
	}
}
