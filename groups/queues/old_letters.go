package queues

import (
	"context"
	"slices"

	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/log/base/lockorder"
	"github.com/chronosdb/chronosdb/log/base/task"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// A dead letter in the format of version 0.4.0 has no pin, so no leader knows that its ID has a
// job. A coordinator therefore checks a group's dead letters once after its start, and pins what
// is missing. Until then, its holds tell the leaders that any ID may have a dead job.

// letterSourcesMax bounds the sources that a node remembers. Beyond it, they are checked again.
const letterSourcesMax = 1 << 16

// letterSource identifies the dead letters that a group has of one topic.
type letterSource struct {
	group          string
	topic, letters metadata.TopicID
}

// oldLetters is the progress of those checks.
type oldLetters struct {
	added task.Signal
	mu    struct {
		lockorder.Mutex[lockorder.Leaf]
		isPinned map[letterSource]bool // false while the source waits for its check
	}
}

// note sets the state of a source, unless it is known to be pinned. It returns the new state.
func (o *oldLetters) note(source letterSource, isPinned bool) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.mu.isPinned[source] {
		return true
	}
	if o.mu.isPinned == nil || len(o.mu.isPinned) >= letterSourcesMax {
		o.mu.isPinned = map[letterSource]bool{}
	}
	o.mu.isPinned[source] = isPinned
	return isPinned
}

// takeWaiting returns and forgets the sources that wait for their check.
func (o *oldLetters) takeWaiting() (waiting []letterSource) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for source, isPinned := range o.mu.isPinned {
		if !isPinned {
			waiting = append(waiting, source)
			delete(o.mu.isPinned, source)
		}
	}
	return waiting
}

// unpinnedIn returns those of the asked partitions from which a group may have a dead letter
// without a pin, and arranges their check.
func (k *keeper) unpinnedIn(
	g *groups.ShareOverview, isAsked map[share.Partition]bool,
) []share.Partition {
	image := k.n.o.Replicas.Image()
	letters := image.Topic(k.n.DeadLetterTopic(g.ID))
	if letters == nil {
		return nil
	}
	var dead []share.Partition
	hasLetters, asked := map[metadata.TopicID]bool{}, map[metadata.TopicID]bool{}
	for _, p := range g.Partitions {
		topic, hasDied := metadata.TopicID(p.Partition.Topic), p.Totals.DeadLettered > 0
		hasLetters[topic] = hasLetters[topic] || hasDied
		if isAsked[p.Partition] {
			asked[topic] = true
		}
		if isAsked[p.Partition] && hasDied {
			dead = append(dead, p.Partition)
		}
	}
	isPinned := map[metadata.TopicID]bool{}
	for topic := range asked {
		isPinned[topic] = k.oldLetters.note(letterSource{g.ID, topic, letters.ID}, !hasLetters[topic])
		if !isPinned[topic] {
			k.oldLetters.added.Notify()
		}
	}
	return slices.DeleteFunc(dead,
		func(p share.Partition) bool { return isPinned[metadata.TopicID(p.Topic)] })
}

// pinOldLetters runs the checks until the keeper stops. The next query repeats one that has failed.
func (k *keeper) pinOldLetters() {
	for {
		select {
		case <-k.oldLetters.added:
		case <-k.tasks.Done():
			return
		}
		for _, source := range k.oldLetters.takeWaiting() {
			if err := k.pinLetters(k.tasks.Context(), source); err == nil {
				k.oldLetters.note(source, true)
			}
		}
	}
}

func (k *keeper) pinLetters(ctx context.Context, source letterSource) error {
	topic, letters := k.n.o.Replicas.Image().TopicByID(source.topic), k.letters.Load()
	if topic == nil || letters == nil {
		return ErrUnavailable
	}
	return letters.Pin(ctx, source.group, topic.Name)
}
