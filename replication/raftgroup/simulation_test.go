package raftgroup

import (
	"errors"
	"flag"
	"iter"
	"maps"
	"slices"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

var simulations = flag.Int("group.seeds", 60, "number of seeds that TestSimulation runs")

// TestSimulation runs Raft groups under random faults: power failures at any sync; dropped,
// duplicated and reordered messages; full, dead, corrupt and stale disks (also two at once);
// corrupt last writes; read errors; clock skew; log cleaning; and membership changes.
func TestSimulation(t *testing.T) {
	// With fresh seeds, a count of a few events can be missed by chance. TestFewSimulations demands those.
	const smallestDemand = 5
	simulateAll(t, seeds.Many(*simulations), smallestDemand)
}

// TestFewSimulations runs a fixed set of seeds, in which every kind of event must occur.
func TestFewSimulations(t *testing.T) { simulateAll(t, seeds.First(50), 0) }

// TestTornWriteBesideAnEarlyBackup repeats a history in which a voter is restored from a backup that precedes its
// first snapshot. That voter has not lost its Raft log, so it must respond to a member with a torn write.
func TestTornWriteBesideAnEarlyBackup(t *testing.T) { simulate(t, 3184549244522722249) }

// TestSeedsThatHaveFailed runs the other seeds with which TestSimulation has ever failed.
func TestSeedsThatHaveFailed(t *testing.T) {
	testenv.Slow(t)
	for _, seed := range []uint64{
		662445168204615656, 783665557577194599, 2505610380833697833, 10820747119060791175,
		12111230901021770795, 16691358219394416985, 33210402759203531,
	} {
		simulate(t, seed)
	}
}

// TestASeedDeterminesTheRun fails if the order of a map, a goroutine or an unseeded random number
// affects a simulation.
func TestASeedDeterminesTheRun(t *testing.T) {
	for seed := range seeds.Many(*simulations / 12) {
		limits := []*rates{nil, {20_000, 15_000}}[seed%2]
		a, b := simulateWith(t, seed, limits), simulateWith(t, seed, limits)
		if !slices.Equal(a.trace, b.trace) || a.rng.Uint64() != b.rng.Uint64() {
			t.Errorf("seed %d: two runs differ", seed)
		}
	}
}

// simulateAll runs one simulation for each seed. It checks that each kind of event has occurred often enough, unless
// fewer than smallestDemand events of that kind are required.
func simulateAll(t *testing.T, all iter.Seq[uint64], smallestDemand float64) {
	t.Helper()
	totals, runs := map[string]int{}, 0
	for seed := range all {
		runs++
		for name, n := range simulate(t, seed) {
			totals[name] += n
		}
		if testenv.Short() {
			break // The seeds that have failed before provide more runs.
		}
	}
	for _, name := range slices.Sorted(maps.Keys(totals)) {
		t.Logf("%7d %s", totals[name], name)
	}
	for name, perRun := range map[string]float64{
		"marks": 40, "power cuts": 3, "this member became the leader": 2, "snapshot transfer completed": 1, "logs emptied": 1,
		"replica group membership changed": 2, "disks lost": 0.1, "last writes flipped": 0.5, "pairs of disks lost": 0.02,
	} {
		if least := perRun * float64(runs); runs >= 50 && least >= smallestDemand && float64(totals[name]) < least {
			t.Errorf("%d runs had only %d of %q: coverage is too low", runs, totals[name], name)
		}
	}
}

// simulation is a world with randomly injected faults.
type simulation struct {
	*world
	images        map[MemberID]*vfs.Crash // earlier backups of the disks
	faultInterval int                     // mean number of steps between faults
	// undecidedTicks is how long the Raft group has been waiting for a forced recovery.
	undecidedTicks int
}

func simulate(t *testing.T, seed uint64) map[string]int {
	t.Helper()
	return simulateWith(t, seed, nil).totals
}

func simulateWith(t *testing.T, seed uint64, limits *rates, prepare ...func(*world)) *world {
	t.Helper()
	return inWorld(t, seed, []int{3, 3, 3, 5, 1}[seed%5], func(w *world) {
		s := &simulation{world: w, images: map[MemberID]*vfs.Crash{}, faultInterval: 40 << w.rng.IntN(3)}
		w.noFaults, w.markBytes = false, []int{4 << 10, 16 << 10, 1 << 20}[w.rng.IntN(3)]
		w.prefers, w.rates = seed%3 == 0, limits
		if limits != nil {
			for _, n := range w.up() {
				w.restart(n)
			}
		}
		for _, p := range prepare {
			p(w)
		}
		w.want(w.nodes[0].first...)
		for range 4000 {
			s.step()
		}
		s.end()
	})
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
	case s.oneIn(s.faultInterval):
		s.injectFault(n)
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
		s.deliverSome()
		for _, n := range s.up() {
			if s.oneIn(2) {
				s.must(n, n.advance(s.rng.IntN(4)))
			}
		}
	}
	if n.isUp() && n.Status().Condition == Removed {
		s.tracef("%d deletes its data", n.id)
		n.isGone = true
	}
	s.replaceIfCorrupt(n)
}

// replaceIfCorrupt replaces a member, as a broker would, if a bit flip has destroyed marks that a
// producer snapshot already covered. A member that reports corruption without an injected fault is
// not replaced.
func (s *simulation) replaceIfCorrupt(n *node) {
	if n.isUp() && n.Status().Condition == Corrupt && n.wasFlipped && slices.Contains(s.desired, n.id) {
		s.totals["corrupted by a bit flip"]++
		s.want(append(without(s.desired, []MemberID{n.id}), s.add(nil).id)...)
	}
}

// start starts a node, and may schedule a power failure at a random sync.
func (s *simulation) start(n *node) {
	s.tracef("%d starts", n.id)
	if fs, in := n.fs, 1+s.rng.IntN(300); s.oneIn(3) {
		fs.OnSync = func(string, int) {
			in--
			if in == 0 && !s.noFaults {
				n.crashed = fs.Crash(s.keep(), s.rng)
			}
		}
	}
	s.must(n, n.open())
}

// deliverSome delivers some queued messages, with random drops, duplicates and reordering.
func (s *simulation) deliverSome() {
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

// injectFault injects a random fault or other rare event.
func (s *simulation) injectFault(n *node) {
	switch k := s.rng.IntN(100); {
	case k < 8:
		s.cutPower(n, s.keep())
	case k < 14:
		s.corruptLastWrite(n)
	case k < 24:
		n.TransferLeadership(MemberID(1 + s.rng.IntN(len(s.nodes))))
	case k < 32:
		s.isolate(n.id)
	case k < 46:
		s.tracef("the network heals")
		s.drops = nil
	case k < 70:
		s.tracef("%d drops bytes", n.id)
		s.must(n, n.parts[s.rng.IntN(partitionCount)].drop())
	case k < 76:
		n.setFull(s.oneIn(2))
		s.tracef("the disk of %d is full: %v", n.id, n.isFull)
	case k < 78:
		s.tracef("some reads of %d fail", n.id)
		s.totals["read faults"]++
		n.disk.Add(vfs.Fault{Op: vfs.OpRead, Glob: "/d/p*/*.log", Times: 1 + s.rng.IntN(20), Err: vfs.ErrIO})
	case k < 81:
		n.clockMs = clock.UnixMs(s.rng.IntN(3)-1) * 60_000
		s.tracef("the clock of %d is off by %d ms", n.id, n.clockMs)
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
	at := n.durableSnapshot()
	hasCopy := slices.ContainsFunc(s.up(), func(other *node) bool {
		return other != n && other.condition() < Copying && min(other.durable, other.marks.commit) >= committed &&
			slices.Contains(at.voters(), other.id) && slices.Contains(s.desired, other.id)
	})
	s.cutPower(n, 0)
	if hasCopy && !at.isJoint() {
		n.wasFlipped = s.flipLastWrite(n) || n.wasFlipped
	}
}

// loseTwoDisks leaves one of three voters intact. The second is corrupt, and the third is corrupt
// or dead.
func (s *simulation) loseTwoDisks(intact *node) {
	others := without(s.desired, []MemberID{intact.id})
	if len(s.desired) != 3 || len(others) != 2 || !s.isStable() || slices.ContainsFunc(others, func(id MemberID) bool {
		n := s.node(id) // A corrupt member must not vote for a log that lacks its marks.
		return intact.marks.idOf(intact.durable).isBefore(n.marks.idOf(n.marks.last())) ||
			n.durableSnapshot().positions[0].Ends[staging] == 0
	}) {
		return
	}
	s.totals["pairs of disks lost"]++
	s.rng.Shuffle(2, func(i, k int) { others[i], others[k] = others[k], others[i] })
	for i, id := range others {
		n := s.node(id)
		s.cutPower(n, 1)
		n.isGone = i == 0 && s.oneIn(2)
		s.tracef("%d loses a staging log, or all: %v", id, n.isGone)
		s.must(n, errors.Join(n.fs.RemoveAll("/d/p0s"), n.fs.SyncDir("/d")))
	}
	s.want(intact.id, s.add(nil).id, s.add(nil).id)
}

// changeVoters adds, removes or replaces desired voters, even while an earlier change is in
// progress.
func (s *simulation) changeVoters() {
	voters := slices.Clone(s.desired)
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

// hasLostDisk reports whether a configuration may still include a member that will never store
// marks again.
func (s *simulation) hasLostDisk() bool {
	return slices.ContainsFunc(s.nodes, func(n *node) bool {
		return !slices.Contains(s.desired, n.id) && (!n.isUp() || n.Status().Condition >= Corrupt) &&
			!s.isStable()
	})
}

// isStable reports whether all desired voters are up, have their batches, and have durably applied
// the desired configuration.
func (s *simulation) isStable() bool {
	return !slices.ContainsFunc(s.desired, func(id MemberID) bool {
		n := s.node(id)
		if !n.isUp() || n.condition() >= Copying || n.torn != nil {
			return true
		}
		at := n.durableSnapshot()
		return at.isJoint() || !slices.Equal(at.voters(), s.desired) || len(at.learners()) > 0 ||
			slices.ContainsFunc(n.marks.after(at.index), func(m *mark) bool { return m.entry.GetType() != 0 })
	})
}

// durableSnapshot returns the snapshot at the last applied index whose commit is synced.
func (n *node) durableSnapshot() *RaftSnapshot {
	return n.marks.snapshotAt(max(n.marks.base.index, min(n.durableCommit, n.marks.applied.index)))
}

// loseDisk destroys a disk, deletes one of its logs or restores it from a backup, and then replaces
// the member.
func (s *simulation) loseDisk(n *node) {
	if len(s.desired) < 3 || !slices.Contains(s.desired, n.id) || !s.isStable() {
		return
	}
	s.totals["disks lost"]++
	image, had := s.images[n.id], endsOf(n.parts[0])
	s.cutPower(n, 1)
	switch {
	case image != nil && s.oneIn(2):
		// Only a peer that has seen the later records can detect the restore, so pause faults until it
		// has.
		s.tracef("the disk of %d is restored from a backup", n.id)
		delete(s.images, n.id)
		n.fs, s.noFaults, s.drops = image, true, nil
		s.must(n, n.open())
		s.runBusyTicks(2 * heartbeatTicks)
		s.noFaults = false
		n.isGone = n.Status().Condition != StaleDisk // No peer had seen later records.
	case had[staging] > 0 && s.oneIn(2):
		s.tracef("%d loses a staging log", n.id)
		s.must(n, n.fs.RemoveAll("/d/p0s"))
		s.must(n, n.fs.SyncDir("/d"))
	default:
		s.tracef("the disk of %d dies", n.id)
		n.isGone = true
	}
	s.want(append(without(s.desired, []MemberID{n.id}), s.add(nil).id)...)
}

// recoverIfUndecidable forces a recovery in the one case that needs an operator: only a corrupt
// voter has some marks, and a member with a torn write waits for that voter because it may have
// acknowledged them. The model still requires every committed record afterwards.
func (s *simulation) recoverIfUndecidable() {
	var best *node
	isUndecidable := false
	for _, n := range s.up() {
		if n.condition() < Copying && (best == nil || best.marks.idOf(best.durable).isBefore(n.marks.idOf(n.durable))) {
			best = n
		}
	}
	for _, n := range s.up() {
		for _, id := range n.Status().AwaitsVoters {
			holder := s.node(id)
			isUndecidable = isUndecidable || holder.isUp() && holder.condition() == Corrupt &&
				best.marks.idOf(best.durable).isBefore(holder.marks.idOf(holder.durable))
		}
	}
	s.undecidedTicks++
	if !isUndecidable {
		s.undecidedTicks = 0
	}
	if s.undecidedTicks < stallTicks {
		return
	}
	s.tracef("a forced recovery restarts the group from %d", best.id)
	s.totals["forced recoveries"]++
	for _, n := range s.nodes {
		n.isGone = n != best
	}
	for f := (ForceOptions{Term: best.marks.term + 1000, Leader: best.id}); best.Force(f) != nil; {
		s.runTicks(1)
	}
	s.want(best.id, s.add(nil).id, s.add(nil).id)
}

// end stops all faults and checks that the Raft group reaches the desired membership and commits.
func (s *simulation) end() {
	s.tracef("faults stop")
	s.noFaults, s.drops = true, nil
	if s.rates != nil {
		s.rates = &rates{300_000, 200_000} // Several copies of all data must fit into the timeout.
	}
	for _, n := range s.nodes {
		n.clockMs, n.isFull = 0, false
		if !n.isGone && !n.isUp() {
			s.start(n)
		}
		n.setFull(false)
		s.replaceIfCorrupt(n)
	}
	s.until("the desired membership is reached", func() bool {
		s.recoverIfUndecidable()
		l := s.leader()
		return l != nil && slices.Equal(l.marks.applied.all(), s.desired) && slices.Equal(l.Status().Voters, s.desired)
	})
	s.mustCommit(s.desired...)
	s.tracef("the run ends")
	s.totals["marks"] = int(s.newest)
}
