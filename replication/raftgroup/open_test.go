package raftgroup

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/log"
)

func TestOpenRefusesTheRaftLogOfAnotherMember(t *testing.T) {
	inWorld(t, 1, 3, func(w *world) {
		n := w.elect(1)
		w.cutPower(n, 1)
		n.id = 2
		if err := n.open(); !errors.Is(err, ErrOtherMember) {
			w.fail("opening the log of member 1 as member 2 returns %v", err)
		}
	})
}

// A new Raft log has no marks for existing records, so the member would truncate them.
func TestOpenRefusesRecordsWithoutARaftLog(t *testing.T) {
	inWorld(t, 1, 3, func(w *world) {
		n := w.elect(1)
		w.write(n, 5)
		o, before := n.o, [...]Ends{endsOf(n.parts[0]), endsOf(n.parts[1])}
		o.Dir, o.Log.Name = "/d/new", "new"
		if _, err := Open(o); !errors.Is(err, log.ErrCorrupt) {
			w.fail("opening a new Raft log over existing records returns %v", err)
		}
		if _, err := n.fs.Stat(o.Dir); err == nil || before != [...]Ends{endsOf(n.parts[0]), endsOf(n.parts[1])} {
			w.fail("the refused start has changed the disk")
		}
	})
}
