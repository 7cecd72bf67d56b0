package backup

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

// proxyTo returns the address of a proxy for n. intercept reports whether it has handled a request.
func proxyTo(n *node, intercept func(http.ResponseWriter, *http.Request) bool) string {
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) {
		r.SetURL(&url.URL{Scheme: "http", Host: n.addr})
	}}
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !intercept(w, r) {
			proxy.ServeHTTP(w, r)
		}
	}))
	n.t.Cleanup(s.Close)
	return s.Listener.Addr().String()
}

func refuse(w http.ResponseWriter, status int, kind, detail string) {
	w.Header().Set("Content-Type", "application/problem+json")
	w.WriteHeader(status)
	_ = json.NewEncoder(w).Encode(httpapi.Problem{Type: "urn:chronosdb:problem:" + kind, Status: status, Detail: detail})
}

func TestCreateOutlivesFailuresOfTheServer(t *testing.T) {
	n, dir := startNode(t, t.TempDir()), t.TempDir()
	n.produce("orders", "precious")
	failures := []func(http.ResponseWriter){
		func(http.ResponseWriter) { panic(http.ErrAbortHandler) },
		func(w http.ResponseWriter) {
			w.Header().Set("Content-Type", httpapi.BatchesMediaType)
			w.Header().Set("Content-Length", "100")
			fmt.Fprint(w, "truncated")
		},
		func(w http.ResponseWriter) { refuse(w, 403, "forbidden", "accepted from this machine only") },
		func(w http.ResponseWriter) { refuse(w, 410, "cut-gone", "the broker has restarted") },
		func(w http.ResponseWriter) { http.Error(w, "from a load balancer", http.StatusBadGateway) },
	}
	var reads atomic.Int32
	addr := proxyTo(n, func(w http.ResponseWriter, r *http.Request) bool {
		if !strings.HasSuffix(r.URL.Path, "/batches") || int(reads.Add(1)) > len(failures) {
			return false
		}
		failures[reads.Load()-1](w)
		return true
	})
	id := expectJSON[created](t, "backup create "+dir+" --http "+addr, 0).ID
	expect(t, "backup verify "+dir, 0)
	fileWith(t, dir, "precious")
	fileWith(t, n.dataDir, id) // The server has recorded the backup.
}

func TestRefusalsEndCreateAtOnce(t *testing.T) {
	n, dir := &node{t: t}, t.TempDir()
	for want, respond := range map[string]func(http.ResponseWriter){
		"acl create USER --backup": func(w http.ResponseWriter) { refuse(w, 403, "forbidden", "not authorized: ...") },
		"chronos profile set":      func(w http.ResponseWriter) { refuse(w, 401, "unauthenticated", "who?") },
		"this machine only":        func(w http.ResponseWriter) { refuse(w, 403, "forbidden", "this machine only") },
		"an older version":         func(w http.ResponseWriter) { refuse(w, 404, "unknown-path", "unknown path") },
		"is that the --http-addr":  func(w http.ResponseWriter) { http.Error(w, "a web site", http.StatusNotFound) },
	} {
		var requests atomic.Int32
		addr := proxyTo(n, func(w http.ResponseWriter, _ *http.Request) bool {
			requests.Add(1)
			respond(w)
			return true
		})
		expect(t, "backup create "+dir+" --http "+addr, 1, want)
		if requests.Load() != 1 || len(filesIn(t, dir)) > 0 {
			t.Errorf("%s: %d requests, and the files %v", want, requests.Load(), filesIn(t, dir))
		}
	}
}

func TestCreateWaitsForAStartingServer(t *testing.T) {
	n, dir := startNode(t, t.TempDir()), t.TempDir()
	var refusals atomic.Int32
	addr := proxyTo(n, func(http.ResponseWriter, *http.Request) bool {
		if refusals.Add(-1) >= 0 {
			panic(http.ErrAbortHandler)
		}
		return false
	})
	refusals.Store(3)
	expect(t, "backup create "+dir+" --http "+addr, 0, "created backup")
	refusals.Store(1000)
	expect(t, "backup create "+dir+" --timeout 1s --http "+addr, 1, "no progress for 1s", "is the server running?")
}

func TestBackupsAreCompressedByDefault(t *testing.T) {
	n := startNode(t, t.TempDir())
	for range 20 {
		n.produce("orders", "precious")
	}
	for flags, wantCompressed := range map[string]bool{"": true, " -z auto": true, " -z zstd": true, " -z none": false} {
		b := expectJSON[created](t, "backup create "+t.TempDir()+" --http "+n.addr+flags, 0)
		if isCompressed := b.StoredBytes < b.ReadBytes; isCompressed != wantCompressed {
			t.Errorf("flags %q: %d bytes are stored as %d", flags, b.ReadBytes, b.StoredBytes)
		}
	}
}

func TestCreateExcludesTopics(t *testing.T) {
	n, dir := startNode(t, t.TempDir()), t.TempDir()
	n.produce("orders", "precious")
	n.produce("scratch", "worthless")
	expect(t, "backup create "+dir+" --exclude-topic scr* --http "+n.addr, 0, "1 topic, 1 partition", "left out 1 topic")
	expect(t, "restore "+dir+" --data-dir "+t.TempDir(), 0, "1 topic, 1 partition", "left out these topics: scratch")
}

func TestInterruptedCreateCleansUp(t *testing.T) {
	n, dir := startNode(t, t.TempDir()), t.TempDir()
	n.produce("orders", "precious")
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	var isReleased atomic.Bool
	addr := proxyTo(n, func(_ http.ResponseWriter, r *http.Request) bool {
		isReleased.CompareAndSwap(false, r.Method == http.MethodDelete)
		isRead := strings.HasSuffix(r.URL.Path, "/batches")
		if isRead {
			interrupt()
			<-r.Context().Done()
		}
		return isRead
	})
	code, _, stderr := execute(ctx, nil, "backup", "create", dir, "--http", addr)
	if code != 1 || !strings.Contains(stderr, "again to resume") || !isReleased.Load() {
		t.Error(code, stderr, isReleased.Load())
	}
	expect(t, "backup list "+dir, 0, "no backups")
	n.backUp(dir)
	expect(t, "backup prune --keep 1 "+dir, 0, "kept 1 backup") // No lock remains.
}
