package config

import (
	"maps"
	"slices"
	"strings"
	"testing"
)

// savedForms returns ASCII text as different editors save it.
func savedForms(text string) []string {
	windows, utf16 := strings.ReplaceAll(text, "\n", "\r\n"), "\xff\xfe"
	for _, c := range windows {
		utf16 += string(c) + "\x00"
	}
	return []string{text, "\ufeff" + windows, utf16}
}

func configureFile(t *testing.T, text string) (Config, error) {
	t.Helper()
	return configure(t, []string{"--config", writeConfig(t, text)}, nil)
}

func TestTopicDefaultsAsListOrMap(t *testing.T) {
	want := map[string]string{"retention.ms": "86400000", "cleanup.policy": "compact,delete"}
	for _, value := range []string{
		" retention.ms=86400000 cleanup.policy=compact,delete",
		"\n  retention.ms: 86400000\n  cleanup.policy: compact, delete",
		" {log.retention.hours: 24, cleanup.policy: [compact, delete]}",
		"\n  - retention.ms=86400000\n  - cleanup.policy: compact,delete",
	} {
		for _, text := range savedForms("topic-defaults:" + value + "\n") {
			if c, err := configureFile(t, text); err != nil || !maps.Equal(c.TopicConfigs(), want) {
				t.Errorf("%q gives %v, %v", text, c.TopicConfigs(), err)
			}
		}
	}
}

func TestBrokersAsListOrMap(t *testing.T) {
	for _, value := range []string{
		" 1@a.test:9093,2@b.test:9093", " [1@a.test:9093, 2@b.test:9093]",
		"\n  - 1@a.test:9093\n  - 2@b.test:9093", "\n  1: a.test:9093\n  2: b.test:9093",
	} {
		for _, text := range savedForms("peers: &brokers" + value + "\njoin: *brokers\n") {
			c, err := configureFile(t, text)
			peers, _ := c.Cluster.PeerList()
			if err != nil || !maps.Equal(peers, map[int32]string{1: "a.test:9093", 2: "b.test:9093"}) ||
				!slices.Equal(c.Cluster.JoinList(), []string{"a.test:9093", "b.test:9093"}) {
				t.Errorf("%q gives %+v, %v", text, c.Cluster, err)
			}
		}
	}
}

func TestFileErrorsNameTheLine(t *testing.T) {
	const defaults = "topic-defaults:\n  cleanup.policy: delete\n"
	for file, want := range map[string]string{
		defaults + "  retention.ms: soon\n":    `c.yaml:3: topic-defaults: "retention.ms=soon"`,
		defaults + "  retension.ms: 1\n":       "did you mean retention.ms?",
		defaults + "  colour: red\n":           "unknown topic config colour; see docs/reference/configs.md",
		defaults + "  retention:\n    ms: 1\n": `c.yaml:3: key "topic-defaults" needs a map of topic configs`,
		"peers:\n  - 1@a.test:1\n  - [2]\n":    `c.yaml:3: key "peers" needs a list of brokers, such as [1@`,
		"node-id: 4\n\ttick-ms: 4\n":           "c.yaml:2: this line is indented with a tab",
		"node-id: 4\ncolour: red\n":            `c.yaml:2: unknown key "colour"; delete this line; the keys are the flags`,
	} {
		for _, text := range savedForms(file) {
			if _, err := configureFile(t, text); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("%q gives %v, want %s", text, err, want)
			}
		}
	}
}
