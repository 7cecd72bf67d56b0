package jobs

import (
	"fmt"
	"maps"
	"slices"

	"github.com/chronosdb/chronosdb/groups/deadletter"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/groups/share"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// This file decides, for all lists and redrives, to which topic a dead job belongs, and whether its
// group would get a copy there.

// targets describes what a group reads. The zero value moves no dead letter.
type targets struct {
	topics      []string // in which the group has state; sorted
	hasState    map[share.Partition]bool
	subscribed  []string
	startsAtEnd bool // in a partition without state
	origins     map[string][]deadletter.Origin
}

// targetsOf needs a result of queues.Node.Starts.
func targetsOf(image *metadata.Image, group string, known *queues.GroupView) targets {
	t := targets{
		topics: queues.TopicsWithState(image, known.Partitions), hasState: map[share.Partition]bool{},
		startsAtEnd: image.ShareConfig(group).LookbackMs() == metadata.ResetToLatest,
		origins:     known.Origins,
	}
	for _, p := range known.Partitions {
		t.hasState[p.Partition] = true
	}
	for _, m := range known.Members {
		t.subscribed = append(t.subscribed, m.TopicNames...)
	}
	return t
}

func (t *targets) hasTopic(name string) bool {
	_, ok := slices.BinarySearch(t.topics, name)
	return ok
}

func (t *targets) reads(name string) bool {
	return t.hasTopic(name) || slices.Contains(t.subscribed, name)
}

// follow gives a dead letter the name and the ID that a restore has given its topic. If the group
// also reads a topic of the old name, that keeps its own dead letters and those of unknown origin.
func (t *targets) follow(image *metadata.Image, l *letter) {
	if len(t.origins) == 0 {
		return
	}
	named := image.Topic(l.Topic)
	readsNamed := named != nil && t.hasTopic(l.Topic)
	// A topic that was restored under its own name comes before any copy.
	for _, name := range append([]string{l.Topic}, slices.Sorted(maps.Keys(t.origins))...) {
		restored := image.Topic(name)
		for _, o := range t.origins[name] {
			isInBackup := l.time <= o.Until
			switch {
			case restored == nil || !t.hasTopic(name) || o.Topic != l.Topic:
			case l.Omitted != "" && l.TopicID != o.TopicID:
			case readsNamed && (!isInBackup || deadletter.TopicID(named.ID) == o.TopicID):
			default:
				l.Topic = name
				if isInBackup { // Another record may have the offset of a later job.
					l.TopicID = deadletter.TopicID(restored.ID)
				}
				return
			}
		}
	}
}

// obstacle explains why the group would not get the copy of a dead job, or returns "".
func (t *targets) obstacle(image *metadata.Image, l *letter) string {
	cause, source := "", sourceOf(image, l)
	switch named := image.Topic(l.Topic); {
	case named == nil || named.Internal:
		cause = "its topic %.249q does not exist; restore it or create the queue again"
	case int(l.Partition) >= len(named.Partitions):
		cause = "its topic %.249q now has too few partitions; add partitions"
	case source == nil:
		cause = "its record was in an earlier topic named %.249q; restore that topic"
	case t.hasState[queues.KeyOf(source, l.Partition)]:
	case !t.reads(l.Topic):
		cause = "the group does not read its topic %.249q; add it with chronos queue create, " +
			"redrive with --topic and --all-groups for its other readers"
	case t.startsAtEnd:
		cause = "the group has no start offset in its partition of %.249q, and would skip it; " +
			"start a worker"
	}
	if cause == "" {
		return ""
	}
	return fmt.Sprintf("A dead job stays in the list, because "+cause+", or drop the job.", l.Topic)
}
