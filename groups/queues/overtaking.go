package queues

import (
	"fmt"
	"hash/maphash"
	"maps"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file finds the plain records that overtake a record of their key in an ordered queue. The
// overtaken record is due at once, but a pause or its own transaction holds it.

// holdsMax limits the pauses and transactions that a broker watches, and heldKeysMax the keys of
// each. Beyond them a breach may go unnoticed.
const holdsMax, heldKeysMax = 256, 1024

// These texts describe the note of the health check.
const (
	OvertakingEffect = "jobs of an ordered queue run out of order"
	OvertakingRemedy = "give the plain records of that producer the header " +
		batch.HeaderScheduleDelay + "=0, so that they wait with the others, or send no schedule " +
		"header, such as a schedule ID, with a record that is due at once"
)

var heldKeySeed = maphash.MakeSeed()

// overtakingWatch is what a broker has seen in the partitions that it leads.
type overtakingWatch struct {
	mu struct {
		lockorder.Mutex[lockorder.Leaf]
		held     map[partition.Hold]*heldKeys // Instance is 0 in the keys
		breaches map[string]overtaking        // by topic; judgedTopicsMax limits it
	}
}

type heldKeys struct {
	instance int64
	seenAt   time.Duration
	hashes   map[uint64]bool
}

type overtaking struct {
	text string
	at   time.Duration
}

// keyUse is a record with a key that is held, plain or a cancellation.
type keyUse struct {
	hash            uint64
	isHeld, isPlain bool
}

// IsOrdered implements partition.OrderWatcher.
func (n *Node) IsOrdered(topic string) bool {
	g, announced := n.o.Replicas.Image().Group(topic), n.orderedTopics.Load()
	return g != nil && g.Share.Queue.OrdersByKey || announced != nil && (*announced)[topic]
}

// WatchOrder implements partition.OrderWatcher.
func (n *Node) WatchOrder(b partition.HeldBatch) {
	text, isFresh := n.overtakings.watch(&b, n.o.Replicas.Clock().Elapsed())
	if isFresh {
		n.o.Logger.Warn(OvertakingEffect, zap.String("topic", b.Topic),
			zap.String("client_id", b.Owner.ClientID), zap.String("principal", b.Owner.Principal),
			zap.String("cause", text), zap.String("remedy", OvertakingRemedy))
		n.monitor.wakeUp.Notify()
	}
}

// keyUsesOf leaves out the records that are due later, which plain records are meant to overtake.
func keyUsesOf(b *partition.HeldBatch) (uses []keyUse) {
	var reader batch.Reader
	defer reader.Close()
	if reader.Reset(b.Batch, sampledInflatedMax) != nil {
		return nil
	}
	for {
		r, ok, _ := reader.Next() // The append has validated the records.
		if !ok {
			return uses
		}
		c, err := staging.ParseControl(r, b.Names)
		if err != nil || len(r.Key) == 0 {
			continue
		}
		u := keyUse{hash: maphash.Bytes(heldKeySeed, r.Key), isPlain: !c.Schedules()}
		isSingle := !u.isPlain && c.Cancel == nil && !c.Recurs()
		u.isHeld = isSingle && c.Jitter == 0 && c.DueAt(b.Now) <= b.Now
		if u.isPlain || u.isHeld || c.Cancel != nil {
			uses = append(uses, u)
		}
	}
}

// watch describes the breach of a batch, if it has one. isFresh is set if its topic had none.
func (w *overtakingWatch) watch(
	b *partition.HeldBatch, now time.Duration,
) (text string, isFresh bool) {
	uses := keyUsesOf(b)
	w.mu.Lock()
	defer w.mu.Unlock()
	held, overtakes := w.heldLocked(b.Hold, now), false
	for _, u := range uses {
		switch {
		case u.isPlain:
			overtakes = overtakes || held[u.hash]
		case !u.isHeld: // It may cancel the held record.
			delete(held, u.hash)
		case len(held) < heldKeysMax:
			held[u.hash] = true
		}
	}
	_, isKnown := w.mu.breaches[b.Topic]
	if !overtakes || !isKnown && len(w.mu.breaches) >= judgedTopicsMax {
		return "", false
	}
	until := "its transaction commits"
	if b.Producer == batch.NoProducerID {
		until = "the topic is resumed"
	}
	text = fmt.Sprintf("client %.60q of %.60q sent a plain record behind one with the same key and a "+
		"schedule header, which waits until %s", b.Owner.ClientID, b.Owner.Principal, until)
	w.mu.breaches[b.Topic] = overtaking{text, now}
	return text, !isKnown
}

// heldLocked returns the keys of a hold. A full watch forgets another hold.
func (w *overtakingWatch) heldLocked(h partition.Hold, now time.Duration) map[uint64]bool {
	if w.mu.held == nil {
		w.mu.held, w.mu.breaches = map[partition.Hold]*heldKeys{}, map[string]overtaking{}
	}
	instance := h.Instance
	h.Instance = 0
	keys := w.mu.held[h]
	for other := range w.mu.held {
		if keys != nil || len(w.mu.held) < holdsMax {
			break
		}
		delete(w.mu.held, other)
	}
	if keys == nil || keys.instance != instance {
		keys = &heldKeys{instance: instance, hashes: map[uint64]bool{}}
		w.mu.held[h] = keys
	}
	keys.seenAt = now
	return keys.hashes
}

// finding reports the recent breaches of the topics that isOrdered, and forgets what is outdated.
func (w *overtakingWatch) finding(isOrdered func(string) bool, now time.Duration) (f finding) {
	w.mu.Lock()
	defer w.mu.Unlock()
	maps.DeleteFunc(w.mu.held,
		func(_ partition.Hold, keys *heldKeys) bool { return now-keys.seenAt >= sampleLifetime })
	for _, topic := range slices.Sorted(maps.Keys(w.mu.breaches)) {
		if b := w.mu.breaches[topic]; now-b.at < breachReportedFor && isOrdered(topic) {
			f.add(fmt.Sprintf("in topic %s, %s", topic, b.text))
		} else {
			delete(w.mu.breaches, topic)
		}
	}
	return f
}

// orderedTopics returns the topics of a group's sorted partitions that Node.IsOrdered would not
// find by itself.
func orderedTopics(image *metadata.Image, group string, partitions []measurement) (names []string) {
	for i := 0; i < len(partitions) && image.ShareConfig(group).Queue.OrdersByKey; i++ {
		if topic := partitions[i].Topic; topic != group && (i == 0 || topic != partitions[i-1].Topic) {
			names = append(names, topic)
		}
	}
	return names
}
