package integration

import (
	"fmt"
	"io"
	"net/http"
	"os/exec"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// isolationTest has three brokers, of which the test cuts off the first.
type isolationTest struct {
	*testing.T
	cluster *harness.Cluster
	lone    *harness.Server
}

func TestAnIsolatedBrokerLetsItsClientsGo(t *testing.T) {
	harness.Parallel(t)
	network := harness.NewNetwork(t, 3)
	c := network.StartCluster("--peer-allow-plaintext", "--http-allow-remote-writes")
	x := isolationTest{t, c, c.Broker(1)}
	x.run(0, "cluster wait", "")
	x.run(0, "queue create mails", "")
	x.run(0, "cluster wait", "")
	x.awaitHTTP("GET /health/serving", "200 OK")
	x.awaitHTTP("POST /v1/shares/mails/receive", "200")

	network.Cut(1, 2, 3)
	x.run(0, "schedule list --topic mails", "no pending records") // The broker has not noticed yet.
	x.awaitHTTP("GET /health/serving", "503 isolated")
	x.awaitHTTP("GET /health/ready", "200 OK")
	x.awaitHTTP("POST /v1/shares/mails/receive", "try another broker")
	await(t, "the majority", func() (string, bool) { return "", c.Controller() > 1 })
	x.run(0, "topic create later", "")
	x.run(0, "schedule list --topic later", "")
	x.awaitHTTP("GET /v1/topics/later", "cannot tell whether topic")
	x.checkConnection()

	c.Broker(2).Kill()
	c.Broker(3).Kill()
	x.run(1, "doctor", "2 of 3 brokers are down")
	x.run(0, "cluster recover --lost 2,3 --accept-loss", "")
	x.awaitHTTP("GET /health/serving", "200 OK")
}

// checkConnection sends the requests of a new client, until the broker closes the connection.
func (x isolationTest) checkConnection() {
	conn := dial(x.T, x.lone.Addr())
	defer conn.Close()
	lookup := &kmsg.MetadataRequest{Version: 9, Topics: []kmsg.MetadataRequestTopic{{Topic: new("mails")}}}
	first, err := conn.Do(lookup)
	if err != nil || len(first.(*kmsg.MetadataResponse).Brokers) != 3 {
		x.Fatalf("the first lookup gets %+v (%v)", first, err)
	}
	await(x.T, "the end of the connection", func() (string, bool) {
		_, err := conn.Do(lookup)
		return "open", err != nil
	})
	fetch := kmsg.NewPtrFetchRequest()
	fetch.Version, fetch.Rack = 11, "a"
	fetch.Topics = []kmsg.FetchRequestTopic{
		{Topic: "mails", Partitions: []kmsg.FetchRequestTopicPartition{kmsg.NewFetchRequestTopicPartition()}},
	}
	fetched := requestAt[*kmsg.FetchResponse](x.T, x.lone, fetch)
	wantCode(x.T, "a fetch from the follower", fetched.Topics[0].Partitions[0].ErrorCode, kerr.NotLeaderForPartition)
}

// run runs a command whose first bootstrap address is that of the lone broker.
func (x isolationTest) run(code int, line, want string) {
	x.Helper()
	args := append(strings.Fields(line), "--bootstrap", strings.Join(x.cluster.Addrs(), ","))
	cmd := exec.CommandContext(x.Context(), mustBinary(x.T), args...)
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), want) {
		x.Fatalf("chronos %s: %v\n%s", line, err, out)
	}
}

// awaitHTTP repeats a request to the lone broker, until the status and the body contain want.
func (x isolationTest) awaitHTTP(route, want string) {
	x.Helper()
	method, path, _ := strings.Cut(route, " ")
	await(x.T, route, func() (string, bool) {
		body := strings.NewReader(map[string]string{http.MethodPost: `{"wait":"1s"}`}[method])
		request, err := http.NewRequestWithContext(x.Context(), method, "http://"+x.lone.HTTPAddr()+path, body)
		if err != nil {
			x.Fatal(err)
		}
		request.Header.Set("Content-Type", "application/json")
		response, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(request) // without a proxy
		if err != nil {
			return err.Error(), false
		}
		defer response.Body.Close()
		text, err := io.ReadAll(response.Body)
		got := fmt.Sprintf("%d %s", response.StatusCode, text)
		return got, err == nil && strings.Contains(got, want)
	})
}
