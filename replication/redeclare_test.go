package replication

import (
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/staging"
)

const everyMinute = "chronos-schedule-every=1m"

// job returns the one pending record of the topic.
func (n *node) job() pending.Record {
	n.t.Helper()
	all := n.list(pending.Filter{Topic: n.topic.Name, Partition: -1}, 10)
	if len(all) != 1 {
		n.t.Fatalf("%d records are pending, want 1", len(all))
	}
	return all[0]
}

func TestRedeclaredJobKeepsItsTimesAndItsCount(t *testing.T) {
	const day = 24 * time.Hour
	for rule, period := range map[string]time.Duration{
		everyMinute:                       time.Minute,
		"chronos-schedule-cron=* * * * *": time.Minute,
		"chronos-schedule-every=P1D;chronos-schedule-tz=Asia/Tokyo": day,
		everyMinute + ";chronos-schedule-ts=2001-01-01T00:00:07Z":   time.Minute,
	} {
		for _, partitions := range []int32{1, 3} {
			t.Run(fmt.Sprint(rule, " ", partitions), func(t *testing.T) {
				headers := append(strings.Split(rule, ";"), scheduleID, "chronos-schedule-count=4")
				once, n := startWide(t, 1), startWide(t, partitions)
				once.sendAcked(0, "once", headers...)
				for i := int32(0); len(once.all()) < 4; i++ {
					n.sendAcked(i%partitions, fmt.Sprint("version ", i), headers...)
					before := n.job()
					n.sendAcked((i+1)%partitions, fmt.Sprint("version ", i), headers...)
					n.restart()
					n.idle()
					if job := n.job(); job.Position != before.Position || job.Due != once.job().Due {
						t.Fatalf("deployment %d: %+v, want position %v and due time %d", i, job, before.Position, once.job().Due)
					}
					once.advance(period * 2 / 5)
					n.advance(period * 2 / 5)
				}
				n.advance(period)
				if len(n.all()) != 4 || n.Metrics().Pending != 0 {
					t.Errorf("the runs are %q, and %d records are pending", n.all(), n.Metrics().Pending)
				}
			})
		}
	}
}

func TestDeclarationAfterAnUnacknowledgedCancelIsKept(t *testing.T) {
	for i := range int32(9) {
		n := startWide(t, 3)
		n.sendAcked(0, "job", everyMinute, scheduleID)
		n.sendTo(i/3, "", cancel)
		n.sendAcked(i%3, "job", everyMinute, scheduleID)
		n.advance(time.Minute)
		n.wantAll("job")
	}
}

// appendAround calls between after the lookup of a staged batch and before its append. The batch
// waits at the gate for a plain record.
func (n *node) appendAround(index int32, b batch.Batch, between func()) {
	n.t.Helper()
	p, o, result := n.at(index), partition.AppendOptions{Origin: partition.NewOrigin()}, make(chan error, 1)
	_, err := p.Append(n.t.Context(), n.record("plain"), o)
	n.noError(err)
	// This goroutine ends when the gate opens.
	go func() {
		_, err := p.Append(n.t.Context(), b, o)
		result <- err
	}()
	for !partition.NewProbe(p).HasWaiters() {
		runtime.Gosched()
		if len(result) > 0 {
			n.t.Fatalf("the batch has not waited: %v", <-result)
		}
	}
	between()
	n.noError(n.CommitOnce())
	n.noError(<-result)
}

func TestADeclarationStartsAfreshIfItsJobEndsAfterTheLookup(t *testing.T) {
	for _, content := range []string{"job", "changed"} {
		for _, overtaking := range [][]string{{cancel}, {inAMinute, scheduleID}} {
			for index := range int32(2) {
				n := startWide(t, 2)
				n.sendAcked(0, "job", everyMinute, scheduleID)
				n.advance(time.Second)
				want := n.job().Due.Add(time.Second)
				n.appendAround(index, n.record(content, everyMinute, scheduleID),
					func() { n.sendTo(index, "", overtaking...) })
				n.idle()
				if n.job().Due != want {
					t.Errorf("%s after %s in partition %d is due at %d, want %d", content, overtaking, index, n.job().Due, want)
				}
			}
		}
	}
}

func TestAPropagationDoesNotRestartTheJobOfADeclaration(t *testing.T) {
	n := startWide(t, 2)
	n.sendAcked(1, "old", everyMinute, scheduleID)
	want := n.job().Due
	n.advance(time.Second)
	n.sendTo(0, "new", everyMinute, scheduleID)
	n.sendAcked(1, "new", everyMinute, scheduleID)
	if n.job().Due != want || n.job().Partition != 1 {
		t.Errorf("the job is %+v, want it due at %d in partition 1", n.job(), want)
	}
}

func TestOverdueRunIsTakenOverOnce(t *testing.T) {
	for index := range int32(2) {
		n := startWide(t, 2)
		n.sendAcked(0, "old", everyMinute, scheduleID)
		want := n.job().Due.Add(time.Minute)
		n.clock.Advance(70 * time.Second)
		n.sendAcked(index, "new", everyMinute, scheduleID)
		n.restart()
		n.idle()
		n.wantAll("new")
		if n.job().Due != want {
			t.Errorf("the next run is at %d, want %d", n.job().Due, want)
		}
	}
}

func TestDuplicateDeclarationDoesNotDelayTheJob(t *testing.T) {
	for index := range int32(2) {
		n := startWide(t, 2)
		n.sendAcked(0, "old", everyMinute, scheduleID, messageID)
		n.advance(59 * time.Second)
		n.sendAcked(index, "duplicate", everyMinute, scheduleID, messageID)
		n.advance(time.Second)
		n.wantAll("old")
	}
}

// TestHeldRunIsDeliveredIfNothingTakesItOver acts like a broker that fails right after its lookup.
func TestHeldRunIsDeliveredIfNothingTakesItOver(t *testing.T) {
	n := startWide(t, 1)
	n.sendAcked(0, "old", everyMinute, scheduleID)
	n.advance(59 * time.Second)
	s, id := n.part().Schedule(), n.job().ID
	e, _, findErr := s.LookupID(id)
	r, readErr := s.ReadPending(e)
	changed, err := r.Declaration(&staging.ScheduleOptions{})
	changed.Content = "other"
	holdErr := s.EachContinuedJob(t.Context(), []string{id}, []uint64{staging.HashIDString(id)},
		[]staging.Declaration{changed}, func(int, staging.Running) {})
	if err := errors.Join(findErr, readErr, err, holdErr); err != nil {
		t.Fatal(err)
	}
	n.advance(time.Second)
	n.wantAll()
	n.advance(5 * time.Second)
	n.wantAll("old")
}

func TestTransactionDeclaresAtItsCommit(t *testing.T) {
	job := []string{batch.HeaderScheduleEvery, "1m", batch.HeaderScheduleID, "job"}
	for _, partitions := range []int32{1, 2} {
		n := startWide(t, partitions)
		sequences := map[int32]batch.Sequence{}
		commit := func(index int32, records ...[]batch.Header) pending.Record {
			n.advance(time.Second)
			n.sendInTxn(index, n.txnWithHeaders(5, sequences[index], records...))
			sequences[index] += batch.Sequence(len(records))
			n.commitIn(int(index))
			n.idle()
			return n.job()
		}
		first := commit(0, headers(job...))
		if got := commit(partitions-1, headers(job...)); got.Due != first.Due || got.Partition != 0 {
			t.Errorf("declared again: %+v, want %+v", got, first)
		}
		if got := commit(partitions-1, headers(job...), headers(append(job, "trace", "2")...)); got.Due != first.Due {
			t.Errorf("with a new header it is due at %d, want %d", got.Due, first.Due)
		}
		if got := commit(0, headers(batch.HeaderScheduleCancel, "job"), headers(job...)); got.Due <= first.Due {
			t.Errorf("after a cancellation it is still due at %d", got.Due)
		}
	}
}

func (n *node) sendInTxn(index int32, b batch.Batch) {
	n.t.Helper()
	if _, err := n.at(index).Append(n.t.Context(), b, partition.AppendOptions{Transactional: true}); err != nil {
		n.t.Fatal(err)
	}
	n.idle()
}

func TestScheduledRecordKeepsItsMessageID(t *testing.T) {
	n := startWide(t, 1)
	delivered := func() (all [][]string) {
		n.eachRecord(n.at(0), func(r batch.Record) {
			var ids []string
			_ = r.EachHeader(func(name, value []byte) bool {
				if strings.HasPrefix(string(name), "chronos-message-") {
					ids = append(ids, string(name)+"="+string(value))
				}
				return true
			})
			all = append(all, ids)
		})
		return all
	}
	n.sendAcked(0, "run", everyMinute, messageID)
	n.advance(time.Minute)
	n.restart()
	first := delivered()[0]
	n.sendAcked(0, "forwarded", first...)
	n.sendAcked(0, "forwarded for later", append(slices.Clone(first), inAMinute)...)
	n.sendAcked(0, "duplicate", messageID)
	n.advance(time.Minute)
	n.wantAll("forwarded", "forwarded for later", "run", "run")
	for _, ids := range delivered() {
		if len(ids) != 2 || ids[0] != messageID || !slices.Equal(ids, first) {
			t.Errorf("a record has %q, want the id and its accepted header", ids)
		}
	}
}
