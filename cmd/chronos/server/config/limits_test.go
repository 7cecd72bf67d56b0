package config

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// resolve is like configure, but also completes and checks the settings as chronos serve does.
func resolve(args string, environ ...string) (Config, error) {
	c := Default()
	flags := c.flags()
	if err := flags.Parse(strings.Fields(args)); err != nil {
		return c, err
	}
	err := c.Resolve(flags, environ)
	return c, err
}

func TestAGivenShareBoundAlsoLimitsWideBounds(t *testing.T) {
	for args, want := range map[string]int64{"--log-level=info": 100, "--group-share-max-delivery-count-limit=10": 10} {
		c, err := resolve(args)
		if got := c.Share.Limits().Wide[metadata.ShareDeliveryLimit]; err != nil || got.Max != want || got.Min != 1 {
			t.Errorf("%s gives %+v, %v", args, got, err)
		}
	}
}

func TestContradictingLimitsNameBothFlags(t *testing.T) {
	for args, want := range map[string]string{
		"--group-min-session-timeout=31m": "--group-min-session-timeout (31m) must not exceed " +
			"--group-max-session-timeout (30m)",
		"--group-max-session-timeout=5s": "--group-min-session-timeout (6s) must not exceed " +
			"--group-max-session-timeout (5s)",
		"--group-consumer-heartbeat-interval=16s": "--group-consumer-heartbeat-interval (16s) must not exceed " +
			"--group-consumer-max-heartbeat-interval (15s)",
		"--group-share-min-delivery-count-limit=6": "--group-share-min-delivery-count-limit (6) must not exceed " +
			"--group-share-delivery-count-limit (5)",
		"--group-share-record-lock-duration=2m": "--group-share-record-lock-duration (2m) must not exceed " +
			"--group-share-max-record-lock-duration (1m)",
		"--group-share-min-session-timeout=1s --group-share-session-timeout=5s": "--group-share-heartbeat-interval " +
			"(5s) must be less than --group-share-session-timeout (5s)",
		"--group-consumer-min-session-timeout=1s --group-consumer-session-timeout=4s": "-heartbeat-interval (5s) " +
			"must be less than --group-consumer-session-timeout (4s)",
		"--offsets-retention=90s":   "want whole minutes",
		"--offsets-retention=10080": "want a duration such as",

		"--group-min-session-timeout=30m":       "",
		"--offsets-retention=1m":                "",
		"--transaction-max-timeout=10d":         "", // An open transaction keeps its IDs from expiring.
		"--group-consumer-session-timeout=1m":   "",
		"--group-share-delivery-count-limit=10": "",
	} {
		if _, err := resolve(args); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: the error is %v, want %q", args, err, want)
		}
	}
}

func TestBatchLimitAboveRequestLimitIsAWarning(t *testing.T) {
	for args, warns := range map[string]bool{
		"--max-request-bytes=2MiB --topic-defaults=message.max.bytes=2097153": true,
		"--max-request-bytes=2MiB --topic-defaults=message.max.bytes=2097152": false,
		"--max-request-bytes=1MiB": false,
	} {
		c, err := resolve(args)
		got := c.LimitWarning()
		if err != nil || warns != (strings.Contains(got, "--topic-defaults") && strings.Contains(got, "--max-request-bytes")) {
			t.Errorf("%s: the error is %v, and the warning %q", args, err, got)
		}
	}
}

// TestReportedValuesAndSources checks the defaults that tools such as kafbat, AKHQ and kminion read,
// and that a given value counts as set even if it is the default.
func TestReportedValuesAndSources(t *testing.T) {
	c, err := resolve("--offsets-retention=7d", "CHRONOS_FETCH_MAX_BYTES=55MiB")
	if err != nil {
		t.Fatal(err)
	}
	reported := map[string]api.BrokerConfig{}
	for _, one := range c.BrokerConfigs() {
		if _, twice := reported[one.Name]; twice {
			t.Errorf("%s is reported twice", one.Name)
		}
		reported[one.Name] = one
		if one.Set != (one.Name == "offsets.retention.minutes" || one.Name == "fetch.max.bytes") {
			t.Errorf("%s is set: %v", one.Name, one.Set)
		}
	}
	for name, want := range map[string]string{
		"auto.create.topics.enable": "true", "offsets.retention.minutes": "10080", "offset.metadata.max.bytes": "4096",
		"group.initial.rebalance.delay.ms": "3000", "group.min.session.timeout.ms": "6000",
		"group.max.session.timeout.ms": "1800000", "transaction.max.timeout.ms": "3600000",
		"transactional.id.expiration.ms": "604800000", "producer.id.expiration.ms": "86400000",
		"connections.max.idle.ms": "600000", "fetch.max.bytes": "57671680", "max.connections.per.ip": "2147483647",
	} {
		if got := reported[name].Value; got != want {
			t.Errorf("%s is %q, want %q", name, got, want)
		}
	}
}

// TestManualMapsKafkaNamesToFlags checks the table in docs/kafka/differences.md against the flags and
// DescribeConfigs. A * in a name stands for any text.
func TestManualMapsKafkaNamesToFlags(t *testing.T) {
	page, err := os.ReadFile("../../../../docs/kafka/differences.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "| `server.properties` |")
	section, _, _ = strings.Cut(section, "\n\n")
	c := Default()
	flags := keyNames(c.flags())
	isIn := func(patterns []string, name string) bool {
		return slices.ContainsFunc(patterns, func(p string) bool { ok, _ := path.Match(p, name); return ok })
	}
	quoted := func(pattern, cell string) (all []string) {
		for _, m := range regexp.MustCompile(pattern).FindAllStringSubmatch(cell, -1) {
			all = append(all, m[1])
		}
		return all
	}
	missing := slices.DeleteFunc(flagConfigs(), func(r configOfFlag) bool { return strings.HasPrefix(r.name, "chronos.") })
	for _, line := range strings.Split(section, "\n")[2:] {
		cells := strings.Split(line, "|")
		names, listed := quoted("`([a-z.*]+)[`=]", cells[1]), quoted("`--([a-z*-]+)", cells[2])
		for _, pattern := range listed {
			if !slices.ContainsFunc(flags, func(flag string) bool { return isIn([]string{pattern}, flag) }) {
				t.Errorf("the table names the unknown flag --%s", pattern)
			}
		}
		for _, row := range flagConfigs() {
			at := slices.Index(names, row.name)
			if isIn(names, row.name) && !isIn(listed, row.flag) ||
				at >= 0 && len(names) == len(listed) && listed[at] != row.flag {
				t.Errorf("the row of %s does not map it to --%s: %s", row.name, row.flag, line)
			}
		}
		missing = slices.DeleteFunc(missing, func(r configOfFlag) bool { return isIn(names, r.name) })
	}
	for _, row := range missing {
		t.Errorf("the table has no row for %s and --%s", row.name, row.flag)
	}
}

type configOfFlag struct {
	flagConfig
	flag string
}

func flagConfigs() (all []configOfFlag) {
	for _, r := range new(Config).rows() {
		for _, config := range r.configs {
			all = append(all, configOfFlag{config, r.name})
		}
	}
	return all
}
