package groups

import "github.com/chronosdb/chronosdb/groups/memory"

// checkMemory compares the memory account with a recount of all groups. It runs at the end of every
// test, and after each step of the model tests.
func (w *harness) checkMemory() {
	w.T.Helper()
	w.WaitIdle()
	var want memory.Usage
	for id, g := range w.groups() {
		if got, sum := g.Memory().Total(), recountMemory(g); got != sum {
			w.T.Fatalf("group %q reports %d bytes, but a recount gives %d: %+v", id, got, sum, g)
		}
		want = want.Plus(g.Memory())
	}
	if got := w.o.Memory.Metrics().Used; got != want {
		w.T.Fatalf("the account has %+v, the groups take %+v", got, want)
	}
}

// recountMemory computes a group's memory without its running sums. The model test of package
// consumer checks the sums of consumer groups.
func recountMemory(g *group) int64 {
	n := memory.Group + memory.Text(len(g.id)) + int64(len(g.pending))*memory.PendingMember +
		memory.Map(len(g.offsets.byTopic), memory.OffsetTopic) +
		memory.Map(len(g.offsets.inFlight), memory.InFlightOffset)
	if g.inFlight > 0 {
		n += g.inFlightBytes // in-flight records are not available for a recount
	}
	for _, m := range g.members {
		n += m.size()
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
