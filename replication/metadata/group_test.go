package metadata

import (
	"errors"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/vfs"
)

func setGroup(id string, set map[string]*string) Command {
	return Command{SetGroupConfigs: &SetGroupConfigs{ID: id, Set: set}}
}

func TestGroupConfigs(t *testing.T) {
	m := applyAll(t, newImage(),
		setGroup("g", map[string]*string{
			ConfigConsumerSessionTimeout: new(" 50000 "), ConfigConsumerHeartbeatInterval: new("6000"),
		}),
		setGroup("h", map[string]*string{ConfigConsumerSessionTimeout: new("1")}))
	if g := m.Group("g"); g.Config != (GroupConfig{SessionTimeoutMs: 50_000, HeartbeatIntervalMs: 6000}) ||
		g.Configs[ConfigConsumerSessionTimeout] != "50000" {
		t.Errorf("g has %+v", g)
	}
	before := m
	m = applyAll(t, m,
		setGroup("g", map[string]*string{ConfigConsumerHeartbeatInterval: nil}),
		setGroup("h", map[string]*string{ConfigConsumerSessionTimeout: nil}),
		setGroup("none", nil))
	if g := m.Group("g"); g.Config != (GroupConfig{SessionTimeoutMs: 50_000}) {
		t.Errorf("without an interval of its own g has %+v", g)
	}
	if all := m.Groups(); len(all) != 1 || len(before.Groups()) != 2 {
		t.Errorf("%d groups have configs, %d had before; want 1 and 2", len(all), len(before.Groups()))
	}
}

func TestGroupConfigsAreRefused(t *testing.T) {
	full := newImage()
	for i := range groupsMax {
		id := fmt.Sprint(i)
		full.groups[id] = &Group{ID: id}
	}
	one := func(name, value string) map[string]*string { return map[string]*string{name: &value} }
	timeout := one(ConfigConsumerSessionTimeout, "5")
	for _, c := range []struct {
		m    *Image
		id   string
		set  map[string]*string
		want string
	}{
		{newImage(), "g", one("segment.ms", "5"), "Unknown group config name: segment.ms"},
		{newImage(), "g", one(ConfigConsumerSessionTimeout, "x"), "Not a number of type INT"},
		{newImage(), "g", one(ConfigConsumerSessionTimeout, "0"), "Value must be at least 1"},
		{newImage(), "", timeout, "has 1 to 1000 bytes, not 0"},
		{newImage(), strings.Repeat("g", groupIDBytesMax+1), timeout, "not 1001"},
		{full, "g", timeout, "10000 groups have configs already"},
		{full, "7", timeout, ""},
		{full, "g", nil, ""},
	} {
		next, _, err := Apply(c.m, setGroup(c.id, c.set))
		switch {
		case c.want == "" && err != nil:
			t.Errorf("%.10q: %v", c.id, err)
		case c.want != "" && (!errors.Is(err, ErrInvalidConfig) || !strings.Contains(err.Error(), c.want)):
			t.Errorf("%.10q: %v, want %q", c.id, err, c.want)
		case c.want != "" && next != c.m:
			t.Errorf("%.10q: a refused command changed the image", c.id)
		}
	}
}

// TestGroupConfigsSurviveRestarts restarts once from the command log and once from a snapshot.
func TestGroupConfigsSurviveRestarts(t *testing.T) {
	fs := vfs.NewCrash(1)
	s := openStore(t, fs)
	if _, err := s.Propose(setGroup("g", map[string]*string{ConfigConsumerSessionTimeout: new("50000")})); err != nil {
		t.Fatal(err)
	}
	want := maps.Clone(s.Image().Group("g").Configs)
	for _, snapshots := range []bool{false, true} {
		if snapshots {
			for range SnapshotEvery {
				if _, err := s.Propose(Command{AllocateProducerIDs: &AllocateProducerIDs{Count: 1}}); err != nil {
					t.Fatal(err)
				}
			}
			if s.mu.log.Start() == 0 {
				t.Fatal("there is no snapshot")
			}
		}
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
		s = openStore(t, fs)
		g := s.Image().Group("g")
		if g == nil || !maps.Equal(g.Configs, want) || g.Config.SessionTimeoutMs != 50_000 {
			t.Fatalf("after a restart (snapshot %v) g has %+v", snapshots, g)
		}
	}
}
