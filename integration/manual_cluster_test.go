package integration

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// rollingRestarts replaces the page's server with three brokers, and restarts them in turn until the file "finished"
// exists. Each restart waits for the previous one, as the manual says.
const rollingRestarts = `
systemctl stop
export CHRONOS_BOOTSTRAP=127.0.0.1:9092,127.0.0.1:9093,127.0.0.1:9094
(
	set -e
	start() {
		chronos serve --node-id $1 --data-dir broker$1 --kafka-addr 127.0.0.1:$((9091 + $1)) \
			--http-addr 127.0.0.1:$((8079 + $1)) --peer-addr 127.0.0.1:700$1 \
			--peers 1@127.0.0.1:7001,2@127.0.0.1:7002,3@127.0.0.1:7003 >>broker$1.log 2>&1 &
		brokers[$1]=$!
	}
	trap 'touch started; kill -KILL ${brokers[*]}; wait' EXIT
	for n in 1 2 3; do start $n; done
	chronos cluster wait
	touch started
	until [ -e finished ]; do
		for n in 1 2 3; do
			kill ${brokers[$n]}
			wait ${brokers[$n]}
			start $n
			chronos cluster wait
		done
	done
) >restarts.log 2>&1 &
restarts=$!
until [ -e started ]; do sleep 0.1; done
`

const retriedJob = `chronos queue create mails
chronos schedule put --topic mails --id invoice-7 --value 'please pay' --in 1s
chronos queue work mails --count 1 -- sh -c 'echo the mail server is busy; exit 1'
chronos queue work mails --count 1 -- cat
`

func TestManualReadmeDuringRollingRestarts(t *testing.T) {
	harness.Parallel(t)
	requireManualPrograms(t)
	page, err := os.ReadFile("../README.md")
	if err != nil {
		t.Fatal(err)
	}
	out := runManual(t, slices.Concat(
		[]manualStep{{command: rollingRestarts}},
		manualSteps(string(page)),
		[]manualStep{{command: retriedJob}, {command: "touch finished\nwait $restarts\ncat restarts.log\n"}},
	))
	checkDemo(t, out)
	if _, retry, _ := strings.Cut(out, "the mail server is busy"); !strings.Contains(retry, "please pay") {
		t.Errorf("the job did not fail and run again:\n%s", out)
	}
}
