package metadata

import (
	"errors"
	"slices"
	"strings"
	"testing"
)

func tieredWith(settings string) map[string]string {
	set := map[string]string{ConfigRemoteStorageEnable: "true"}
	for pair := range strings.FieldsSeq(settings) {
		name, value, _ := strings.Cut(pair, "=")
		set[name] = value
	}
	return set
}

// The verdicts are those of LogConfig in Kafka 4.4.
func TestRemoteConfigRules(t *testing.T) {
	for _, c := range []struct{ settings, want string }{
		{"", ""},
		{"cleanup.policy=", ""},
		{"cleanup.policy=compact,delete", "only supports topics with cleanup.policy=delete"},
		{"remote.storage.enable=false cleanup.policy=compact retention.U=1 local.retention.U=2", ""},
		{"retention.U=5 local.retention.U=5", ""},
		{"retention.U=5 local.retention.U=6", "Value must not be more than retention.U property value: 5"},
		{"retention.U=0 local.retention.U=-1", "Value must not be -1 as retention.U value is set as 0."},
		{"retention.U=-1 local.retention.U=-1 remote.copy.lag.U=9", ""},
		{"retention.U=5 remote.copy.lag.U=5", ""},
		{"retention.U=5 remote.copy.lag.U=6", "Value must not exceed local.retention.U (effective value: 5)"},
		{"local.retention.U=0 remote.copy.lag.U=1", "(effective value: 0)"},
		{"local.retention.U=0 remote.copy.lag.U=-1", ""},
		{"remote.log.copy.disable=true retention.U=5", ""},
		{"remote.log.copy.disable=true retention.U=5 local.retention.U=5", ""},
		{"remote.log.copy.disable=true retention.U=5 local.retention.U=4", "must be -2 or equal retention.U"},
	} {
		for _, unit := range []string{"ms", "bytes"} {
			settings, want := strings.ReplaceAll(c.settings, "U", unit), strings.ReplaceAll(c.want, "U", unit)
			config, err := ParseConfigs(tieredWith(settings))
			if err == nil {
				err = config.CheckRemote()
			}
			if (err == nil) != (want == "") ||
				err != nil && (!errors.Is(err, ErrInvalidConfig) || !strings.Contains(err.Error(), want)) {
				t.Errorf("%s: got %v, want %q", settings, err, want)
			}
		}
	}
}

func TestRemoteCopyLag(t *testing.T) {
	for _, c := range []struct {
		settings  string
		ms, bytes int64
		hasLag    bool
	}{
		{"remote.copy.lag.bytes=7", 0, 7, false},
		{"remote.copy.lag.ms=7 remote.copy.lag.bytes=0", 7, 0, false},
		{"remote.copy.lag.ms=7", 7, -1, true},
		{"remote.copy.lag.ms=-1 local.retention.ms=3 retention.bytes=4", 3, 4, true},
		{"remote.copy.lag.ms=-1 retention.ms=-1", -1, -1, true},
	} {
		config, err := ParseConfigs(tieredWith(c.settings))
		if r := config.Remote; err != nil || r.LagMs != c.ms || r.LagBytes != c.bytes || r.HasLag() != c.hasLag {
			t.Errorf("%s: got %+v, %v", c.settings, r, err)
		}
	}
}

func TestRemoteGenerationsAndRetiredAreas(t *testing.T) {
	created, internal := create("a", 1, tieredWith("")), create("b", 1, tieredWith(""))
	internal.CreateTopic.Internal = true
	id, m := created.CreateTopic.ID, newImage()
	set := func(pairs ...string) Command { return Command{SetConfigs: &SetConfigs{ID: id, Set: setOf(pairs...)}} }
	first := RemoteArea("", &Topic{ID: id, RemoteGeneration: 1})
	second := RemoteArea("", &Topic{ID: id, RemoteGeneration: 3})
	for i, step := range []struct {
		c          Command
		err        error
		generation int64
		retired    []string
	}{
		{created, nil, 1, nil},
		{internal, ErrInvalidConfig, 1, nil},
		{Command{SetDefaults: &SetDefaults{setOf(ConfigRemoteStorageEnable, "true")}}, ErrInvalidConfig, 1, nil},
		{set(ConfigRemoteCopyDisable, "true"), nil, 1, nil},
		{set(ConfigRemoteStorageEnable, "false"), ErrInvalidConfig, 1, nil},
		{
			Command{SetConfigs: &SetConfigs{ID: id, Set: map[string]*string{ConfigRemoteStorageEnable: nil}}},
			ErrInvalidConfig, 1, nil,
		},
		{set(ConfigRemoteStorageEnable, "false", ConfigRemoteDelete, "true"), nil, 2, []string{first}},
		{set(ConfigRemoteStorageEnable, "true"), nil, 3, []string{first}},
		{grow(id, 1, 1), nil, 3, []string{first}},
		{Command{DeleteTopic: &DeleteTopic{id}}, nil, 0, []string{first, second}},
		{Command{ForgetArea: &ForgetArea{first}}, nil, 0, []string{second}},
		{Command{ForgetArea: &ForgetArea{first}}, nil, 0, []string{second}},
	} {
		before := slices.Clone(m.RetiredAreas())
		next, _, err := Apply(m, step.c)
		if !errors.Is(err, step.err) || !slices.Equal(m.RetiredAreas(), before) {
			t.Fatalf("step %d gives %v, and leaves the old image with %v", i, err, m.RetiredAreas())
		}
		m = throughSnapshot(t, next)
		if topic := m.Topic("a"); topic != nil && topic.RemoteGeneration != step.generation ||
			!slices.Equal(m.RetiredAreas(), step.retired) {
			t.Fatalf("step %d gives %+v, and retires %v", i, topic, m.RetiredAreas())
		}
	}
}
