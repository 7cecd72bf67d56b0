package metadata

import (
	"errors"
	"reflect"
	"strconv"
	"strings"
	"testing"
)

// setOf takes name, value, name, value.
func setOf(pairs ...string) map[string]*string {
	set := map[string]*string{}
	for i := 0; i < len(pairs); i += 2 {
		set[pairs[i]] = &pairs[i+1]
	}
	return set
}

func shareWith(t *testing.T, pairs ...string) *ShareConfig {
	t.Helper()
	return applyAll(t, newImage(), setGroup("g", setOf(pairs...))).ShareConfig("g")
}

func TestShareConfigValues(t *testing.T) {
	type values struct{ accepted, refused []string }
	boolean := values{[]string{"true", "FALSE", " True "}, []string{"", "1", "yes"}}
	number := values{[]string{"1", " 2147483647 "}, []string{"", "0", "-1", "1s", "1.5", "2147483648"}}
	wait := values{[]string{"0", "31536000000"}, []string{"", "-1", "31536000001", "1m"}}
	tests := map[string]values{
		ConfigDeadLetterCopy: boolean, ConfigShareRenew: boolean, "share.assignor.offload.enable": boolean,
		"share.session.timeout.ms": number, "share.heartbeat.interval.ms": number,
		"share.record.lock.duration.ms": number, "share.delivery.count.limit": number,
		"share.partition.max.record.locks": number, ConfigRetryBackoff: wait, ConfigRetryMax: wait,
		"share.assignment.interval.ms": {[]string{"0", "15000"}, []string{"-2", "soon"}},
		ConfigRetryFactor:              {[]string{"1", "1.5", "1e3"}, []string{"0.999", "1001", "NaN", "Infinity"}},
		ConfigRetryJitter:              {[]string{"0", "0.2", "1"}, []string{"-0.1", "1.1", "NaN", "20%"}},
		ConfigShareIsolation:           {[]string{"read_committed", "READ_UNCOMMITTED"}, []string{"", "committed"}},
		ConfigDeadLetterTopic: {
			[]string{"", "dlq.jobs", "_dead"}, []string{"__consumer_offsets", "a b", "..", strings.Repeat("d", 250)},
		},
		ConfigShareOffsetReset: {[]string{"latest", "by_duration:P1D"}, []string{
			"", "none", "by_duration", "by_duration:", "by_duration:P", "by_duration:PT", "by_duration:P1DT",
			"by_duration:1h", "by_duration:P1W", "by_duration:P1M", "by_duration:-PT1H", "by_duration:PT-1H",
			"by_duration:PT1S1M", "by_duration:PT1.5H", "by_duration:PT99999999999999999999H",
		}},
	}
	for _, def := range shareConfigs() {
		c := tests[def.Name]
		if len(c.accepted) == 0 || len(c.refused) == 0 {
			t.Errorf("%s has no values to test", def.Name)
		}
		for _, value := range c.accepted {
			if _, _, err := Apply(newImage(), setGroup("g", setOf(def.Name, value))); err != nil {
				t.Errorf("%s=%q: %v", def.Name, value, err)
			}
		}
		for _, value := range c.refused {
			m, _, err := Apply(newImage(), setGroup("g", setOf(def.Name, value)))
			if !errors.Is(err, ErrInvalidConfig) || !strings.Contains(err.Error(), def.Name) || m.Group("g") != nil {
				t.Errorf("%s=%q: %v, want a refusal that names it", def.Name, value, err)
			}
		}
	}
}

func TestShareOffsetReset(t *testing.T) {
	for value, want := range map[string]int64{
		"latest": ResetToLatest, "LATEST": ResetToLatest, " Earliest ": ResetToEarliest,
		"by_duration:PT0S": 0, "by_duration:PT1H": 3_600_000, "BY_DURATION:pt2m": 120_000,
		"by_duration:P2DT3H4M5.5S": 183_845_500, "by_duration:PT0,25S": 250, "by_duration:+PT1.S": 1000,
		"by_duration:P999999DT999999999H": 999_999*dayMs + 999_999_999*3_600_000,
	} {
		if got := shareWith(t, ConfigShareOffsetReset, value).LookbackMs(); got != want {
			t.Errorf("%q goes back by %d, want %d", value, got, want)
		}
	}
}

func TestShareConfigsReachTheirFields(t *testing.T) {
	for _, c := range []*ShareConfig{
		newImage().ShareConfig("g"), shareWith(t, ConfigConsumerSessionTimeout, "7"),
		shareWith(t, "share.delivery.count.limit", "3"),
		shareWith(t, ConfigShareRenew, "TRUE", ConfigDeadLetterCopy, "True", ConfigShareIsolation, "read_uncommitted"),
	} {
		if c.ReadsCommitted || c.NoRenewal || c.OmitsRecord || c.deadLetterTopic != nil || c.LookbackMs() != ResetToLatest {
			t.Errorf("%+v, want the defaults", c)
		}
	}
	c := shareWith(t, ConfigShareRenew, " FALSE", ConfigDeadLetterCopy, "False", ConfigShareIsolation, "Read_Committed",
		ConfigDeadLetterTopic, " dlq.Jobs ")
	if !c.ReadsCommitted || !c.NoRenewal || !c.OmitsRecord || *c.deadLetterTopic != "dlq.Jobs" {
		t.Errorf("got %+v", c)
	}
}

func TestGroupRetryOverridesTopic(t *testing.T) {
	topic, err := ParseConfigs(map[string]string{ConfigRetryBackoff: "100", ConfigRetryJitter: "0.5"})
	if want := (Retry{100, 3_600_000, 2, 0.5}); err != nil || topic.Retry != want {
		t.Fatalf("the topic has %+v, %v; want %+v", topic.Retry, err, want)
	}
	for _, c := range []struct {
		set  []string
		want Retry
	}{
		{nil, topic.Retry},
		{[]string{ConfigShareRenew, "false"}, topic.Retry},
		{[]string{ConfigRetryBackoff, "0"}, Retry{0, 3_600_000, 2, 0.5}},
		{[]string{ConfigRetryMax, "7"}, Retry{100, 7, 2, 0.5}},
		{[]string{ConfigRetryFactor, "10", ConfigRetryJitter, "0"}, Retry{100, 3_600_000, 10, 0}},
	} {
		if got := shareWith(t, c.set...).OverrideRetry(topic.Retry); got != c.want {
			t.Errorf("%v: %+v, want %+v", c.set, got, c.want)
		}
	}
}

// TestShareBounds checks that a value outside the bounds is rejected, and is clamped if it was
// accepted earlier.
func TestShareBounds(t *testing.T) {
	l := DefaultShareLimits()
	defaults := [ShareNumbers]int64{45_000, 5000, 30_000, 5, 2000}
	for i, def := range ShareNumberDefs {
		b, name := l.Numbers[i], "share."+def.Stem
		for value, holds := range map[int64]int64{b.Min - 1: b.Min, b.Min: b.Min, b.Max: b.Max, b.Max + 1: b.Max} {
			if value == 0 {
				continue // The config itself refuses that.
			}
			c, want := shareWith(t, name, strconv.FormatInt(value, 10)), defaults
			want[i] = holds
			if l.Effective(c) != want {
				t.Errorf("%s=%d: %v hold, want %v", name, value, l.Effective(c), want)
			}
			err := l.Check(c)
			if errors.Is(err, ErrInvalidConfig) != (value != holds) || err != nil && !strings.Contains(err.Error(), name) {
				t.Errorf("%s=%d: %v", name, value, err)
			}
		}
	}
	l.Numbers[ShareHeartbeatInterval].Max = 100_000
	c := shareWith(t, "share.heartbeat.interval.ms", "45000")
	if err := l.Check(c); !errors.Is(err, ErrInvalidConfig) || l.Effective(c) != defaults {
		t.Errorf("an interval as long as the session: %v, and %v hold", err, l.Effective(c))
	}
}

func TestWideShareBoundsAreAChoiceOfTheGroup(t *testing.T) {
	l := DefaultShareLimits()
	for _, c := range [][2]string{
		{"share.delivery.count.limit", "1"},
		{"share.delivery.count.limit", "100"},
		{"share.record.lock.duration.ms", "3600000"},
	} {
		plain, wide := shareWith(t, c[:]...), shareWith(t, c[0], c[1], ConfigShareWideBounds, "true")
		if l.Check(plain) == nil || l.Check(wide) != nil || l.Effective(plain) == l.Effective(wide) {
			t.Errorf("%v: %v without the config, and %v with it", c, l.Check(plain), l.Check(wide))
		} else if !strings.Contains(l.Check(plain).Error(), ConfigShareWideBounds+"=true allows "+c[1]) {
			t.Errorf("the refusal does not name the config: %v", l.Check(plain))
		}
	}
}

func TestDeadLetterTopicsHaveAPrefix(t *testing.T) {
	for _, c := range []struct {
		prefix, topic string
		isRefused     bool
	}{
		{"dlq.", "", false},
		{"dlq.", "dlq.jobs", false},
		{"", "jobs", false},
		{"dlq.", "jobs", true},
		{"dlq.", "DLQ.jobs", true},
		{"dlq.", "dlq_jobs", true},
	} {
		l := DefaultShareLimits()
		l.DeadLetterPrefix = c.prefix
		if err := l.Check(shareWith(t, ConfigDeadLetterTopic, c.topic)); errors.Is(err, ErrInvalidConfig) != c.isRefused {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

func TestShareLimitsValidate(t *testing.T) {
	for _, c := range []struct {
		number ShareNumber
		Bounded
	}{
		{ShareLockDuration, Bounded{14_999, 15_000, 60_000}},
		{ShareLockDuration, Bounded{60_001, 15_000, 60_000}},
		{ShareRecordLocks, Bounded{1, 0, 1}},
		{ShareDeliveryLimit, Bounded{5, 2, 1 << 15}},
		{ShareHeartbeatInterval, Bounded{45_000, 5000, 45_000}},
	} {
		l := DefaultShareLimits()
		if err := l.Validate(); err != nil {
			t.Fatal(err)
		}
		l.Numbers[c.number] = c.Bounded
		if l.Validate() == nil {
			t.Errorf("accepted: %+v", c)
		}
	}
}

func TestShareConfigsAreInASnapshot(t *testing.T) {
	m := applyAll(t, newImage(), create("t", 1, map[string]string{ConfigRetryFactor: "3"}), setGroup("g", setOf(
		ConfigShareOffsetReset, "by_duration:PT1H", ConfigShareIsolation, "READ_COMMITTED", ConfigShareRenew, "FALSE",
		ConfigDeadLetterTopic, "dlq.g", ConfigRetryJitter, "0.25", "share.delivery.count.limit", "3")))
	again := throughSnapshot(t, m)
	if got, want := again.ShareConfig("g"), m.ShareConfig("g"); !reflect.DeepEqual(got, want) || !got.NoRenewal {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := again.Topic("t").Config.Retry; got.Factor != 3 {
		t.Errorf("the topic has %+v", got)
	}
}

func throughSnapshot(t *testing.T, m *Image) *Image {
	t.Helper()
	data, err := encodeImage(m, 0)
	if err == nil {
		m, _, err = decodeImage(data)
	}
	if err != nil {
		t.Fatal(err)
	}
	return m
}
