package replication

import (
	"errors"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// TestDefaultsOfTopics checks that dynamic defaults apply at once, survive a restart, and yield to
// a topic's own configs.
func TestDefaultsOfTopics(t *testing.T) {
	n := startWide(t, 2)
	set := func(name string, value *string) error {
		return n.ChangeBroker(BrokerChange{Defaults: setting(map[string]*string{name: value})}, false)
	}
	retention := func() int64 { return n.at(1).Config().RetentionMs }
	own := retention()
	five := "5000"
	if err := set(metadata.ConfigRetentionMs, &five); err != nil || retention() != 5000 {
		t.Fatalf("%v, retention %d", err, retention())
	}
	n.powerCut()
	if retention() != 5000 {
		t.Errorf("after a restart it is %d", retention())
	}
	seven := "7000"
	err := n.SetConfigs(n.topic.ID, map[string]*string{metadata.ConfigRetentionMs: &seven})
	if err != nil || retention() != 7000 {
		t.Errorf("%v, the topic's own retention is %d", err, retention())
	}
	lag := "10"
	err = n.SetConfigs(n.topic.ID, map[string]*string{metadata.ConfigMaxCompactionLag: &lag})
	if err != nil {
		t.Fatal(err)
	}
	if err := set(metadata.ConfigMinCompactionLag, &five); !errors.Is(err, metadata.ErrInvalidConfig) {
		t.Errorf("a default that conflicts with a topic's config: %v", err)
	}
	if err := set(metadata.ConfigRetentionMs, nil); err != nil || retention() != 7000 {
		t.Errorf("%v, retention %d", err, retention())
	}
	err = n.SetConfigs(n.topic.ID, map[string]*string{metadata.ConfigRetentionMs: nil})
	if err != nil || retention() != own {
		t.Errorf("%v, retention %d, want %d", err, retention(), own)
	}
}

// TestConflictingStartupDefault checks that a topic ignores a conflicting startup default, and
// still uses the others.
func TestConflictingStartupDefault(t *testing.T) {
	n := startWide(t, 1)
	err := n.SetConfigs(n.topic.ID, map[string]*string{metadata.ConfigMaxCompactionLag: new("10")})
	if err != nil {
		t.Fatal(err)
	}
	n.o.TopicDefaults = map[string]string{
		metadata.ConfigRetentionMs: "5000", metadata.ConfigMinCompactionLag: "20",
	}
	c := n.ConfigOf(n.Image().TopicByID(n.topic.ID))
	if c.RetentionMs != 5000 || c.MinCompactionLagMs != 0 || c.MaxCompactionLagMs != 10 {
		t.Errorf("retention %d, compaction after %d to %d", c.RetentionMs, c.MinCompactionLagMs,
			c.MaxCompactionLagMs)
	}
	seven := map[string]*string{metadata.ConfigRetentionMs: new("7000")}
	err = n.ChangeBroker(BrokerChange{Defaults: setting(seven)}, false)
	if err != nil || n.at(0).Config().RetentionMs != 7000 {
		t.Errorf("another default: %v", err)
	}
	if err := n.SetConfigs(n.topic.ID, seven); err != nil {
		t.Errorf("another config of the topic: %v", err)
	}
	wrong := map[string]*string{metadata.ConfigMinCompactionLag: new("30")}
	if err := n.SetConfigs(n.topic.ID, wrong); !errors.Is(err, metadata.ErrInvalidConfig) {
		t.Errorf("a config that conflicts with the topic's other configs: %v", err)
	}
}

func setting(set map[string]*string) ConfigChange {
	return func(map[string]string) (map[string]*string, error) { return set, nil }
}

// TestBrokerChangeIsAtomicAndDurable changes a topic default and a throttle together.
func TestBrokerChangeIsAtomicAndDurable(t *testing.T) {
	n := startWide(t, 1)
	change := func(retention, rate string) error {
		return n.ChangeBroker(BrokerChange{
			Defaults: setting(map[string]*string{metadata.ConfigRetentionMs: &retention}),
			Configs:  setting(map[string]*string{metadata.ConfigReceiveRate: &rate}), Node: n.NodeID(),
		}, false)
	}
	if err := change("5000", "77"); err != nil {
		t.Fatal(err)
	}
	for _, err := range []error{change("6000", "fast"), change("long", "88")} {
		if !errors.Is(err, metadata.ErrInvalidConfig) {
			t.Errorf("an invalid value gives %v", err)
		}
	}
	n.powerCut()
	if rate, _ := n.Image().ReceiveRate(n.NodeID()); rate != 77 || n.at(0).Config().RetentionMs != 5000 {
		t.Errorf("the rate is %d, and the retention is %d", rate, n.at(0).Config().RetentionMs)
	}
}
