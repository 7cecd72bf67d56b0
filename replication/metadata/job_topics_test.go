package metadata

import (
	"regexp"
	"strings"
	"testing"
)

func TestDeadLetterTopicOfAGroup(t *testing.T) {
	image := newImage()
	change := func(c Command) {
		t.Helper()
		next, _, err := Apply(image, c)
		if image = next; err != nil {
			t.Fatal(err)
		}
	}
	want := func(group, prefix, pattern string, wantsAutomatic bool) string {
		t.Helper()
		name, isAutomatic := image.DeadLetterTopic(group, prefix)
		if !regexp.MustCompile("^"+pattern+"$").MatchString(name) || isAutomatic != wantsAutomatic {
			t.Errorf("group %q gets %q, automatic: %t; want %s", group, name, isAutomatic, pattern)
		}
		return name
	}
	const hashed = `dlq\.[0-9a-f]{32}`
	want("g", "dead-", "dead-g", true)
	want("g", "", "dlq.g", true)
	want(strings.Repeat("g", 246), "dlq.", hashed, true)
	if want("a/b", "dlq.", hashed, true) == want("a b", "dlq.", hashed, true) {
		t.Error("two groups share a topic")
	}
	letters := map[string]string{ConfigDeadLetterQueue: "true"}
	change(create("dlq.a_b", 1, letters))
	want("a_b", "dlq.", "dlq.a_b", true)
	want("a.b", "dlq.", hashed, true)
	change(create("dlq.own", 1, nil))
	change(create(want("own", "dlq.", hashed, true), 1, letters))
	change(Command{DeleteTopic: &DeleteTopic{ID: image.Topic("dlq.own").ID}})
	want("own", "dlq.", hashed, true)
	for _, name := range []string{"", "dlq.named"} {
		change(Command{SetGroupConfigs: &SetGroupConfigs{ID: "g", Set: map[string]*string{ConfigDeadLetterTopic: &name}}})
		want("g", "dlq.", name, false)
	}
}
