package partition

import (
	"fmt"
	"slices"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/producers"
	"github.com/chronosdb/chronosdb/replication/progress"
	"github.com/chronosdb/chronosdb/replication/validator"
	"github.com/chronosdb/chronosdb/timer/dedup"
	"github.com/chronosdb/chronosdb/timer/index"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// openIDs opens the memory of message ids.
func (p *Partition) openIDs() (err error) {
	p.ids, err = dedup.Open(idStore{p.node.Index.Annex(index.PartitionNumber(p.number))})
	return err
}

// endsWith returns the ends of the partition log, and of a staging log that may be nil.
func (p *Partition) endsWith(stagingLog *log.Log) dedup.Ends {
	ends := dedup.Ends{progress.Visible: p.log.End()}
	if stagingLog != nil {
		ends[progress.Staging] = stagingLog.End()
	}
	return ends
}

// learnIDs teaches the memory of message ids what both logs have below their high watermarks and
// beyond what the index has kept: after a clean stop nothing, after a crash the tails, and
// everything after a loss of the index.
func (p *Partition) learnIDs(r *producers.Replay, stagingLog *log.Log, to dedup.Ends) (err error) {
	const visible, staged = progress.Visible, progress.Staging
	ends := p.endsWith(stagingLog)
	known, kept := p.ids.Remembered()
	ahead := kept && (known[visible] > ends[visible] || known[staged] > ends[staged])
	if ahead {
		// A log has lost its tail: what the index has from there would drop what is sent again.
		p.Logger().Warn("message ids are ahead of their logs; learning them anew",
			zap.Int64("known", int64(known[visible])), zap.Int64("end", int64(ends[visible])),
			zap.Int64("knownStaged", int64(known[staged])), zap.Int64("stagingEnd", int64(ends[staged])))
		kept, known = false, dedup.Ends{}
	}
	p.mu.Lock()
	p.mu.idsFrom = r.IDsFrom
	l := idLearner{times: p.idTimesLocked(), found: [2]batch.Offset{producers.NoIDs, producers.NoIDs}}
	p.mu.Unlock()
	from := known
	for kind := range from {
		ends[kind] = max(to[kind], known[kind])
		from[kind] = max(from[kind], r.IDsFrom[kind])
	}
	if !ahead && from[visible] >= ends[visible] && from[staged] >= ends[staged] {
		return nil
	}
	if p.node.KnowsConfigs() || mutant.On(mutant.IDsByOldTTL) { // Else they may count longer by now.
		l.skipsExpired, from[visible] = true, max(from[visible], l.times.expired())
	}
	learner, err := p.ids.Learn(!kept)
	if err != nil {
		return err
	}
	l.learn = learner.Add
	if stagingLog != nil && from[staged] < ends[staged] {
		// A cleaning may have taken what lies at the first offset that had some.
		first := max(from[staged], stagingLog.Start())
		if err := stagingLog.Batches(first, ends[staged], l.staged); err != nil {
			return fmt.Errorf("message ids in the staging log of partition %s: %w", p.Name(), err)
		}
	}
	if err := p.eachBatchWithIDs(from[visible], ends[visible], l.visible); err != nil {
		return fmt.Errorf("message ids in partition %s: %w", p.Name(), err)
	}
	p.mu.Lock()
	for kind := range l.found {
		// A header of the staging log does not say whether there are ids; now it is known.
		if r.Snapshot.IDsFrom[kind] == producers.NoIDs && from[kind] == r.IDsFrom[kind] {
			p.mu.idsFrom[kind] = l.found[kind]
		}
	}
	p.mu.Unlock()
	if err := learner.End(ends); err != nil || !ahead {
		return err
	}
	// A crash after the logs have grown again would bring the old ids back, no longer ahead.
	return p.node.Index.Flush()
}

// idLearner reads message ids from the two logs.
type idLearner struct {
	learn func(id []byte, appended clock.UnixMs) error
	times idTimes
	found [2]batch.Offset // by LogKind: the first batch that has some
	// skipsExpired saves the work for ids that a sweep would remove.
	skipsExpired bool
}

func (l *idLearner) add(
	kind progress.LogKind, b batch.Batch, id []byte, appended clock.UnixMs,
) error {
	l.found[kind] = min(l.found[kind], b.BaseOffset())
	if l.skipsExpired && int64(l.times.agedBy-appended) >= l.times.ttlMs {
		return nil
	}
	return l.learn(id, min(appended, l.times.now)) // a clock that had jumped is not believed
}

// staged takes a batch of the staging log.
func (l *idLearner) staged(b batch.Batch) error {
	add := func(id []byte, appended clock.UnixMs) error {
		return l.add(progress.Staging, b, id, appended)
	}
	switch b.Kind() {
	case batch.KindStaged:
		return staging.EachMessageID(b, add)
	case batch.KindMessageIDs:
		return dedup.Each(b, add)
	default:
		return nil
	}
}

// visible takes a batch of the partition log.
func (l *idLearner) visible(b batch.Batch) error {
	appended := l.times.latest(b)
	return validator.EachStoredID(b, func(id []byte) error {
		return l.add(progress.Visible, b, id, appended)
	})
}

// idTimes say when batches of the partition log were appended: they do not tell it themselves,
// unless the topic has the server's time in them. The latest time that is possible forgets no id
// too early.
type idTimes struct {
	milestones dedup.Milestones
	now        clock.UnixMs
	agedBy     clock.UnixMs // the time by which ids are judged
	ttlMs      int64
}

func (p *Partition) idTimesLocked() idTimes {
	ttlMs := p.config.Load().DedupTTLMs
	return idTimes{
		milestones: slices.Clone(p.mu.milestones), now: clock.ToMs(p.node.Clock.Now()),
		agedBy: p.node.Clock.NowFor(delay(ttlMs)), ttlMs: ttlMs,
	}
}

func (t *idTimes) latest(b batch.Batch) clock.UnixMs {
	if b.TimestampType() == batch.LogAppendTime {
		return b.MaxTimestamp()
	}
	return t.milestones.Latest(b.BaseOffset(), t.now)
}

// expired returns an offset below which no id counts any more.
func (t *idTimes) expired() batch.Offset { return t.milestones.Expired(t.agedBy, t.ttlMs) }

// milestonesLocked notes where the partition log ends now, for learnIDs.
func (p *Partition) milestonesLocked(end batch.Offset) dedup.Milestones {
	if p.mu.idsFrom[progress.Visible] == producers.NoIDs {
		return nil
	}
	if !p.leads.Load() {
		return p.mu.milestones // They come from the leader.
	}
	p.shareLocked()
	// The clock may have been set back since an id was appended.
	now := max(clock.ToMs(p.node.Clock.Now()), p.ids.Stats().LatestMs)
	p.mu.milestones = p.mu.milestones.Add(end, now, p.config.Load().DedupTTLMs)
	return p.mu.milestones
}
