package main

import (
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const chainPartitions = 6

// chains has a queue whose handlers add their successors.
type chains struct{ *dataClient }

func (c chains) send(records ...string) (receipts []any) {
	c.t.Helper()
	body := `{"records":[` + strings.Join(records, ",") + `]}`
	return c.request("POST", "/v1/queues/q/records", body)["receipts"].([]any)
}

// run adds a job, and returns the name under which its worker knows it.
func (c chains) run(id string) (parent string) {
	c.t.Helper()
	c.send(fmt.Sprintf(`{"partition":0,"value":"first","schedule":{"id":%q}}`, id))
	job := c.request("POST", "/v1/shares/q/receive", `{"wait":"30s"}`)["jobs"].([]any)[0].(map[string]any)
	if job["id"] != id {
		c.t.Fatalf("the worker gets %v, want %s", job, id)
	}
	return job["parent"].(string)
}

func (c chains) wantPending(id string, values ...string) {
	c.t.Helper()
	var got []string
	for _, one := range c.request("GET", "/v1/schedules?topic=q&id="+id, "")["schedules"].([]any) {
		got = append(got, one.(map[string]any)["key"].(string))
	}
	if fmt.Sprint(got) != fmt.Sprint(values) {
		c.t.Errorf("%s has the pending records %q, want %q", id, got, values)
	}
}

func successorOf(id, parent string, partition int, when string) string {
	return fmt.Sprintf(`{"partition":%d,"key":"next","value":"v","schedule":{"id":%q,"parent":%q,%s}}`,
		partition, id, parent, when)
}

func cancellationOf(id string, partition int) string {
	return fmt.Sprintf(`{"partition":%d,"schedule":{"cancel":%q}}`, partition, id)
}

func TestACancellationEndsAChain(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	for name, count := range map[string]int{"single node": 1, "cluster": 3} {
		t.Run(name, func(t *testing.T) {
			first := startInnerBrokers(t, count)[0].config
			c := chains{newDataClient(t, first.KafkaAddr, first.HTTPAddr)}
			c.request("POST", "/v1/queues", fmt.Sprintf(`{"name":"q","partitions":%d}`, chainPartitions))
			for partition := range chainPartitions {
				c.checkOrders(partition)
				c.checkRaces(partition)
			}
			for parent, want := range map[string]string{"3.1.0": "is not a job", "0:x": "is not a job", "": "no value"} {
				got := c.expect(http.StatusBadRequest, "POST", "/v1/queues/q/records",
					successorOf("a", parent, 0, `"in":"1h"`))
				if !strings.Contains(got["detail"].(string), want) {
					t.Errorf("the parent %q gets %v, want %q", parent, got, want)
				}
			}
		})
	}
}

// The team has the manual's ACLs for the queue q, and none for Foreign. It is anonymous, so a refusal is a 401.
func TestAChainUnderACLs(t *testing.T) {
	t.Parallel()
	s := startInProcess(t)
	c := chains{newDataClient(t, s.KafkaAddr().String(), s.HTTPAddr().String())}
	c.request("POST", "/v1/queues", `{"name":"q","partitions":2}`)
	parent := c.run("a")
	next := successorOf("a", parent, 1, `"in":"1h"`)
	c.send(next)
	c.wantPending("a", "next")
	c.send(cancellationOf("a", 0))
	if got := c.send(next)[0].(map[string]any); got["cancelled"] != true {
		t.Errorf("the successor of a cancelled job has the receipt %v", got)
	}
	c.wantPending("a")

	// A parent neither admits a record, nor tells a stranger what was cancelled.
	base := "http://" + s.HTTPAddr().String()
	asAdmin(t, "POST", base+"/v1/queues", map[string]any{"name": "Foreign", "partitions": 2}, new(any))
	c.expect(http.StatusUnauthorized, "POST", "/v1/queues/Foreign/records", next)
	var page struct{ Schedules []any }
	asAdmin(t, "GET", base+"/v1/schedules?topic=Foreign", nil, &page)
	if len(page.Schedules) > 0 {
		t.Errorf("the refused successor is pending: %v", page.Schedules)
	}
}

// checkOrders sends the successors to one partition, and the cancellations to the next.
func (c chains) checkOrders(partition int) {
	id, other := fmt.Sprint("ordered-", partition), (partition+1)%chainPartitions
	parent := c.run(id)
	next := successorOf(id, parent, partition, `"in":"1h"`)
	c.send(next)
	c.send(next) // The first has replaced the parent, which ends no chain.
	c.wantPending(id, "next")

	c.send(cancellationOf(id, other))
	c.send(fmt.Sprintf(`{"key":"new chain","value":"v","schedule":{"id":%q,"in":"1h"}}`, id))
	for _, when := range []string{`"in":"1h"`, `"in":"0s"`, `"every":"1h"`} {
		if got := c.send(successorOf(id, parent, partition, when))[0].(map[string]any); got["cancelled"] != true {
			c.t.Errorf("the successor with %s of a cancelled job has the receipt %v", when, got)
		}
		c.wantPending(id, "new chain")
	}

	id = fmt.Sprint("batched-", partition)
	records := []*kgo.Record{
		dataRecord("q", int32(partition), "cancel", "chronos-schedule-cancel", id),
		dataRecord("q", int32(partition), "next", "chronos-schedule-id", id, "chronos-schedule-delay", "1h",
			"chronos-schedule-parent", c.run(id)),
	}
	if err := c.client.ProduceSync(c.timeoutCtx(), records...).FirstErr(); err != nil {
		c.t.Fatal(err)
	}
	c.wantPending(id)
}

// checkRaces sends a successor and a cancellation at once. Neither order may leave a record.
func (c chains) checkRaces(partition int) {
	for _, other := range []int{0, partition, partition, (partition + 1) % chainPartitions} {
		id := fmt.Sprintf("racing-%d-%d", partition, other)
		next, done := successorOf(id, c.run(id), partition, `"in":"1h"`), make(chan struct{})
		go func() {
			defer close(done)
			c.send(cancellationOf(id, other))
		}()
		c.send(next)
		<-done
		c.wantPending(id)
	}
}
