package push

import (
	"context"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/worker"
	"github.com/chronosdb/chronosdb/groups/ledger"
	"github.com/chronosdb/chronosdb/log/clock"
)

var testTime = time.Unix(1614265330, 0)

func newJob(value string, headers ...string) *worker.Job {
	j := &worker.Job{Delivery: 2, Record: &kgo.Record{
		Topic: "jobs", Partition: 3, Offset: 7, Value: []byte(value), Timestamp: testTime,
	}}
	for i := 0; i < len(headers); i += 2 {
		j.Headers = append(j.Headers, kgo.RecordHeader{Key: headers[i], Value: []byte(headers[i+1])})
	}
	return j
}

func endpointAt(t *testing.T, server *httptest.Server, o Options) *Endpoint {
	t.Helper()
	t.Cleanup(server.Close)
	var err error
	o.URL, err = ParseURL(server.URL + "/hooks?token=hidden")
	if err != nil {
		t.Fatal(err)
	}
	o.Group, o.ContentType, o.Concurrency, o.Clock = "g", "application/json", 2, clock.NewManual(testTime)
	e := NewEndpoint(o)
	t.Cleanup(e.Close)
	return e
}

func endpointOf(t *testing.T, handler http.HandlerFunc) *Endpoint {
	t.Helper()
	return endpointAt(t, httptest.NewServer(handler), Options{})
}

func tailOf(text string) (tail worker.Ends) {
	_, _ = tail.Write([]byte(text))
	return tail
}

func TestStatuses(t *testing.T) {
	var requests atomic.Int32
	e := endpointOf(t, func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		body, _ := io.ReadAll(r.Body)
		status, _ := strconv.Atoi(string(body))
		w.Header().Set("Location", "/elsewhere")
		w.Header().Set("Retry-After", "7")
		w.WriteHeader(status)
		fmt.Fprint(w, "why")
	})
	outages := map[int]worker.Outage{}
	for outage, statuses := range map[worker.Outage][]int{
		worker.Suspected:   {301, 302, 303, 307, 308, 401, 403, 404, 405, 407, 409, 423, 425, 500, 599, 600},
		worker.Unavailable: {408, 429, 502, 503, 504},
	} {
		for _, status := range statuses {
			outages[status] = outage
		}
	}
	for want, statuses := range map[kgo.AckStatus][]int{
		kgo.AckAccept: {200, 202, 204, 299},
		kgo.AckRelease: {
			301, 302, 303, 307, 308, 401, 403, 404, 405, 407, 408, 409, 423, 425, 429, 500, 502, 503, 504, 599, 600,
		},
		kgo.AckReject: {400, 402, 410, 413, 422, 499},
	} {
		for _, status := range statuses {
			requests.Store(0)
			got := e.Handle(t.Context(), newJob(fmt.Sprint(status)))
			isExplained := strings.HasPrefix(got.Summary, fmt.Sprint("HTTP ", status)) &&
				reflect.DeepEqual(got.Output, tailOf("why")) && got.RetryAfter == 7*time.Second
			if got.Status != want || isExplained == (want == kgo.AckAccept) || requests.Load() != 1 ||
				got.Outage != outages[status] {
				t.Errorf("%d gives %+v after %d requests", status, got, requests.Load())
			}
		}
	}
}

func TestFinalStatuses(t *testing.T) {
	for list, want := range map[string]string{
		"none": "", "404": "404", " 410, 503 ": "410 503", "4xx": "400 404 410 429", "3xx,500": "301 500",
	} {
		final, err := ParseStatuses(list)
		var got []string
		for _, status := range []int{200, 301, 400, 404, 410, 429, 500, 503} {
			r := resultOf(status, final)
			if r.Status == kgo.AckReject {
				got = append(got, fmt.Sprint(status))
			}
			if (r.Outage != 0) != (r.Status == kgo.AckRelease) {
				t.Errorf("with %q, %d gives %+v", list, status, r)
			}
		}
		if err != nil || strings.Join(got, " ") != want {
			t.Errorf("%q rejects %q (%v)", list, got, err)
		}
	}
	for _, list := range []string{"", ",", "200", "2xx", "600", "xx", "40xx", "404;410", "none,404", "400-404"} {
		if final, err := ParseStatuses(list); err == nil {
			t.Errorf("%q gives %v", list, final)
		}
	}
}

func TestAnUnreadableDeferralRejectsItsJob(t *testing.T) {
	for _, value := range []string{"later", "3d", "-1", "1.2.3"} {
		e := endpointOf(t, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("chronos-defer", value)
			w.WriteHeader(http.StatusConflict)
		})
		got := e.Handle(t.Context(), newJob(""))
		if got.Status != kgo.AckReject || got.IsPutOff || !strings.Contains(got.Summary, `"`+value+`"; want seconds`) {
			t.Errorf("%q gives %+v", value, got)
		}
	}
}

func TestDeferHeader(t *testing.T) {
	for value, want := range map[string]time.Duration{"90": 90 * time.Second, "0": deferMin, "259200": 72 * time.Hour} {
		e := endpointOf(t, func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("chronos-defer", value)
			if r.ContentLength > 0 {
				w.WriteHeader(http.StatusConflict)
			}
		})
		got := e.Handle(t.Context(), newJob("busy"))
		if got.Status != kgo.AckRelease || !got.IsPutOff || got.RetryAfter != want || got.Outage != 0 {
			t.Errorf("%q gives %+v", value, got)
		}
		if got := e.Handle(t.Context(), newJob("")); got.Status != kgo.AckAccept || got.IsPutOff {
			t.Errorf("%q with status 200 gives %+v", value, got)
		}
	}
}

func TestRetryAfter(t *testing.T) {
	date := func(d time.Duration) string { return testTime.Add(d).UTC().Format(http.TimeFormat) }
	for _, c := range []struct {
		value, date string
		want        time.Duration
	}{
		{"", "", 0},
		{"120", "", 2 * time.Minute},
		{"1.5", "", 1500 * time.Millisecond},
		{"-5", "", 0},
		{"soon", "", 0},
		{"NaN", "", 0},
		{"1.2.3", "", 0},
		{strings.Repeat("9", 400), "", ledger.RetryAfterMax},
		{date(time.Minute), "", time.Minute},
		{date(-time.Minute), "", 0},
		{date(-time.Minute), date(-time.Hour), 59 * time.Minute},
		{"Fri, 31 Dec 9999 23:59:59 GMT", "", ledger.RetryAfterMax},
	} {
		if got, _ := waitOf(http.Header{"Wait": {c.value}, "Date": {c.date}}, "Wait", testTime); got != c.want {
			t.Errorf("%+v gives %v", c, got)
		}
	}
}

func TestEndlessResponses(t *testing.T) {
	chunk := strings.Repeat("x", 1000)
	for start, want := range map[string]kgo.AckStatus{
		"HTTP/1.1 200 OK\r\n\r\n": kgo.AckAccept, "HTTP/1.1 500 Oops\r\n\r\n": kgo.AckRelease,
		"HTTP/1.1 200 OK\r\nEndless: ": kgo.AckRelease, "": kgo.AckRelease,
	} {
		e := endpointOf(t, func(w http.ResponseWriter, _ *http.Request) {
			conn, _, err := http.NewResponseController(w).Hijack()
			if err != nil {
				t.Error(err)
				return
			}
			defer conn.Close()
			for text := start; err == nil; text = chunk {
				_, err = io.WriteString(conn, text)
			}
		})
		if got := e.Handle(t.Context(), newJob("")); got.Status != want || got.WasAborted || len(got.Summary) > 300 {
			t.Errorf("%q gives %d, %.400q", start, got.Status, got.Summary)
		}
	}
}

func TestHangingEndpoint(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	e := endpointOf(t, func(_ http.ResponseWriter, r *http.Request) {
		cancel()
		<-r.Context().Done() // The worker closes the connection.
	})
	if got := e.Handle(ctx, newJob("")); got.Status != kgo.AckRelease || !got.WasAborted ||
		got.Outage != worker.Unavailable {
		t.Errorf("%+v", got)
	}
}

func TestConnectionErrors(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.ContentLength > 0 {
			_, _ = io.Copy(io.Discard, r.Body)
			conn, _, _ := http.NewResponseController(w).Hijack()
			_ = conn.Close()
		}
	}))
	server.StartTLS()
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	trusting, other := endpointAt(t, server, Options{RootCAs: roots}), endpointAt(t, server, Options{})
	if got := trusting.Handle(t.Context(), newJob("")); got.Status != kgo.AckAccept {
		t.Errorf("%+v", got)
	}
	for e, want := range map[*Endpoint]string{trusting: "closed the connection", other: "certificate"} {
		outage := map[*Endpoint]worker.Outage{trusting: worker.Unavailable, other: worker.Unreachable}[e]
		if got := e.Handle(t.Context(), newJob("hang up")); got.Status != kgo.AckRelease || got.Outage != outage ||
			!strings.Contains(got.Summary, want) || strings.Contains(got.Summary, "hidden") {
			t.Errorf("%+v, want %q", got, want)
		}
	}
}

const validParent = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"

func TestRecordCannotInjectHeaders(t *testing.T) {
	requests := make(chan *http.Request, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { requests <- r }))
	secrets := [][]byte{[]byte("a key")}
	e := endpointAt(t, server, Options{Secrets: secrets, Header: http.Header{"Authorization": {"ours"}, "Host": {"api"}}})
	j := newJob("{}", "Authorization", "theirs", "host", "other", "webhook-id", "forged", "Content-Length", "0",
		"a\r\nEvil: 1", " b\r\nEvil: 2\x00é+50% ", "twice", "1", "TWICE", "2", "big", strings.Repeat("x", 1<<20),
		"traceparent", validParent, "tracestate", "a=1\r\nEvil: 3")
	j.Key = []byte("k\n")
	if got := e.Handle(t.Context(), j); got.Status != kgo.AckAccept {
		t.Fatalf("%+v", got)
	}
	const id = "msg_573fa6ab8a58a1ca523026e6d11a2330"
	r, want := <-requests, http.Header{}
	for name, value := range map[string]string{
		"Authorization": "ours", "Content-Length": "2", "Content-Type": "application/json",
		"User-Agent": "chronos-share-push", "Traceparent": validParent,
		"Webhook-Id": id, "Webhook-Timestamp": "1614265330", "Webhook-Signature": sign(secrets, id, "1614265330", j.Value),
		"Chronos-Job-Topic": "jobs", "Chronos-Job-Partition": "3", "Chronos-Job-Offset": "7",
		"Chronos-Job-Delivery": "2", "Chronos-Job-Key": "k%0A", "Chronos-Job-Omitted-Headers": "1",
		"Chronos-Job-Header-Authorization": "theirs", "Chronos-Job-Header-Host": "other",
		"Chronos-Job-Header-Webhook-Id": "forged", "Chronos-Job-Header-Content-Length": "0",
		"Chronos-Job-Header-A--Evil--1": "%20b%0D%0AEvil: 2%00%C3%A9%2B50%25%20", "Chronos-Job-Header-Twice": "2",
		"Chronos-Job-Header-Traceparent": validParent, "Chronos-Job-Header-Tracestate": "a=1%0D%0AEvil: 3",
	} {
		want.Set(name, value)
	}
	if !reflect.DeepEqual(r.Header, want) || r.Host != "api" || r.Method+" "+r.RequestURI != "POST /hooks?token=hidden" {
		t.Errorf("%s %s at %s has\n%q, want\n%q", r.Method, r.RequestURI, r.Host, r.Header, want)
	}
}

func TestHeadersFitCommonServers(t *testing.T) {
	e := NewEndpoint(Options{Clock: clock.Real(), Secrets: make([][]byte, secretsMax)})
	for _, size := range []int{0, 20, 1000} {
		j := newJob("", "traceparent", validParent, "tracestate", strings.Repeat("a=0123456789,", 100))
		j.Topic, j.Key = strings.Repeat("t", 249), []byte(strings.Repeat("k", keyBytesMax))
		for i := range 1000 {
			j.Headers = append(j.Headers, kgo.RecordHeader{Key: fmt.Sprint(i), Value: make([]byte, size)})
		}
		var text strings.Builder
		if h := e.headerFor(j); h.Write(&text) != nil || text.Len() > 7<<10 || len(h) > 70 {
			t.Errorf("values of %d bytes give %d headers with %d bytes", size, len(h), text.Len())
		}
	}
}

func FuzzPercentEncode(f *testing.F) {
	f.Add([]byte(" a b+%41\r\n\x7f\xff "))
	f.Fuzz(func(t *testing.T, value []byte) {
		encoded := percentEncode(value)
		decoded, err := url.QueryUnescape(strings.TrimSpace(encoded))
		if err != nil || decoded != string(value) ||
			strings.ContainsFunc(encoded, func(r rune) bool { return r < ' ' || r > '~' }) {
			t.Errorf("%q is encoded as %q", value, encoded)
		}
	})
}

func TestTraceContext(t *testing.T) {
	long := "b=" + strings.Repeat("x", 250)
	for _, c := range [][4]string{
		{validParent, "a=1, ,tenant@vendor=x y", validParent, "a=1,tenant@vendor=x y"},
		{validParent, "a=1," + long + "," + long + "," + long, validParent, "a=1," + long + "," + long},
		{validParent, "a=1,B=2", validParent, ""},
		{validParent, "a=1=2", validParent, ""},
		{"cc" + validParent[2:] + "-future\r\n", "", validParent, ""},
		{validParent + "-more", "a=1", "", ""},
		{validParent + "\r\nEvil: 1", "a=1", "", ""},
		{"ff" + validParent[2:], "a=1", "", ""},
		{strings.ToUpper(validParent), "a=1", "", ""},
		{"00-00000000000000000000000000000000-00f067aa0ba902b7-01", "a=1", "", ""},
		{"00-4bf92f3577b34da6a3ce929d0e0e4736-0000000000000000-01", "a=1", "", ""},
		{"", "a=1", "", ""},
	} {
		parent, state := traceContext(newJob("", "TraceParent", c[0], "tracestate", c[1]).Headers)
		if parent != c[2] || state != c[3] {
			t.Errorf("%q gives %q and %q", c, parent, state)
		}
	}
}

// TestSignature uses the test vector of the reference libraries of Standard Webhooks.
func TestSignature(t *testing.T) {
	const id, want = "msg_p5jXN8AQM9LWM0D4loKWxJek", "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE="
	secrets, err := ParseSecrets([]byte("# new\r\nwhsec_" + strings.Repeat("A", 43) + "=\r\n\r\n" +
		" whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw \r\n"))
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Split(sign(secrets, id, "1614265330", []byte(`{"test": 2432232314}`)), " ")
	if len(got) != 2 || got[1] != want || got[0] == want || len(got[0]) != len(want) {
		t.Errorf("the signatures are %q", got)
	}
}

func TestWebhookIDIdentifiesTheJob(t *testing.T) {
	id := webhookID("g", newJob(""))
	for name, change := range map[string]func(*worker.Job){
		"delivery": func(j *worker.Job) { j.Delivery++ }, "topic": func(j *worker.Job) { j.TopicID[0]++ },
		"partition": func(j *worker.Job) { j.Partition++ }, "offset": func(j *worker.Job) { j.Offset++ },
		"timestamp": func(j *worker.Job) { j.Timestamp = j.Timestamp.Add(time.Millisecond) },
	} {
		j := newJob("")
		change(j)
		if (webhookID("g", j) == id) != (name == "delivery") || webhookID("h", j) == id {
			t.Errorf("with another %s, the ID is %s instead of %s", name, webhookID("g", j), id)
		}
	}
}
