package besidekafka

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/integration/support/runload"
	"github.com/chronosdb/chronosdb/log/base/seeds"
)

// checkWorkflows has the load of package runload, whose producers write to Kafka. The relay and the server are killed.
func checkWorkflows(t *testing.T, kafka string) {
	h, k, c := newHome(t), at(t, kafka), harness.PrepareSingle(t, runload.Flags...)
	c.UpAll()
	s, o := c.Broker(1), runload.At(c, seeds.New(t))
	o.KafkaAddrs, o.RelayedTopic = []string{kafka}, runload.Topic+".in"
	k.create(o.RelayedTopic, runload.Partitions, nil)
	r := h.beside(kafka, s.Addr(), runload.Topic)
	r.awaitWell("active")
	q := runload.New(t, o) // It adopts the topic that the relay has created.
	k.send(o.RelayedTopic, "no request")
	q.Start()
	defer q.Stop()
	q.AwaitCases()
	s.Restart()
	q.AwaitProgress()
	r.Kill()
	r.up()
	r.awaitWell("active")
	r.awaitCopied(1)
	q.AwaitProgress()
	q.Settle()

	at(t, s.Addr()).want(runload.Topic+".rejected", "no request")
	// What comes back is the wake-ups, which have the IDs of runs and none of their data.
	back := k.consumer(runload.Topic).PollFetches(bounded(t))
	must(t, back.Err())
	for record := range back.RecordsAll() {
		isRequest := header(record, "chronos-run-start")+header(record, "chronos-run-signal") != ""
		if len(record.Key) == 0 || isRequest || strings.Contains(string(record.Value), `"`) {
			t.Errorf("Kafka has got %q: %.60q with the headers %s", record.Key, record.Value, record.Headers)
		}
	}
}
