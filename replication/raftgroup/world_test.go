package raftgroup

import (
	"fmt"
	"hash/crc32"
	"maps"
	"math/rand/v2"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/cryptotest"

	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// world is a deterministic test harness: the members, their network, and a model of the committed
// data. One seed determines a whole run.
type world struct {
	rng       *rand.Rand
	nowMs     clock.UnixMs
	logger    *zap.Logger
	logs      *observer.ObservedLogs
	markBytes int
	noFaults  bool
	// isUnchecked disables the checks against the model, for tests that inject plausible but wrong
	// messages.
	isUnchecked bool
	replaces    func(later, earlier MemberID) bool
	prefers     bool   // Options.PreferLeaders for nodes that start from now on
	combines    bool   // Options.CombinesMarks, likewise
	rates       *rates // if not nil, nodes that start from now on have a throttle

	nodes   []*node // indexed by member ID minus 1
	desired []MemberID
	network []*Message
	drops   func(m *Message) bool // selects messages to drop; may be nil

	model   [partitionCount]partitionModel
	marks   map[Index]string
	newest  Index
	leaders map[batch.LeaderEpoch]MemberID

	trace  []string
	totals map[string]int
}

// partitionModel records the committed data of a partition.
type partitionModel struct {
	ends   Ends
	sums   [2]map[Offset]uint32
	staged []item // by offset
}

// failure is the panic value that aborts a scenario.
type failure string

// inWorld runs a scenario with the given number of initial voters. It seeds crypto/rand, from which
// Raft draws its timeouts.
func inWorld(t *testing.T, seed uint64, members int, scenario func(w *world)) (w *world) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, seed)
	core, logs := observer.New(zap.InfoLevel)
	w = &world{
		rng: rand.New(rand.NewPCG(seed, 1)), logger: zap.New(core), logs: logs, markBytes: 1 << 20, noFaults: true,
		marks: map[Index]string{}, leaders: map[batch.LeaderEpoch]MemberID{}, totals: map[string]int{},
	}
	defer func() {
		r := recover()
		if _, isOurs := r.(failure); r != nil && !isOurs {
			r = fmt.Sprintf("%v\n%s", r, debug.Stack())
		}
		if r != nil {
			t.Fatalf("seed %d: %v\n%s\n%s", seed, r, strings.Join(w.trace[max(0, len(w.trace)-40):], "\n"), w.describe())
		}
	}()
	for i := range w.model {
		w.model[i].sums = [2]map[Offset]uint32{{}, {}}
	}
	var first []MemberID
	for i := range members {
		first = append(first, MemberID(i+1))
	}
	for range members {
		w.add(first)
	}
	scenario(w)
	return w
}

func (w *world) fail(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }

func (w *world) tracef(format string, args ...any) {
	for _, line := range w.logs.FilterLevelExact(zap.InfoLevel).All()[w.totals["lines"]:] {
		w.trace = append(w.trace, fmt.Sprint("  ", line.Message, line.ContextMap()))
		w.totals["lines"]++
		w.totals[line.Message]++
	}
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
}

func (w *world) describe() (text string) {
	w.tracef("the end")
	for _, line := range w.logs.FilterMessageSnippet("this member's ").FilterLevelExact(zap.ErrorLevel).All() {
		text += fmt.Sprintln(line.Message[:30], line.ContextMap())
	}
	for _, n := range w.nodes {
		if n.isUp() {
			text += fmt.Sprintf("member %d: %+v, %v\n", n.id, n.Status(), n.raft.BasicStatus().RaftState)
		}
	}
	return text + fmt.Sprint("desired voters: ", w.desired)
}

// add starts a member with an empty disk.
func (w *world) add(first []MemberID) *node {
	n := &node{w: w, id: MemberID(len(w.nodes) + 1), first: first, fs: vfs.NewCrash(w.rng.Uint64())}
	w.nodes = append(w.nodes, n)
	w.must(n, n.open())
	return n
}

func (w *world) node(id MemberID) *node { return w.nodes[id-1] }

// isReplaced reports whether a member is permanently down and has been replaced.
func (w *world) isReplaced(id MemberID) bool {
	return int(id) <= len(w.nodes) && w.node(id).isGone && w.desired != nil && !slices.Contains(w.desired, id)
}

func (w *world) up() []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !n.isUp() })
}

// must fails the test on an error, unless the error is transient or the node has lost power.
func (w *world) must(n *node, err error) {
	if n.crashed != nil {
		w.tracef("%d has lost power", n.id)
		w.totals["power cuts"]++
		n.fs, n.crashed, n.Group, n.epoch = n.crashed, nil, nil, 0
	} else if err != nil && !log.IsTransient(err) {
		w.fail("member %d: %v", n.id, err)
	}
}

// cutPower simulates a power failure. keep is the fraction of unsynced data that survives.
func (w *world) cutPower(n *node, keep float64) {
	n.crashed = n.fs.Crash(keep, w.rng)
	w.must(n, nil)
}

// Send implements Transport.
func (w *world) Send(m *Message) {
	if w.node(m.From).crashed == nil && (!w.isUnchecked || m.To > 0 && m.To <= MemberID(len(w.nodes))) {
		w.network = append(w.network, m)
	}
}

func (w *world) deliver(m *Message) {
	if n := w.node(m.To); n.isUp() && (w.drops == nil || !w.drops(m)) {
		sent, err := overTheWire(m)
		if err != nil {
			w.fail("%+v cannot be sent: %v", m, err)
		}
		n.Receive(sent)
	}
}

// want sets the desired voters on all running members.
func (w *world) want(voters ...MemberID) {
	w.tracef("desired voters are %v", voters)
	w.desired = slices.Sorted(slices.Values(voters))
	for _, n := range w.up() {
		w.must(n, n.SetMembership(Membership{Voters: voters}))
	}
}

// isolate drops all messages between the given members and the others.
func (w *world) isolate(ids ...MemberID) {
	w.tracef("%v are cut off", ids)
	w.drops = func(m *Message) bool { return slices.Contains(ids, m.From) != slices.Contains(ids, m.To) }
}

// settle delivers messages until the network is empty.
func (w *world) settle() {
	if !w.exchange(10_000) {
		w.fail("the network did not become idle")
	}
}

// exchange is settle with a limit on the rounds of delivery. It reports whether the network became
// empty.
func (w *world) exchange(trips int) bool {
	for range trips {
		for _, n := range w.up() {
			w.must(n, n.advance(-1))
		}
		if len(w.network) == 0 {
			return true
		}
		sent := w.network
		w.network = nil
		for _, m := range sent {
			w.deliver(m)
		}
	}
	return false
}

func (w *world) tick() {
	w.nowMs += 100
	for _, n := range w.up() {
		n.Tick()
	}
}

// runTicks ticks all members the given number of times, and settles after each tick.
func (w *world) runTicks(ticks int) {
	for range ticks {
		w.tick()
		w.settle()
	}
}

// runBusyTicks is runTicks for a member that has lost acknowledged entries. The member and the
// leader exchange appends and rejections until the next heartbeat, so the network does not settle
// between ticks.
func (w *world) runBusyTicks(ticks int) {
	for range ticks {
		w.tick()
		w.exchange(100)
	}
	w.settle()
}

// until ticks until cond holds, and fails the test after a timeout.
func (w *world) until(what string, cond func() bool) {
	for range 6 * stallTicks {
		w.settle()
		if cond() {
			return
		}
		w.runTicks(1)
	}
	w.fail("timed out waiting until %s", what)
}

// leader returns the node whose partitions lead in the highest term, or nil.
func (w *world) leader() (leader *node) {
	for _, n := range w.up() {
		if n.epoch > 0 && (leader == nil || n.epoch > leader.epoch) {
			leader = n
		}
	}
	return leader
}

// elect makes a member the leader.
func (w *world) elect(id MemberID) *node {
	w.until(fmt.Sprintf("%d leads", id), func() bool {
		l := w.leader()
		if l != nil && l.id != id {
			l.TransferLeadership(id)
		}
		return l != nil && l.id == id
	})
	return w.node(id)
}

// produce lets a leader append records to all logs.
func (w *world) produce(n *node, records int) {
	for i := range records {
		w.must(n, n.parts[i/2%partitionCount].produce(kinds[i%2], 500))
	}
}

// write produces records four at a time and settles after each set.
func (w *world) write(n *node, records int) {
	for range records / 4 {
		w.produce(n, 4)
		w.settle()
	}
}

func (w *world) drop(n *node) {
	for _, r := range n.parts {
		w.must(n, r.drop())
	}
}

// mustCommit checks that a new record commits and that the given members catch up.
func (w *world) mustCommit(members ...MemberID) {
	before := w.model[0].ends
	w.until("a record is committed", func() bool {
		if l := w.leader(); l != nil && l.Status().Applied == l.Status().Last && w.model[0].ends == before {
			w.produce(l, 4)
		}
		return w.model[0].ends != before
	})
	for _, id := range members {
		n := w.node(id)
		w.until(fmt.Sprintf("%d has caught up", id), func() bool {
			return n.parts[0].committed == w.model[0].ends && n.parts[1].committed == w.model[1].ends
		})
		w.checkKeys(n)
	}
}

// checkMarks checks that all members always apply the same mark at an index.
func (w *world) checkMarks(n *node) {
	l := &n.marks
	for i := max(n.checked, l.base.index) + 1; i <= l.applied.index && !w.isUnchecked; i++ {
		text := fmt.Sprint(l.at(i).term(), l.at(i).entry.GetType(), l.at(i).entry.GetData())
		if was, ok := w.marks[i]; ok && was != text {
			w.fail("member %d applies %s at %d, which was %s", n.id, text, i, was)
		}
		w.marks[i], w.newest = text, max(w.newest, i)
		if l.at(i).members != nil {
			w.checkBarrier(n)
		}
	}
	n.checked = l.applied.index
}

// checkBarrier checks that a restart would wait for all current members, and for no others unless a
// change is in progress.
func (w *world) checkBarrier(n *node) {
	l := &n.marks
	if l.applied.index != l.commit {
		return
	}
	got, want := l.possibleMembers(), l.applied.all()
	isChanging := l.applied.isJoint() ||
		slices.ContainsFunc(l.after(l.commit), func(m *mark) bool { return m.entry.GetType() != 0 })
	if len(without(want, got)) > 0 || !isChanging && len(got) > len(want) {
		w.fail("a start of member %d would wait for %v, and the members are %v", n.id, got, want)
	}
}

// checkLeader checks that a term has only one leader, and that it starts with exactly the committed
// data.
func (w *world) checkLeader(n *node) {
	w.tracef("%d leads in %d", n.id, n.epoch)
	if w.isUnchecked {
		return
	}
	if other, ok := w.leaders[n.epoch]; ok {
		w.fail("members %d and %d both lead in %d", other, n.id, n.epoch)
	}
	isLate := slices.ContainsFunc(slices.Collect(maps.Keys(w.leaders)), func(e batch.LeaderEpoch) bool {
		return e > n.epoch
	})
	w.leaders[n.epoch] = n.id
	for _, r := range n.parts {
		if ends := endsOf(r); r.isBlank || ends != r.committed || !isLate && !ends.Covers(w.model[r.id].ends) {
			w.fail("member %d leads partition %d with end offsets %d; committed locally: %d, in the model: %d",
				n.id, r.id, ends, r.committed, w.model[r.id].ends)
		}
	}
	w.checkKeys(n)
}

// checkCommit checks that committed data is durable, identical on all members, and consistent
// between both logs.
func (w *world) checkCommit(r *replica, to Ends) error {
	model := &w.model[r.id]
	for _, kind := range kinds {
		l := r.logs[kind]
		if l.FlushedEnd() < to[kind] {
			w.fail("member %d commits partition %d up to %d, and has %d of log %d", r.n.id, r.id, to, l.FlushedEnd(), kind)
		}
		err := l.Batches(max(r.committed[kind], l.Start()), to[kind], func(b batch.Batch) error {
			if b.Count() == 0 {
				return nil
			}
			sum, at := crc32.ChecksumIEEE(b), b.BaseOffset()
			if was, ok := model.sums[kind][at]; ok && was != sum || itemOf(b).other > to[1-kind] {
				w.fail("member %d commits %+v in log %d of partition %d, up to %d", r.n.id, itemOf(b), kind, r.id, to)
			} else if !ok && kind == staging {
				model.staged = append(model.staged, itemOf(b))
			}
			model.sums[kind][at] = sum
			return nil
		})
		if err != nil {
			return err
		}
		model.ends[kind] = max(model.ends[kind], to[kind])
	}
	return nil
}

// checkKeys checks that the node has exactly the committed keys that were not cancelled.
func (w *world) checkKeys(n *node) {
	for _, r := range n.parts {
		got, err := r.keys()
		if err != nil || r.isBlank {
			continue
		}
		want := map[uint64]bool{}
		for _, i := range w.model[r.id].staged[:r.committed[staging]] {
			i.applyTo(want)
		}
		if !maps.Equal(got, want) {
			w.fail("member %d has the keys %v in partition %d, not %v", n.id, slices.Sorted(maps.Keys(got)), r.id,
				slices.Sorted(maps.Keys(want)))
		}
	}
}
