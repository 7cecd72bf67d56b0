package group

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

// world is members, the network between them, and the book of what was committed. One seed says all
// that happens in it.
type world struct {
	rng       *rand.Rand
	nowMs     clock.UnixMs
	logger    *zap.Logger
	logs      *observer.ObservedLogs
	markBytes int
	isCalm    bool
	// isUnchecked turns the book off: members get wrong messages that they cannot tell from right ones.
	isUnchecked bool
	succeeds    func(later, earlier MemberID) bool
	prefers     bool // Options.Prefers of those that start

	nodes   []*node // by id, from 1
	wanted  []MemberID
	network []*Message
	loses   func(m *Message) bool // nil: nothing

	book    [partitionCount]partitionBook
	marks   map[Index]string
	newest  Index
	leaders map[batch.LeaderEpoch]MemberID

	trace  []string
	totals map[string]int
}

// partitionBook is what is committed of a partition.
type partitionBook struct {
	ends   Ends
	sums   [2]map[Offset]uint32
	staged []item // by offset
}

// failure ends a history.
type failure string

// inWorld runs a history among so many first members. Raft draws its timeouts from crypto/rand.
func inWorld(t *testing.T, seed uint64, members int, history func(w *world)) (w *world) {
	t.Helper()
	cryptotest.SetGlobalRandom(t, seed)
	core, logs := observer.New(zap.InfoLevel)
	w = &world{
		rng: rand.New(rand.NewPCG(seed, 1)), logger: zap.New(core), logs: logs, markBytes: 1 << 20, isCalm: true,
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
	for i := range w.book {
		w.book[i].sums = [2]map[Offset]uint32{{}, {}}
	}
	var first []MemberID
	for i := range members {
		first = append(first, MemberID(i+1))
	}
	for range members {
		w.add(first)
	}
	history(w)
	return w
}

func (w *world) fail(format string, args ...any) { panic(failure(fmt.Sprintf(format, args...))) }

func (w *world) note(format string, args ...any) {
	for _, line := range w.logs.FilterLevelExact(zap.InfoLevel).All()[w.totals["lines"]:] {
		w.trace = append(w.trace, fmt.Sprint("  ", line.Message, line.ContextMap()))
		w.totals["lines"]++
		w.totals[line.Message]++
	}
	w.trace = append(w.trace, fmt.Sprintf(format, args...))
}

func (w *world) describe() (text string) {
	w.note("the end")
	for _, line := range w.logs.FilterMessageSnippet("this member's disk is ").FilterLevelExact(zap.ErrorLevel).All() {
		text += fmt.Sprintln(line.Message[:30], line.ContextMap())
	}
	for _, n := range w.nodes {
		if n.isUp() {
			text += fmt.Sprintf("member %d: %+v, %v\n", n.id, n.Status(), n.raft.BasicStatus().RaftState)
		}
	}
	return text + fmt.Sprint("wanted: ", w.wanted)
}

// add starts a member with an empty disk.
func (w *world) add(first []MemberID) *node {
	n := &node{w: w, id: MemberID(len(w.nodes) + 1), first: first, fs: vfs.NewCrash(w.rng.Uint64())}
	w.nodes = append(w.nodes, n)
	w.must(n, n.open())
	return n
}

func (w *world) node(id MemberID) *node { return w.nodes[id-1] }

// peerKind exempts a member that is gone for good and has been replaced.
func (w *world) peerKind(id MemberID) PeerKind {
	if int(id) <= len(w.nodes) && w.node(id).isGone && w.wanted != nil && !slices.Contains(w.wanted, id) {
		return PeerExempt
	}
	return PeerCurrent
}

func (w *world) up() []*node {
	return slices.DeleteFunc(slices.Clone(w.nodes), func(n *node) bool { return !n.isUp() })
}

// must takes an error of a node, for which there is no excuse but a power cut or a full disk.
func (w *world) must(n *node, err error) {
	if n.left != nil {
		w.note("%d has lost power", n.id)
		w.totals["power cuts"]++
		n.fs, n.left, n.Group, n.epoch = n.left, nil, nil, 0
	} else if err != nil && !log.IsTransient(err) {
		w.fail("member %d: %v", n.id, err)
	}
}

// cutPower lets the power go. Of what was not synced, the share keep stays.
func (w *world) cutPower(n *node, keep float64) {
	n.left = n.fs.Crash(keep, w.rng)
	w.must(n, nil)
}

// Send implements Transport.
func (w *world) Send(m *Message) {
	if w.node(m.From).left == nil && (!w.isUnchecked || m.To > 0 && m.To <= MemberID(len(w.nodes))) {
		w.network = append(w.network, m)
	}
}

func (w *world) deliver(m *Message) {
	if n := w.node(m.To); n.isUp() && (w.loses == nil || !w.loses(m)) {
		sent, err := overTheWire(m)
		if err != nil {
			w.fail("%+v cannot be sent: %v", m, err)
		}
		n.Receive(sent)
	}
}

// want tells all members which voters there should be.
func (w *world) want(voters ...MemberID) {
	w.note("wanted are %v", voters)
	w.wanted = slices.Sorted(slices.Values(voters))
	for _, n := range w.up() {
		w.must(n, n.Want(voters))
	}
}

// isolate loses all messages from and to some members.
func (w *world) isolate(ids ...MemberID) {
	w.note("%v are cut off", ids)
	w.loses = func(m *Message) bool { return slices.Contains(ids, m.From) != slices.Contains(ids, m.To) }
}

// settle lets all messages arrive, and all that come of them.
func (w *world) settle() {
	if !w.exchange(10_000) {
		w.fail("the messages do not end")
	}
}

// exchange is settle for so many trips at most. It says whether the messages have ended.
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

// pass lets time go by for all.
func (w *world) pass(ticks int) {
	for range ticks {
		w.tick()
		w.settle()
	}
}

// passBusy is pass for a leader and a member that refuses what it has acknowledged: they go on until a heartbeat.
func (w *world) passBusy(ticks int) {
	for range ticks {
		w.tick()
		w.exchange(100)
	}
	w.settle()
}

// until lets time go by until something is so.
func (w *world) until(what string, isSo func() bool) {
	for range 6 * stallTicks {
		if w.settle(); isSo() {
			return
		}
		w.pass(1)
	}
	w.fail("it does not come to be that %s", what)
}

// leader returns the one whose partitions lead in the highest term, or nil.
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
			l.HandOver(id)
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

// write is produce, record by record, with all that comes of each.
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

// mustMove demands that a new record is committed, and that some members come to have all.
func (w *world) mustMove(members ...MemberID) {
	before := w.book[0].ends
	w.until("a record is committed", func() bool {
		if l := w.leader(); l != nil && l.Status().Applied == l.Status().Last && w.book[0].ends == before {
			w.produce(l, 4)
		}
		return w.book[0].ends != before
	})
	for _, id := range members {
		n := w.node(id)
		w.until(fmt.Sprintf("%d has all", id), func() bool {
			return n.parts[0].committed == w.book[0].ends && n.parts[1].committed == w.book[1].ends
		})
		w.checkKeys(n)
	}
}

// checkMarks demands that an index has one mark, on all members and for ever.
func (w *world) checkMarks(n *node) {
	l := &n.marks
	for i := max(n.checked, l.base.index) + 1; i <= l.applied.index && !w.isUnchecked; i++ {
		text := fmt.Sprint(l.at(i).term(), l.at(i).entry.GetType(), l.at(i).entry.GetData())
		if was, ok := w.marks[i]; ok && was != text {
			w.fail("member %d applies %s at %d, which was %s", n.id, text, i, was)
		}
		w.marks[i], w.newest = text, max(w.newest, i)
		if l.at(i).members != nil {
			w.checkWitnesses(n)
		}
	}
	n.checked = l.applied.index
}

// checkWitnesses demands that a start would wait for the members that Raft has come to, and for no others
// unless a change is under way.
func (w *world) checkWitnesses(n *node) {
	l := &n.marks
	if l.applied.index != l.commit {
		return
	}
	got, want := l.possibleMembers(), l.applied.all()
	isChanging := l.applied.isJoint() ||
		slices.ContainsFunc(l.behind(l.commit), func(m *mark) bool { return m.entry.GetType() != 0 })
	if len(without(want, got)) > 0 || !isChanging && len(got) > len(want) {
		w.fail("a start of member %d would wait for %v, and the members are %v", n.id, got, want)
	}
}

// checkLeader demands one leader in a term, who is fit, and has all that is committed and no more.
func (w *world) checkLeader(n *node) {
	if w.note("%d leads in %d", n.id, n.epoch); w.isUnchecked {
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
		if ends := endsOf(r); r.isBlank || ends != r.committed || !isLate && !ends.Covers(w.book[r.id].ends) {
			w.fail("member %d leads partition %d, which ends at %d; it knows %d to be committed, and %d is",
				n.id, r.id, ends, r.committed, w.book[r.id].ends)
		}
	}
	w.checkKeys(n)
}

// checkCommit demands that what is committed is durable, the same everywhere, and of one moment.
func (w *world) checkCommit(r *replica, to Ends) error {
	book := &w.book[r.id]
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
			if was, ok := book.sums[kind][at]; ok && was != sum || itemOf(b).other > to[1-kind] {
				w.fail("member %d commits %+v in log %d of partition %d, up to %d", r.n.id, itemOf(b), kind, r.id, to)
			} else if !ok && kind == staging {
				book.staged = append(book.staged, itemOf(b))
			}
			book.sums[kind][at] = sum
			return nil
		})
		if err != nil {
			return err
		}
		book.ends[kind] = max(book.ends[kind], to[kind])
	}
	return nil
}

// checkKeys demands that what was cancelled stays so, and nothing else is gone.
func (w *world) checkKeys(n *node) {
	for _, r := range n.parts {
		got, err := r.keys()
		if err != nil || r.isBlank {
			continue
		}
		want := map[uint64]bool{}
		for _, i := range w.book[r.id].staged[:r.committed[staging]] {
			i.applyTo(want)
		}
		if !maps.Equal(got, want) {
			w.fail("member %d has the keys %v in partition %d, not %v", n.id, slices.Sorted(maps.Keys(got)), r.id,
				slices.Sorted(maps.Keys(want)))
		}
	}
}
