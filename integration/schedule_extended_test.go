package integration

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

func TestExtendedRecurrencesSurviveTheDeathOfAllBrokers(t *testing.T) {
	harness.Parallel(t)
	k := harness.StartCluster(t, 3)
	d := &clusterOperator{t: t, cluster: k, at: k.Broker(1)}
	d.awaitOutput("all replicas are in sync", "cluster status")
	d.wantOutput("", "topic create jobs --partitions 1")
	const put = "schedule put --topic jobs --value go "
	d.awaitOutput("between", put+"--id single --in 1d --jitter 1h")
	d.awaitOutput("every 24h, jitter 1h, overlap wait", put+"--id daily --every 1d --jitter 1h --overlap WAIT")
	const list = "schedule list --topic jobs --id daily -o json"
	before := d.wantOutput(`"overlap":"wait","jitter_ms":3600000`, list)

	for _, s := range k.Brokers {
		s.Kill()
	}
	k.UpAll()
	for _, d.at = range k.Brokers {
		d.awaitOutput(before, list)
	}
	d.awaitOutput("", "schedule now --topic jobs --id daily --yes")
	d.wantOutput("chronos-job-name=daily,chronos-job-overlap=wait,chronos-position=", "consume jobs -n 1 -f %h")

	dump := ""
	for _, s := range k.Brokers {
		s.Stop()
		dump += inspectFiles(t, true, "log", "dump", s.DataDir())
	}
	for _, want := range []string{"id=daily every=24h0m0s overlap=wait jitter=1h0m0s jitter_offset=", " job_options"} {
		if !strings.Contains(dump, want) {
			t.Errorf("log dump does not show %q", want)
		}
	}
}
