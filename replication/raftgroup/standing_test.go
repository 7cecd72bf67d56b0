package raftgroup

import "testing"

func TestStandingsConfirmOnlyTheCurrentLeader(t *testing.T) {
	inWorld(t, 1, 3, func(w *world) {
		of := func(ids ...MemberID) (all []Standing) {
			for _, id := range ids {
				all = append(all, w.node(id).Standing())
			}
			return all
		}
		w.elect(1)
		w.settle()
		old := w.node(1).Standing()
		if !old.IsConfirmedBy(of(1, 3)) || old.IsConfirmedBy(of(1, 1)) || of(2)[0].IsConfirmedBy(of(1, 2, 3)) {
			w.fail("wrong confirmations among %+v", of(1, 2, 3))
		}
		w.isolate(1)
		w.until("another member leads", func() bool { return w.node(2).Status().Leads || w.node(3).Status().Leads })
		if old.IsConfirmedBy(append(of(2, 3), old)) {
			w.fail("a paused leader is confirmed by %+v", of(2, 3))
		}
		closed := w.node(2).Group
		w.must(w.node(2), closed.Close())
		if closed.Standing().Term != 0 {
			w.fail("a closed member has the standing %+v", closed.Standing())
		}
		w.cutPower(w.node(2), 1)
	})
}
