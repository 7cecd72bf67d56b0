package timer

import (
	"bytes"
	"io"
	"testing"
)

// copiesHave reports whether a sorted file has a text.
func (w *fixture) copiesHave(text string) bool {
	names, err := w.s.o.FS.List(sortedDir)
	w.must(err)
	for _, name := range names {
		f, err := w.s.o.FS.Open(sortedDir + name)
		w.must(err)
		data, err := io.ReadAll(f)
		w.must(err)
		w.must(f.Close())
		if bytes.Contains(data, []byte(text)) {
			return true
		}
	}
	return false
}

// checkErasure runs the daily check now.
func (w *fixture) checkErasure() {
	w.s.cleaning.last.erasure.checkAt = w.s.wall()
	w.must(w.s.CheckErasure(w.cleaning(func() {})))
}

func TestCancelledRecordsLeaveTheSortedCopies(t *testing.T) {
	for name, erase := range map[string]func(w *fixture){
		"in the daily pass":  func(w *fixture) { w.checkErasure(); w.clean() },
		"after another pass": func(w *fixture) { w.clean(); w.checkErasure() },
		"after a restart before the sort": func(w *fixture) {
			w.checkErasure()
			w.clean()
			w.restart()
			w.checkErasure()
		},
		"on a disk that is too full to sort": func(w *fixture) {
			w.checkErasure()
			w.clean()
			w.s.o.Resources.isDiskShort.Store(true)
			w.must(w.s.CheckErasure(CleanRequest{}))
			if w.copiesHave("id70") {
				w.t.Error("the copy waits for free space")
			}
			w.s.o.Resources.isDiskShort.Store(false)
			w.restart()
			w.checkErasure()
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newSortFixture(t)
			w.stageScattered(50)
			w.stageAt(5, 33<<10, func(UnixMs) UnixMs { return testNow + laterMs }) // too large for copies
			w.stageScattered(50)
			w.sortAll()
			if !w.copiesHave("id70") {
				t.Fatal("the record has no copy")
			}
			w.cancelID("id70")
			w.idle()
			erase(w)
			w.sortAll()
			if w.copiesHave("id70") || !w.copiesHave("id71") {
				t.Errorf("the cancelled record has a copy: %v; a pending one: %v", w.copiesHave("id70"), w.copiesHave("id71"))
			}
		})
	}
}

func TestAnEndedRecordCausesAPassOnlyOnceItIsForgotten(t *testing.T) {
	w := newFixture(t, Options{})
	w.stageCounted(0, 1)
	w.advance(1000)
	w.idle()
	w.settleAll(w.partitionLog.End())
	w.clean()
	w.idle()
	ended, err := w.s.Ended(valueOf(0))
	w.must(err)
	for _, isForgotten := range []bool{false, true} {
		w.checkErasure()
		if e := w.s.cleaning.last.erasure; e.from < e.to != isForgotten {
			t.Errorf("forgotten: %v; the check has found %+v", isForgotten, e)
		}
		w.advance(ended.KeptUntil + 1 - w.s.wall())
	}
}
