package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/queue"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// queueSettings has a value for each setting of queue create, and all that the value changes in a new queue.
var queueSettings = map[string]struct{ value, changes string }{
	"partitions":            {"2", "topic partitions=2"},
	"replicas":              {"1", ""},
	"attempts":              {"4", "group share.delivery.count.limit=4"},
	"timeout":               {"forever", "group timeout.ms=-1"},
	"lock":                  {"5m", "group share.record.lock.duration.ms=300000, group wide.bounds.enable=true"},
	"backoff":               {"2s", "group retry.backoff.ms=2000"},
	"backoff-factor":        {"1.5", "group retry.backoff.factor=1.5"},
	"backoff-max":           {"1m", "group retry.backoff.max.ms=60000"},
	"backoff-jitter":        {"0.5", "group retry.backoff.jitter=0.5"},
	"dead-letter-retention": {"forever", "dead_letter_topic retention.ms=-1, dead_letter_topic retention.wait=true"},
	"ordered":               {"true", "group key.fairness.enable=true, group key.ordering.enable=true"},
	"rate":                  {"5/min", "group rate.limit=5/min"},
	"concurrency":           {"7", "group concurrency.limit=7"},
	"fair":                  {"true", "group key.fairness.enable=true"},
	"key-rate":              {"3/s", "group key.rate.limit=3/s"},
	"key-concurrency":       {"2", "group key.concurrency.limit=2"},
	"no-burst":              {"true", "group rate.burst.enable=false"},
	"unique":                {"true", "group unique.enable=true"},
	"no-worker-warning":     {"true", "group worker.warning.enable=false"},
}

func TestQueueConfigHasTheFlagsOfCreate(t *testing.T) {
	t.Parallel()
	flagsOf := func(verb string) *pflag.FlagSet {
		cmd, _, err := newRoot().Find([]string{"queue", verb})
		if err != nil {
			t.Fatal(err)
		}
		return cmd.Flags()
	}
	config := flagsOf("config")
	flagsOf("create").VisitAll(func(f *pflag.Flag) {
		if other := config.Lookup(f.Name); other == nil || other.Value.Type() != f.Value.Type() {
			t.Errorf("queue config lacks --%s %s", f.Name, f.Value.Type())
		}
	})
	settings := pflag.NewFlagSet("", pflag.ContinueOnError)
	queue.New(settings)
	settings.VisitAll(func(f *pflag.Flag) {
		// TestWorkflowQueueCommands has the last two, which need another kind of queue.
		others := []string{"group", "dry-run", "workflows", "retention"}
		if _, ok := queueSettings[f.Name]; !ok && !slices.Contains(others, f.Name) {
			t.Errorf("add %s to queueSettings", f.Name)
		}
	})
}

// storedSettings returns the settings of the three parts of a queue, without those that are missing.
func storedSettings(s *interfaceSession, arguments string) (all []string) {
	var plan map[string]any
	s.decode(s.must("queue create "+arguments+" --dry-run -o json"), &plan)
	for _, name := range []string{"topic", "dead_letter_topic", "group"} {
		part := plan[name].(map[string]any)
		set, _ := part["set"].([]any)
		for key, value := range part["settings"].(map[string]any) {
			if part["action"] != queue.ActionCreate && !slices.Contains(set, any(key)) {
				all = append(all, fmt.Sprintf("%s %s=%s", name, strings.TrimPrefix(key, "chronos.share."), value))
			}
		}
	}
	slices.Sort(all)
	return all
}

// queueChange returns a case whose state is the settings that have changed in the queue that arguments names.
func queueChange(arguments, flags, body string, want interfaceOutcome, given ...string) interfaceCase {
	var before []string
	return interfaceCase{
		name: flags + " " + body, given: given, want: want,
		command: "queue config " + flags, http: "POST /v1/queues/" + body,
		prepare: func(s *interfaceSession) { before = storedSettings(s, arguments) },
		state: func(s *interfaceSession, _ interfaceReply) string {
			isOld := func(setting string) bool { return slices.Contains(before, setting) }
			return strings.Join(slices.DeleteFunc(storedSettings(s, arguments), isOld), ", ")
		},
	}
}

func TestInterfacesChangeEverySettingOfAQueue(t *testing.T) {
	t.Parallel()
	var cases []interfaceCase
	for _, flag := range slices.Sorted(maps.Keys(queueSettings)) {
		one := queueSettings[flag]
		want := interfaceOutcome{state: one.changes}
		if flag == "partitions" {
			want.warnings = []string{"new records can overtake older ones"}
		}
		cases = append(cases, queueChange("NAME", "NAME --"+flag+"="+one.value,
			fmt.Sprintf("NAME/limits {%q:%q}", strings.ReplaceAll(flag, "-", "_"), one.value), want,
			"queue create NAME --partitions 1 --attempts 3 --backoff 3s --dead-letter-retention 1d"))
	}
	// unique is also a field of the limits, which has its own type.
	i := slices.IndexFunc(cases, func(c interfaceCase) bool { return strings.Contains(c.http, "unique") })
	cases[i].http = `POST /v1/queues/NAME/limits {"unique":true}`
	compareInterfaces(t, cases)
}

func TestInterfacesAgreeOnChangingAQueue(t *testing.T) {
	t.Parallel()
	const plain, other = "queue create NAME --partitions 2", "NAME-a --group NAME"
	changes := func(state string, warnings ...string) interfaceOutcome {
		return interfaceOutcome{state: state, warnings: warnings}
	}
	refuses := func(text string) interfaceOutcome { return interfaceOutcome{refusal: text} }
	change := func(flags, fields string, want interfaceOutcome, given ...string) interfaceCase {
		c := queueChange("NAME", "NAME "+flags, "NAME/limits {"+fields+"}", want, given...)
		if flags == "" {
			c.command = ""
		}
		if fields == "" {
			c.http = ""
		}
		return c
	}
	bare := []string{ // The group reads the topic, and has none of a queue's settings.
		"topic create NAME", "share config NAME --config share.auto.offset.reset=earliest",
		`POST /v1/shares/NAME/reset {"topic":"NAME","to":"earliest"}`,
	}
	compareInterfaces(t, []interfaceCase{
		change("--attempts 20 --partitions 3 --dead-letter-retention 1h",
			`"attempts":20,"partitions":3,"dead_letter_retention":"1h","priorities":null`,
			changes("dead_letter_topic retention.ms=3600000, dead_letter_topic retention.wait=false, "+
				"group share.delivery.count.limit=20, "+
				"group wide.bounds.enable=true, topic partitions=3", "overtake", "deletes the older dead jobs"), plain),
		change("--attempts 4 --partitions 3 --dry-run", `"attempts":4,"partitions":3,"dry_run":true`,
			changes("", "overtake"), plain),
		change("--ordered=false --rate 0", `"ordered":false,"rate":0`,
			changes("group key.ordering.enable=false, group rate.limit=0"), plain+" --ordered --rate 1/s"),
		change("--ordered", `"ordered":true`, changes("group key.ordering.enable=true"), plain+" --fair=false"),
		change("--ordered --attempts 4", `"ordered":true,"attempts":4`,
			changes("group share.delivery.count.limit=4"), plain+" --ordered",
			`POST /v1/queues/NAME/limits {"key_fairness":false}`),
		change("", `"unique":true`, changes("group unique.enable=true", "each of the 2"), plain),
		change("--unique --attempts 10", `"unique":true,"attempts":10`,
			changes("group unique.enable=true", "each of the 2 partitions"), plain),
		change("--backoff-max 500ms", `"backoff_max":"500ms"`,
			changes("group retry.backoff.max.ms=500"), plain+" --backoff 100ms"),
		change("--backoff 2h", `"backoff":"2h"`,
			changes("group retry.backoff.max.ms=72000000, group retry.backoff.ms=7200000"), plain),
		change("--backoff 30m", `"backoff":"30m"`, changes("group retry.backoff.ms=1800000"), plain),
		change("--backoff 2h", `"backoff":"2h"`, changes(""), plain+" --backoff 2h --backoff-max 2h"),
		change("--backoff-max 1h", `"backoff_max":"1h"`,
			changes("group retry.backoff.max.ms=3600000", "longer than its maximum of 1h"), plain+" --backoff 2h"),
		change("--backoff-jitter 1", `"backoff_jitter":1`,
			changes("group retry.backoff.jitter=1.0", "retries at once"), plain+" --backoff 0"),
		change("--attempts 4", `"attempts":4`, changes("group share.delivery.count.limit=4"), bare...),

		queueChange(other, other+" --partitions 7", `NAME/limits {"name":"NAME-a","partitions":7}`,
			changes("topic partitions=7", "overtake"), "queue create "+other),
		queueChange(other, "NAME --attempts 4", `NAME/limits {"attempts":4}`,
			changes("group share.delivery.count.limit=4"), "queue create "+other),
		queueChange(other, "NAME --partitions 7", `NAME/limits {"partitions":7}`,
			refuses("as in chronos queue config "+other), "queue create "+other),

		change("--attempts 4", `"attempts":4`, refuses("there is no queue NAME")),
		change("--attempts 4", `"attempts":4`, refuses("there is no queue NAME"), "topic create NAME"),
		queueChange("NAME", other+" --attempts 4", `NAME/limits {"name":"NAME-a","attempts":4}`,
			refuses("there is no queue NAME-a with the group NAME"), plain, "queue create NAME-a"),
		change("--dead-letter-retention 1h", `"dead_letter_retention":"1h"`, refuses("no dead-letter topic"), bare...),
		change("--attempts 4 --partitions 1", `"attempts":4,"partitions":1`, refuses("cannot lose partitions"), plain),
		change("--attempts 4 --replicas 3", `"attempts":4,"replicas":3`, refuses("chronos topic replicas NAME 3"), plain),
		change("--attempts 101 --partitions 3", `"attempts":101,"partitions":3`, refuses("in that range"), plain),
		change("--rate fast", `"rate":"fast"`, refuses("such as 100/s"), plain),
		change("--backoff 2m --backoff-max 1m", `"backoff":"2m","backoff_max":"1m"`, refuses("is longer than"), plain),
		change("--attempts 4 --config share.delivery.count.limit=5", "", refuses("run two commands"), plain),
		change("--config share.delivery.count.limit=5 --dry-run", "", changes(""), plain),
		change("", `"attempts":4,"rate_limit":5`, refuses("use rate instead"), plain),
		change("", `"attempts":4,"priorities":[]`, refuses("a request of its own"), plain),
		change("", `"attempts":4,"attempts":5`, refuses("twice"), plain),
		change("", `"attempts":null`, refuses("leave it out"), plain),
		change("", `"attempts":4,"name":null`, refuses("leave it out"), plain),
		change("", `"atempts":4`, refuses("the fields are name, attempts"), plain),
		change("", `"attempts":4,"group":"other"`, refuses(`unknown field "group"`), plain),
		change("", `"dry_run":true`, refuses("at least one setting"), plain),
	})
}

func TestQueueConfig(t *testing.T) {
	t.Parallel()
	s := newQueueSession(t)
	s.expect("queue create mails --partitions 1")
	s.Text.Reset()
	s.expect(
		"queue config mails --attempts 4 --backoff 10s --dry-run",
		"queue config mails --attempts 4 --partitions 2 --dead-letter-retention forever --no-burst",
		"queue config mails --dead-letter-retention 1d --dry-run",
		"queue config -t mails --attempts 4",
		"queue config mails --lock 1m -o json",
		"queue config mails --config share.delivery.count.limit=5",
		"queue config later --config share.auto.offset.reset=earliest -o json",
		"!queue config mails --partitions 1",
		"!queue config mails --attempts 0",
		"!queue config mail --attempts 4",
		"!queue config Foreign --attempts 4",
	)
	s.record(
		`POST /v1/queues/mails/limits {"rate":"5/s"}`,
		`POST /v1/queues/mail/limits {"attempts":4}`,
		`POST /v1/queues/mail/limits {"unique":true}`,
		`POST /v1/queues/later/limits {"unique":true}`, // The group has configs, but no topic yet.
		`POST /v1/shares/mails/limits {"partitions":1}`,
		`POST /v1/queues/mails/limits {"attempts":101}`,
		`POST /v1/queues/Foreign/limits {"attempts":4}`,
		`POST /v1/queues/mails/limits {"name":"Foreign","partitions":7}`,
	)
	s.golden("queue_config.txt")
}

func TestChangingAQueueOnAnotherTeamsTopic(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	const queue = " billing.events --group shipping.events"
	s := newSite(t, "billing", "shipping")
	for _, step := range [][3]string{
		{"admin", "acl create shipping --read billing.*", ""},
		{"billing", "queue create billing.events --partitions 1", ""},
		{"shipping", "queue create" + queue, ""},
		{"shipping", "queue config" + queue + " --attempts 4 --dead-letter-retention 1d", "attempts=4 (was 10)"},
		{"shipping", "!queue config" + queue + " --attempts 5 --partitions 2", "nothing was changed"},
		{"shipping", "!queue config billing.events --attempts 5", "nothing was changed"},
		{"shipping", "queue config" + queue + " --attempts 4", "unchanged"},
	} {
		s.expect(step[0], step[1], step[2])
	}
}
