package integration

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

const (
	ordersPartitions = 6
	ordersRecords    = 4 * ordersPartitions
)

// clusterOperator sends commands and HTTP requests to the broker in the field at.
// TestOperatorAtAnyBroker picks a broker that does not lead partition 0 of the topic "orders".
type clusterOperator struct {
	t       *testing.T
	cluster *harness.Cluster
	at      *harness.Server
	leader  int32 // leader of partition 0 of "orders"
}

// TestOperatorAtAnyBroker uses every route and command at one of three brokers, and continues while
// the other two are killed.
func TestOperatorAtAnyBroker(t *testing.T) {
	harness.Parallel(t)
	d := &clusterOperator{t: t, cluster: harness.StartCluster(t, 3, "--rack", "rack-{n}")}
	d.at = d.cluster.Broker(1)
	d.wantOutput("6 partitions", "topic create orders --partitions 6 --replicas 3 --config min.insync.replicas=3")
	d.awaitOutput("all replicas are in sync", "cluster status")
	await(t, "the partitions to have several leaders", func() (string, bool) {
		var topic struct{ Partitions []struct{ Leader int32 } }
		out := d.wantOutput("", "topic describe orders -o json")
		d.decode(out, &topic)
		d.leader = topic.Partitions[0].Leader
		return out, d.leader > 0 && slices.ContainsFunc(topic.Partitions, func(p struct{ Leader int32 }) bool {
			return p.Leader != d.leader
		})
	})
	d.at = d.cluster.Broker(d.leader%3 + 1)
	all := d.fill()
	d.checkQueries(all)
	d.checkAdminOps(all)
	d.checkPause()
	d.checkKafkaCommands()
	d.loseOneBroker()
	d.loseQuorum()
}

// fill schedules records whose keys and IDs are not valid UTF-8, and returns the list of pending
// records.
func (d *clusterOperator) fill() []httpapi.Schedule {
	var records []*kgo.Record
	for i := range ordersRecords {
		records = append(records, &kgo.Record{
			Topic: "orders", Partition: int32(i % ordersPartitions), Key: []byte{0xff, byte(i % 4)}, Value: []byte{0xfe},
			Headers: []kgo.RecordHeader{
				{Key: "chronos-schedule-delay", Value: fmt.Appendf(nil, "%dh", 2+ordersRecords-i)},
				{Key: "chronos-schedule-id", Value: fmt.Appendf(nil, "\xff%02d", i)},
				{Key: "h", Value: []byte{0xfd}},
			},
		})
	}
	produceSync(d.t, newClient(d.t, d.at.Addr(), kgo.RecordPartitioner(kgo.ManualPartitioner())), records...)
	d.awaitSum("chronos_pending_records", ordersRecords)
	d.awaitSum("chronos_pending_due_records", ordersRecords)
	d.awaitSum("kafka_topic_partitions", ordersPartitions)
	d.awaitSum("kafka_topic_partition_in_sync_replica", 3*ordersPartitions)
	return d.list("limit=1000", ordersRecords)
}

func (d *clusterOperator) checkQueries(all []httpapi.Schedule) {
	for i, one := range all {
		if int(one.Partition) != i/4 || i%4 > 0 && one.DueMs < all[i-1].DueMs {
			d.t.Fatalf("record %d is out of order: %+v", i, all)
		}
	}
	if paged := d.list("topic=orders&limit=5", ordersRecords); !reflect.DeepEqual(paged, all) {
		d.t.Errorf("in pages the list is %+v, at once %+v", paged, all)
	}
	d.list("key_base64=%2FwE%3D&limit=2", ordersRecords/4)
	d.list("id_prefix_base64=%2FzE%3D&limit=3", 10)
	d.list("id_base64=%2FzA2", 1)
	d.list("topic=orders&partition=0", 4)
	d.wantResponse(200, `"value_base64":"/g==","headers":[`, "GET", pathOf(all[0]), "")
	d.wantResponse(200, `{"pending":24,"partitions":[{"topic":"orders","partition":0,`, "GET", "/v1/schedules/count", "")
	d.wantResponse(200, `"pending":24,"estimated":0`, "GET", "/v1/schedules/histogram?topic=orders", "")
	d.wantResponse(404, "not-pending", "GET", "/v1/schedules/orders/0/1.999.0", "")
	d.wantResponse(404, "unknown-topic", "GET", "/v1/schedules/orders/6/1.0.0", "")
	d.wantResponse(404, "unknown-topic", "POST", "/v1/topics/none/pause", "")
	d.wantResponse(400, "invalid cursor", "GET", "/v1/schedules?cursor=x", "")
	d.wantResponse(400, "problem:invalid", "POST", pathOf(all[0])+"/move", `{"due":"9000-01-01T00:00:00Z"}`)
	d.wantOutput(all[0].Position, "schedule list --topic orders")
	d.wantOutput("base64:/Q==", "schedule get orders 0 "+all[0].Position)
	d.wantOutput("24", "schedule count --by-due")
	d.wantOutput("running", "clock")
	d.wantOutput("already trusted", "clock accept")
	d.wantOutput("all is well", "doctor")
	d.wantOutput("rack-3", "cluster status")
}

func (d *clusterOperator) checkAdminOps(all []httpapi.Schedule) {
	d.wantOutput(`"done":true`, "schedule move orders 0 "+all[0].Position+" --in 90h -o json")
	d.wantOutput(`"done":true`, "schedule now orders 0 "+all[1].Position+" -o json")
	d.wantResponse(200, `"done":true`, "DELETE", pathOf(all[2]), "")
	d.wantResponse(200, `"done":false`, "DELETE", pathOf(all[2]), "")
	d.wantOutput("\xfe", "consume orders -n 1")
	d.wantResponse(200, `"matched":22,"done":22`, "POST", "/v1/schedules/move", `{"topic":"orders","in":"100h"}`)
	d.wantOutput(`"done":4`, "schedule cancel --topic orders --partition 5 --yes -o json")
	d.wantOutput("orders", "schedule put --topic orders --partition 0 --value v --in 1h")
	d.list("", 19)
	d.awaitSum("chronos_pending_records", 19)
}

// checkPause adds partitions to a topic while it is paused and again after it is resumed.
func (d *clusterOperator) checkPause() {
	wantPaused := func(want int) {
		d.t.Helper()
		if out := d.wantResponse(200, "", "GET", "/v1/schedules/count", ""); strings.Count(out, `"paused":true`) != want {
			d.t.Errorf("want %d paused partitions: %s", want, out)
		}
	}
	d.wantOutput("paused", "schedule pause orders")
	d.wantOutput("changed", "topic alter orders --partitions 9")
	wantPaused(9)
	for _, words := range []string{"topic describe orders", "schedule list", "doctor"} {
		d.awaitOutput("deliveries of orders are paused", words)
	}
	d.awaitSum("chronos_paused_partitions", 9)
	d.wantOutput("orders", "schedule resume orders")
	d.wantOutput("changed", "topic alter orders --partitions 10")
	wantPaused(0)
}

// checkKafkaCommands runs the commands that use the Kafka protocol. It creates enough groups and
// transactional IDs for every broker to coordinate some.
func (d *clusterOperator) checkKafkaCommands() {
	const each = 9
	d.wantOutput("IN SYNC", "topic describe orders")
	d.wantOutput("orders  10          3", "topic list")
	d.wantOutput("sent: 1 record", "produce orders --partition 1 doc.go")
	admin, offsets := kadm.NewClient(newClient(d.t, d.at.Addr())), kadm.Offsets{}
	offsets.AddOffset("orders", 0, 0, -1)
	for i := range each {
		name := fmt.Sprintf("name-%d", i)
		if err := admin.CommitAllOffsets(testContext(d.t), name, offsets); err != nil {
			d.t.Fatal(err)
		}
		if _, _, err := newClient(d.t, d.at.Addr(), kgo.TransactionalID(name)).ProducerID(testContext(d.t)); err != nil {
			d.t.Fatal(err)
		}
	}
	for _, words := range []string{"group list", "txn list"} {
		await(d.t, words+" to name all", func() (string, bool) {
			out, _ := d.run(words)
			return out, strings.Count(out, "name-") == each
		})
	}
	d.awaitSum("kafka_consumergroup_lag", each)
	d.wantOutput(`"lag":1`, "group describe name-0 name-1 name-2 -o json")
	d.wantOutput("orders", "group reset name-0 --topic orders --to-latest")
	d.wantOutput("deleted: name-1", "group delete name-1")
	d.wantOutput("Empty", "txn describe name-0 name-1 name-2")
	d.wantOutput("no open transaction", "txn abort name-0")
	d.wantOutput("no hanging transactions", "txn find-hanging")
}

func (d *clusterOperator) loseOneBroker() {
	d.wantOutput("created", "topic create lenient")
	d.wantOutput("created", fmt.Sprintf("topic create lone --partitions %d --replicas 1", ordersPartitions))
	d.cluster.Broker(d.leader).Kill()
	d.list("topic=orders", 19) // This call retries until the elections are over.
	d.wantOutput("lenient", "schedule put --topic lenient --value v --in 1h")
	d.wantResponse(503, "partition lone-", "GET", "/v1/schedules", "")
	d.awaitOutput("10 below min.insync.replicas", "cluster status")
	d.wantOutput(fmt.Sprintf("%d (down", d.leader), "cluster status")
	d.wantOutput("LEADER_NOT_AVAILABLE", "topic describe lone")
	d.awaitSum("chronos_under_min_insync_partitions", 10)
	for _, line := range []string{
		"OK\ndegraded\n", fmt.Sprintf("1 of 3 brokers is down: broker %d", d.leader),
		"leaderless_partitions: no leader serves",
	} {
		awaitHealth(d.t, d.at, line)
	}
	awaitLog(d.t, d.at, "1 of 3 brokers is down")
	if out, ok := d.run("doctor"); ok || !strings.Contains(out, "near: brokers: ") {
		d.t.Errorf("the doctor says: %s", out)
	}
	if won := d.sum("chronos_elections_won_total"); won == 0 || won < d.sum("chronos_replica_groups_led") {
		d.t.Errorf("%v elections were won, for %v groups", won, d.sum("chronos_replica_groups_led"))
	}
}

func (d *clusterOperator) loseQuorum() {
	d.cluster.Broker((d.leader+1)%3 + 1).Kill()
	d.awaitOutput("metadata  offline", "cluster status")
	d.wantResponse(503, "has no reachable leader", "GET", "/v1/schedules/count?topic=orders", "")
	d.wantResponse(503, "has no reachable leader", "POST", "/v1/topics/orders/pause", "")
	d.wantResponse(503, "the metadata has no quorum", "GET", "/v1/schedules?topic=none", "")
	awaitHealth(d.t, d.at, "2 of 3 brokers are down")
}

func pathOf(s httpapi.Schedule) string {
	return fmt.Sprintf("/v1/schedules/%s/%d/%s", s.Topic, s.Partition, s.Position)
}

// list reads all pages of pending records that match query, and checks their number.
func (d *clusterOperator) list(query string, want int) (all []httpapi.Schedule) {
	d.t.Helper()
	for cursor := ""; len(all) <= want; {
		var page httpapi.Page
		d.decode(d.wantResponse(200, "", "GET", "/v1/schedules?"+query+cursor, ""), &page)
		if all, cursor = append(all, page.Schedules...), "&cursor="+page.NextCursor; page.NextCursor == "" {
			break
		}
	}
	if len(all) != want {
		d.t.Fatalf("%s lists %d records, want %d: %+v", query, len(all), want, all)
	}
	return all
}

func (d *clusterOperator) decode(text string, into any) {
	d.t.Helper()
	if err := json.Unmarshal([]byte(text), into); err != nil {
		d.t.Fatalf("%v in %s", err, text)
	}
}

// wantResponse sends an HTTP request and checks the status and a substring of the body. It retries
// after an unexpected 503, as clients are told to.
func (d *clusterOperator) wantResponse(status int, want, method, path, body string) (got string) {
	d.t.Helper()
	code := 0
	await(d.t, method+" "+path, func() (string, bool) {
		url := "http://" + d.at.HTTPAddr() + path
		request, err := http.NewRequestWithContext(d.t.Context(), method, url, strings.NewReader(body))
		if err != nil {
			d.t.Fatal(err)
		}
		request.Header.Set("Content-Type", "application/json")
		response, err := http.DefaultClient.Do(request)
		if err != nil {
			d.t.Fatal(err)
		}
		defer func() { _ = response.Body.Close() }()
		text, err := io.ReadAll(response.Body)
		if err != nil {
			d.t.Fatal(err)
		}
		code, got = response.StatusCode, string(text)
		return got, code != 503 || status == 503 && strings.Contains(got, want)
	})
	if code != status || !strings.Contains(got, want) {
		d.t.Fatalf("%s %s: %d %s; want %d with %s", method, path, code, got, status, want)
	}
	return got
}

// run runs a chronos command with the address flag that this command takes.
func (d *clusterOperator) run(words string) (out string, ok bool) {
	d.t.Helper()
	binary, err := harness.Binary()
	if err != nil {
		d.t.Fatal(err)
	}
	args, to := strings.Fields(words), []string{"--bootstrap", d.at.Addr()}
	if slices.Contains([]string{"schedule", "clock", "cluster", "doctor"}, args[0]) &&
		!strings.HasPrefix(words, "schedule put") &&
		!strings.HasPrefix(words, "cluster throttle") && !strings.HasPrefix(words, "cluster log-level") {
		to = []string{"--http", d.at.HTTPAddr()}
	}
	text, err := exec.CommandContext(testContext(d.t), binary, append(args, to...)...).CombinedOutput()
	return string(text), err == nil
}

func (d *clusterOperator) wantOutput(want, words string) string {
	d.t.Helper()
	out, ok := d.run(words)
	d.t.Logf("chronos %s\n%s", words, out)
	if !ok || !strings.Contains(out, want) {
		d.t.Fatalf("chronos %s has failed, or does not say %q", words, want)
	}
	return out
}

func (d *clusterOperator) awaitOutput(want, words string) {
	d.t.Helper()
	await(d.t, "chronos "+words+" to say "+want, func() (string, bool) {
		out, ok := d.run(words)
		return out, ok && strings.Contains(out, want)
	})
}

// sum adds up a metric over the running brokers.
func (d *clusterOperator) sum(name string) (sum float64) {
	for _, s := range d.cluster.Brokers {
		if s.Process() != nil {
			one, _ := s.Metrics().Sum(name) // A broker that leads no partition has no sample.
			sum += one
		}
	}
	return sum
}

func (d *clusterOperator) awaitSum(name string, want float64) {
	d.t.Helper()
	await(d.t, fmt.Sprintf("%s to sum up to %v", name, want), func() (string, bool) {
		sum := d.sum(name)
		return fmt.Sprint(sum), sum == want
	})
}
