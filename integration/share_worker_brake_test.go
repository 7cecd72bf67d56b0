package integration

import (
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// These are subtests of TestShareWorkers.

// pushQuietly starts a webhook worker whose log nobody reads.
func (d *shareOperator) pushQuietly(endpoint *hookLog) {
	d.t.Helper()
	cmd := d.command("share", "push", d.group, d.topic, "--url", endpoint.start(d.t))
	if err := cmd.Start(); err != nil {
		d.t.Fatal(err)
	}
	d.t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
}

// testPushDeployment refuses every job until the group's description shows the brake, and loses none.
func testPushDeployment(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "share.delivery.count.limit=10", "chronos.share.retry.backoff.ms=200")
	var isUp atomic.Bool
	endpoint := &hookLog{respond: func(w http.ResponseWriter, _ *http.Request, body string) {
		if n, _ := strconv.Atoi(body); !isUp.Load() {
			w.WriteHeader([]int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound}[n%3])
		}
	}}
	const jobs = 100
	d.put(numberTexts(0, jobs)...)
	d.pushQuietly(endpoint)
	d.await(`"braking":true`, "share", "describe", d.group, "-o", "json")
	isUp.Store(true)
	d.metric(`acknowledged_records_total{group=%q,how="accepted"}`, jobs)
}

// testPushFailingJobs has sound jobs behind failing ones, which must still reach the dead letters.
func testPushFailingJobs(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "share.delivery.count.limit=2")
	endpoint := &hookLog{respond: func(w http.ResponseWriter, _ *http.Request, body string) {
		if !strings.HasPrefix(body, "sound") {
			w.WriteHeader(http.StatusInternalServerError)
		}
	}}
	d.put(numberTexts(0, 100)...)
	d.put("sound 1", "sound 2", "sound 3")
	d.pushQuietly(endpoint)
	d.metric(`acknowledged_records_total{group=%q,how="accepted"}`, 3)
	d.put("sound 4")
	d.awaitDeadLetters(100)
}

func testPushWithoutBrake(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "share.delivery.count.limit=2")
	endpoint := &hookLog{respond: func(w http.ResponseWriter, _ *http.Request, _ string) {
		w.WriteHeader(http.StatusServiceUnavailable)
	}}
	push := []string{"share", "push", d.group, d.topic, "--url", endpoint.start(t)}
	d.put(numberTexts(0, 20)...)
	d.must(append(push, "-n", "40", "--no-brake")...)
	d.awaitDeadLetters(20)
	d.put(numberTexts(20, 40)...)
	d.must(append(push, "-n", "20", "--final-statuses", "410,5XX")...)
	d.awaitDeadLetters(40)
}

// testWorkDefer puts a job off more often than it has attempts.
func testWorkDefer(t *testing.T, brokers []*harness.Server) {
	d := newShareOperator(t, brokers, "share.delivery.count.limit=2")
	d.put("a")
	d.want("delivery 1: put off (exit status 75)", "share", "work", d.group, d.topic, "-n", "3",
		"--defer-exit-code", "75", "--defer-for", "1ms", "--", "sh", "-c", "exit 75")
	d.work("echo $CHRONOS_JOB_DELIVERY; exit 75", "1", "2")
	d.awaitDeadLetters(1)
	d.wantFailure("--defer-for needs", "share", "work", d.group, d.topic, "--defer-for", "1s", "--", "cat")
}
