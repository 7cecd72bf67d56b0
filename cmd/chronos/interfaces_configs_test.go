package main

import (
	"fmt"
	"testing"
)

func storedTopicConfigs(s *interfaceSession, _ interfaceReply) string {
	var topic struct{ Configs map[string]string }
	s.decode(s.must("topic describe NAME -o json"), &topic)
	return fmt.Sprint(topic.Configs)
}

func TestInterfacesAgreeOnConfigs(t *testing.T) {
	t.Parallel()
	given := []string{"topic create NAME --config retention.ms=5000"}
	compareInterfaces(t, []interfaceCase{
		{
			name: "set", given: given, state: storedTopicConfigs,
			command: "topic alter NAME --config retention.ms=7000",
			http:    `POST /v1/topics/NAME/configs {"set":{"retention.ms":"7000"}}`,
			apply:   "topics: [{name: NAME, config: {retention.ms: 7000}}]",
			want:    interfaceOutcome{state: "map[retention.ms:7000]"},
		},
		{
			name: "default", given: given, state: storedTopicConfigs,
			command: "topic alter NAME --default retention.ms",
			http:    `POST /v1/topics/NAME/configs {"set":{"retention.ms":null}}`,
			apply:   "topics: [NAME]",
			want:    interfaceOutcome{state: "map[]"},
			differences: map[string]interfaceOutcome{"apply": {
				state: "map[retention.ms:5000]", warnings: []string{"keeps retention.ms"}, because: "it deletes nothing",
			}},
		},
		{
			name: "one invalid value", given: given, state: storedTopicConfigs,
			command: "topic alter NAME --config retention.ms=7000 --config segment.ms=soon",
			http:    `POST /v1/topics/NAME/configs {"set":{"retention.ms":"7000","segment.ms":"soon"}}`,
			apply:   "topics: [{name: NAME, config: {retention.ms: 7000, segment.ms: soon}}]",
			want:    interfaceOutcome{state: "map[retention.ms:5000]", refusal: "segment.ms"},
		},
		{
			name: "unit", given: given, state: storedTopicConfigs,
			command: "topic alter NAME --config retention.ms=7s",
			http:    `POST /v1/topics/NAME/configs {"set":{"retention.ms":"7s"}}`,
			apply:   "topics: [{name: NAME, config: {retention.ms: 7s}}]",
			want:    interfaceOutcome{state: "map[retention.ms:5000]", refusal: "retention.ms"},
			differences: map[string]interfaceOutcome{"apply": {
				state: "map[retention.ms:7000]", because: "the others pass Kafka's values through",
			}},
		},
	})
}
