package replication

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer/history"
)

func (n *node) historyOf(id string) pending.History {
	n.t.Helper()
	all, err := n.HistoryOf(n.t.Context(), pending.HistoryQuery{ID: id, Topic: n.topic.Name})
	if err != nil || len(all) != 1 {
		n.t.Fatalf("the history of %s is %+v: %v", id, all, err)
	}
	return all[0]
}

// wantEvents compares the kinds and partitions of an ID's events.
func (n *node) wantEvents(id, want string) {
	n.t.Helper()
	h := n.historyOf(id)
	var words []string
	for _, e := range h.Events {
		words = append(words, fmt.Sprint(e.Kind, "/", e.Partition))
	}
	if got := strings.Join(words, " "); got != want {
		n.t.Errorf("the history of %s is %q, want %q: %+v", id, got, want, h)
	}
}

func (n *node) sendHeaders(index int32, headers ...string) {
	n.t.Helper()
	p, err := n.Partition(n.topic.ID, index)
	if err != nil {
		n.t.Fatal(err)
	}
	n.send(p, "k", "v", headers...)
	n.idle()
}

func (n *node) appendNote(offset batch.Offset, text string) {
	n.t.Helper()
	note := history.Note{Offset: offset, Time: clock.ToMs(n.clock.Now()), Data: []byte(text)}
	if err := n.part().AppendNotes([]history.Note{note}); err != nil {
		n.t.Fatal(err)
	}
}

func (n *node) wantNotes(offset batch.Offset, want string) {
	n.t.Helper()
	if err := n.part().AwaitNotes(n.t.Context(), n.t.Context().Done()); err != nil {
		n.t.Fatal(err)
	}
	notes, _, err := n.part().Notes(n.t.Context(), offset)
	var texts []string
	for _, note := range notes {
		texts = append(texts, string(note.Data))
	}
	if got := strings.Join(texts, " "); got != want || err != nil {
		n.t.Errorf("the notes of offset %d are %q, want %q: %v", offset, got, want, err)
	}
}

func TestHistoryFollowsAnIDThroughPartitions(t *testing.T) {
	n := startNode(t)
	n.grow(3)
	n.sendHeaders(0, batch.HeaderScheduleID, "a", batch.HeaderScheduleDelay, "1h")
	n.advance(time.Second)
	n.sendHeaders(1, batch.HeaderScheduleID, `"a"`, batch.HeaderScheduleDelay, "1h")
	if h := n.historyOf("a"); len(h.Pending) != 1 || h.Pending[0].Partition != 1 {
		t.Errorf("the pending records are %+v", h.Pending)
	}
	n.advance(time.Second)
	n.sendHeaders(2, batch.HeaderScheduleCancel, "a")
	n.advance(time.Second)
	n.sendHeaders(2, batch.HeaderScheduleCancel, "a")
	n.wantEvents(`"a"`, "accepted/0 accepted/1 replaced/0 cancelled/1 cancel_missed/2")

	takeOffline(n.part())
	h := n.historyOf("a")
	if fmt.Sprint(h.Unavailable) != "[{0 it is offline}]" || n.clock.Now().Sub(h.Since.Time()) != 7*oneDay {
		t.Errorf("with an offline partition the history is %+v", h)
	}
	refuse := func(string) bool { return false }
	if all, err := n.HistoryOf(t.Context(), pending.HistoryQuery{ID: "a", Allows: refuse}); len(all) > 0 || err != nil {
		t.Errorf("a user without topics gets %+v, %v", all, err)
	}
	if _, err := n.HistoryOf(t.Context(), pending.HistoryQuery{Topic: "t"}); !errors.Is(err, pending.ErrBadFilter) {
		t.Errorf("a query without an ID gives %v", err)
	}
}

func TestHistoryAndNotesSurviveDeletionAndALostIndex(t *testing.T) {
	n := startNode(t)
	n.wantNotes(0, "")
	n.appendNote(0, "first") // The partition has no staging log yet.
	n.wantNotes(0, "first")
	n.sendHeaders(0, batch.HeaderScheduleID, "a", batch.HeaderScheduleDelay, "1s")
	for range 20 {
		n.put(rec{strings.Repeat("x", 7000), new(1000)})
	}
	n.advance(time.Second)
	n.deleteBelow(partition.BeforeHighWatermark, 21)
	n.appendNote(0, "second")
	n.idle()
	n.restart()
	n.CleanStaging()
	if n.part().StagingStart() == 0 {
		t.Fatal("the staging log was not cleaned")
	}
	n.loseIndex()
	n.open()
	n.wantEvents("a", "accepted/0 delivered/0")
	n.wantNotes(0, "first second")

	n.set(metadata.ConfigScheduleHistory, "0")
	n.appendNote(0, "third")
	n.wantEvents("a", "")
	if !n.historyOf("a").IsOff {
		t.Error("history is not off")
	}
	n.set(metadata.ConfigScheduleHistory, "")
	n.wantNotes(0, "first second")
}

func TestHistoryAndNotesSurviveFailovers(t *testing.T) {
	c := startTrio(t)
	c.leader.sendHeaders(0, batch.HeaderScheduleID, "a", batch.HeaderScheduleDelay, "1s")
	c.leader.advance(time.Second)
	c.leader.sendHeaders(0, batch.HeaderScheduleCancel, "a")
	c.leader.appendNote(0, "why")
	c.leader.idle()
	c.catchUp()
	for i, f := range c.followers() {
		if err := f.part().AppendNotes([]history.Note{{}}); !errors.Is(err, partition.ErrNotLeader) {
			t.Errorf("a note for a follower gives %v", err)
		}
		if i == 1 {
			c.powerCut(f)
			c.catchUp()
		}
		c.transferTo(f)
		f.wantEvents("a", "accepted/0 delivered/0 cancel_missed/0")
		f.wantNotes(0, "why")
	}
}

func TestNotesDoNotHideAMissedPause(t *testing.T) {
	n := startWide(t, 2)
	if err := n.at(0).Pause(t.Context(), true); err != nil {
		t.Fatal(err)
	}
	notes := []history.Note{{Data: []byte("why")}}
	if err := n.at(1).AppendNotes(notes); !errors.Is(err, partition.ErrStorage) {
		t.Errorf("notes before the pause: %v", err)
	}
	n.restart()
	if err := n.at(1).AppendNotes(notes); err != nil || !n.at(1).IsPaused() {
		t.Errorf("after a restart, paused is %v: %v", n.at(1).IsPaused(), err)
	}
}

func TestHistoryPagesReachEveryRun(t *testing.T) {
	const runs = 600
	n := startNode(t)
	n.grow(2)
	for partition := range int32(2) {
		n.sendHeaders(partition, batch.HeaderScheduleID, "a", batch.HeaderScheduleEvery, "5m",
			batch.HeaderScheduleDelay, "5m", "version", fmt.Sprint(partition))
		for range runs {
			n.advance(5 * time.Minute)
		}
	}
	n.sendHeaders(0, batch.HeaderScheduleCancel, "a")
	q, seen, counts := pending.HistoryQuery{ID: "a", Topic: n.topic.Name}, map[history.Event]bool{}, map[string]int{}
	for isFirst := true; isFirst || q.Cursor != ""; isFirst = false {
		all, err := n.HistoryOf(t.Context(), q)
		if err != nil || all[0].IsTruncated != (all[0].Next != "") {
			t.Fatalf("the page at %q is %+v: %v", q.Cursor, all, err)
		}
		for _, e := range all[0].Events {
			if seen[e] {
				t.Fatalf("two pages have %+v", e)
			}
			seen[e] = true
			counts[e.Kind.String()]++
		}
		q.Cursor = all[0].Next
	}
	// The edit is accepted in its own partition, and then in that of its series.
	if got := fmt.Sprint(counts); got != "map[accepted:3 cancelled:1 delivered:1200 replaced:2]" {
		t.Errorf("the pages have %s", got)
	}
	for _, q.Cursor = range []string{"?", "AA", "AAAB", "BwABAQE"} {
		if _, err := n.HistoryOf(t.Context(), q); !errors.Is(err, pending.ErrBadCursor) {
			t.Errorf("the cursor %q gives %v", q.Cursor, err)
		}
	}
}
