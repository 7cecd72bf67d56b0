package integration

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// A pause must survive deployments to other partitions, and the death of all brokers.
func TestRunControlsInACluster(t *testing.T) {
	harness.Parallel(t)
	k := harness.StartCluster(t, 3)
	d := &clusterOperator{t: t, cluster: k, at: k.Broker(1)}
	d.awaitOutput("all replicas are in sync", "cluster status")
	d.wantOutput("", "topic create jobs --partitions 3")
	const put, job = "schedule put --topic jobs --id bill -H tenant=7 ", " --topic jobs --id bill"
	d.awaitOutput("accepted", put+"--value v1 -p 0 --cron @yearly --start 2031-06-01T00:00 --tz Asia/Tokyo")
	d.awaitOutput("bill is paused", "schedule pause"+job)
	d.awaitOutput("max lateness 1m", put+"--value v2 -p 1 --every 30d --max-lateness 1m --overlap skip")
	d.wantOutput("accepted", put+"--value v3 -p 2 --every 30d --max-lateness 1m --overlap skip")
	d.wantOutput("", "schedule resume jobs") // This resumes the topic, and not its records.
	const list = "schedule list -o json" + job
	before := d.wantOutput(`"paused":true`, list)
	d.wantOutput("triggered an extra run", "schedule trigger --message-id once"+job)

	for _, s := range k.Brokers {
		s.Kill()
	}
	k.UpAll()
	for _, d.at = range k.Brokers {
		d.awaitOutput(before, list)
		d.awaitOutput("no further run", "schedule trigger --message-id once"+job)
	}
	run := d.wantOutput("chronos-job-name=bill,chronos-job-overlap=skip,", "consume jobs -n 1 -f %s:%h")
	if !strings.HasPrefix(run, "v3:tenant=7,") {
		t.Errorf("the extra run is %s", run)
	}
	d.wantOutput("its next run is due", "schedule resume"+job)
	d.wantOutput("", "schedule pause jobs")
	d.wantFailure("resume the topic first", "schedule trigger"+job)
	d.wantFailure("no pending record with this schedule ID", "schedule pause jobs --id bil")
}
