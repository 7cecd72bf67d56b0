package group

import (
	"errors"
	"flag"
	"maps"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
)

var simulations = flag.Int("group.seeds", 60, "how many histories TestSimulation runs")

// TestSimulation runs groups through power cuts at any sync, a network that loses, repeats and reorders,
// full, dead, damaged and old disks (also two at once), corrupt last writes, read errors, wrong clocks, cleanings
// and members that come and go.
func TestSimulation(t *testing.T) {
	totals := map[string]int{}
	for seed := range seeds.Fresh(*simulations) {
		for name, n := range simulate(t, seed) {
			totals[name] += n
		}
	}
	for _, name := range slices.Sorted(maps.Keys(totals)) {
		t.Logf("%7d %s", totals[name], name)
	}
	for name, least := range map[string]float64{
		"marks": 40, "power cuts": 3, "this member leads": 2, "this member's copy is whole": 1, "logs emptied": 1,
		"the group has other members": 2, "disks lost": 0.1, "last writes flipped": 0.5, "pairs of disks lost": 0.02,
	} {
		if *simulations >= 50 && float64(totals[name]) < least*float64(*simulations) {
			t.Errorf("%d histories had %d of %q: they are too tame", *simulations, totals[name], name)
		}
	}
}

// TestFewSimulations runs the same histories every time.
func TestFewSimulations(t *testing.T) {
	for seed := range seeds.First(40) {
		simulate(t, seed)
	}
}

// simulation is a world in which things go wrong by chance.
type simulation struct {
	*world
	images map[MemberID]*vfs.Crash // of disks, from earlier
	upsets int                     // one step in so many goes wrong
	// undecidedTicks is for how long the group has been waiting for an operator.
	undecidedTicks int
}

func simulate(t *testing.T, seed uint64) map[string]int {
	t.Helper()
	return inWorld(t, seed, []int{3, 3, 3, 5, 1}[seed%5], func(w *world) {
		s := &simulation{world: w, images: map[MemberID]*vfs.Crash{}, upsets: 40 << w.rng.IntN(3)}
		w.isCalm, w.markBytes = false, []int{4 << 10, 16 << 10, 1 << 20}[w.rng.IntN(3)]
		w.prefers = seed%3 == 0
		w.want(w.nodes[0].first...)
		for range 4000 {
			s.step()
		}
		s.end()
	}).totals
}

func (s *simulation) oneIn(n int) bool { return s.rng.IntN(n) == 0 }

func (s *simulation) keep() float64 { return []float64{0, 0.5, 1}[s.rng.IntN(3)] }

func (s *simulation) step() {
	n := s.nodes[s.rng.IntN(len(s.nodes))]
	switch k := s.rng.IntN(100); {
	case n.isGone:
	case !n.isUp():
		if s.oneIn(20) {
			s.start(n)
		}
	case s.oneIn(s.upsets):
		s.upset(n)
	case k < 8:
		s.nowMs += 100
		for _, n := range s.up() {
			if !s.oneIn(10) {
				n.Tick()
			}
		}
	case k < 50 && n.epoch > 0:
		for range 1 + s.rng.IntN(3) {
			s.must(n, n.parts[s.rng.IntN(partitionCount)].produce(kinds[s.rng.IntN(2)], s.rng.IntN(2000)))
			if !n.isUp() {
				break
			}
		}
	default:
		s.carry()
		for _, n := range s.up() {
			if s.oneIn(2) {
				s.must(n, n.advance(s.rng.IntN(4)))
			}
		}
	}
	if n.isUp() && n.Status().Condition == Out {
		s.note("%d deletes what it has", n.id)
		n.isGone = true
	}
	s.replaceIfDamaged(n)
}

// replaceIfDamaged does what a broker does for a member whose corrupt last write was more than a torn one: a snapshot
// had been written for the marks in it. No other member may call itself damaged without the simulation's doing.
func (s *simulation) replaceIfDamaged(n *node) {
	if n.isUp() && n.Status().Condition == Damaged && n.wasFlipped && slices.Contains(s.wanted, n.id) {
		s.totals["damaged by a flip"]++
		s.want(append(without(s.wanted, []MemberID{n.id}), s.add(nil).id)...)
	}
}

// start starts a node, whose power may go at any sync.
func (s *simulation) start(n *node) {
	s.note("%d starts", n.id)
	if fs, in := n.fs, 1+s.rng.IntN(300); s.oneIn(3) {
		fs.OnSync = func(string, int) {
			if in--; in == 0 && !s.isCalm {
				n.left = fs.Crash(s.keep(), s.rng)
			}
		}
	}
	s.must(n, n.open())
}

// carry takes some messages to where they go, or loses them.
func (s *simulation) carry() {
	for left := 2 + len(s.network)/4; left > 0 && len(s.network) > 0; left-- {
		i := 0
		if s.oneIn(6) {
			i = s.rng.IntN(len(s.network))
		}
		m := s.network[i]
		if !s.oneIn(30) {
			s.network = slices.Delete(s.network, i, i+1)
		}
		if !s.oneIn(30) {
			s.deliver(m)
		}
	}
}

// upset does one of the things that are rare.
func (s *simulation) upset(n *node) {
	switch k := s.rng.IntN(100); {
	case k < 8:
		s.cutPower(n, s.keep())
	case k < 14:
		s.corruptLastWrite(n)
	case k < 24:
		n.HandOver(MemberID(1 + s.rng.IntN(len(s.nodes))))
	case k < 32:
		s.isolate(n.id)
	case k < 46:
		s.note("all can talk")
		s.loses = nil
	case k < 70:
		s.note("%d drops bytes", n.id)
		s.must(n, n.parts[s.rng.IntN(partitionCount)].drop())
	case k < 76:
		n.fill(s.oneIn(2))
		s.note("the disk of %d is full: %v", n.id, n.isFull)
	case k < 78:
		s.note("some reads of %d fail", n.id)
		s.totals["read faults"]++
		n.disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: "/d/p*/*.log", Times: 1 + s.rng.IntN(20), Err: vfs.ErrIO})
	case k < 81:
		n.clockMs = clock.UnixMs(s.rng.IntN(3)-1) * 60_000
		s.note("the clock of %d is off by %d ms", n.id, n.clockMs)
	case k < 85:
		s.images[n.id] = n.fs.CrashClone(1, s.rng)
	case k < 92:
		s.changeVoters()
	case k < 97:
		s.loseDisk(n)
	default:
		s.loseTwoDisks(n)
	}
}

// corruptLastWrite flips a bit in the last write of a member, if an intact copy of everything committed remains.
func (s *simulation) corruptLastWrite(n *node) {
	committed := s.newest
	for _, other := range s.up() {
		committed = max(committed, other.marks.commit)
	}
	at := n.durableState()
	hasCopy := slices.ContainsFunc(s.up(), func(other *node) bool {
		return other != n && other.condition() < Copying && min(other.whole, other.marks.commit) >= committed &&
			slices.Contains(at.voters(), other.id) && slices.Contains(s.wanted, other.id)
	})
	if s.cutPower(n, 0); hasCopy && !at.isJoint() {
		n.wasFlipped = s.flipLastWrite(n) || n.wasFlipped
	}
}

// loseTwoDisks leaves one of three voters intact. One of the others is damaged, and one is damaged or dead.
func (s *simulation) loseTwoDisks(intact *node) {
	others := without(s.wanted, []MemberID{intact.id})
	if len(s.wanted) != 3 || len(others) != 2 || !s.isStable() || slices.ContainsFunc(others, func(id MemberID) bool {
		n := s.node(id) // A damaged member must not vote for a log that lacks its marks.
		return intact.marks.idOf(intact.whole).isBefore(n.marks.idOf(n.marks.last())) ||
			n.durableState().positions[0].Ends[staging] == 0
	}) {
		return
	}
	s.totals["pairs of disks lost"]++
	s.rng.Shuffle(2, func(i, k int) { others[i], others[k] = others[k], others[i] })
	for i, id := range others {
		n := s.node(id)
		s.cutPower(n, 1)
		n.isGone = i == 0 && s.oneIn(2)
		s.note("%d loses a staging log, or all: %v", id, n.isGone)
		s.must(n, errors.Join(n.fs.RemoveAll("/d/p0s"), n.fs.SyncDir("/d")))
	}
	s.want(intact.id, s.add(nil).id, s.add(nil).id)
}

// changeVoters wants one more, one less, or another one, also while the last wish is being worked at.
func (s *simulation) changeVoters() {
	voters := slices.Clone(s.wanted)
	if s.hasLostDisk() {
		return
	}
	if len(voters) > 1 && !s.oneIn(3) || len(voters) == 5 {
		i := s.rng.IntN(len(voters))
		voters = slices.Delete(voters, i, i+1)
	}
	for len(voters) < 3 || len(voters) < 5 && s.oneIn(3) {
		voters = append(voters, s.add(nil).id)
	}
	s.want(voters...)
}

// hasLostDisk says whether any member still counts on one that will never take a mark again.
func (s *simulation) hasLostDisk() bool {
	return slices.ContainsFunc(s.nodes, func(n *node) bool {
		return !slices.Contains(s.wanted, n.id) && (!n.isUp() || n.Status().Condition >= Damaged) &&
			!s.isStable()
	})
}

// isStable says whether all that are wanted are up, have their marks' bytes, and know durably that they
// are the voters.
func (s *simulation) isStable() bool {
	return !slices.ContainsFunc(s.wanted, func(id MemberID) bool {
		n := s.node(id)
		if !n.isUp() || n.condition() >= Copying || n.torn != nil {
			return true
		}
		at := n.durableState()
		return at.isJoint() || !slices.Equal(at.voters(), s.wanted) || len(at.learners()) > 0 ||
			slices.ContainsFunc(n.marks.behind(at.index), func(m *mark) bool { return m.entry.GetType() != 0 })
	})
}

// durableState is the newest one of which the disk says that it is committed.
func (n *node) durableState() *State {
	return n.marks.stateAt(max(n.marks.base.index, min(n.durableCommit, n.marks.applied.index)))
}

// loseDisk lets a disk die, lose a partition, or go back to an image, and has it replaced.
func (s *simulation) loseDisk(n *node) {
	if len(s.wanted) < 3 || !slices.Contains(s.wanted, n.id) || !s.isStable() {
		return
	}
	s.totals["disks lost"]++
	image, had := s.images[n.id], endsOf(n.parts[0])
	s.cutPower(n, 1)
	switch {
	case image != nil && s.oneIn(2):
		// Only who has heard of the later records can tell, so nothing goes wrong until then.
		s.note("the disk of %d is an old one", n.id)
		delete(s.images, n.id)
		n.fs, s.isCalm, s.loses = image, true, nil
		s.must(n, n.open())
		s.passBusy(2 * heartbeatTicks)
		s.isCalm = false
		n.isGone = n.Status().Condition != Outdated // Nobody had heard of any.
	case had[staging] > 0 && s.oneIn(2):
		s.note("%d loses a staging log", n.id)
		s.must(n, n.fs.RemoveAll("/d/p0s"))
		s.must(n, n.fs.SyncDir("/d"))
	default:
		s.note("the disk of %d dies", n.id)
		n.isGone = true
	}
	s.want(append(without(s.wanted, []MemberID{n.id}), s.add(nil).id)...)
}

// recoverIfUndecidable plays the operator in the one case that no member can decide: only a damaged voter has some
// marks, and a member with a torn write says that it waits for that voter, because it may have acknowledged them.
// The book still demands every committed record afterwards.
func (s *simulation) recoverIfUndecidable() {
	var best *node
	isUndecidable := false
	for _, n := range s.up() {
		if n.condition() < Copying && (best == nil || best.marks.idOf(best.whole).isBefore(n.marks.idOf(n.whole))) {
			best = n
		}
	}
	for _, n := range s.up() {
		for _, id := range n.Status().AwaitsVoters {
			holder := s.node(id)
			isUndecidable = isUndecidable || holder.isUp() && holder.condition() == Damaged &&
				best.marks.idOf(best.whole).isBefore(holder.marks.idOf(holder.whole))
		}
	}
	if s.undecidedTicks++; !isUndecidable {
		s.undecidedTicks = 0
	}
	if s.undecidedTicks < stallTicks {
		return
	}
	s.note("a forced recovery restarts the group from %d", best.id)
	s.totals["forced recoveries"]++
	for _, n := range s.nodes {
		n.isGone = n != best
	}
	for f := (Forcing{Term: best.marks.term + 1000, Leader: best.id}); best.Force(f) != nil; {
		s.pass(1)
	}
	s.want(best.id, s.add(nil).id, s.add(nil).id)
}

// end lets nothing go wrong any more, and demands that the group gets where it should.
func (s *simulation) end() {
	s.note("all is calm")
	s.isCalm, s.loses = true, nil
	for _, n := range s.nodes {
		n.clockMs, n.isFull = 0, false
		if !n.isGone && !n.isUp() {
			s.start(n)
		}
		n.fill(false)
		s.replaceIfDamaged(n)
	}
	s.until("the voters are those that are wanted", func() bool {
		s.recoverIfUndecidable()
		l := s.leader()
		return l != nil && slices.Equal(l.marks.applied.all(), s.wanted) && slices.Equal(l.Status().Voters, s.wanted)
	})
	s.mustMove(s.wanted...)
	s.note("the history ends")
	s.totals["marks"] = int(s.newest)
}
