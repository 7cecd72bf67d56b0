package pending

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

func TestRestrictedScopeNeverMeansAllTopics(t *testing.T) {
	image := &metadata.Image{}
	for want, allows := range map[string]TopicFilter{
		`{"Topic":"","Partition":-1,"From":0}`:                            nil,
		`{"Topic":"(listed topics)","Partition":-1,"From":0,"Topics":[]}`: func(string) bool { return false },
	} {
		if got, err := json.Marshal(allows.scopeOf(image, "", -1)); string(got) != want || err != nil {
			t.Errorf("got %s (%v), want %s", got, err, want)
		}
	}
	_, err := scope{Topic: listedTopics, Partition: -1}.topics(image)
	if !errors.Is(err, metadata.ErrUnknownTopic) || metadata.ValidTopicName(listedTopics) == nil {
		t.Errorf("a restricted scope without its list gives %v", err)
	}
	deleted := scope{Topic: listedTopics, Partition: -1, Topics: []string{"deleted"}}
	if topics, err := deleted.topics(image); len(topics) > 0 || err != nil {
		t.Errorf("a deleted topic gives %v, %v", topics, err)
	}
}
