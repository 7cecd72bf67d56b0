package raftgroup

import "testing"

func TestCommitIndexSharesTheSyncOfTheNextMark(t *testing.T) {
	withLeader(t, 3, func(w *world, leader *node) {
		w.runTicks(commitSyncTicks)
		for range 10 {
			w.produce(leader, 1)
			w.settle()
			last := leader.Status().Last
			w.runTicks(1)
			for _, n := range w.up() {
				if n.durableCommit != last-1 {
					w.fail("busy member %d has synced commit index %d, want %d", n.id, n.durableCommit, last-1)
				}
			}
		}
		w.runTicks(commitSyncTicks - 1)
		for _, n := range w.up() {
			if last := leader.Status().Last; n.durableCommit != last {
				w.fail("idle member %d has synced commit index %d, want %d", n.id, n.durableCommit, last)
			}
		}
	})
}
