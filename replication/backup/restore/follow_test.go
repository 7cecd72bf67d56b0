package restore

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/backup"
)

func TestFollow(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		const interval = time.Minute
		h, disk := newHistory(t, 1), vfs.NewCrash(1)
		o, reports, done := Options{FS: disk, DataDir: dataDir}, make(chan error, 100), make(chan error)
		go func() {
			done <- Follow(t.Context(), h.store, o, interval, func(_ *Result, err error) { reports <- err })
		}()
		round := func(want ...error) {
			t.Helper()
			synctest.Wait()
			if len(reports) == 0 {
				<-time.After(interval)
				synctest.Wait()
			}
			if len(reports) != len(want) {
				t.Fatalf("a round has %d reports, want %v", len(reports), want)
			}
			for _, one := range want {
				if err := <-reports; !errors.Is(err, one) {
					t.Fatalf("a round ends with %v, want %v", err, one)
				}
			}
		}
		round(backup.ErrNoBackup)
		first := h.grow(40)
		round(nil)
		round()
		h.want(disk, first)

		second := h.grow(40)
		h.objects.Add(vfs.Fault{Err: vfs.ErrIO})
		round(vfs.ErrIO)
		h.objects.Clear()
		round(nil)
		h.want(disk, second)

		var newest string
		for object, err := range h.store.List(t.Context(), "backups/") {
			check(err)
			if strings.HasSuffix(object.Key, ".json.gz") {
				newest = max(newest, object.Key)
			}
		}
		check(h.store.Delete(t.Context(), newest))
		round(ErrOlderBackup)
		h.want(disk, second)

		third := h.grow(40)
		round(nil)
		h.want(disk, third)
		n := must(tryNode(t, disk, third.at))
		defer n.Close()
		if err := <-done; !errors.Is(err, ErrStarted) {
			t.Errorf("Follow ends with %v", err)
		}
		o.FS, o.Topics = vfs.NewCrash(1), []string{"typo"}
		if err := Follow(t.Context(), h.store, o, interval, nil); !errors.Is(err, ErrUnknownTopic) {
			t.Errorf("with an unknown topic, Follow ends with %v", err)
		}
	})
}

func TestAStandbyFollowsAServerWhoseClockWasSetBack(t *testing.T) {
	h, o := newHistory(t, 1), Options{FS: vfs.NewCrash(1), DataDir: dataDir}
	check(o.prepare())
	for range 2 {
		id := h.backUp(h.store)
		if r := must(restoreNext(t.Context(), h.store, &o, true)); r.Backup.ID != id {
			t.Fatalf("the standby has backup %s, want %s", r.Backup.ID, id)
		}
		h.clock.Set(h.clock.Now().Add(-24 * time.Hour))
	}
}
