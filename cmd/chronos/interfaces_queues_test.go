package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// storedLimits returns the configs of a group that queue create does not set by itself.
func storedLimits(s *interfaceSession, _ interfaceReply) string {
	var all []string
	for line := range strings.Lines(s.must("share config NAME -o json")) {
		var c struct {
			Name, Value string
			Set         bool
		}
		s.decode(line, &c)
		name, isOurs := strings.CutPrefix(c.Name, "chronos.share.")
		if c.Set && isOurs && !strings.HasPrefix(name, "retry.") && c.Name != metadata.ConfigShareExact {
			all = append(all, name+"="+c.Value)
		}
	}
	return strings.Join(all, " ")
}

func TestInterfacesAgreeOnLimits(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var cases []interfaceCase
	for _, l := range []struct{ flag, value, field, config string }{
		{"ordered", "true", `"key_ordering":true`, "key.ordering.enable=true"},
		{"rate", "5/min", `"rate_limit":"5/min"`, "rate.limit=5/min"},
		{"concurrency", "7", `"concurrency_limit":7`, "concurrency.limit=7"},
		{"fair", "true", `"key_fairness":true`, "key.fairness.enable=true"},
		{"key-rate", "3", `"key_rate_limit":3`, "key.rate.limit=3"},
		{"key-concurrency", "2", `"KEY_Concurrency_limit":2`, "key.concurrency.limit=2"},
		{"no-burst", "true", `"rate_burst":false`, "rate.burst.enable=false"},
		{"unique", "true", `"unique":true`, "unique.enable=true"},
		{"no-worker-warning", "true", `"worker_warning":false`, "worker.warning.enable=false"},
	} {
		create := interfaceCase{
			name: "create " + l.flag, state: storedLimits, want: interfaceOutcome{state: l.config},
			command: fmt.Sprintf("queue create NAME --partitions 1 --%s=%s", l.flag, l.value),
			http: fmt.Sprintf(`POST /v1/queues {"name":"NAME","partitions":1,%q:%q}`,
				strings.ReplaceAll(l.flag, "-", "_"), l.value),
			apply: fmt.Sprintf("queues: [{name: NAME, partitions: 1, %s: %s}]", l.flag, l.value),
		}
		change := create
		change.name, change.given = "change "+l.flag, []string{"queue create NAME --partitions 1"}
		change.command = "share config NAME --config chronos.share." + l.config
		change.http = "POST /v1/shares/NAME/limits {" + l.field + "}"
		if l.flag == "ordered" {
			create.want.state = "key.fairness.enable=true " + l.config
			change.differences = map[string]interfaceOutcome{
				"apply": {state: create.want.state, because: "its keys are the flags of queue create"},
			}
		}
		update := create
		update.name, update.given, update.command = "update "+l.flag, change.given, ""
		update.http = strings.TrimSuffix(create.http, "}") + `,"update":true}`
		cases = append(cases, create, change, update)
	}
	compareInterfaces(t, cases)
}

func TestInterfacesAgreeOnUpdatingAQueue(t *testing.T) {
	t.Parallel()
	given := []string{"queue create NAME --partitions 2"}
	update := func(flag, value, setting, want string) interfaceCase {
		return interfaceCase{
			name: flag + "=" + value, given: given, want: interfaceOutcome{state: want},
			http: fmt.Sprintf(`POST /v1/queues {"name":"NAME","update":true,%q:%q}`,
				strings.ReplaceAll(flag, "-", "_"), value),
			apply: fmt.Sprintf("queues: [{name: NAME, %s: %s}]", flag, value),
			state: func(s *interfaceSession, _ interfaceReply) string {
				var plan map[string]any
				s.decode(s.must("queue create NAME --dry-run -o json"), &plan)
				part, name, _ := strings.Cut(setting, " ")
				return fmt.Sprint(plan[part].(map[string]any)["settings"].(map[string]any)[name])
			},
		}
	}
	const attempts = "group share.delivery.count.limit"
	keep := update("backoff-max", "1m", attempts, "4") // A setting that is left out stays.
	keep.given = []string{"queue create NAME --attempts 4"}
	keep.differences = map[string]interfaceOutcome{
		"apply": {state: "4", warnings: []string{"keeps attempts=4"}, because: "only a file has --reset"},
	}
	grow := update("partitions", "3", "topic partitions", "3")
	grow.want.warnings = []string{"new records can overtake older ones"}
	shrink := update("partitions", "1", "topic partitions", "2")
	shrink.want.refusal = "has partitions=2, not 1"
	compareInterfaces(t, []interfaceCase{
		update("attempts", "20", attempts, "20"),
		update("backoff", "2s", "group "+metadata.ConfigRetryBackoff, "2000"),
		update("timeout", "2m", "group chronos.share.timeout.ms", "120000"),
		update("lock", "5m", "group share.record.lock.duration.ms", "300000"),
		update("dead-letter-retention", "forever", "dead_letter_topic retention.ms", "-1"),
		keep, grow, shrink,
	})
}

func TestInterfacesRefuseTheRemovedOptionsOfReplacement(t *testing.T) {
	t.Parallel()
	const config = metadata.ConfigScheduleReplaceJobs
	refused := interfaceOutcome{refusal: config + " cannot be set; remove it"}
	compareInterfaces(t, []interfaceCase{
		{
			name: "flag", want: interfaceOutcome{refusal: "unknown flag --replace-jobs; remove it"},
			command: "queue create NAME --replace-jobs",
		},
		{
			name: "field", want: interfaceOutcome{refusal: `"replace_jobs"; remove it`},
			http: `POST /v1/queues {"name":"NAME","replace_jobs":true}`,
		},
		{
			name: "key", want: interfaceOutcome{refusal: `stdin:1: unknown key "replace-jobs"; remove it`},
			apply: "queues: [{name: NAME, replace-jobs: true}]",
		},
		{
			name: "change", given: []string{"queue create NAME"}, want: interfaceOutcome{refusal: `"replace_jobs"; remove it`},
			http: `POST /v1/queues/NAME/limits {"replace_jobs":true}`,
		},
		{name: "new topic", want: refused, command: "topic create NAME --config " + config + "=true"},
		{
			name: "topic", given: []string{"topic create NAME"}, want: refused,
			command: "topic alter NAME --config " + config + "=FALSE",
		},
	})
}

func TestInterfacesAgreeOnQueueWarnings(t *testing.T) {
	t.Parallel()
	given := []string{"queue create NAME --partitions 2"}
	const partly = "unique only within each of the 2 partitions of NAME"
	unique := interfaceOutcome{state: "unique.enable=true", warnings: []string{partly}}
	compareInterfaces(t, []interfaceCase{
		{
			name: "new unique queue", state: storedLimits, want: unique,
			command: "queue create NAME --unique --partitions 2",
			http:    `POST /v1/queues {"name":"NAME","unique":true,"partitions":2}`,
			apply:   "queues: [{name: NAME, unique: true, partitions: 2}]",
		},
		{
			name: "made unique", given: given, state: storedLimits, want: unique,
			command: "share config NAME --config chronos.share.unique.enable=TRUE",
			http:    `POST /v1/shares/NAME/limits {"unique":true}`,
			apply:   "queues: [{name: NAME, unique: true}]",
		},
		{
			name: "unique without a topic", given: []string{"share config NAME --config chronos.share.rate.limit=1"},
			command: "share config NAME --config chronos.share.unique.enable=true",
			http:    `POST /v1/shares/NAME/limits {"unique":true}`,
			want:    interfaceOutcome{warnings: []string{"unique only within each partition"}},
		},
		{
			name: "unique queue grows", given: []string{"queue create NAME --unique --group NAME-workers"},
			command: "topic alter NAME --partitions 2",
			apply:   "topics: [{name: NAME, partitions: 2, config: [cleanup.policy=delete, chronos.share.retention.wait=true]}]",
			want:    interfaceOutcome{warnings: []string{partly}},
			differences: map[string]interfaceOutcome{"apply": {
				warnings: []string{partly, "can overtake"}, because: "the command says that in the help of its flag",
			}},
		},
		{
			name: "misspelled priority", given: given, state: storedLimits,
			command: "share config NAME --config chronos.share.topic.priority=urgnt,NAME",
			http:    `POST /v1/shares/NAME/limits {"priorities":[{"topic":"urgnt"},{"topic":"NAME"}]}`,
			apply:   `queues: [{name: NAME, group-config: {chronos.share.topic.priority: "urgnt,NAME"}}]`,
			want:    interfaceOutcome{state: "topic.priority=urgnt,NAME", warnings: []string{"topic urgnt in"}},
		},
		{
			name:  "priority of topics that the file creates",
			apply: `queues: [{name: NAME, group-config: {chronos.share.topic.priority: "NAME-b,NAME"}}, NAME-b]`,
		},
		{
			name:        "missing dead-letter topic",
			command:     "share config NAME --config errors.deadletterqueue.topic.name=dlq.none",
			apply:       "queues: [{name: NAME, group-config: {errors.deadletterqueue.topic.name: dlq.none}}]",
			want:        interfaceOutcome{warnings: []string{"run chronos topic create dlq.none --config errors."}},
			differences: map[string]interfaceOutcome{"apply": {refusal: "chooses its own", because: "it creates the topic"}},
		},
		{
			name: "no limit", given: []string{"queue create NAME --partitions 1 --concurrency 3"}, state: storedLimits,
			command:     "share config NAME --config chronos.share.concurrency.limit=0",
			http:        `POST /v1/shares/NAME/limits {"concurrency_limit":0}`,
			apply:       "queues: [{name: NAME, concurrency: 0}]",
			want:        interfaceOutcome{state: "concurrency.limit=0"},
			differences: map[string]interfaceOutcome{"http": {because: "it has no other way to restore a default"}},
		},
	})
}
