package besidekafka

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/apachekafka"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestPlainKafka(t *testing.T) {
	harness.Parallel(t)
	k := startKafka(t, apachekafka.Node{})
	for name, test := range map[string]func(*testing.T, string){
		"first record": checkFirstRecord, "refusals": checkRefusals, "alert": checkAlert, "systemd": checkUnit,
		"restored source": checkRestoredSource, "restored target": checkRestoredTarget, "older disk": checkOlderDisk,
		"restored target topic": checkRestoredTargetTopic, "workflows": checkWorkflows,
	} {
		t.Run(name, func(t *testing.T) {
			harness.Parallel(t)
			test(t, k.addr)
		})
	}
}

// The commands run without a pause, as if they were pasted.
func checkFirstRecord(t *testing.T, kafka string) {
	addrs := []string{"localhost:9092", kafka, "localhost:9192", freeAddr(t)}
	script := harness.Snippet(t, page, "# Delay a record", append(addrs, "localhost:8180", freeAddr(t))...)
	if n := strings.Count(script, "\n"); n != 5 {
		t.Errorf("the page needs %d commands", n)
	}
	h, out := newHome(t), ""
	for line := range strings.Lines(script) {
		if command, isJob := strings.CutSuffix(line, " &\n"); isJob {
			h.spawn(command)
		} else {
			out = h.run(0, line)
			t.Log(out)
		}
	}
	sent, delivered := at(t, kafka).want("reminders.in", "hello")[0], at(t, kafka).want("reminders", "hello")[0]
	if delay := delivered.Timestamp.Sub(sent.Timestamp); delay < 10*time.Second || !strings.HasSuffix(out, "hello\n") {
		t.Errorf("the consumer prints %q after %v", out, delay)
	}
	h.run(0, harness.Snippet(t, page, "# Cancel a record", addrs...))
	must(t, harness.Eventually(testenv.Patience, func() error {
		const history = "chronos schedule history --topic reminders --id invoice-7 --bootstrap"
		if out := h.run(0, history, addrs[3], "|| true"); !strings.Contains(out, "cancelled") {
			return errors.New(out)
		}
		return nil
	}))
}

func checkRefusals(t *testing.T, kafka string) {
	h, s, k := newHome(t), harness.Start(t, harness.Options{}), at(t, kafka)
	k.create("strict", 1, map[string]*string{"cleanup.policy": new("compact"), "max.message.bytes": new("2000")})
	large, future := strings.Repeat("x", 3000), record("f", "future")
	future.Timestamp = time.Now().Add(24 * time.Hour)
	at(t, s.Addr()).create("strict", 1, map[string]*string{"message.timestamp.after.max.ms": new("999999999")})
	at(t, s.Addr()).produce("strict", record("a", "a"), record("l", large, "trace", "7"), record("b", "b"),
		kgo.StringRecord("keyless"), record("c", "c"), future, record("d", "d"))
	r := h.relay(s.Addr(), kafka, "strict")
	r.awaitProblem("offset 1,", "MESSAGE_TOO_LARGE", "--rejected-topic")
	k.want("strict", "a")
	must(t, r.Stop())

	r = h.relay(s.Addr(), kafka, "strict --rejected-topic rejected")
	k.want("strict", "a", "b", "c", "d")
	rejected := k.want("rejected", large, "keyless", "future")
	for i, reason := range []string{"MESSAGE_TOO_LARGE", "without key", "INVALID_TIMESTAMP"} {
		one := rejected[i]
		if !strings.Contains(header(one, "relay-reason"), reason) || header(one, "relay-offset") != strconv.Itoa(2*i+1) {
			t.Errorf("the record that is rejected for %s has the headers %s", reason, one.Headers)
		}
	}
	if header(rejected[0], "original-trace") != "7" {
		t.Errorf("the original header is missing in %s", rejected[0].Headers)
	}
	r.awaitWell("active")
	must(t, r.Stop())
}

func checkAlert(t *testing.T, kafka string) {
	h := newHome(t)
	r := h.relay(kafka, harness.Start(t, harness.Options{}).Addr(), "absent")
	r.awaitProblem("topic absent does not exist")
	metrics, err := harness.Scrape(r.httpAddr)
	must(t, err)
	for _, name := range regexp.MustCompile(`chronos_relay_\w+`).FindAllString(readFile(t, "../../docs/"+page), -1) {
		_, err := metrics.Sum(name)
		must(t, err)
	}
	need(t, "promtool")
	expression := strconv.Quote(harness.Snippet(t, page, "# Alert after five minutes"))
	h.write("rules.yaml", "groups: [{name: relay, rules: [{alert: Relay, expr: "+expression+"}]}]")
	h.run(0, "promtool check rules rules.yaml")
}

// Waiting out a throttle inside a transaction would let that time out, and repeat its records.
func TestAQuotaAbortsNothing(t *testing.T) {
	harness.Parallel(t)
	h, s, kafka := newHome(t), harness.Start(t, harness.Options{}), startKafka(t, apachekafka.Node{}).addr
	_, err := kadm.NewClient(at(t, kafka).open()).AlterClientQuotas(bounded(t), []kadm.AlterClientQuotaEntry{{
		Entity: kadm.ClientQuotaEntity{{Type: "client-id", Name: new("chronos-relay")}},
		Ops:    []kadm.AlterClientQuotaOp{{Key: "producer_byte_rate", Value: 100_000}},
	}})
	must(t, err)
	r := h.relay(s.Addr(), kafka, "burst")
	for i := range 30 { // Small rounds must not raise the size of a later one.
		at(t, s.Addr()).send("burst", "small")
		r.awaitCopied(i + 1)
	}
	var burst []*kgo.Record
	for i := range 6000 {
		burst = append(burst, record(strconv.Itoa(i), strings.Repeat("x", 1000)))
	}
	at(t, s.Addr()).produce("burst", burst...)
	r.awaitCopied(30 + len(burst))
	at(t, s.Addr()).send("burst", "last")
	count, consumer := 0, at(t, kafka).open(kgo.ConsumeTopics("burst"))
	for ctx, hasLast := bounded(t), false; !hasLast && ctx.Err() == nil; {
		consumer.PollFetches(ctx).EachRecord(func(r *kgo.Record) { count, hasLast = count+1, string(r.Value) == "last" })
	}
	if want := 30 + len(burst) + 1; count != want {
		t.Errorf("a consumer with default settings has read %d records, want %d", count, want)
	}
}
