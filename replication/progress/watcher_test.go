package progress

import (
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
)

// watched is the part of a partition that watchers use.
type watched struct {
	Watchers
	hw batch.Offset
}

func (p *watched) readable() [Isolations]batch.Offset { return [Isolations]batch.Offset{p.hw, p.hw} }

// TestWatcherCountsBytes checks that a watcher wakes exactly when it has its bytes, summed over
// partitions, and that bytes below its offset do not count.
func TestWatcherCountsBytes(t *testing.T) {
	var a, b watched
	advance := func(p *watched, hw batch.Offset, bytes int64) {
		p.hw = hw
		p.Count([Isolations]int64{bytes, 0})
		p.Advance(p.readable)
	}
	one, many := NewWatcher(), NewWatcher()
	one.Need(1)
	many.Need(300)
	a.Add(one, 0)
	a.Add(many, 0)
	b.Add(many, 5)
	advance(&a, 1, 100)
	if !isWoken(one) || isWoken(many) {
		t.Fatal("after 100 bytes")
	}
	advance(&b, 5, 1000)
	if isWoken(many) {
		t.Error("woken by bytes below its offset")
	}
	advance(&b, 6, 100)
	if isWoken(many) {
		t.Error("woken by 200 of 300 bytes")
	}
	advance(&a, 2, 100)
	if !isWoken(many) {
		t.Error("not woken by 300 bytes of two partitions")
	}
	a.Remove(many)
	advance(&a, 3, 1<<20)
	if isWoken(many) {
		t.Error("woken after Unwatch")
	}
	late := NewWatcher()
	late.Need(1 << 30)
	a.Add(late, 3)
	a.WakeAll()
	if !isWoken(late) {
		t.Error("not woken by WakeAll")
	}
}

// TestWatcherKeepsTheBytesOfALaterAdvance moves the high watermark during a call of Advance. The
// new bytes must be left for the next call.
func TestWatcherKeepsTheBytesOfALaterAdvance(t *testing.T) {
	var p watched
	w := NewWatcher()
	w.Need(1)
	move := func(hw batch.Offset) {
		p.hw = hw
		p.passed[readUncommitted].Add(100)
	}
	move(10)
	p.Add(w, 10)
	p.Advance(func() [Isolations]batch.Offset {
		old := p.readable()
		move(20)
		return old
	})
	p.Advance(p.readable)
	if !isWoken(w) {
		t.Error("the watcher sleeps, 10 offsets behind the high watermark")
	}
}

// isWoken reports whether a watcher has been woken since the last call.
func isWoken(w *Watcher) bool {
	select {
	case <-w.C():
		return true
	default:
		return false
	}
}
