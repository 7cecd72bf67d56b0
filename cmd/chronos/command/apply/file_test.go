package apply

import (
	"encoding/binary"
	"slices"
	"strings"
	"testing"
	"unicode/utf16"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/yamlfile"
)

const clean = `name: billing
topics:
  - name: invoices
    partitions: 3
schedules:
  - id: monthly
    topic: invoices
    cron: '*/5 * * * *'
    header:
      a: "no"
      b: "007"
    value: |
      größe
      cron: * * * * *
`

func mustRead(t *testing.T, text string) *file {
	t.Helper()
	f, found := read([]byte(text))
	if len(found) > 0 {
		t.Fatalf("%v in:\n%s", found, text)
	}
	return f
}

func inUTF16(text string) string {
	var data []byte
	for _, unit := range utf16.Encode([]rune("\ufeff" + text)) {
		data = binary.LittleEndian.AppendUint16(data, unit)
	}
	return string(data)
}

func TestFilesAsPeopleSaveThem(t *testing.T) {
	replace := func(pairs ...string) string { return strings.NewReplacer(pairs...).Replace(clean) }
	const want = "größe\ncron: * * * * *\n"
	reference, _ := jobOf(mustRead(t, clean).records[0].fields)
	for name, text := range map[string]string{
		"clean":           clean,
		"byte order mark": "\ufeff" + clean,
		"UTF-16":          inUTF16(replace("\n", "\r\n")),
		"CRLF":            replace("\n", "\r\n"),
		"CR":              replace("\n", "\r"),
		"documents":       "---\n# only a comment\n---\n" + replace("schedules:", "---\nname: billing\nschedules:"),
		"bare text":       replace(`"no"`, "no", `"007"`, "007"),
		"header list":     replace(`a: "no"`, "- b=007", `b: "007"`, "- a=no"),
		"spelling":        replace("header:", "Header:", "partitions:", "PARTITIONS:"),
		"anchors": "x-a: &a {topic: other}\nx-b: &b {<<: *a, topic: invoices}\nx-c: &c '*/5 * * * *'\n" +
			replace("topic: invoices", "<<: [*b, *a]", "'*/5 * * * *'", "*c"),
		"cycle": replace("- id: monthly", "- &self\n    <<: *self\n    id: monthly"),
	} {
		t.Run(name, func(t *testing.T) {
			f := mustRead(t, text)
			if f.name != "billing" || len(f.resources) != 1 || len(f.records) != 1 {
				t.Fatalf("read %+v", f)
			}
			one := f.records[0]
			j, err := jobOf(one.fields)
			if err != nil || j.Declaration != reference.Declaration || one.jobID != (jobID{"invoices", "monthly"}) ||
				string(one.fields.Value) != want || string(valueOf(one.fields, "b")) != "007" {
				t.Errorf("read %v, %q with %q: %v", one.jobID, one.fields.Value, one.fields.Headers, err)
			}
		})
	}
}

func TestConfigsHaveTheServersSpelling(t *testing.T) {
	for text, want := range map[string]string{
		"retention.ms: 7d": "604800000", "retention.ms: 1 hour": "3600000", "retention.ms: Forever": "-1",
		"retention.ms: 0600": "600", "segment.bytes: 1.5 GB": "1500000000", "retention.bytes: 1GiB": "1073741824",
		"cleanup.policy: [compact, delete]": "compact,delete", "cleanup.policy: Compact, Delete": "compact,delete",
		"chronos.dedup.enable: off": "false", "Chronos.Dedup.Enable: TRUE": "true",
		"min.cleanable.dirty.ratio: .50": "0.5", "- retention.ms=1s": "1000",
	} {
		r := new(reader)
		roots, _ := yamlfile.Parse([]byte(text))
		got := r.configs(field{"config", 1, roots[0]}, map[string]int{})
		for _, value := range got {
			if value != want {
				t.Errorf("%s is %s, want %s", text, value, want)
			}
		}
		if len(got) != 1 {
			t.Errorf("%s gives %v: %v", text, got, r.problems)
		}
	}
}

// TestErrorsNameTheirLines expects an error on each line that has a comment, with that text.
func TestErrorsNameTheirLines(t *testing.T) {
	for _, text := range []string{
		`name: a
name: b # already on line 1
topic: [] # did you mean "topics"?
topics:
  - name: a
    partitons: 3 # did you mean "partitions"?
    retention.ms: 5 # below the key "config"
    replicas: many # want a whole number
    config:
      retension.ms: 1 # did you mean "retention.ms"?
      segment.ms: 1.000 # Not a number
      cleanup.policy: remove # must be one of
  - a # line 5 already declares a
  - a b # name: invalid topic
  - partitions: 1 # "name" is missing
  - x.y
  - x_y # collides with x.y
queues:
  - name: q
    ordered: maybe # want true or false
    dry-run: true # unknown key
    backoff: 0s
    backoff-max: 1h # "backoff-max" has no effect with "backoff" 0
    attempts: 3
    config:
      cleanup.policy: compact # a queue needs cleanup.policy=delete
    group-config:
      share.delivery.count.limit: 4 # contradicts "attempts"
  - name: r
    group: q
    attempts: 5 # the queue on line 19 has the same group
    rate: # has no value
schedules:
  - id: a
    topic: q
    cron: 61 * * * * # cron: "61 * * * *"
    tz: Berlin # tz: "Berlin" is not known
    count: 0 # would deliver nothing
    in: 5s # unknown key
    value: {"a": 1} # put quotes around
    key: !Ref b # unsupported tag
    header:
      chronos-schedule-jitter: 1s # write the key "jitter"
      chronos-declared-by: other # reserved
  - id: a # line 34 already declares the ID
    topic: q
    every: 3600 # has no unit
  - {id: b, topic: q} # needs the key "cron" or "every"
  - text # want lines of the form
`,
		"schedules: [] # needs a line such as",
		"name: ${TEAM} # was not replaced",
		"name: a\n---\nname: b # a file has only one",
		"topics: # must be a list\n  orders: {}",
		"topics:\n  - name: a\n  - name: b\n\tpartitions: 1 # indented with a tab\n  - name: c",
		"topics:\n  - name: a\n  - name: b\n   partitions: 1 # check the indentation\n  - name: c",
		"topics:\n  - a\n  - *b # unknown anchor\n  - c",
		"topics:\n  - a\n  - 'b # invalid YAML\n  - c",
		"topics:\n  - a\n  - gr\xf6\xdfe # save the file as UTF-8",
		"schedules:\n  - id: a\n    cron: */5 * * * * # needs quotes",
		"```yaml # code fence\ntopics: []",
	} {
		_, found := read([]byte(text))
		for i, line := range strings.Split(text, "\n") {
			_, want, isWanted := strings.Cut(line, " # ")
			here := slices.DeleteFunc(found.sorted(), func(p problem) bool { return p.Line != i+1 })
			if isWanted && (len(here) != 1 || !strings.Contains(here[0].Message, want)) || !isWanted && len(here) > 0 {
				t.Errorf("line %d, %q, has the errors %v", i+1, line, here)
			}
		}
	}
}

func TestOnlyAListOfSchedulesAllowsPruning(t *testing.T) {
	for text, want := range map[string]bool{
		"": false, "\ufeff\r\n": false, "# a comment\n---\n": false, "name: a": false, "name: a\nschedules:": false,
		"name: a\ntopics: [a]": false, "name: a\nschedules: []": true,
	} {
		if got := mustRead(t, text).listsRecords; got != want {
			t.Errorf("%q allows pruning: %t", text, got)
		}
	}
}

func FuzzRead(f *testing.F) {
	f.Add([]byte(clean))
	f.Add([]byte("queues: [{name: a, <<: &a {<<: *a}, config: [x], group-config: 1}, ~, [b]]\n? [a]\n: b"))
	f.Fuzz(func(t *testing.T, data []byte) {
		_, found := read(data)
		for _, p := range found {
			if p.Line < 1 {
				t.Errorf("no line: %s", p.Message)
			}
		}
	})
}
