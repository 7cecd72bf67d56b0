package dispatch

import (
	"cmp"
	"errors"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/mutant"
)

const (
	// lettersMax and letterBytesMax bound the dead letters that are posted at once, but for one.
	lettersMax     = 500
	letterBytesMax = 256 << 10
	// buryPauseMin and buryPauseMax bound the pause after a topic has not taken them.
	buryPauseMin, buryPauseMax = 100 * time.Millisecond, 10 * time.Second
)

// Why a letter does not have its record.
const (
	omittedByConfig = "errors.deadletterqueue.copy.record.enable is false"
	omittedAsGone   = "it was deleted from its topic"
	omittedRefused  = "the dead-letter topic has refused it"
)

// burial is some dead records of a queue, whose death is durable.
type burial struct {
	g        *group
	q        *queue
	settings Settings
	dead     []ledger.Dead
}

// bury is the goroutine of a queue that has dead records. They stay in its ledger, and in the
// stored state, until their letters are durable: a topic that is missing or wrong loses none.
func (g *group) bury(q *queue) {
	for pause := buryPauseMin; ; {
		b := g.nextBurial(q)
		if b == nil {
			return
		}
		buried, err := len(b.dead), error(nil)
		if b.settings.Buries && buried > 0 {
			buried, err = b.post()
		}
		g.mu.Lock()
		q.hasFailedBurying = err != nil && pause == buryPauseMax
		q.ledger.Archive(b.dead[:buried], b.settings.Buries, g.d.now())
		q.wake()
		g.tendLocked(q, g.d.now())
		g.unlock()
		if err == nil {
			pause = buryPauseMin
			continue
		}
		if pause > time.Second && g.d.life.Err() == nil { // An election is over sooner.
			g.d.o.Logger.Warn("dead letters wait, for their topic does not take them",
				zap.String("group", g.id), zap.String("topic", q.log.Topic()),
				zap.Int32("partition", q.partition.Index),
				zap.String("dead_letter_topic", b.settings.DeadLetterTopic), zap.Error(err))
		}
		if !g.d.sleep(pause) {
			return
		}
		pause = min(2*pause, buryPauseMax)
	}
}

// nextBurial returns nil to end the goroutine. A letter about a record whose death a crash takes
// back would be a lie, so that is waited for.
func (g *group) nextBurial(q *queue) *burial {
	g.mu.Lock()
	defer g.unlock()
	at := g.d.now()
	if g.refreshLocked(q, at) != nil || !q.ledger.HasDead() ||
		len(q.places) == 0 && q.hasFailedBurying {
		q.isBurying = false
		g.tendLocked(q, at)
		return nil
	}
	b := &burial{g: g, q: q, settings: q.settings, dead: q.ledger.Dead(lettersMax)}
	death := receipt{q, q.ticket()}
	if mutant.On(mutant.ShareLetterBeforeDeath) {
		return b
	}
	g.tendLocked(q, at)
	if g.awaitLocked(g.d.life, func() bool { return !death.isOpen() }); q.durable < death.serial {
		b.dead = nil
	}
	return b
}

// post sends letters for the first of the dead, and returns for how many. One that is too large, or
// is refused for what is in it, is found by halves. It goes without its record, rather than hold up
// all behind it.
func (b *burial) post() (posted int, err error) {
	omitted := ""
	if !b.settings.CopiesRecord {
		omitted = omittedByConfig
	}
	for n := len(b.dead); n > 0; n = posted / 2 {
		if posted, err = b.postSome(b.dead[:n], omitted, false); err == nil {
			return posted, nil
		} else if !errors.Is(err, ErrLetterRefused) {
			return 0, err
		}
	}
	refusal := err
	if _, err = b.postSome(b.dead[:1], cmp.Or(omitted, omittedRefused), true); err != nil {
		return 0, err
	}
	b.g.d.o.Logger.Warn("a dead letter has gone without its record", zap.String("group", b.g.id),
		zap.String("topic", b.q.log.Topic()), zap.Int32("partition", b.q.partition.Index),
		zap.Int64("offset", int64(b.dead[0].Offset)), zap.Error(refusal))
	return 1, nil
}

// postSome returns how many letters it has tried. A compacted topic wants them to have keys.
func (b *burial) postSome(dead []ledger.Dead, omitted string, isKeyed bool) (tried int, err error) {
	now := b.g.d.now().Now
	w := letters{
		burial: b, dead: dead, now: now, isKeyed: isKeyed,
		builder: batch.NewBuilder(batch.BuilderOptions{BaseTimestamp: now}.NoProducer()),
	}
	for w.isOpen() {
		if omitted != "" {
			w.add(batch.Record{}, omitted)
		} else if err := w.copyRecords(); err != nil {
			return 0, err
		}
	}
	built, err := w.builder.Build(nil)
	if err = errors.Join(w.err, err); err != nil {
		return 0, err
	}
	return w.builder.Count(),
		b.g.d.o.Host.Post(b.g.d.life, b.settings.DeadLetterTopic, b.q.partition, built)
}

// letters builds one batch of them.
type letters struct {
	*burial
	dead    []ledger.Dead // that have none yet
	now     batch.UnixMs
	isKeyed bool // by their ids
	builder *batch.Builder
	buffer  []byte
	err     error
}

func (w *letters) isOpen() bool {
	return len(w.dead) > 0 && w.builder.Len() < letterBytesMax && w.err == nil
}

// copyRecords adds the letter of the next dead record, and of those behind it in its batch.
func (w *letters) copyRecords() (err error) {
	first, left := w.dead[0].Offset, len(w.dead)
	w.buffer, _, err = w.q.log.Read(w.buffer[:0], first, 1, false)
	if err != nil && first >= w.q.log.Start() {
		return err
	}
	for b := range Batches(w.buffer) {
		if err := EachRecord(b, func(offset batch.Offset, r batch.Record) {
			if w.isOpen() && w.dead[0].Offset == offset {
				w.add(r, "")
			}
		}); err != nil {
			return err
		}
	}
	if len(w.dead) == left {
		w.add(batch.Record{}, omittedAsGone)
	}
	return nil
}

func (w *letters) add(r batch.Record, omitted string) {
	d, p := w.dead[0], w.q.partition
	l := deadletter.Letter{
		Group: w.g.id, Topic: w.q.log.Topic(), Partition: p.Index, Offset: d.Offset, Count: d.Count,
		Message: deadletter.Exhausted, Omitted: omitted, TopicID: deadletter.TopicID(p.Topic),
	}
	if d.Phase == share.Rejected {
		l.Message = deadletter.Rejected
	}
	round := w.q.round
	if mutant.On(mutant.ShareLetterByTenure) {
		round = w.q.tenure
	}
	id := deadletter.ID(round, d.Offset)
	fields := l.Fields(r, id, w.now)
	if w.isKeyed {
		fields.Key = []byte(id)
	}
	w.err = w.builder.Append(fields)
	w.dead = w.dead[1:]
}
