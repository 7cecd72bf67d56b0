package integration

import (
	"bufio"
	"cmp"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// shareOperator runs chronos commands for one share group, which has a job topic and a dead-letter
// topic.
type shareOperator struct {
	t            *testing.T
	brokers      []*harness.Server
	turn         int // each command goes to the next broker
	client       *kgo.Client
	group, topic string
}

// longLock is a group config that outlasts every wait, so that no expiry can hide a job that a worker has dropped
// or kept. The brokers need the flag allowLongLocks.
const (
	longLock       = "share.record.lock.duration.ms=3600000"
	allowLongLocks = "--group-share-max-record-lock-duration=1h"
)

func newShareOperator(t *testing.T, brokers []*harness.Server, configs ...string) *shareOperator {
	t.Helper()
	d := &shareOperator{t: t, brokers: brokers, group: t.Name(), topic: topicName(t)}
	d.client = newClient(t, brokers[0].Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	d.must("topic", "create", d.topic, "--partitions", "3")
	d.must("topic", "create", "dlq."+d.topic, "--partitions", "2", "--config", "errors.deadletterqueue.group.enable=true")
	d.configure(append(configs, "share.auto.offset.reset=earliest", "errors.deadletterqueue.topic.name=dlq."+d.topic)...)
	return d
}

// configure sets group configs and waits until all brokers have applied them, and therefore all
// earlier metadata changes.
func (d *shareOperator) configure(configs ...string) {
	d.t.Helper()
	line := []string{"share", "config", d.group}
	for _, config := range configs {
		line = append(line, "--config", config)
	}
	d.must(line...)
	name, value, _ := strings.Cut(configs[len(configs)-1], "=")
	for range d.brokers {
		d.await(fmt.Sprintf(`{"name":%q,"value":%q,"set":true}`, name, value), "share", "config", d.group, "-o", "json")
	}
}

func (d *shareOperator) command(line ...string) *exec.Cmd {
	d.t.Helper()
	binary, err := harness.Binary()
	if err != nil {
		d.t.Fatal(err)
	}
	d.turn++
	broker := d.brokers[d.turn%len(d.brokers)]
	address := []string{"--http", broker.HTTPAddr()}
	if line[0] != "share" && line[0] != "schedule" || slices.Contains([]string{"config", "work", "push"}, line[1]) {
		address = []string{"--bootstrap", broker.Addr()}
	}
	return exec.CommandContext(testContext(d.t), binary, slices.Concat(line[:2], address, line[2:])...)
}

// must runs a command that must succeed and returns its standard output.
func (d *shareOperator) must(line ...string) string {
	d.t.Helper()
	cmd, output := d.command(line...), new(strings.Builder)
	cmd.Stderr = output
	out, err := cmd.Output()
	if err != nil || strings.Contains(output.String(), "may be redelivered") {
		d.t.Fatalf("%q: %v: %s%s", line, err, out, output)
	}
	return string(out)
}

// checkOutput runs a command and returns an error unless its exit status matches fails and its
// output contains want. Runs of white space in the output count as one space.
func (d *shareOperator) checkOutput(fails bool, want string, line ...string) error {
	out, err := d.command(line...).CombinedOutput()
	if (err != nil) != fails || !strings.Contains(strings.Join(strings.Fields(string(out)), " "), want) {
		return fmt.Errorf("%q: want %q in (exit: %v)\n%s", line, want, fmt.Sprint(err), out)
	}
	return nil
}

func (d *shareOperator) want(want string, line ...string) {
	d.t.Helper()
	if err := d.checkOutput(false, want, line...); err != nil {
		d.t.Fatal(err)
	}
}

func (d *shareOperator) wantFailure(want string, line ...string) {
	d.t.Helper()
	if err := d.checkOutput(true, want, line...); err != nil {
		d.t.Fatal(err)
	}
}

func (d *shareOperator) eventually(try func() error) {
	d.t.Helper()
	if err := harness.Eventually(testenv.Patience, try); err != nil {
		d.t.Fatal(err)
	}
}

func (d *shareOperator) await(want string, line ...string) {
	d.t.Helper()
	d.eventually(func() error { return d.checkOutput(false, want, line...) })
}

// put produces jobs round-robin to the partitions. Each job's key and message ID derive from its
// value.
func (d *shareOperator) put(values ...string) {
	d.t.Helper()
	var records []*kgo.Record
	for i, value := range values {
		records = append(records, &kgo.Record{
			Topic: d.topic, Partition: int32(i % 3), Key: []byte(value), Value: []byte(value),
			Headers: []kgo.RecordHeader{{Key: "chronos-message-id", Value: fmt.Appendf(nil, "%x", value)}},
		})
	}
	produceSync(d.t, d.client, records...)
}

// work runs script in a worker for len(want) deliveries. The sorted output lines must equal want.
func (d *shareOperator) work(script string, want ...string) {
	d.t.Helper()
	out := d.must("share", "work", d.group, d.topic, "--count", fmt.Sprint(len(want)), "--", "sh", "-c", script)
	if got := slices.Sorted(strings.SplitSeq(strings.TrimSpace(out), "\n")); !slices.Equal(got, want) {
		d.t.Fatalf("the jobs have printed %q; want %q", got, want)
	}
}

// metric waits until a chronos_share_ series, summed over all brokers, equals want. In series, %q
// stands for the group.
func (d *shareOperator) metric(series string, want float64) {
	d.t.Helper()
	d.sum("chronos_share_"+fmt.Sprintf(series, d.group), want)
}

func (d *shareOperator) sum(series string, want float64) {
	d.t.Helper()
	d.within(series, want, want)
}

func (d *shareOperator) within(series string, least, most float64) {
	d.t.Helper()
	d.eventually(func() error {
		sum := 0.0
		for _, broker := range d.brokers {
			sum += broker.Metrics()[series]
		}
		if sum < least || sum > most {
			return fmt.Errorf("%s is %v; want %v to %v", series, sum, least, most)
		}
		return nil
	})
}

func (d *shareOperator) awaitDeadLetters(n int) {
	d.t.Helper()
	d.metric("dead_letters_total{group=%q}", float64(n))
}

func TestShareOperator(t *testing.T) {
	harness.Parallel(t)
	for _, size := range []int{1, 3} {
		t.Run(fmt.Sprint(size), func(t *testing.T) {
			harness.Parallel(t)
			args := []string{"--group-share-min-record-lock-duration", "1s"}
			var brokers []*harness.Server
			if size == 1 {
				brokers = append(brokers, harness.Start(t, harness.Options{Args: args}))
			} else {
				c := harness.StartSettledCluster(t, size, args...)
				brokers = c.Brokers
			}
			for name, test := range map[string]func(*testing.T, []*harness.Server){
				"day": testShareBasics, "long": testShareLongJob, "lost": testShareLostRecords, "large": testShareLargeRedrive,
				"lock":      testShareLostLock,
				"broken":    testShareBrokenWorker,
				"killed":    testShareKilledWorker,
				"refused":   testShareRejectedRedrive,
				"inflated":  testShareCompressedRedrive,
				"one-group": testShareRedriveForOneGroup,
				"pages":     testJobPages,
				"unstored":  testJobListStoresNothing,
				"bounded":   testJobScansAreBounded,
				"racing":    testConcurrentRedrives,
				"options":   testRedriveKeepsJobOptions,
				"posted":    testCancellationOverHTTP,
				"later":     testCancellationAfterRetryAfter,
				"repeated":  testRepeatedRedriveFailures,
				"retention": testShareRetention,
				"copies":    func(t *testing.T, all []*harness.Server) { testShareRedrive(t, all, true) },
				"no-copies": func(t *testing.T, all []*harness.Server) { testShareRedrive(t, all, false) },
			} {
				t.Run(name, func(t *testing.T) { test(t, brokers) })
			}
			// This subtest runs last, because it leaves a broker down.
			t.Run("crash", func(t *testing.T) { testShareCrash(t, brokers) })
		})
	}
}

// testShareBasics processes jobs, describes the group and resets its offsets.
func testShareBasics(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "share.delivery.count.limit=2")
	d.wantFailure("there is no such share group", "share", "describe", d.group)
	d.put("0", "1", "65")
	const job = `v=$(cat); echo $CHRONOS_JOB_PARTITION $CHRONOS_JOB_OFFSET $CHRONOS_JOB_KEY $CHRONOS_JOB_DELIVERY; `
	d.wantFailure("cannot be started", "share", "work", d.group, d.topic, "--", "no-such-program")
	d.wantFailure("there is no topic", "share", "work", d.group, "no-such-topic", "--", "cat")
	d.work(job+`test $CHRONOS_JOB_TOPIC = `+d.topic+` && exit $v`, "0 0 0 1", "1 0 1 1", "1 0 1 2", "2 0 65 1")
	d.awaitDeadLetters(2)
	for series, want := range map[string]float64{
		"delivered_records_total{group=%q}": 4, "redelivered_records_total{group=%q}": 1,
		"archived_records_total{group=%q}": 2, `acknowledged_records_total{group=%q,how="accepted"}`: 1,
		`acknowledged_records_total{group=%q,how="released"}`: 2, `acknowledged_records_total{group=%q,how="rejected"}`: 1,
	} {
		d.metric(series, want)
	}
	d.await("Empty, 0 members, lag 0; dead letters go to dlq."+d.topic, "share", "describe", d.group)
	for range brokers {
		d.want(d.group+" Empty", "share", "list")
	}
	d.wantFailure("use chronos queue describe", "group", "describe", d.group)
	d.wantFailure("use chronos share reset", "group", "reset", d.group, "--topic", d.topic, "--to-latest")

	d.want(d.topic+" 2 1 0 nothing was changed", "share", "reset", d.group, "--to-earliest", "--dry-run")
	d.want("lag 0", "share", "describe", d.group)
	d.want(d.topic+" 2 1 0", "share", "reset", d.group, "--to-datetime", "2020-01-01T00:00:00Z")
	d.want(d.topic+" 2 0 1", "share", "reset", d.group, "--topic", d.topic, "--partition", "2", "--to-offset", "99")
	d.wantFailure("has no partition 3", "share", "reset", d.group, "--topic", d.topic, "--partition", "3", "--to-latest")
	d.configure("chronos.share.retry.backoff.ms=600000")
	d.work(job+"exit $v", "0 0 0 1", "1 0 1 1")
	d.want(d.topic+" 1 0 1 1 0 0 1 0", "share", "describe", d.group)
	d.metric("waiting_records{group=%q}", 1) // The group has no members here.
	d.sum(fmt.Sprintf("kafka_consumergroup_lag_sum{consumergroup=%q,topic=%q}", d.group, d.topic), 1)
	d.want(d.topic+" 1 0 1", "share", "reset", d.group, "--to-latest")
	d.put("no\x00variable")
	d.work(`echo "[$CHRONOS_JOB_KEY]" $(wc -c)`, "[] 11")

	d.must("share", "config", d.group, "--default", "errors.deadletterqueue.topic.name")
	d.eventually(func() error {
		return d.checkOutput(true, "has no dead-letter topic", "share", "redrive", d.group, "--dry-run")
	})
	d.want(d.topic+" 0 - 0", "share", "reset", d.group+"-new", "--topic", d.topic, "--to-earliest")
	d.wantFailure("want 0 or more", "share", "reset", d.group, "--to-offset", "-1")
	d.must("group", "reset", d.group+"-plain", "--topic", d.topic, "--to-earliest")
	for range brokers {
		d.wantFailure("is a classic group", "share", "reset", d.group+"-plain", "--topic", d.topic, "--to-latest",
			"--dry-run")
	}
}

// testShareLongJob checks that a worker renews the lock of a long job, does not prefetch, and
// finishes the job after a signal.
func testShareLongJob(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "share.record.lock.duration.ms=3000")
	d.put("a", "b", "c", "d")
	cmd, lines, gate := d.startJob(nil)
	d.wantFailure("has 1 members", "share", "reset", d.group, "--to-latest")
	d.within(fmt.Sprintf("chronos_share_oldest_unacknowledged_seconds{group=%q}", d.group), 5, 60)
	d.metric("in_flight_records{group=%q}", 1)
	var described struct {
		State   string
		Members []struct{ Topics []string }
	}
	if out := d.must("share", "describe", d.group, "-o", "json"); json.Unmarshal([]byte(out), &described) != nil ||
		fmt.Sprint(described) != "{Stable [{["+d.topic+"]}]}" || strings.Count(out, `"in_flight":1`) != 1 {
		t.Errorf("described as %s", out)
	}
	d.signal(cmd)
	d.awaitLine(lines, "stopping")
	_ = gate.Close()
	if lines.Scan() || cmd.Wait() != nil {
		t.Fatalf("the worker says %q, and ends with %v", lines.Text(), cmd.ProcessState)
	}
	d.metric("expired_locks_total{group=%q}", 0)
	d.want("Empty, 0 members", "share", "describe", d.group)
	d.work("echo $CHRONOS_JOB_DELIVERY", "1", "1", "1")
	d.want("lag 0", "share", "describe", d.group)
}

// startJob starts a worker whose first job runs until gate is closed. It reads the worker's
// standard error until the job has started and all texts in wantLines have appeared, and returns a
// scanner for the rest.
func (d *shareOperator) startJob(
	flags []string, wantLines ...string,
) (cmd *exec.Cmd, lines *bufio.Scanner, gate io.Closer) {
	d.t.Helper()
	r, w, err := os.Pipe()
	if err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { _, _ = r.Close(), w.Close() })
	cmd = d.command(slices.Concat([]string{"share", "work", d.group, d.topic}, flags,
		[]string{"--", "sh", "-c", "cat <&3 & echo begun >&2; wait $!"})...)
	cmd.ExtraFiles, cmd.SysProcAttr = []*os.File{r}, &syscall.SysProcAttr{Setpgid: true}
	output, err := cmd.StderrPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		d.t.Fatal(err)
	}
	lines = bufio.NewScanner(output)
	d.awaitLine(lines, append(wantLines, "begun")...)
	return cmd, lines, w
}

// awaitLine reads lines until each text in want has appeared, in any order.
func (d *shareOperator) awaitLine(lines *bufio.Scanner, want ...string) {
	d.t.Helper()
	for lines.Scan() {
		d.t.Log(lines.Text())
		want = slices.DeleteFunc(want, func(text string) bool { return strings.Contains(lines.Text(), text) })
		if len(want) == 0 {
			return
		}
	}
	d.t.Fatalf("the worker has not said %q", want)
}

// signal sends SIGINT to the worker's process group, as Ctrl-C does.
func (d *shareOperator) signal(worker *exec.Cmd) {
	d.t.Helper()
	if err := syscall.Kill(-worker.Process.Pid, syscall.SIGINT); err != nil {
		d.t.Fatal(err)
	}
}

// testShareLostLock checks that a worker that cannot renew its lock kills the job when the lock
// expires.
func testShareLostLock(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "share.record.lock.duration.ms=3000", "share.renew.acknowledge.enable=false")
	d.put("a")
	cmd, lines, _ := d.startJob([]string{"--count", "1"}, "the lock was not renewed")
	d.awaitLine(lines, "killed and not accepted, because the lock is lost: it was not renewed in time")
	// A surviving child process of the job would keep standard error open.
	if lines.Scan() || cmd.Wait() != nil {
		t.Fatalf("the worker says %q, and ends with %v", lines.Text(), cmd.ProcessState)
	}
	d.configure("share.record.lock.duration.ms=30000")
	d.work("echo $CHRONOS_JOB_DELIVERY", "2")
}

// testShareKilledWorker checks that a job dies with its worker. Otherwise it would run concurrently
// with the redelivery.
func testShareKilledWorker(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	d.put("a")
	cmd := d.command("share", "work", d.group, d.topic, "--", "sh", "-c", "cat; tail -f /dev/null & echo begun; wait")
	out, err := cmd.StdoutPipe()
	if err = cmp.Or(err, cmd.Start()); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	d.awaitLine(lines, "begun")
	_ = cmd.Process.Kill()
	_ = out.(*os.File).SetReadDeadline(time.Now().Add(testenv.Patience))
	if lines.Scan() || lines.Err() != nil {
		t.Errorf("the job still has its output: %v", lines.Err())
	}
	_ = cmd.Wait()
	d.work("echo $CHRONOS_JOB_DELIVERY", "2")
}

// testShareBrokenWorker checks that a worker in which no job can succeed exits after its first job.
func testShareBrokenWorker(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	d.put("a")
	d.wantFailure("it exited with 127", "share", "work", d.group, d.topic, "--", "sh", "-c", "./no-such-program")
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	_ = r.Close()
	defer w.Close()
	cmd, output := d.command("share", "work", d.group, d.topic, "--", "cat"), new(strings.Builder)
	cmd.Stdout, cmd.Stderr = w, output
	if _ = cmd.Run(); cmd.ProcessState.ExitCode() != 1 ||
		!strings.Contains(output.String(), "output pipe of the command is closed") {
		t.Fatalf("the worker says %q, and ends with %v", output, cmd.ProcessState)
	}
	d.work("echo $CHRONOS_JOB_DELIVERY", "3")

	// After a successful job, a worker tolerates one job that names a missing program, but exits after
	// two.
	for _, programs := range [][]string{{"true", "./none", "true"}, {"true", "./none", "./none"}} {
		d.configure("chronos.share.retry.backoff.ms=600000")
		for _, program := range programs {
			produceSync(t, d.client, &kgo.Record{Topic: d.topic, Value: []byte(program)})
		}
		out, err := d.command("share", "work", d.group, d.topic, "--count", "3", "--", "sh").CombinedOutput()
		if (err == nil) != (programs[2] == "true") {
			t.Errorf("%v: %v: %s", programs, err, out)
		}
	}
}

// testShareCrash kills the partition leader while a worker holds a record. The worker must survive
// and receive the record again.
func testShareCrash(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	d.put("a")
	cmd, lines, gate := d.startJob([]string{"--count", "2"})
	leader := slices.IndexFunc(brokers, func(b *harness.Server) bool {
		return b.Metrics()[fmt.Sprintf("chronos_share_in_flight_records{group=%q}", d.group)] == 1
	})
	brokers[leader].Kill()
	_ = gate.Close()
	d.awaitLine(lines, "not accepted")
	if len(brokers) == 1 {
		brokers[0].Up()
	} else {
		d.brokers = slices.Delete(slices.Clone(brokers), leader, leader+1)
	}
	d.awaitLine(lines, "begun")
	if err := cmd.Wait(); err != nil {
		t.Fatal(err)
	}
	d.await("Empty, 0 members, lag 0", "share", "describe", d.group)
	if len(brokers) > 1 {
		d.redriveWithoutIDs()
	}
}

// testShareRedrive dead-letters and redrives records twice. Their message IDs must not make them
// duplicates.
func testShareRedrive(t *testing.T, brokers []*harness.Server, copies bool) {
	d := newShareOperator(t, brokers, fmt.Sprint("errors.deadletterqueue.copy.record.enable=", copies))
	d.put("a", "b", "c", "d")
	produceSync(t, d.client, &kgo.Record{Topic: "dlq." + d.topic, Value: []byte("no letter")})
	const job = "echo $(cat) $CHRONOS_JOB_KEY $CHRONOS_JOB_PARTITION $CHRONOS_JOB_DELIVERY"
	all := []string{"a a 0 1", "b b 1 1", "c c 2 1", "d d 0 1"}
	d.work(job+"; exit 65", all...)
	d.awaitDeadLetters(4)
	d.want("5 dead-letter records left", "share", "redrive", d.group, "--dry-run")
	d.want("redriven: 1 record from dlq."+d.topic+"; from other groups: 1; lost: 0; remaining: 3",
		"share", "redrive", d.group, "--limit", "1")
	d.want("redriven: 3 records", "share", "redrive", d.group)
	d.want("redriven: 0 records", "share", "redrive", d.group)
	d.work(job+"; exit 65", all...)
	d.awaitDeadLetters(8)
	d.want(`"sent":4,"others":0,"lost":0,"left":0`, "share", "redrive", d.group, "-o", "json")
	d.work(job, all...)
	d.want("redriven: 0 records", "share", "redrive", d.group)

	// Deleting the group simulates a crash before the redrive saved its progress.
	d.await("lag 0", "share", "describe", d.group)
	d.must("group", "delete", d.group)
	d.must("share", "reset", d.group, "--topic", d.topic, "--to-latest")
	d.configure(fmt.Sprint("errors.deadletterqueue.topic.name=dlq.", d.topic))
	d.want("redriven: 8 records", "share", "redrive", d.group)
	d.want("lag 0", "share", "describe", d.group)
}

// testShareCompressedRedrive lets two jobs die and come back twice. One fits max.message.bytes only
// when it is compressed, and the other one exceeds a limit that was lowered later.
func testShareCompressedRedrive(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	client := newClient(t, brokers[0].Addr(), kgo.ProducerBatchMaxBytes(8<<20),
		kgo.ProducerBatchCompression(kgo.GzipCompression()), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	noise := make([]byte, 1_048_000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	produceSync(t, client, &kgo.Record{Topic: d.topic, Value: make([]byte, 5_000_000)})
	produceSync(t, client, &kgo.Record{Topic: d.topic, Value: noise})
	d.must("topic", "alter", d.topic, "--config", "max.message.bytes=1000",
		"--config", "max.decompressed.message.bytes=1000")
	for deaths := range 2 {
		d.work("echo $(wc -c); exit 65", "1048000", "5000000")
		d.awaitDeadLetters(2 + 2*deaths)
		d.want("redriven: 2 records", "share", "redrive", d.group)
	}
	d.work("echo $(wc -c)", "1048000", "5000000")
	known, err := harness.Metadata(brokers[0].Addr(), "dlq."+d.topic)
	if err != nil {
		t.Fatal(err)
	}
	leader := brokers[0]
	if len(brokers) > 1 {
		leader = brokers[known.Topics[0].Partitions[0].Leader-1]
	}
	for _, r := range storedRecords(t, leader.Addr(), "dlq."+d.topic, 4) {
		if len(r.Value) < len(noise) {
			t.Errorf("a dead letter has %d bytes, and the headers %q", len(r.Value), r.Headers)
		}
	}
}

// testShareRejectedRedrive checks that a redrive names a record that the topic rejects and sends the
// others, and that a retry sends no record twice.
func testShareRejectedRedrive(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers)
	for _, key := range [][]byte{[]byte("a"), nil, []byte("c")} {
		produceSync(t, d.client, &kgo.Record{Topic: d.topic, Key: key, Value: append([]byte("v"), key...)})
	}
	d.work("echo $(cat); exit 65", "v", "va", "vc")
	d.awaitDeadLetters(3)
	d.must("topic", "alter", d.topic, "--config", "cleanup.policy=compact")
	d.configure("share.delivery.count.limit=3")
	d.want(d.topic+"-0 refuses the record from offset 1 (", "share", "redrive", d.group, "--rate", "1")
	d.work("echo $(cat)", "va", "vc")
	d.must("topic", "alter", d.topic, "--config", "cleanup.policy=delete")
	d.configure("share.delivery.count.limit=4")
	d.want("redriven: 1 record", "share", "redrive", d.group)
	d.work("echo $(cat)", "v")
	d.want("lag 0", "share", "describe", d.group)
}

// testShareLostRecords checks that a dead letter without a copy of its record counts as lost once
// the original is deleted.
func testShareLostRecords(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "errors.deadletterqueue.copy.record.enable=false")
	d.put("a", "b")
	d.work("echo $(cat); exit 65", "a", "b")
	d.awaitDeadLetters(2)
	d.deleteBelow(d.topic, 1)
	d.want(`"sent":1,"others":0,"lost":1,"left":0`, "share", "redrive", d.group, "-o", "json")
	d.work("echo $(cat)", "b")
}

// testShareRetention checks that deleted records do not count as lag, and that deleted dead letters
// are not redriven.
func testShareRetention(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "chronos.share.retry.backoff.ms=600000")
	for _, value := range []string{"65", "65", "1"} {
		d.put(value + strings.Repeat(" ", d.turn)) // The padding makes each message ID unique.
		d.work("v=$(cat); echo $v; exit $v", value)
	}
	d.awaitDeadLetters(2)
	d.put("a", "b")
	d.deleteBelow(d.topic, 4)
	d.deleteBelow("dlq."+d.topic, 1)
	d.want(d.topic+" 0 4 4 0 0 0 0 0", "share", "describe", d.group)
	d.want(`"sent":1,"others":0,"lost":0,"left":0`, "share", "redrive", d.group, "-o", "json")
}

// deleteBelow deletes the records below offset in partition 0 of a topic.
func (d *shareOperator) deleteBelow(topic string, offset int64) {
	d.t.Helper()
	var gone kadm.Offsets
	gone.AddOffset(topic, 0, offset, -1)
	responses, err := kadm.NewClient(d.client).DeleteRecords(testContext(d.t), gone)
	if err != nil || responses.Error() != nil {
		d.t.Fatal(err, responses.Error())
	}
}

// redriveWithoutIDs checks that a failed redrive step is not retried when deduplication is off,
// because a retry could duplicate records. One broker must be down.
func (d *shareOperator) redriveWithoutIDs() {
	d.client = newClient(d.t, d.brokers[0].Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner()))
	d.put("b")
	d.work("echo $(cat); exit 65", "b")
	d.awaitDeadLetters(1)
	d.must("topic", "alter", d.topic, "--config", "chronos.dedup.enable=false", "--config", "min.insync.replicas=3")
	d.configure("share.delivery.count.limit=3")
	d.wantFailure("deduplication is disabled", "share", "redrive", d.group)
}

// testShareLargeRedrive redrives a few small dead letters whose original records exceed the size
// limit of one redrive step.
func testShareLargeRedrive(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "errors.deadletterqueue.copy.record.enable=false")
	const n, size = 12, 900_000
	for range n {
		produceSync(t, d.client, &kgo.Record{Topic: d.topic, Value: make([]byte, size)})
	}
	all := slices.Repeat([]string{fmt.Sprint(size)}, n)
	d.work("echo $(wc -c); exit 65", all...)
	d.awaitDeadLetters(n)
	d.want("redriven: 12 records", "share", "redrive", d.group)
	d.work("echo $(wc -c)", all...)
	d.want("lag 0", "share", "describe", d.group)
}
