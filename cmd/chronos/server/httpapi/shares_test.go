package httpapi_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/groups"
	"github.com/chronosdb/chronosdb/groups/queues"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/partition"
)

func TestShareGroupsMayHaveAnyID(t *testing.T) {
	x := newNode(t, 0, false)
	ids := []string{"/", "//", ".", "..", "../clock", "idle/reset", "%2F", "100%", "a+b c?#", "\xff\x00", "é"}
	for _, id := range ids {
		x.shares.Add(id, queues.Description{State: "Empty", DeadLetterTopic: "dlq.x"}, "s")
		var d httpapi.Share
		var r httpapi.Redriven
		x.mustSucceed("GET", httpapi.SharePath(id), "", &d)
		x.mustSucceed("POST", httpapi.SharePath(id)+"/redrive", "{}", &r)
		if got, _ := (httpapi.Octets{Text: d.Group, Base64: d.GroupBase64}).Bytes("group"); string(got) != id || r.Sent != 1 {
			t.Errorf("group %q is returned as %q, with %d records redriven", id, got, r.Sent)
		}
	}
}

func TestRunnableJobs(t *testing.T) {
	x := newNode(t, 0, false)
	x.shares.Add("g", queues.Description{State: "Stable", Partitions: []queues.Partition{
		{Topic: "mails", Undelivered: 1, Acquired: 2, Ready: 4, Waiting: 8, Blocked: 16, Dead: 32},
		{Topic: "mails", Index: 1, Lag: -1, Undelivered: -1, Acquired: 64, Ready: 128},
	}}, "")
	for command, want := range map[string]int64{"resume": 1 + 2 + 4 + 64 + 128, "pause": 2 + 64} {
		var d httpapi.Share
		x.mustSucceed("POST", "/v1/shares/g/"+command, "", new(httpapi.ShareSettings))
		x.mustSucceed("GET", "/v1/shares/g", "", &d)
		if d.Runnable != want {
			t.Errorf("%d jobs are runnable after a %s, want %d", d.Runnable, command, want)
		}
	}
}

// untouched reports whether the group "idle" is still in its initial state.
func (x *node) untouched() bool {
	var d httpapi.Share
	var r httpapi.Redriven
	x.mustSucceed("GET", "/v1/shares/idle", "", &d)
	x.mustSucceed("POST", "/v1/shares/idle/redrive", `{"dry_run":true}`, &r)
	return d.Lag == 60 && r.Left == 10
}

func TestInvalidShareCommands(t *testing.T) {
	x := newNode(t, 0, false)
	for _, test := range []struct{ path, body, kind string }{
		{"nobody/reset", `{"to":"latest"}`, "unknown-group"},
		{"nobody/redrive", `{}`, "unknown-group"},
		{"mailers/reset", `{"to":"latest"}`, "has-members"},
		{"a%2Fb%20%FF/redrive", `{}`, "refused"},
		{"idle/reset", `{"to":"latest","topic":"nothing"}`, "unknown-topic"},
		{"idle/reset", `{}`, "invalid"},
		{"idle/reset", `{"to":"soon"}`, "invalid"},
		{"idle/reset", `{"to":"latest","to_offset":1}`, "invalid"},
		{"idle/reset", `{"to_time":1795539600000,"to_offset":1}`, "invalid"},
		{"idle/reset", `{"to_time":-1}`, "invalid"},
		{"idle/reset", `{"to_offset":-1}`, "invalid"},
		{"idle/reset", `{"to":"latest","topic":""}`, "invalid"},
		{"idle/reset", `{"to":"latest","partition":0}`, "invalid"},
		{"idle/reset", `{"to":"latest","topic":"mails","partition":-1}`, "invalid"},
		{"idle/reset", `{"to":"latest","dryrun":true}`, "invalid"},
		{"idle/redrive", `{"limit":0}`, "invalid"},
		{"idle/redrive", `{"limit":10001}`, "invalid"},
		{"idle/redrive", `{"until":[-1]}`, "invalid"},
		{"idle/redrive", ``, "media-type"},
		{"idle/redrive", `{"key":null}`, "invalid"},
		{"idle/redrive", `{"key":""}`, "invalid"},
		{"idle/redrive", `{"key_base64":""}`, "invalid"},
		{"idle/redrive", `{"key":"a","key_base64":"YQ=="}`, "invalid"},
		{"idle/redrive", `{"topic":null}`, "invalid"},
		{"idle/redrive", `{"topic":""}`, "invalid"},
		{"idle/redrive", `{"topic":"mails","partition":null}`, "invalid"},
		{"idle/redrive", `{"topic":"mails","partition":0,"offset":null}`, "invalid"},
		{"idle/redrive", `{"topic":"mails","offset":1}`, "invalid"},
		{"idle/redrive", `{"topic":"mails","partition":0,"offset":-1}`, "invalid"},
		{"idle/redrive", `{"partition":0}`, "invalid"},
		{"idle/redrive", `{"dead_from":null}`, "invalid"},
		{"idle/redrive", `{"dead_from":""}`, "invalid"},
		{"idle/redrive", `{"dead_to":null,"dry_run":true}`, "invalid"},
		{"idle/redrive", `{"dead_from":1795539600000,"dead_to":1795539600000}`, "invalid"},
		{"idle/redrive", `{"cursor":"AAAAAAAAAAAAAAAB"}`, "invalid"},
		{"idle", `{}`, "method"},
	} {
		if p := x.mustFail(request("POST", "/v1/shares/"+test.path, test.body)); !strings.HasSuffix(p.Type, ":"+test.kind) {
			t.Errorf("%s %s: %+v; want %s", test.path, test.body, p, test.kind)
		}
	}
	for path, body := range map[string]string{"reset": `{"to":"latest"}`, "redrive": `{}`} {
		r := request("POST", "/v1/shares/idle/"+path, body)
		r.RemoteAddr = "192.0.2.7:5000"
		if p := x.mustFail(r); p.Status != http.StatusForbidden {
			t.Errorf("%s from another machine: %+v", path, p)
		}
	}
	x.mustSucceed("POST", "/v1/shares/idle/reset", `{"to":"latest","dry_run":true}`, new(httpapi.ShareMoves))
	if !x.untouched() {
		t.Error("a refusal or a dry run has changed something")
	}
}

func TestTransientShareErrors(t *testing.T) {
	x := newNode(t, 0, false)
	for _, err := range []error{
		queues.ErrUnavailable, cluster.ErrNoResponse, groups.ErrCoordinatorLoading, partition.ErrNotLeader,
		context.DeadlineExceeded,
	} {
		x.shares.Fail(1, fmt.Errorf("wrapped: %w", err))
		if p := x.mustFail(request("GET", "/v1/shares", "")); p.Status != http.StatusServiceUnavailable {
			t.Errorf("%v: %+v", err, p)
		}
	}
}

func TestRedriveReportsProgressAndResumes(t *testing.T) {
	x := newNode(t, 0, false)
	x.shares.Fail(1, errFailed)
	w := x.do(request("POST", "/v1/shares/idle/redrive", "{}"))
	httpapi.CheckSchema(t, "Problem", w.Body.Bytes())
	if text := w.Body.String(); !strings.Contains(text, `"sent":1,`) || strings.Contains(text, errFailed.Error()) {
		t.Errorf("unexpected response after a partial redrive: %s", text)
	}
	for _, step := range []struct{ body, want string }{
		{`{"limit":3}`, "{dlq.mails 2 1 0 6 [10]  0 <nil>  []  }"},
		{`{"until":[7]}`, "{dlq.mails 2 0 1 0 [7]  0 <nil>  []  }"},
		{`{"until":[7]}`, "{dlq.mails 0 0 0 0 [7]  0 <nil>  []  }"},
	} {
		var r httpapi.Redriven
		x.mustSucceed("POST", "/v1/shares/idle/redrive", step.body, &r)
		if fmt.Sprint(r) != step.want {
			t.Errorf("%s: %v; want %s", step.body, r, step.want)
		}
	}
}
