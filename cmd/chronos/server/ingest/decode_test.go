package ingest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/replication/metadata"
)

// show prints the records with nil and empty bytes told apart.
func show(records []Record) string {
	text := func(p []byte) string {
		if p == nil {
			return "nil"
		}
		return fmt.Sprintf("%q", p)
	}
	var all []string
	for _, r := range records {
		one := fmt.Sprint(r.Partition, " ", text(r.Key), " ", text(r.Value))
		for _, h := range r.Headers {
			one += " " + strings.TrimPrefix(h.Key, "chronos-") + "=" + text(h.Value)
		}
		all = append(all, one)
	}
	return strings.Join(all, "; ")
}

var validBodies = []struct{ body, key, want string }{
	{`{"value":"héllo\n"}`, "", `-1 nil "héllo\n"`},
	{" {\"Value\" : \"\", \"KEY\": \"\"}\r\n", "", `-1 "" ""`},
	{`{"value": {"n": 12345678901234567890.0, "a": [null, "<é>"]}}`, "", `-1 nil "{\"n\":12345678901234567890.0,` +
		`\"a\":[null,\"<é>\"]}"`},
	{
		`{"key":"\ud83d\ude00\ufffd","value":{"a": "\ud83d\u0041", "a":-0.0}}`, "",
		`-1 "😀�" "{\"a\":\"\\ud83d\\u0041\",\"a\":-0.0}"`,
	},
	{`{"value":7}`, "", `-1 nil "7"`},
	{`{"value":false,"tombstone":false}`, "", `-1 nil "false"`},
	{`{"value_base64":"/wA=","key_base64":"","partition":3}`, "", `3 "" "\xff\x00"`},
	{`{"key":"k","tombstone":true}`, "", `-1 "k" nil`},
	{`{"value":"","headers":{"B":"1","a":""}}`, "", `-1 nil "" B="1" a=""`},
	{
		`{"value":"","headers":[{"name":"a","value_base64":"/w=="},{"name":"a"}]}`, "",
		`-1 nil "" a="\xff" a=nil`,
	},
	{`{"value":"","headers":{"chronos-schedule-ts":null}}`, "", `-1 nil "" schedule-ts=nil`},
	{`{"schedule":{"cancel":"x"}}`, "", `-1 nil nil schedule-cancel="x"`},
	{
		`{"value":"","schedule":{"due":1900000000000,"every":"1h","count":3,"overlap":"skip","jitter":"5s"}}`, "",
		`-1 nil "" schedule-ts="1900000000000" schedule-every="1h" schedule-count="3" ` +
			`schedule-overlap="skip" schedule-jitter="5s"`,
	},
	{`{"value":"a"}`, `"k"`, `-1 nil "a" message-id="k"`},
	{
		`{"records":[{"value":"a"},{"value":"b","idempotency_key":"own"},{"value":"c"}]}`, `"k"`,
		`-1 nil "a" message-id="k#0"; -1 nil "b" message-id="own"; -1 nil "c" message-id="k#2"`,
	},
}

func TestDecode(t *testing.T) {
	for _, c := range validBodies {
		records, err := Decode([]byte(c.body), strings.Fields(c.key))
		if got := show(records); err != nil || got != c.want {
			t.Errorf("%s\ngives %s, %v\nwant  %s", c.body, got, err, c.want)
		}
	}
}

func testTarget(t testing.TB, configs map[string]string) *target {
	config, err := metadata.ParseConfigs(configs)
	if err != nil {
		t.Fatal(err)
	}
	return &target{
		name: "jobs", partitions: 4, config: config, spare: 2, now: 1_800_000_000_000,
		hasLeader: func(int32) bool { return true },
	}
}

func (t *target) decodeAndPlan(body string, keys ...string) (map[int32][]parcel, error) {
	records, err := Decode([]byte(body), keys)
	if err != nil {
		return nil, err
	}
	return t.plan(records)
}

var invalidBodies = map[string]string{
	"":                                "the body is empty",
	"{\"value\":\"caf\xe9\"}":         "not UTF-8",
	`{"value":"a"`:                    "incomplete",
	"{\n'value':1}":                   "line 2, column 1",
	`{"value":1}{"value":2}`:          "trailing data",
	`null`:                            "the body must be an object, not null",
	`[{"value":1}]`:                   `not an array; send {"value": ...} or {"records": [...]}`,
	`{}`:                              "the record has no value",
	`{"valeu":1}`:                     `unknown field "valeu"; did you mean "value"?`,
	`{"value":null}`:                  `value is null; give it a value, or send "tombstone": true`,
	`{"value":1,"key":null}`:          "key is null",
	`{"value":1,"VALUE":2}`:           "value is given twice",
	`{"value":1,"value_base64":""}`:   "mutually exclusive",
	`{"value_base64":"a-b_"}`:         "value_base64 is not standard base64",
	`{"value":1,"tombstone":true}`:    "a tombstone has no value",
	`{"tombstone":"true"}`:            "tombstone must be true or false, not a string",
	`{"value":1,"key":7}`:             "key must be a string, not a number",
	`{"value":1,"partition":-1}`:      "partition must be a whole number from 0, not -1",
	`{"value":1,"partition":"1"}`:     `not "1"`,
	`{"value":1,"headers":"a"}`:       "headers must be an object or an array",
	`{"value":1,"headers":{"a":1}}`:   `headers["a"] must be a string`,
	`{"value":1,"headers":[{}]}`:      "headers[0] has no name",
	`{"value":1,"headers":[null]}`:    "headers[0] must be an object, not null",
	`{"value":1,"schedule":{}}`:       "schedule is empty",
	`{"value":1,"idempotency_key":7}`: "idempotency_key must be a string",
	`{"records":[]}`:                  "records is empty",
	`{"records":null}`:                "records is null",
	`{"records":{}}`:                  "records must be an array",
	`{"records":[null]}`:              "records[0] must be an object, not null",
	`{"records":[{"value":1},{}]}`:    "records[1]: the record has no value",

	`{"value":"\ud83d"}`:                              "value is not valid Unicode",
	`{"value":1,"key":"\udc00a"}`:                     "key is not valid Unicode",
	`{"value":1,"idempotency_key":"\ud83d"}`:          "idempotency_key is not valid Unicode",
	`{"value":1,"headers":{"\ud83d":""}}`:             "a name in headers is not valid Unicode",
	`{"value":1,"headers":{"a":"","a":null}}`:         `headers["a"] is given twice`,
	`{"records":[{"schedule":{"cancel":"a\ud83d"}}]}`: "records[0].schedule.cancel is not valid Unicode",
	"{\"records\":[{\"key\":\"\xe9\"}]}":              "not UTF-8 in records[0].key;",

	`{"value":1,"schedule":{"every":"1h","overlap":"queue"}}`:  "schedule.overlap: ",
	`{"value":1,"schedule":{"in":"1h","jitter":"some"}}`:       "schedule.jitter: ",
	`{"records":[{"value":1}],"key":"k"}`:                      "put them into each record",
	`{"records":[{"value":1,"records":[]}]}`:                   `unknown field "records[0].records"`,
	`{"value":1,"idempotency_key":""}`:                         "idempotency_key: has no value",
	`{"value":1,"schedule":{"in":60}}`:                         "schedule.in must be a string, not a number",
	`{"value":1,"schedule":{"in":null}}`:                       "schedule.in is null",
	`{"value":1,"schedule":{"in":"soon"}}`:                     `schedule.in: "soon"`,
	`{"value":1,"schedule":{"in":"9999d"}}`:                    "schedule.in: asks for",
	`{"value":1,"schedule":{"due":1900000000}}`:                "schedule.due: ",
	`{"value":1,"schedule":{"cron":"0 0 30 2 *"}}`:             "schedule.cron: ",
	`{"value":1,"schedule":{"cron":"@daily","tz":"Mars"}}`:     "schedule.tz: ",
	`{"value":1,"schedule":{"in":"1s","due":1900000000000}}`:   "chronos-schedule-",
	`{"value":1,"headers":{"chronos-schedule-cancel":null}}`:   "chronos-schedule-cancel: is null",
	`{"value":1,"headers":{"chronos-shedule-delay":"1s"}}`:     "is not a known header",
	`{"records":[{"value":1},{"value":1,"schedule":{"a":1}}]}`: `unknown field "records[1].schedule.a"`,

	`{"records":[{"value":1,"schedule":{"id":"a"}},{"key":"","schedule":{"cancel":"a"}}]}`:            "records[1]: records[0] has",
	`{"records":[{"value":1,"schedule":{"id":"a"}},{"value":1,"partition":0,"schedule":{"id":"a"}}]}`: "another key or partition",
	`{"records":[{"schedule":{"cancel":"a"}},{"value":1,"schedule":{"id":"a","every":"1h"}}]}`:        "one of them recurs",
	`{"records":[{"value":1,"schedule":{"id":"a","every":"1h"}},{"schedule":{"cancel":"a"}}]}`:        "one of them recurs",
}

func TestRecordsWithOneIDShareAPartition(t *testing.T) {
	const cancel = `{"schedule":{"cancel":"a"}}`
	for _, fields := range []string{``, `"key":"b",`, `"key":"c",`, `"key":"d",`, `"partition":1,`, `"partition":3,`} {
		add := `{` + fields + `"value":1,"schedule":{"id":"a","in":"1h"}}`
		alone, err := testTarget(t, nil).decodeAndPlan(add)
		if err != nil {
			t.Fatal(err)
		}
		body := `{"records":[` + strings.Join([]string{cancel, cancel, add, add, cancel, add}, ",") + `]}`
		parcels, err := testTarget(t, nil).decodeAndPlan(body)
		for index := range alone {
			if err != nil || len(parcels[index]) != 1 || fmt.Sprint(parcels[index][0].records) != "[0 1 2 3 4 5]" {
				t.Errorf("%s gives %v, %v; want all in partition %d", body, parcels, err, index)
			}
		}
	}
}

func TestInvalidBodies(t *testing.T) {
	for body, want := range invalidBodies {
		_, err := testTarget(t, nil).decodeAndPlan(body)
		if !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), want) {
			t.Errorf("%q gives %v, want %q", body, err, want)
		}
	}
}

func TestLimitsAndConfigs(t *testing.T) {
	list := func(n int, element string) string { return "[" + strings.Repeat(element+",", n-1) + element + "]" }
	batchOf := func(n int) string { return `{"records":` + list(n, `{"value":1}`) + "}" }
	const plain = `{"value":1}`
	for _, c := range []struct {
		config, body string
		keys         []string
		want         error
	}{
		{"", batchOf(RecordsMax), []string{strings.Repeat("k", requestKeyBytesMax)}, nil},
		{"", batchOf(RecordsMax + 1), nil, ErrTooLarge},
		{"", `{"value":1,"headers":` + list(headersMax+1, `{"name":""}`) + "}", nil, ErrTooLarge},
		{"", plain, []string{strings.Repeat("k", requestKeyBytesMax+1)}, ErrInvalid},
		{"", plain, []string{""}, ErrInvalid},
		{"", plain, []string{"a", "a"}, ErrInvalid},
		{"", `{"value":1,"partition":4}`, nil, metadata.ErrUnknownTopic},
		{"max.message.bytes=100", `{"value":"` + strings.Repeat("v", 40) + `"}`, nil, ErrTooLarge},
		{"cleanup.policy=compact", plain, nil, ErrInvalid},
		{"chronos.dedup.enable=false", plain, []string{"k"}, ErrRefused},
		{"chronos.dedup.enable=false", `{"value":1,"idempotency_key":"k"}`, nil, ErrRefused},
		{"chronos.dedup.enable=false", `{"value":1,"schedule":{"in":"1s"}}`, nil, nil},
		{"chronos.schedule.enable=false", `{"value":1,"schedule":{"in":"1s"}}`, nil, ErrRefused},
		{"chronos.schedule.enable=false", plain, []string{"k"}, nil},
	} {
		configs := map[string]string{}
		if name, value, ok := strings.Cut(c.config, "="); ok {
			configs[name] = value
		}
		if _, err := testTarget(t, configs).decodeAndPlan(c.body, c.keys...); !errors.Is(err, c.want) {
			t.Errorf("%s %.60s %.20q gives %v, want %v", c.config, c.body, c.keys, err, c.want)
		}
	}
}

// FuzzPlan checks that a body is either refused with an error of this package, or that each of its
// records is in exactly one batch, in order.
func FuzzPlan(f *testing.F) {
	for _, c := range validBodies {
		f.Add(c.body, c.key)
	}
	for body := range invalidBodies {
		f.Add(body, "")
	}
	to := testTarget(f, map[string]string{"max.message.bytes": "400"})
	f.Fuzz(func(t *testing.T, body, key string) {
		records, err := Decode([]byte(body), strings.Fields(key))
		var parcels map[int32][]parcel
		if err == nil {
			parcels, err = to.plan(records)
		}
		if err != nil {
			if !errors.As(err, new(*kindError)) {
				t.Fatalf("%v has no kind", err)
			}
			return
		}
		total := 0
		for index, queue := range parcels {
			last := -1
			for _, p := range queue {
				total += len(p.records)
				if len(p.batch) > 400 || p.records[0] <= last || index < 0 || index > 3 {
					t.Fatalf("partition %d has a batch of %d bytes with %v", index, len(p.batch), p.records)
				}
				last = p.records[len(p.records)-1]
			}
		}
		if total != len(records) {
			t.Fatalf("%d of %d records are planned", total, len(records))
		}
	})
}

func TestABodyMayHaveAByteOrderMark(t *testing.T) {
	if got, err := Decode([]byte("\ufeff"+`{"value":"a"}`), nil); err != nil || len(got) != 1 || string(got[0].Value) != "a" {
		t.Errorf("got %+v, %v", got, err)
	}
}
