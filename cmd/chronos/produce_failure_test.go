package main

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/log/clock"
)

// storedLines expands the ranges of lines that an error of chronos produce reports as stored.
func storedLines(err error) (lines []string) {
	_, text, _ := strings.Cut(err.Error(), "; stored: line")
	text, _, _ = strings.Cut(strings.TrimPrefix(text, "s"), ";")
	for span := range strings.FieldsSeq(strings.ReplaceAll(text, ",", "")) {
		from, to, _ := strings.Cut(span, "-")
		first, _ := strconv.Atoi(from)
		last, _ := strconv.Atoi(cmp.Or(to, from))
		for n := first; n <= last; n++ {
			lines = append(lines, strconv.Itoa(n))
		}
	}
	return lines
}

func TestFailedImportNamesTheStoredLines(t *testing.T) {
	c := recordCommands{t, startInProcess(t).KafkaAddr().String()}
	for i, test := range []struct{ partitions, lines, invalid int }{{1, 3, 3}, {1, 20_000, 900}, {4, 20_000, 900}} {
		topic := fmt.Sprint("orders", i)
		create := []string{"create", topic, "--partitions", fmt.Sprint(test.partitions), "--config=max.message.bytes=2000"}
		if _, _, err := c.execute(commands.NewTopic(clock.Real()), "", create); err != nil {
			t.Fatal(err)
		}
		var input strings.Builder
		for n := 1; n <= test.lines; n++ {
			if fmt.Fprintf(&input, `{"key":"%d","value":"%[1]d"`, n); n == test.invalid {
				input.WriteString(`,"headers":[{"name":"chronos-schedule-delay","value":"soon"}]`)
			}
			input.WriteString("}\n")
		}
		_, _, err := c.tryProduce(input.String(), topic, "--input", "json")
		if err == nil || strings.Contains(err.Error(), "unknown") {
			t.Fatalf("%+v: %v", test, err)
		}
		stored, named := strings.Fields(c.consume(topic, "--until", "end")), storedLines(err)
		wantWords(t, err, fmt.Sprintf(`line %d: chronos-schedule-delay: "soon"`, test.invalid))
		slices.Sort(stored)
		if slices.Sort(named); !slices.Equal(stored, named) {
			t.Errorf("%+v: the topic has %d lines, which differ from those in: %v", test, len(stored), err)
		}
	}
}
