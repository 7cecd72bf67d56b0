package remote

import (
	"context"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/twmb/franz-go/pkg/kfake"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/clock"
)

func TestHTTPAddressOfListener(t *testing.T) {
	for _, c := range []struct{ local, broker, listener, want string }{
		{"127.0.0.1", "127.0.0.1", "127.0.0.1:81", "127.0.0.1:81"},
		{"::1", "::1", "[::]:81", "[::1]:81"},
		{"192.0.2.1", "192.0.2.1", "127.0.0.1:81", "127.0.0.1:81"},
		{"192.0.2.1", "192.0.2.1", "0.0.0.0:81", "127.0.0.1:81"},
		{"192.0.2.1", "192.0.2.2", "[::]:81", "192.0.2.2:81"},
		{"192.0.2.1", "192.0.2.2", "192.0.2.3:81", "192.0.2.3:81"},
		{"192.0.2.1", "192.0.2.2", "127.0.0.1:81", ""},
		{"192.0.2.1", "192.0.2.2", "[::1]:81", ""},
	} {
		r := route{local: netip.MustParseAddr(c.local), broker: netip.MustParseAddr(c.broker)}
		got, err := r.httpAddr(netip.MustParseAddrPort(c.listener))
		if got != c.want || c.want == "" && !strings.Contains(err.Error(), "run the command on that machine") {
			t.Errorf("%+v: got %q (%v)", c, got, err)
		}
	}
}

func TestFirstSuccessPassesOverDeadAndSilentBrokers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		try := func(ctx context.Context, addr string) (string, error) {
			switch addr {
			case "dead":
				return "", errors.New("refused")
			case "silent":
				<-ctx.Done()
			}
			return addr, ctx.Err()
		}
		began := clock.Real().Now()
		got, err := firstSuccess(t.Context(), []string{"dead", "silent", "dead", "first", "second"}, try)
		if took := clock.Real().Now().Sub(began); got != "first" || err != nil || took != headStart {
			t.Errorf("got %q (%v) after %s, want first after %s", got, err, took, headStart)
		}
		_, err = firstSuccess(t.Context(), []string{"silent", "dead"}, try)
		if want := "silent: no response within 10s; dead: refused"; err == nil || err.Error() != want {
			t.Errorf("the error is %v, want %q", err, want)
		}
	})
}

// fakeBroker starts a Kafka broker that reports web as its HTTP API, or no API if web is nil.
func fakeBroker(t *testing.T, web *httptest.Server) string {
	t.Helper()
	cluster, err := kfake.NewCluster(kfake.NumBrokers(1), kfake.ClusterID("ours"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(cluster.Close)
	if web != nil {
		cluster.ControlKey(kmsg.DescribeConfigs.Int16(), func(r kmsg.Request) (kmsg.Response, error, bool) {
			cluster.KeepControl()
			config := kmsg.DescribeConfigsResponseResourceConfig{
				Name: httpapi.ListenerConfig, Value: new(web.Listener.Addr().(*net.TCPAddr).String()),
			}
			return &kmsg.DescribeConfigsResponse{Version: r.GetVersion(), Resources: []kmsg.DescribeConfigsResponseResource{
				{ResourceName: "0", Configs: []kmsg.DescribeConfigsResponseResourceConfig{config}},
			}}, nil, true
		})
	}
	return cluster.ListenAddrs()[0]
}

// fakeAPI starts an HTTP server that counts POST requests and responds to them with status.
func fakeAPI(t *testing.T, clusterID string, status int) (*httptest.Server, *atomic.Int32) {
	posts := new(atomic.Int32)
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(httpapi.IdentityHeader, httpapi.Identity(clusterID, "0"))
		if r.Method == http.MethodPost {
			posts.Add(1)
			w.Header().Set("Content-Type", "application/problem+json")
			w.WriteHeader(status)
			_, _ = w.Write([]byte(`{"status":403,"detail":"no remote writes"}`))
		}
	}))
	t.Cleanup(web.Close)
	return web, posts
}

// poster returns a function that sends a write request to the API that the brokers report.
func poster(t *testing.T, brokers ...string) func() error {
	isolate(t)
	c := New(clock.Real())
	c.addresses.bootstrap = brokers
	return func() error { return c.Client().Call(t.Context(), "POST", "/v1/clock/accept", nil, new(any)) }
}

func wantError(t *testing.T, err error, words ...string) {
	t.Helper()
	for _, want := range words {
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("the error is %v, want one with %q", err, want)
		}
	}
}

func TestBrokerWithoutHTTPConfig(t *testing.T) {
	wantError(t, poster(t, fakeBroker(t, nil))(), "not be ChronosDB", "--http")
}

func TestAnotherServerAtReportedAddressGetsNoWrite(t *testing.T) {
	web, posts := fakeAPI(t, "theirs", http.StatusOK)
	wantError(t, poster(t, fakeBroker(t, web))(), "another server responds", "--http")
	if posts.Load() != 0 {
		t.Error("the write went to a server of another cluster")
	}
}

func TestRejectedWriteNamesTheBroker(t *testing.T) {
	web, _ := fakeAPI(t, "ours", http.StatusForbidden)
	wantError(t, poster(t, fakeBroker(t, web))(), web.Listener.Addr().String(), "no remote writes", "broker's machine")
}

func TestRequestsMoveToAnotherBrokerAfterFailure(t *testing.T) {
	first, firstPosts := fakeAPI(t, "ours", http.StatusOK)
	second, secondPosts := fakeAPI(t, "ours", http.StatusOK)
	post := poster(t, fakeBroker(t, nil), fakeBroker(t, first), fakeBroker(t, second))
	if err := post(); err != nil {
		t.Fatal(err)
	}
	used, otherPosts := first, secondPosts
	if firstPosts.Load() == 0 { // On a busy machine, the first broker can lose its head start.
		used, otherPosts = second, firstPosts
	}
	used.Close()
	wantError(t, post(), "is the server running?") // A write is not repeated.
	if err := post(); err != nil || otherPosts.Load() != 1 {
		t.Errorf("the other broker got %d writes (%v), want 1", otherPosts.Load(), err)
	}
}

func TestAnIsolatedBrokerIsTheLastChoice(t *testing.T) {
	try := func(ctx context.Context, addr string) (string, error) {
		switch addr {
		case "dead":
			return "", errors.New("refused")
		case "isolated":
			return addr, errIsolated
		case "silent":
			<-ctx.Done()
		}
		return addr, ctx.Err()
	}
	for list, want := range map[string]string{
		"isolated": "isolated", "isolated dead": "isolated", "silent isolated silent": "isolated",
		"isolated well": "well", "isolated silent silent silent well": "well",
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), ExtraTimeout)
			defer cancel()
			got, err := firstSuccess(ctx, strings.Fields(list), try)
			if got != want || err != nil {
				t.Errorf("%s: got %q (%v), want %q", list, got, err, want)
			}
		})
	}
}

func TestATimeoutOfAnOptionalLookupIsNoted(t *testing.T) {
	isolate(t)
	web, _ := fakeAPI(t, "ours", http.StatusOK)
	c, notices := New(clock.Real()), new(strings.Builder)
	c.addresses.http, c.addresses.notices = web.Listener.Addr().String(), notices
	expired, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	for _, ctx := range []context.Context{t.Context(), expired} {
		c.Client().PausedTopics(ctx, "")
		c.Client().RunningOperations(ctx)
	}
	if strings.Count(notices.String(), "has not said in time") != 2 {
		t.Errorf("the notes are %q", notices)
	}
}
