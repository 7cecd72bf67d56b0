package main

import (
	"errors"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	commands "github.com/chronosdb/chronosdb/cmd/chronos/command"
	"github.com/chronosdb/chronosdb/log/clock"
)

// receiptTime is the local time of the produce commands whose receipts the tests compare.
var receiptTime = time.Date(2026, 1, 1, 12, 0, 0, 0, time.UTC)

// recordCommands runs produce and consume against one server.
type recordCommands struct {
	t    *testing.T
	addr string
}

func (c recordCommands) execute(cmd *cobra.Command, in string, args []string) (stdout, stderr string, err error) {
	var out, errOut strings.Builder
	cmd.SilenceErrors, cmd.SilenceUsage = true, true
	cmd.SetIn(strings.NewReader(in))
	cmd.SetOut(&out)
	cmd.SetErr(&errOut)
	cmd.SetArgs(append(args, "--bootstrap", c.addr))
	err = cmd.ExecuteContext(c.t.Context())
	return out.String(), errOut.String(), err
}

func (c recordCommands) tryProduce(in string, args ...string) (stdout, stderr string, err error) {
	return c.execute(commands.NewProduce(clock.NewManual(receiptTime)), in, args)
}

func (c recordCommands) produce(in string, args ...string) (stdout, stderr string) {
	c.t.Helper()
	stdout, stderr, err := c.tryProduce(in, args...)
	if err != nil {
		c.t.Fatalf("produce %v: %v", args, err)
	}
	return stdout, stderr
}

func (c recordCommands) consume(args ...string) string {
	c.t.Helper()
	stdout, _, err := c.execute(commands.NewConsume(clock.Real()), "", args)
	if err != nil {
		c.t.Fatalf("consume %v: %v", args, err)
	}
	return stdout
}

func writeInput(t *testing.T, text string) string {
	t.Helper()
	name := filepath.Join(t.TempDir(), "input.txt")
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return name
}

func TestProduceReadsSavedText(t *testing.T) {
	t.Parallel()
	c := recordCommands{t, start(t, t.TempDir()).kafka}
	const wide = "\xff\xfea\x00\r\x00\n\x00b\x00\r\x00\n\x00"
	file := writeInput(t, wide)
	for topic, test := range map[string]struct {
		in   string
		args []string
		want string
	}{
		"blank-line": {"a:1\nb:2\n\n", []string{"-K", ":"}, "a=1;b=2;"},
		"tab":        {"a\tb\n", []string{"-K", `\t`}, "a=b;"},
		"mark":       {"\ufeffk:v\r\n", []string{"-K", ":"}, "k=v;"},
		"utf-16":     {wide, nil, "=a;=b;"},
		"raw":        {"\ufeffa\r\n\n", []string{"--input", "raw"}, "=\ufeffa\r;=;"},
		"whole-file": {"", []string{file}, "=" + wide + ";"},
		"count":      {"", []string{"-l", "-n", "3", file, file, "unread"}, "=a;=b;=a;"},
	} {
		c.produce(test.in, append(test.args, "-t", topic)...)
		if got := c.consume("--topic", topic, "--until", "end", "-f", "%k=%s;"); got != test.want {
			t.Errorf("%s has %q, want %q", topic, got, test.want)
		}
	}
	for _, flag := range []string{"-n", "--count"} {
		if got := c.consume("count", flag, "2"); got != "a\nb\n" {
			t.Errorf("consume %s 2 prints %q", flag, got)
		}
	}
}

func TestProduceErrorCountsTheSentRecords(t *testing.T) {
	t.Parallel()
	c := recordCommands{t, start(t, t.TempDir()).kafka}
	_, _, err := c.tryProduce("", "orders", "-K", ":", "-l", writeInput(t, "a:1\n\nb:2\nc\nd:4\n"))
	wantWords(t, err, `input.txt, line 4: there is no ":"`, "sent before it: 2 records")
	_, _, err = c.tryProduce("3\n"+strings.Repeat("x", 2<<20)+"\n5\n", "orders")
	wantWords(t, err, "line 2: ", "sent in total: 1 record; stored: line 1; nothing else")
	if got := c.consume("orders", "--until", "end"); got != "1\n2\n3\n" {
		t.Errorf("the topic has %q", got)
	}
}

func TestJSONRoundTrip(t *testing.T) {
	t.Parallel()
	c := recordCommands{t, start(t, t.TempDir()).kafka}
	var want string
	for i, fields := range []string{
		`"key":null,"value":null`,
		`"key":"","value":""`,
		`"key":null,"key_base64":"/wA=","value":null,"value_base64":"//4K"`,
		`"key":"é","value":"a\r\n\u0000","headers":[{"name":"a","value":null},{"name":"a","value":""},` +
			`{"name":"` + "\ufffd" + `","value":null,"value_base64":"gA==","name_base64":"/w=="}]`,
	} {
		want += `{"topic":"orders","partition":0,"offset":` + string(rune('0'+i)) +
			`,"timestamp_ms":1767225600000,` + fields + "}\n"
	}
	c.produce("", "orders", "--input", "json", "--keep-timestamp", writeInput(t, want))
	if got := c.consume("orders", "--until", "end", "-o", "json"); got != want {
		t.Errorf("got\n%swant\n%s", got, want)
	}
	c.produce(strings.ReplaceAll(want, `"partition":0`, `"partition":7`), "fresh", "--input", "json")
	if got := c.consume("fresh", "--until", "end", "-f", "%T "); strings.Contains(got, "1767225600000") {
		t.Errorf("the timestamps are %s, want the current time", got)
	}
}

func TestAKeptTimestampMustBePlausible(t *testing.T) {
	t.Parallel()
	c := recordCommands{t, start(t, t.TempDir()).kafka}
	const line = `{"value":"a","timestamp_ms":1767225600}` + "\n"
	_, _, err := c.tryProduce(line, "orders", "--input", "json", "--keep-timestamp")
	wantWords(t, err, "line 1: timestamp_ms", "looks like Unix seconds", "1767225600000")
	c.produce(line, "orders", "--input", "json")
	if got := c.consume("orders", "--until", "end"); got != "a\n" {
		t.Errorf("the topic has %q", got)
	}
}

func TestJSONCopyOfDeliveredRecord(t *testing.T) {
	t.Parallel()
	c := recordCommands{t, start(t, t.TempDir()).kafka}
	c.produce("a\n", "orders", "--in", "1ms", "-H", "chronos-message-id=m")
	delivered := c.consume("orders", "-n", "1", "-o", "json")
	c.produce(delivered, "orders", "--input", "json", "-H", "copy=yes")
	got := strings.Split(c.consume("orders", "--until", "end", "-f", `%h\n`), "\n")
	if len(got) != 3 || !strings.Contains(got[0], "chronos-position=") || got[1] != got[0]+",copy=yes" {
		t.Fatalf("the headers are %q, want a copy with the same headers", got)
	}
	c.produce(delivered, "orders", "--input", "json", "--in", "1ms")
	positions := regexp.MustCompile(`chronos-position=[\d.]+`)
	again := positions.FindAllString(c.consume("orders", "--from", "2", "-n", "1", "-f", "%h"), -1)
	if len(again) != 1 || again[0] == positions.FindString(got[0]) {
		t.Errorf("the rescheduled copy has %q, want one new position", again)
	}
}

// TestProduceReceiptUsesTheServersClock runs produce with a clock that stands at a fixed date.
func TestProduceReceiptUsesTheServersClock(t *testing.T) {
	t.Parallel()
	c := recordCommands{t, start(t, t.TempDir()).kafka}
	began := time.Now()
	earliest := began.Add(90 * time.Minute).Truncate(time.Millisecond)
	stdout, stderr := c.produce("a\nb\n", "orders", "--in=90m")
	text := strings.TrimSuffix(strings.TrimPrefix(stderr, "scheduled: 2 records, due "), " (in 1h30m)\n")
	due, err := time.Parse(time.RFC3339, text)
	if stdout != "sent: 2 records\n" || err != nil || due.Sub(earliest).Abs() > time.Since(began)+time.Second {
		t.Errorf("produce prints %q and %q, want a due time near %v", stdout, stderr, earliest)
	}
	if _, stderr := c.produce("a\n", "orders"); stderr != "" {
		t.Errorf("an immediate record has the receipt %q", stderr)
	}
}

func TestProduceSendsAnEmptyLineWhileThePipeIsOpen(t *testing.T) {
	t.Parallel()
	addr := start(t, t.TempDir()).kafka
	expect(t, nil, "topic create live --bootstrap "+addr, 0, "created")
	cmd := command(t, "produce", "live", "--bootstrap", addr)
	pipe, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	_, err = pipe.Write([]byte("a\n\n"))
	expect(t, nil, "consume live -n 2 -f [%s] --bootstrap "+addr, 0, "[a][]")
	if err := errors.Join(err, pipe.Close(), cmd.Wait()); err != nil {
		t.Error(err)
	}
}

func TestEmptyTopicFlagIsRefused(t *testing.T) {
	t.Parallel()
	for _, line := range []string{"produce --topic= data.json", "consume --topic= orders", "consume -t orders,"} {
		expect(t, nil, line+" --bootstrap "+deadBroker(t), exitUsage, "--topic is empty")
	}
}
