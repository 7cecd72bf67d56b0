package httpapi_test

import (
	"errors"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/raftgroup"
)

var errFailed = errors.New("the disk is on fire")

// TestResponsesMatchSpec validates the responses of the routes against openapi.yaml.
func TestResponsesMatchSpec(t *testing.T) {
	x := newNode(t, 12, false)
	for _, test := range []struct{ method, target, body, component string }{
		{"GET", "/v1/schedules?limit=5", "", "Page"},
		{"GET", "/v1/schedules?topic=parcels", "", "Page"},
		{"GET", "/v1/schedules/count", "", "Counts"},
		{"GET", "/v1/schedules/histogram", "", "Histogram"},
		{"POST", "/v1/clock/advance", `{"by":"14d"}`, "Problem"},
		{"PUT", "/v1/advertised-addr", `{"addr":"a:1"}`, "Problem"},
		{"GET", "/v1/schedules/orders/0/3.4.0", "", "Schedule"},
		{"DELETE", "/v1/schedules/orders/0/3.4.0", "", "Order"},
		{"DELETE", "/v1/schedules/orders/0/3.4.0", "", "Order"},
		{"POST", "/v1/schedules/orders/0/3.5.0/move", `{"in":"1h"}`, "Order"},
		{"POST", "/v1/schedules/orders/0/3.5.0/now", "", "Order"},
		{"POST", "/v1/schedules/move", `{"topic":"orders","in":"1h","limit":2}`, "Many"},
		{"POST", "/v1/schedules/cancel", `{"topic":"orders"}`, "Many"},
		{"POST", "/v1/topics/orders/pause", "", "Topic"},
		{"POST", "/v1/topics/orders/resume", "", "Topic"},
		{"GET", "/v1/cluster", "", "Cluster"},
		{"GET", "/v1/shares", "", "ShareList"},
		{"GET", "/v1/shares/mailers", "", "Share"},
		{"GET", "/v1/shares/a%2Fb%20%FF", "", "Share"},
		{"POST", "/v1/shares/idle/reset", `{"to":"latest"}`, "ShareMoves"},
		{"POST", "/v1/shares/idle/redrive", `{}`, "Redriven"},
		{"POST", "/v1/shares/mailers/reset", `{"to":"latest"}`, "Problem"},
		{"GET", "/v1/clock", "", "Clock"},
		{"POST", "/v1/clock/accept", "", "Clock"},
		{"GET", "/v1/schedules/orders/0/3.4.0", "", "Problem"},
		{"POST", "/v1/topics/orders/pause", "{", "Problem"},
		{"PUT", "/v1/topics", "", "Problem"},
	} {
		w := x.do(request(test.method, test.target, test.body))
		httpapi.CheckSchema(t, test.component, w.Body.Bytes())
	}
	y := newNode(t, 3, false)
	y.schedules.FailAfter(1, errFailed)
	w := y.do(request("POST", "/v1/schedules/cancel", `{"topic":"orders"}`))
	httpapi.CheckSchema(t, "Problem", w.Body.Bytes())
}

// TestClusterMatchesSpec validates a cluster response that has every member state and every group
// state.
func TestClusterMatchesSpec(t *testing.T) {
	x := newNode(t, 0, false)
	led := topology.GroupReport{Node: 1, IsConfirmed: true, Partitions: 2}
	healthy, short, risky := led, led, led
	healthy.Members = []topology.MemberReport{{Node: 1, IsAlive: true, IsInSync: true}}
	for c := raftgroup.Healthy; c <= raftgroup.Removed; c++ {
		short.Members = append(short.Members, topology.MemberReport{IsAlive: true, Condition: c, Behind: 3})
	}
	risky.IsAtRisk, risky.Members = true, []topology.MemberReport{{Node: 3}}
	offline := topology.GroupReport{Node: -1, Partitions: 5, Members: risky.Members}
	groups := []topology.GroupReport{healthy, short, risky, offline}
	for _, cause := range topology.Causes {
		groups = append(groups, topology.GroupReport{
			Problem: topology.Problem{Cause: cause, Partitions: 1, Description: "what", Remedy: "remedy"},
			Members: []topology.MemberReport{{IsAlive: true, DiskHangs: true}},
		})
	}
	x.schedules.Report = &topology.Report{
		Groups: groups,
		Brokers: []topology.BrokerState{
			{Broker: &metadata.Broker{Node: 1, Rack: "a"}, IsAlive: true, Serves: true, Level: 1},
			{Broker: &metadata.Broker{Node: 2}, IsAlive: true},
			{Broker: &metadata.Broker{Node: 3}},
		},
	}
	body := x.do(request("GET", "/v1/cluster", "")).Body
	httpapi.CheckSchema(t, "Cluster", body.Bytes())
	for state := range strings.FieldsSeq("up aside down ok under_replicated at_risk offline behind disk_full " +
		"clock_off copying damaged disk_hangs unwritable") {
		if !strings.Contains(body.String(), `"state":"`+state+`"`) {
			t.Errorf("state %s is missing from %s", state, body)
		}
	}
	want := `{"all":11,"under_replicated":4,"under_minimum":0,"at_risk":2,"offline":5,"unwritable":14}`
	if !strings.Contains(body.String(), want) {
		t.Errorf("no %s in %s", want, body)
	}
}

// TestErrorsHideFilePaths checks that the file paths in disk errors do not reach the client.
func TestErrorsHideFilePaths(t *testing.T) {
	const path = "/var/lib/secret/topics/0-0/00000000000000000000.log"
	for _, cause := range []error{syscall.ENOSPC, syscall.EIO, log.ErrCorrupt, log.ErrClosed} {
		named := fmt.Errorf("append to segment %s: %w", path, cause)
		for _, err := range []error{
			named, fmt.Errorf("%w: %w", partition.ErrStorage, named), fmt.Errorf("%w: %w", partition.ErrClosed, named),
			&partition.OfflineError{Partition: "orders-0", Err: named},
		} {
			x := newNode(t, 3, false)
			x.schedules.FailAfter(0, err)
			w := x.do(request("DELETE", "/v1/schedules/orders/0/3.1.0", ""))
			if w.Code < 500 || strings.Contains(w.Body.String(), "secret") {
				t.Errorf("%v is reported as %d %s", err, w.Code, w.Body)
			}
		}
	}
}
