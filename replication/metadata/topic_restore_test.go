package metadata

import (
	"errors"
	"testing"
)

func TestStatesOfARestoredTopicSurviveSnapshots(t *testing.T) {
	topic := create("a.b", 2, nil).CreateTopic
	begin := Command{BeginTopicRestore: &BeginTopicRestore{*topic, TopicRestore{TakenAt: 5, Epoch: 7}}}
	abort := Command{AbortTopicRestore: &AbortTopicRestore{topic.ID}}

	incoming := throughSnapshot(t, applyAll(t, newImage(), begin))
	if incoming.Topic("a.b") != nil || incoming.TopicByID(topic.ID) != nil || len(incoming.Incoming()) != 1 {
		t.Fatal("an incoming topic must be found only as such")
	}
	for _, name := range []string{"a.b", "a_b"} {
		c := create(name, 1, nil)
		c.CreateTopic.ID[15] = 1
		if _, _, err := Apply(incoming, c); !errors.Is(err, ErrTopicIncoming) {
			t.Errorf("create %s: %v", name, err)
		}
	}
	if aborted := applyAll(t, incoming, abort); !aborted.IsDeleted(topic.ID) || len(aborted.Incoming()) > 0 {
		t.Error("an abort must leave the topic's files to be deleted")
	}

	held := applyAll(t, incoming, create("other", 1, nil), Command{PublishTopic: &PublishTopic{ID: topic.ID}})
	held = throughSnapshot(t, held)
	if got := held.Held(); len(got) != 1 || got[0].Partitions[1].LeaderEpoch != 7 ||
		got[0].Restore.NextPartition != held.Topic("other").Partitions[0].Number {
		t.Fatalf("held are %+v", got)
	}
	if _, _, err := Apply(held, abort); err == nil {
		t.Error("a late abort has deleted a published topic")
	}
	if len(applyAll(t, held, Command{FinishTopicRestore: &FinishTopicRestore{topic.ID}}).Held()) > 0 {
		t.Error("the topic is still held after the finish")
	}
}
