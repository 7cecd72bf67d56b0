package integration

import (
	"encoding/json"
	"fmt"
	"os/exec"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

func TestJobIsDeclaredAgainAtEachBroker(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3)
	d := newShareOperator(t, c.Brokers)
	binary, err := harness.Binary()
	if err != nil {
		t.Fatal(err)
	}
	declare := func(partition int32, value string, count int32) (job httpapi.Schedule) {
		err := d.client.ProduceSync(testContext(t), &kgo.Record{
			Topic: d.topic, Partition: partition, Value: []byte(value), Headers: []kgo.RecordHeader{
				{Key: "chronos-schedule-every", Value: []byte("1h")},
				{Key: "chronos-schedule-id", Value: []byte("job")},
				{Key: "chronos-schedule-count", Value: fmt.Append(nil, count)},
			},
		}).FirstErr()
		if err != nil {
			t.Fatal(err)
		}
		err = harness.Eventually(testenv.Patience, func() error { // A leader may be moving.
			out, err := exec.CommandContext(testContext(t), binary, "schedule", "list", "--topic", d.topic, "--id=job",
				"-o=json", "--http", c.Broker(1).HTTPAddr()).Output()
			if err != nil {
				return err
			}
			return json.Unmarshal(out, &job) // This fails unless exactly one job is listed.
		})
		if err != nil {
			t.Fatal(err)
		}
		return job
	}
	first := declare(2, "first", 5)
	for i := range int32(3) {
		changed := declare(i, fmt.Sprint(i), 5+i)
		same := declare((i+1)%3, fmt.Sprint(i), 5+i)
		if changed.DueMs != first.DueMs || same.Partition != first.Partition || same.Position != changed.Position {
			t.Errorf("first %+v, then changed %+v, then the same %+v", first, changed, same)
		}
	}
}
