package replication

import (
	"testing"
	"testing/synctest"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/history"
)

// TestARequestWaitsForOneCommit uses a clock that moves only while all goroutines wait, so any
// elapsed time means that the committer had to wake itself.
func TestARequestWaitsForOneCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startOverlapping(t, 3)
		send := func(p *partition.Partition, r rec, overlap bool) *progress.Ack {
			ack, err := p.Append(t.Context(), f.batch(-1, 0, r), partition.AppendOptions{Origin: f.origin, Overlap: overlap})
			if err != nil {
				t.Fatal(err)
			}
			synctest.Wait()
			return ack
		}
		plain, scheduled := rec{value: "plain"}, rec{"pending", new(1000)}
		for _, p := range f.parts { // Create the files.
			send(p, plain, false)
			send(p, scheduled, false)
		}
		began, before := clock.Real().Now(), f.committer.Stats().Commits
		var last *progress.Ack
		for _, p := range f.parts {
			last = send(p, plain, true)
		}
		f.origin.Wait()
		<-last.Done()
		if n := f.committer.Stats().Commits - before; n != 1 {
			t.Errorf("the request took %d commits", n)
		}

		// These batches wait at the gate for the commit of the previous one.
		for _, r := range []rec{plain, scheduled, plain} {
			last = send(f.parts[0], r, true)
		}
		if d := clock.Real().Now().Sub(began); d != 0 {
			t.Errorf("the requests were delayed by %v", d)
		}
		<-last.Done() // A request that is held up elsewhere still gets its commit.
	})
}

func TestNotesShareTheNextCommit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := startOverlapping(t, 2)
		produce := func() {
			ack, err := f.parts[1].Append(t.Context(), f.batch(-1, 0, rec{value: "plain"}), partition.AppendOptions{})
			if err != nil {
				t.Fatal(err)
			}
			<-ack.Done()
		}
		produce()
		if f.parts[0].EnsureSchedule() != nil {
			t.Fatal("cannot create the schedule")
		}
		for _, isIdle := range []bool{false, true} {
			synctest.Wait()
			before, due, done := f.committer.Stats().Commits, make(chan struct{}), make(chan error, 1)
			if err := f.parts[0].AppendNotes([]history.Note{{Data: []byte("why")}}); err != nil {
				t.Fatal(err)
			}
			go func() { done <- f.parts[0].AwaitNotes(t.Context(), due) }()
			synctest.Wait()
			if len(done) > 0 || f.committer.Stats().Commits != before {
				t.Fatal("the notes have started a commit")
			}
			if isIdle {
				close(due)
			} else {
				produce()
			}
			synctest.Wait()
			if len(done) == 0 || <-done != nil || f.committer.Stats().Commits != before+1 {
				t.Fatalf("idle %v: the notes were not stored by one commit", isIdle)
			}
		}
	})
}
