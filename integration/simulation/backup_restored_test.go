package simulation

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/backup/restore"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/timer/entry"
)

// restoredSite is a site that starts from a backup. Its model begins as the part of the primary's that the backup has.
type restoredSite struct {
	*site
	primary *backupClient
	backup  *takenBackup
	has     map[*write]bool // the primary's writes that the backup has
	// horizon is the latest time at which something in the backup began. All that had ended by then must be there too.
	horizon int
	skipped map[string]bool // the values that the operator has skipped
	// afterResume, if set, runs before the final checks.
	afterResume func()
}

func (c *backupClient) newTarget(size int) *restoredSite {
	r := &restoredSite{site: newSite(c.rng.Uint64(), size), primary: c, has: map[*write]bool{}}
	return r
}

// restoreAll restores a backup on each machine. The power may fail during a restore, and always fails after it.
func (r *restoredSite) restoreAll(b *takenBackup) {
	for _, m := range r.machines {
		if r.oneIn(3) {
			m.armCut(1+r.rng.IntN(40), anyPath, r.rng.Float64(), r.rng)
		}
		r.restoreOn(m, b)
	}
	r.backup = b
}

func (r *restoredSite) restoreOn(m *machine, b *takenBackup) {
	for {
		_, err := restore.Run(r.ctx(), r.primary.store(), restore.Options{
			FS: m.fs, Clock: m.clock, DataDir: dataDir, BackupID: b.ID, NodeID: m.id, Peers: m.flags.Peers, Workers: 1,
		})
		isInterrupted := m.cutOff() != nil
		if err != nil && !isInterrupted {
			r.primary.fail("restore backup %s on broker %d of %d: %w", b.ID, m.id, len(r.machines), err)
		}
		m.cutPower(0, r.rng)
		m.mount(m.cutOff().left)
		if !isInterrupted {
			return
		}
		r.primary.totals[interruptedRestores]++
	}
}

// check starts the site, finishes the restore, and compares the result with the model. It returns a description of
// the state at the start, which depends only on the backup. The primary must have settled since the backup.
func (r *restoredSite) check() (state string) {
	err := r.run(func() {
		state = r.begin()
		r.checkClosure()
		r.resume()
		if r.afterResume != nil {
			r.afterResume()
		}
		r.checkDeliveries()
	})
	if err != nil {
		r.primary.fail("backup %s on %d brokers: %w\nthe primary site:", r.backup.ID, len(r.machines), err)
	}
	r.primary.totals[restoresChecked]++
	return state
}

// begin starts the servers some time after the cut, and checks each replica while deliveries are held.
func (r *restoredSite) begin() string {
	r.passTime(max(0, r.backup.endedAt.Sub(r.now)) + oneOf(r.rng, 0, 3*time.Second, time.Minute))
	r.events, r.ids, r.dueTimes = r.primary.events, maps.Clone(r.primary.ids), maps.Clone(r.primary.dueTimes)
	r.afterRound = nil
	for _, m := range r.machines {
		if r.oneIn(4) {
			m.armCut(1+r.rng.IntN(60), anyPath, r.rng.Float64(), r.rng)
		}
		r.start(m)
	}
	r.rounds(3)
	r.settle()
	// A leader repeats the cancellations that the cut has interrupted. In a simulation, its step waits for the
	// other partitions, and its own indexes lag meanwhile.
	r.until("the leaders have propagated their cancellations", func() bool {
		return r.isSingle() ||
			r.isConverged() && !slices.ContainsFunc(r.machines, func(m *machine) bool { return m.isDelivering })
	})
	for _, m := range r.machines {
		if m.isSingle {
			m.check(m.m.RunUntilIdle())
		}
	}
	states := map[partitionOf]string{}
	r.eachReplica(func(m *machine, at partitionOf, p *partition.Partition) {
		r.checkLog(at, p)
		state := r.stateOf(at, p)
		if other, ok := states[at]; ok && other != state {
			r.fail("broker %d has %s, and another broker %s", m.id, state, other)
		}
		states[at] = state
	})
	if len(states) != len(r.backup.Partitions) {
		r.fail("%d partitions are open, and the backup has %d", len(states), len(r.backup.Partitions))
	}
	r.checkIndexes()
	r.afterRound = r.afterStep
	return strings.Join(slices.Sorted(maps.Values(states)), "\n")
}

// checkLog compares a restored partition log with what the primary's consumer has read.
func (r *restoredSite) checkLog(at partitionOf, p *partition.Partition) {
	want := partitionIn(r.backup.Manifest, at).Logs[progress.PartitionLog]
	if p.LogStart() != want.Start || p.HighWatermark() != want.End || want.Start > r.backup.starts[at] {
		r.fail("%s has the offsets from %d up to %d, and the backup from %d up to %d; the primary started at %d", at,
			p.LogStart(), p.HighWatermark(), want.Start, want.End, r.backup.starts[at])
	}
	original := slices.Clone(r.primary.consumed[at])
	_, isDeleted := r.primary.deleted[at.topic]
	found := map[int]bool{}
	if err := eachLogged(p, want.Start, func(offset batch.Offset, l logged) {
		if isDeleted && int(offset) == len(original) { // The topic was gone before the consumer got there.
			original = append(original, l)
		}
		found[int(offset)] = true
		if int(offset) >= len(original) {
			r.fail("offset %d of %s has %+v, which the primary has never committed", offset, at, l)
		}
		l.seenAt = original[offset].seenAt
		if l != original[offset] {
			r.fail("offset %d of %s has %+v, and the primary %+v", offset, at, l, original[offset])
		}
	}); err != nil {
		r.fail("read %s: %w", at, err)
	}
	r.consumed[at] = original[:want.End]
	outcomes, newer := outcomesOf(r.consumed[at]), map[string]bool{}
	for i, l := range slices.Backward(r.consumed[at]) {
		isCompacted := at.topic == offsetsTopic && (newer[l.key] || outcomes[i] == isAborted || l.isMarker)
		switch {
		case found[i] || i < int(want.Start):
		case isCompacted:
			r.primary.totals[compactedRecords]++
		default:
			r.fail("offset %d of %s lacks %+v", i, at, l)
		}
		newer[l.key] = newer[l.key] || outcomes[i] == isShown
	}
}

// stateOf describes a replica, and notes the writes that its producer state knows.
func (r *restoredSite) stateOf(at partitionOf, p *partition.Partition) string {
	state := fmt.Sprintf("%s from %d to %d, stable at %d,", at, p.LogStart(), p.HighWatermark(), p.LastStable())
	known := map[batch.ProducerID]bool{}
	for _, producer := range p.Producers() {
		known[producer.ID] = true
		state += fmt.Sprintf(" producer %d at %d", producer.ID, producer.LastSequence)
	}
	for _, w := range r.primary.writes {
		if w.at() == at && known[w.producer] {
			r.has[w] = true
		}
	}
	if p.Schedule() == nil {
		return state
	}
	if p.StagingStart() > 0 || partitionIn(r.backup.Manifest, at).Logs[progress.Staging].GapsBelow > 0 {
		r.primary.totals[cleanedLogs]++
	}
	if err := p.Schedule().Dump(func(e entry.Entry) bool {
		e.At = 0 // The byte position depends on the segments.
		state += fmt.Sprintf(" %+v", e)
		return true
	}); err != nil {
		r.fail("list the pending records of %s: %w", at, err)
	}
	return state
}

func (r *restoredSite) checkIndexes() {
	for _, m := range r.machines {
		m.check(m.m.CheckIndex(scratchDir))
	}
}

// checkClosure checks that the backup is a state that the primary could have had during the cut.
func (r *restoredSite) checkClosure() {
	b, witness := r.backup, "the cut"
	r.horizon = b.began
	for _, w := range r.primary.writes {
		if r.has[w] && w.sent > r.horizon {
			r.horizon, witness = w.sent, w.value
		}
	}
	if r.horizon > b.ended {
		r.fail("the backup has %s, which was sent after the cut", witness)
	}
	for _, e := range r.primary.edits {
		if e.soleCauseFrom > 0 && e.soleCauseFrom < b.began && e.sent > r.horizon && e.isIn(b.Manifest) {
			r.horizon, witness = e.sent, "the request to "+e.what
		}
	}
	require := func(what any, endedAt int, isThere bool) {
		if endedAt > 0 && endedAt < r.horizon && !isThere {
			r.fail("the backup lacks %v, which was done at time %d, before %s began at time %d", what, endedAt, witness,
				r.horizon)
		}
	}
	isGone := func(at partitionOf) bool {
		_, isDeleting := r.primary.deleted[at.topic]
		return isDeleting && partitionIn(b.Manifest, at) == nil
	}
	for _, w := range r.primary.writes {
		require(w, w.acked, r.has[w] || isGone(w.at()))
		if all := r.primary.consumed[w.at()]; w.acked > 0 && w.offset >= 0 && int(w.offset) < len(all) &&
			all[w.offset].value != w.value {
			r.fail("%s was acknowledged at offset %d, which has %+v", w, w.offset, all[w.offset])
		}
	}
	for _, e := range r.primary.edits {
		require("the request to "+e.what, e.acked, e.isIn(b.Manifest))
	}
	for at, all := range r.primary.consumed {
		if end := len(r.consumed[at]); end < len(all) {
			require(fmt.Sprintf("the read of offset %d of %s", end, at), all[end].seenAt, isGone(at))
		}
	}
}

// resume does what the coordinator, the operator and the clients do after a restore.
func (r *restoredSite) resume() {
	skips := r.oneIn(4)
	isRecoveredFirst := skips || r.oneIn(2)
	if isRecoveredFirst {
		r.endPayments()
	}
	r.finishRestore(skips)
	if !isRecoveredFirst {
		r.endPayments()
	}
	for _, w := range r.primary.writes {
		if !r.has[w] || w.payment != nil {
			continue
		}
		// A producer sends again what it has no response for. The partition must also recognize older batches.
		if w.acked == 0 || w.acked > r.horizon || r.oneIn(20) {
			r.finish("a retry is acknowledged", r.client(func() { r.insist(w.at(), w.appendTo) }))
		}
	}
	for range 4 {
		old, w := oneOf(r.rng, r.primary.writes...), toMain(r.rng.Int32N(4))
		w.id = fmt.Sprint("m", r.rng.IntN(1+len(r.primary.writes)/20))
		if old.scheduleID != "" {
			w.id, w.cancels = "", old.scheduleID
		}
		r.finish("a new write is acknowledged", r.submit(w))
	}
	if r.oneIn(3) {
		r.harm()
		r.rounds(5)
	}
	r.settle()
	if r.oneIn(3) {
		r.finish("the logs are shrunk", r.shrinkLogs(oneOf(r.rng, r.machines...)))
	}
}

// endPayments recovers the transactions from the coordinator's log: it repeats a decision, and otherwise aborts.
func (r *restoredSite) endPayments() {
	for _, t := range r.primary.payments {
		if r.has[t.began] && !r.has[t.isEnded] {
			r.client(func() { r.writeMarkers(t, r.isCommitted(t)) })
			r.primary.totals[map[bool]counter{true: halfMarked, false: openTransactions}[r.has[t.decided]]]++
		}
	}
	r.settle()
}

func (r *restoredSite) isCommitted(t *payment) bool { return t.commits && r.has[t.decided] }

func (r *restoredSite) finishRestore(skips bool) {
	r.skipped = map[string]bool{}
	shown := r.shownValues()
	for w := range r.has {
		if skips && !w.due.IsZero() && !w.due.After(r.now) && shown[w.value] == 0 {
			r.skipped[w.value] = true
		}
	}
	o := replication.FinishOptions{Skip: skips, AsOf: clock.ToMs(r.now)}
	m := oneOf(r.rng, r.machines...)
	if err := r.do(m, func() error { _, err := m.m.FinishRestore(r.ctx(), o); return err }); err != nil {
		r.fail("finish the restore: %w", err)
	}
	r.logf("the restore is finished, and has skipped %v", slices.Sorted(maps.Keys(r.skipped)))
}

// shownValues counts the values that a read_committed consumer has got, from the primary and then from this site.
func (r *restoredSite) shownValues() map[string]int {
	shown := map[string]int{}
	for _, all := range r.consumed {
		for i, o := range outcomesOf(all) {
			if o == isShown {
				shown[all[i].value]++
			}
		}
	}
	return shown
}

// checkDeliveries makes all records due, and checks that each has had its effect exactly once.
func (r *restoredSite) checkDeliveries() {
	before := r.shownValues()
	r.passTime(farAhead + time.Hour)
	r.rounds(5)
	r.settle()
	r.until("all records are delivered", func() bool {
		return !slices.ContainsFunc(r.machines, func(m *machine) bool { return m.m.Metrics().HasNextDue })
	})
	r.settle()
	shown := r.shownValues()
	for _, w := range r.writes {
		r.messages = append(r.messages, &w.message)
	}
	for _, w := range r.primary.writes {
		r.checkWrite(w, shown)
		if r.has[w] && before[w.value] == 0 && shown[w.value] > 0 {
			r.primary.totals[deliveries]++
		}
	}
	r.verifyMessages(shown, r.machines[0].m.Image())
	r.eachReplica(func(_ *machine, at partitionOf, p *partition.Partition) {
		if p.IsLeader() {
			r.checkCommittedReads(at, p)
		}
	})
	r.checkIndexes()
}

// checkWrite checks what verifyMessages cannot, and leaves the rest to it.
func (r *restoredSite) checkWrite(w *write, shown map[string]int) {
	counts := r.has[w] && (w.payment == nil || r.isCommitted(w.payment))
	want := map[bool]int{true: 1}[counts]
	if w.payment != nil && r.isCommitted(w.payment) && !r.has[w] {
		r.fail("a committed transaction lacks %s", w)
	}
	if w.hasCompanion && shown[w.companion()] != want {
		r.fail("the plain record beside %s is shown %d times, want %d", w, shown[w.companion()], want)
	}
	// A skip affects only the records that were pending in the backup. It misses one that a commit releases after the
	// restore, and a due-now record that the retry of a split batch appends.
	mayFollowSkip := w.recurs || w.hasCompanion && (w.acked == 0 || w.acked > r.horizon) ||
		w.payment != nil && !r.has[w.payment.isEnded]
	switch n := shown[w.value]; {
	case !counts && n > 0, r.skipped[w.value] && !mayFollowSkip && n > 0:
		r.fail("%s is shown %d times; it is in the backup: %v, and was skipped: %v", w, n, r.has[w], r.skipped[w.value])
	case !counts:
	case w.recurs, w.isOffsetCommit():
		if n == 0 {
			r.fail("%s is never shown", w)
		}
	default:
		l := w.message
		l.mayBeLost, l.isAbandoned = r.skipped[w.value], true
		r.messages = append(r.messages, &l)
	}
}

// checkCommittedReads checks that no delivery is repeated, that no transaction is open, and that a fetch names
// exactly the aborted ones.
func (r *restoredSite) checkCommittedReads(at partitionOf, p *partition.Partition) {
	all, positions := r.consumed[at], map[string]bool{}
	outcomes := outcomesOf(all)
	for i, l := range all {
		if outcomes[i] == isUndecided || l.position != "" && positions[l.position] {
			r.fail("offset %d of %s has %+v, which is a second delivery, or in an open transaction", i, at, l)
		}
		positions[l.position] = true
	}
	if p.LastStable() != p.HighWatermark() {
		r.fail("%s is stable up to %d of %d", at, p.LastStable(), p.HighWatermark())
	}
	if err := eachLogged(p, p.LogStart(), func(offset batch.Offset, l logged) {
		if !l.isInTxn || l.isMarker {
			return
		}
		_, state, err := p.Read(nil, partition.FetchRead{
			From: offset, MaxBytes: 1, MinOne: true, ReadCommitted: true, CurrentEpoch: -1, LastFetchedEpoch: -1,
		})
		isListed := slices.ContainsFunc(state.Aborted, func(t partition.AbortedTxn) bool {
			return t.ProducerID == l.producer && t.First <= offset
		})
		if err != nil || isListed != (outcomes[offset] == isAborted) {
			r.fail("a fetch of %+v at offset %d of %s lists the aborted transactions %v: %v", l, offset, at, state.Aborted, err)
		}
	}); err != nil {
		r.fail("read %s: %w", at, err)
	}
}
