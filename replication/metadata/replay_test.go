package metadata

import (
	"errors"
	"fmt"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// storeWith writes commands without validating them, and marks them as committed.
func storeWith(t *testing.T, texts ...string) StoreOptions {
	t.Helper()
	s := openStore(t, vfs.NewCrash(1))
	var errs []error
	for _, text := range texts {
		builder := batch.NewBuilder(batch.BuilderOptions{}.NoProducer())
		addErr := builder.Append(batch.RecordFields{Value: []byte(text)})
		b, buildErr := builder.Build(nil)
		_, _, err := s.mu.log.Append(b, 0)
		errs = append(errs, addErr, buildErr, err)
	}
	if err := errors.Join(append(errs, s.mu.file.write(s.mu.log.End()), s.Close())...); err != nil {
		t.Fatal(err)
	}
	return s.o
}

func textOf(c Command) string {
	text, _ := c.encode()
	return string(text)
}

func wantNotUnderstood(t *testing.T, o StoreOptions) {
	t.Helper()
	_, openErr := OpenStore(o)
	_, inspectErr := Inspect(o.FS, o.Dir)
	for _, err := range []error{openErr, inspectErr} {
		if !errors.Is(err, ErrCorruptCommand) || !strings.Contains(err.Error(), "later") {
			t.Errorf("replicated: %t; got %v", o.Replicated, err)
		}
	}
}

func TestNoCommandOfALaterVersionIsSkipped(t *testing.T) {
	topic := create("t", 1, nil)
	for name, text := range map[string]string{
		"type":         `{"later":{}}`,
		"field":        `{"take_ids":{"count":1,"later":1}}`,
		"group config": `{"set_group_configs":{"id":"g","set":{"later":"1"}}}`,
		"value":        `{"set_defaults":{"set":{"cleanup.policy":"later"}}}`,
		"new topic":    textOf(create("u", 1, map[string]string{"later": "1"})),
		"topic config": textOf(setConfig(topic, "later", "1")),
	} {
		t.Run(name, func(t *testing.T) {
			wantNotUnderstood(t, storeWith(t, textOf(topic), text))
			proposal := textOf(Command{Proposal: &Proposal{Commands: []Command{topic, {}}}})
			o := storeWith(t, strings.Replace(proposal, "{}]", text+"]", 1))
			o.Replicated = true
			wantNotUnderstood(t, o)
		})
	}
}

func TestNoFieldOfALaterSnapshotIsDropped(t *testing.T) {
	for _, text := range []string{`{"later":1}`, `{"topics":[{"name":"t","later":1}]}`} {
		o, path := storeWith(t), "/meta/"+SnapshotName
		data := fmt.Appendf(nil, "%s\n%08x\n", text, crc32.Checksum([]byte(text), castagnoli))
		if err := o.FS.WriteFileAtomic(path, data); err != nil {
			t.Fatal(err)
		}
		wantNotUnderstood(t, o)
		if shown, _, err := InspectSnapshot(o.FS, path); string(shown) != text {
			t.Errorf("a dump shows %s, %v", shown, err)
		}
	}
}

func setConfig(topic Command, name, text string) Command {
	return Command{SetConfigs: &SetConfigs{ID: topic.CreateTopic.ID, Set: map[string]*string{name: &text}}}
}

// Version 0.3.0 has skipped the commands of 0.4.0, and has then accepted some that contradict them.
func TestTheLogOfAnEarlierDowngradeOpens(t *testing.T) {
	first := create("t.1", 1, map[string]string{ConfigScheduleHistory: "0", ConfigMinCompactionLag: "9"})
	again := create("other", 1, nil)
	again.CreateTopic.Name = "t.1"
	o := storeWith(t, textOf(first), textOf(again), textOf(setConfig(again, ConfigRetentionMs, "1")),
		textOf(create("t_1", 1, nil)), textOf(setConfig(first, ConfigMaxCompactionLag, "1")), textOf(create("u", 1, nil)))
	if m := openStore(t, o.FS).Image(); len(m.Topics()) != 2 || m.Topic("t.1").ID != first.CreateTopic.ID {
		t.Errorf("the topics are %+v", m.Topics())
	}
}
