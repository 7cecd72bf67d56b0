package groups

import "github.com/chronosdb/chronosdb/groups/memory"

// checkMemory compares the account with a sum over all that the coordinator keeps. Every story ends
// with it, and the models do it after each step.
func (w *world) checkMemory() {
	w.T.Helper()
	w.Settle()
	var want memory.Usage
	for id, g := range w.groups() {
		if got, sum := g.Memory().Total(), weigh(g); got != sum {
			w.T.Fatalf("group %q says that it takes %d bytes, and takes %d: %+v", id, got, sum, g)
		}
		want = want.Plus(g.Memory())
	}
	if got := w.o.Memory.Metrics().Used; got != want {
		w.T.Fatalf("the account has %+v, the groups take %+v", got, want)
	}
}

// weigh adds up what a group takes, without any sum that the group keeps. The part of a consumer
// group is looked at by the model of its package.
func weigh(g *group) int64 {
	n := memory.Group + memory.Text(len(g.id)) + int64(len(g.pending))*memory.PendingMember +
		memory.Map(len(g.offsets.byTopic), memory.OffsetTopic) +
		memory.Map(len(g.offsets.undecided), memory.UndecidedOffset)
	if g.undecided > 0 {
		n += g.underWay // what is written is forgotten
	}
	for _, m := range g.members {
		n += m.weight()
	}
	for topic, partitions := range g.offsets.byTopic {
		n += memory.MapHeader + memory.Text(len(topic)) + memory.Map(len(partitions), memory.Offset)
		for _, c := range partitions {
			n += int64(len(c.metadata))
		}
	}
	for _, held := range g.offsets.open.byProducer {
		n += memory.OpenTransaction + memory.Map(len(held), memory.OpenOffset)
		for _, c := range held {
			n += int64(len(c.metadata))
		}
	}
	if g.consumers != nil {
		n += g.consumers.Bytes()
	}
	if g.shares != nil {
		n += g.shares.Memory().Total()
	}
	return n
}
