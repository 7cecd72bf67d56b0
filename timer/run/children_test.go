package run

import "testing"

func TestCancellationReachesDescendantsWithinItsBound(t *testing.T) {
	h := newHome(t)
	h.do(start("a"))
	h.want(Done, h.commit("a", fork("map", 0, 3)))
	children := h.list(Query{Parent: "a"})
	for i, n := range []int{2, descendantsMax - 1, 1} {
		h.want(Done, h.commit(children[i], fork("map", 0, n)))
	}
	h.want(Done, h.commit(h.list(Query{Parent: children[0]})[0], fork("map", 0, 1)))
	spared := func() (n int) {
		for _, id := range h.ids() {
			if !h.head(id).IsCancelled {
				n++
			}
		}
		return n
	}
	h.want(Done, op(OpCancel, "a"))
	equal(h, "the runs beyond the bound", spared(), descendantsMax-1)
	h.want(Done, h.commit(children[1], Commit{CancelsChildren: true}))
	equal(h, "the runs that their parent's turn has spared", spared(), 0)
}

// A workflow of version 0.7.0 may start a child to compensate.
func TestCancellationSparesTheLaterChildrenOfACancelledRun(t *testing.T) {
	h := newHome(t)
	h.do(start("a"))
	h.want(Done, h.commit("a", fork("map", 0, 1)))
	child := h.list(Query{Parent: "a"})[0]
	h.want(Done, op(OpCancel, child))
	h.want(Done, h.commit(child, fork("refund", 0, 1)))
	h.want(Duplicate, op(OpCancel, child))
	h.want(Done, op(OpCancel, "a"))
	equal(h, "the refund is cancelled", h.head(h.list(Query{Parent: child})[0]).IsCancelled, false)
}
