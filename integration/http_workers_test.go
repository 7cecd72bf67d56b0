package integration

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// puller is an HTTP worker behind a load balancer that sends each request to the next running broker.
type puller struct {
	*workstation
	t       *testing.T
	c       *harness.Cluster
	queue   string
	down    int32
	counter int32
}

func (p *puller) next() *harness.Server {
	p.counter++
	if p.counter%3+1 == p.down {
		p.counter++
	}
	return p.c.Broker(p.counter%3 + 1)
}

// create makes a queue, and returns its worker.
func (p puller) create(t *testing.T, queue, flags string) *puller {
	p.t, p.queue = t, queue
	p.expect(0, "queue create "+queue+" "+flags, "")
	return &p
}

func (p *puller) enqueue(topic, body string) { post(p.next(), topic, body).want(p.t, 200, "") }

func (p *puller) send(ctx context.Context, s *harness.Server, route, body string) (int, string) {
	r, _ := http.NewRequestWithContext(ctx, "POST", "http://"+s.HTTPAddr()+httpapi.SharePath(p.queue)+"/"+route,
		strings.NewReader(body))
	r.Header.Set("Content-Type", "application/json")
	r.Close = true // The brokers restart.
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		return 0, err.Error()
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	return response.StatusCode, string(text)
}

// settle sends a job's receipt with more fields, and checks the response.
func (p *puller) settle(route string, j httpapi.ReceivedJob, more string, status int, want string) {
	p.t.Helper()
	got, text := p.send(p.t.Context(), p.next(), route, fmt.Sprintf(`{"receipt":%q%s}`, j.Receipt, more))
	if got != status || !strings.Contains(text, want) {
		p.t.Fatalf("%s: got %d %s, want %d %s", route, got, text, status, want)
	}
}

// receive polls once, and checks the values and attempts of the jobs.
func (p *puller) receive(body, want string) []httpapi.ReceivedJob {
	p.t.Helper()
	status, text := p.send(p.t.Context(), p.next(), "receive", body)
	var r httpapi.Received
	err, got := json.Unmarshal([]byte(text), &r), []string{}
	for _, j := range r.Jobs {
		got = append(got, fmt.Sprintf("%s:%d", *j.Value, j.Attempt))
	}
	if status != 200 || err != nil || strings.Join(got, " ") != want {
		p.t.Fatalf("receive %s: got %d %s, want %q", body, status, text, want)
	}
	return r.Jobs
}

// poll starts a long poll, and returns when it has been sent.
func (p *puller) poll(ctx context.Context, s *harness.Server) <-chan string {
	sent, result := make(chan struct{}), make(chan string, 1)
	trace := &httptrace.ClientTrace{WroteRequest: func(httptrace.WroteRequestInfo) { close(sent) }}
	go func() {
		status, text := p.send(httptrace.WithClientTrace(ctx, trace), s, "receive", `{"wait":"1m"}`)
		result <- fmt.Sprint(status, " ", text)
	}()
	<-sent
	return result
}

// awaitPolls waits until a broker has a poll, or has none.
func awaitPolls(t *testing.T, s *harness.Server, hasSome bool) {
	t.Helper()
	await(t, "the polls of a broker", func() (string, bool) {
		used := s.Metrics()[`chronos_limit_used_ratio{limit="http_polls"}`]
		return fmt.Sprint(used), used > 0 == hasSome
	})
}

const longPoll = `{"max":9,"wait":"1m"}`

func TestHTTPWorkers(t *testing.T) {
	harness.Parallel(t)
	p := puller{workstation: newWorkstation(t), c: harness.StartSettledCluster(t, 3)}
	p.expect(0, "profile set all --bootstrap "+strings.Join(p.c.Addrs(), ","), "")
	p.expect(0, "profile use all", "")
	t.Run("settlements", func(t *testing.T) { p.create(t, "mails", "--ordered --backoff 1ms").testSettlements() })
	t.Run("limits", func(t *testing.T) { p.create(t, "limited", "--concurrency 1").testLimits() })
	t.Run("priorities", func(t *testing.T) { p.create(t, "ranked", "").testPriorities() })
	t.Run("batches", func(t *testing.T) {
		p.create(t, "rows", "--partitions 1 --attempts 2 --backoff 0s").testFinalAttempts()
	})
	t.Run("leaders", func(t *testing.T) { p.create(t, "long", "--partitions 1").testLeaderChanges() })
}

func (p *puller) testFinalAttempts() {
	for _, value := range []string{"a", "b", "c"} {
		p.enqueue("rows", fmt.Sprintf(`{"value":%q}`, value))
	}
	for _, j := range p.receive(longPoll, "a:1 b:1 c:1") {
		p.settle("fail", j, "", 200, "done")
	}
	for _, want := range []string{"a:2", "b:2", "c:2"} {
		p.settle("complete", p.receive(longPoll, want)[0], "", 200, "done")
	}
}

func (p *puller) testSettlements() {
	p.receive("{}", "")
	ctx, hangUp := context.WithCancel(p.t.Context())
	gone := p.poll(ctx, p.c.Broker(1))
	awaitPolls(p.t, p.c.Broker(1), true)
	hangUp()
	<-gone
	awaitPolls(p.t, p.c.Broker(1), false)
	p.enqueue("mails", `{"key":"k","value":"a"}`)
	p.enqueue("mails", `{"key":"k","value":"b"}`)
	first := p.receive(`{"max":9}`, "a:1")[0]
	p.settle("defer", first, `,"in":"10ms"`, 200, `"done"`)
	second := p.receive(longPoll, "a:1")[0]
	p.settle("complete", first, "", 409, "lock-lost")
	p.settle("fail", second, `,"reason":"the mailbox is full"`, 200, `"done"`)
	p.settle("fail", second, `,"reason":"the mailbox is full"`, 200, `"repeated"`)
	p.expect(0, "share jobs mails", "the mailbox is full")
	third := p.receive(longPoll, "a:2")[0]
	last := p.receive(`{"wait":"1m","complete":["`+third.Receipt+`"]}`, "b:1")[0]
	p.settle("complete", third, "", 200, `"repeated"`)
	p.settle("complete", second, "", 409, "lock-lost")
	p.settle("fail", last, `,"final":true,"reason":"no such user"`, 200, `"done"`)
	p.await("share jobs mails --state dead", "no such user")
	p.await("share describe mails -o json", `"http_workers"`)
	p.queue = "missing"
	p.settle("complete", last, "", 400, "foreign-receipt")
	if status, text := p.send(p.t.Context(), p.next(), "receive", longPoll); status != 404 {
		p.t.Errorf("a missing queue: %d %s", status, text)
	}
}

func (p *puller) testLimits() {
	p.enqueue("limited", `{"partition":0,"value":"a"}`)
	held := p.receive(longPoll, "a:1")[0]
	p.enqueue("limited", `{"partition":1,"value":"b"}`)
	p.receive("{}", "")
	p.expect(0, "share pause limited", "")
	p.settle("complete", held, "", 200, `"done"`)
	p.receive(`{"wait":"200ms"}`, "")
	waiting := p.poll(p.t.Context(), p.next())
	p.expect(0, "share resume limited", "")
	if got := <-waiting; !strings.Contains(got, `"value":"b"`) {
		p.t.Errorf("after the pause: %s", got)
	}
}

// testPriorities has a worker that holds no poll while it works, so no leader has a waiting fetch.
func (p *puller) testPriorities() {
	p.expect(0, "queue create urgent --group ranked --partitions 1", "")
	const ranking = `{"priorities":[{"topic":"urgent"},{"topic":"ranked"}]}`
	if status, text := p.send(p.t.Context(), p.next(), "limits", ranking); status != 200 {
		p.t.Fatal(text)
	}
	for range 9 {
		p.enqueue("urgent", `{"value":"urgent"}`)
	}
	for range 3 { // A topic holds others back only once a worker has fetched from its leader.
		p.settle("complete", p.receive(`{"wait":"1m"}`, "urgent:1")[0], "", 200, `"done"`)
	}
	for i := range 6 {
		p.enqueue("ranked", fmt.Sprintf(`{"partition":%d,"value":"bulk"}`, i))
	}
	for _, value := range []string{"urgent", "bulk"} {
		for range 6 {
			p.settle("complete", p.receive(`{"wait":"1m"}`, value+":1")[0], "", 200, `"done"`)
		}
	}
}

// testLeaderChanges holds one job through a restart and a crash of its leader. No request is repeated.
func (p *puller) testLeaderChanges() {
	p.enqueue("long", `{"value":"a"}`)
	job := p.receive(longPoll, "a:1")[0]
	p.down = p.c.Leader("long", 0)
	stopped := p.c.Broker(p.down)
	ended, surviving := p.poll(p.t.Context(), stopped), p.poll(p.t.Context(), p.next())
	awaitPolls(p.t, stopped, true)
	stopped.Stop()
	if got := <-ended; got != "200 {\"jobs\":[]}\n" {
		p.t.Errorf("the poll at the stopped broker has ended with %s", got)
	}
	p.settle("extend", job, "", 200, `"done"`)
	p.enqueue("long", `{"value":"b"}`)
	if got := <-surviving; !strings.Contains(got, `"attempt":1,`) || !strings.Contains(got, `"value":"b"`) {
		p.t.Errorf("the poll at another broker has ended with %s", got)
	}
	stopped.Up()
	p.c.AwaitPreferred()
	p.settle("extend", job, "", 200, `"done"`)

	p.down = p.c.Leader("long", 0)
	p.c.Broker(p.down).Kill()
	p.settle("complete", job, "", 200, `"done"`)
	await(p.t, "a poll after the election", func() (string, bool) { // A broker may not know the new leader yet.
		status, text := p.send(p.t.Context(), p.next(), "receive", "{}")
		if status != http.StatusServiceUnavailable && text != "{\"jobs\":[]}\n" {
			p.t.Fatalf("after its completion, the job's queue gives %d %s", status, text)
		}
		return text, status == http.StatusOK
	})
	p.c.Broker(p.down).Up()
	p.c.AwaitPreferred()
	p.settle("complete", job, "", 200, `"result"`)
}
