package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	putRecord     = "schedule put -t NAME --value x "
	postRecord    = `POST /v1/topics/NAME/records {"value":"x",`
	declareRecord = "name: NAME\nschedules:\n- {topic: NAME, id: a, value: x, "
)

// storedRecords counts the pending and the delivered records.
func storedRecords(s *interfaceSession, _ interfaceReply) string {
	var page httpapi.Page
	s.decode(s.must("GET /v1/schedules?topic=NAME"), &page)
	return fmt.Sprintf("%d pending, %d delivered", len(page.Schedules),
		strings.Count(s.must("consume NAME --until end"), "\n"))
}

func storedOptions(s *interfaceSession, _ interfaceReply) (text string) {
	var page httpapi.Page
	s.decode(s.must("GET /v1/schedules?topic=NAME&id=a"), &page)
	for _, one := range page.Schedules {
		r := one.Recurrence
		text += fmt.Sprintln(int64(one.DueMs)-r.JitterOffsetMs, r.Cron, r.Tz, r.Count, int64(r.UntilMs), r.Overlap,
			r.JitterMs, r.MaxLatenessMs)
	}
	return text
}

const noRecord, onePending, oneDelivered = "0 pending, 0 delivered", "1 pending, 0 delivered", "0 pending, 1 delivered"

// recordCases has four spellings, because two commands store records.
var recordCases = []struct {
	name, config, produce, put, http, apply string

	state       func(*interfaceSession, interfaceReply) string
	want        interfaceOutcome
	differences map[string]interfaceOutcome
}{
	{
		name: "options", config: "chronos.schedule.max.delay.ms=3000000000000", state: storedOptions,
		put: "--id a --cron '0 9 * * *' --tz Asia/Tokyo --start 2100-01-01T08:00 --until 4200000000000 -n 3 " +
			"--overlap skip --jitter 1m --max-lateness 1h",
		http: `"schedule":{"id":"a","cron":"0 9 * * *","tz":"Asia/Tokyo","start":"2100-01-01T08:00",` +
			`"until":4200000000000,"count":3,"overlap":"skip","jitter":"1m","max_lateness":"1h"}`,
		apply: `cron: "0 9 * * *", tz: Asia/Tokyo, start: "2100-01-01T08:00", until: 4200000000000, count: 3, ` +
			"overlap: skip, jitter: 1m, max-lateness: 1h",
		want: interfaceOutcome{state: "4102444800000 0 9 * * * Asia/Tokyo 3 4200000000000 skip 60000 3600000\n"},
	},
	{
		name: "delay", produce: "--in 1h", put: "--in 1h", http: `"schedule":{"in":"1h"}`,
		want: interfaceOutcome{state: onePending},
	},
	{
		name: "empty delay", produce: "--in ''", put: "--in ''", http: `"schedule":{"in":""}`,
		want: interfaceOutcome{state: noRecord, refusal: "has no value"},
	},
	{
		name: "empty time", produce: "--at ''", put: "--at ''", http: `"schedule":{"due":""}`, apply: `every: 1h, at: ""`,
		want: interfaceOutcome{state: noRecord, refusal: "has no value"},
	},
	{
		name: "too far", config: "chronos.schedule.max.delay.ms=60000",
		produce: "--in 1h -z zstd", put: "--in 1h", http: `"schedule":{"in":"1h"}`, apply: "every: 1h",
		want: interfaceOutcome{state: noRecord, refusal: "chronos.schedule.max.delay.ms=60000"},
	},
	{
		name: "no key", config: "cleanup.policy=compact",
		produce: "--in 1h", put: "--in 1h", http: `"schedule":{"in":"1h"}`, apply: "every: 1h",
		want: interfaceOutcome{state: noRecord, refusal: "key"},
	},
	{
		name: "another dialect", produce: "-H 'chronos-schedule-cron=0 15 10 ? * 6'", put: "--cron '0 15 10 ? * 6'",
		http: `"schedule":{"cron":"0 15 10 ? * 6"}`, apply: `cron: "0 15 10 ? * 6"`,
		want: interfaceOutcome{state: noRecord, refusal: "day 6 is SAT in cron, but FRI in Quartz"},
	},
	{
		name: "no such hour", put: "--id a --cron '0 24-6 * * *'", http: `"schedule":{"id":"a","cron":"0 24-6 * * *"}`,
		apply: `cron: "0 24-6 * * *"`, want: interfaceOutcome{state: noRecord, refusal: "there is no hour 24"},
	},
	{
		name: "no unit", produce: "--in 3600", put: "--every 3600", http: `"schedule":{"every":"3600"}`, apply: "every: 3600",
		want: interfaceOutcome{state: noRecord, refusal: "has no unit; write one, as in 3600s"},
	},
	{
		name: "milliseconds in a header", produce: "-H chronos-schedule-delay=3600000",
		http: `"headers":{"chronos-schedule-delay":"3600000"}`, want: interfaceOutcome{state: onePending},
	},
	{
		name: "scheduling off", config: "chronos.schedule.enable=false",
		produce: "--in 1h", put: "--in 1h", http: `"schedule":{"in":"1h"}`, apply: "every: 1h",
		want: interfaceOutcome{state: noRecord, refusal: "chronos.schedule.enable=false"},
	},
	{
		name: "ordinary header", config: "chronos.schedule.enable=false", produce: "-H chronos-schedule-delay=1h",
		http: `"headers":{"chronos-schedule-delay":"1h"}`, want: interfaceOutcome{state: oneDelivered},
	},
	{
		name: "deduplication off", config: "chronos.dedup.enable=false",
		put: "--in 1h --message-id m", http: `"idempotency_key":"m"`,
		want: interfaceOutcome{state: noRecord, refusal: "chronos.dedup.enable=false"},
	},
}

func TestInterfacesAgreeOnRecords(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	var all []interfaceCase
	for _, r := range recordCases {
		add := func(name, via, arguments string, c interfaceCase) {
			c.name, c.given, c.state, c.want = r.name+"/"+name, []string{"topic create NAME"}, r.state, r.want
			if r.state == nil {
				c.state = storedRecords
			}
			if r.config != "" {
				c.given[0] += " --config " + r.config
			}
			if other, differs := r.differences[name]; differs {
				c.differences = map[string]interfaceOutcome{via: other}
			}
			if arguments != "" {
				all = append(all, c)
			}
		}
		add("produce", "command", r.produce, interfaceCase{command: "produce NAME " + r.produce + " <<< x"})
		add("put", "command", r.put, interfaceCase{command: putRecord + r.put})
		add("http", "http", r.http, interfaceCase{http: postRecord + r.http + "}"})
		add("apply", "apply", r.apply, interfaceCase{apply: declareRecord + r.apply + "}"})
	}
	compareInterfaces(t, all)
}
