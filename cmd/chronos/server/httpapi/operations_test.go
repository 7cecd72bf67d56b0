package httpapi_test

import (
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
	"github.com/chronosdb/chronosdb/replication/cluster"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

// operationRequests has a valid request for each route, with the schema of its response.
var operationRequests = [][2]string{
	{"GET /v1/cluster/drain?broker=2", "Drain"},
	{`POST /v1/cluster/drain {"broker":0}`, "Drain"},
	{`POST /v1/cluster/drain {"broker":2,"undo":true}`, "Drain"},
	{`POST /v1/cluster/remove {"brokers":[2,0]}`, "OperationPlan"},
	{`POST /v1/cluster/balance {}`, "OperationPlan"},
	{`POST /v1/cluster/move {"topic":"orders","partitions":[0,3],"to":[4,1,3]}`, "OperationPlan"},
	{`POST /v1/cluster/replicas {"topic":"orders","replication_factor":5}`, "OperationPlan"},
	{`POST /v1/cluster/cancel {}`, "CancelledOperations"},
	{`POST /v1/cluster/cancel {"operation":7}`, "CancelledOperations"},
	{"GET /v1/cluster/operations", "OperationList"},
}

func TestOperationsReachTheBackendAndTheAuditLog(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	for _, r := range operationRequests {
		httpapi.CheckSchema(t, r[1], x.expect(x.as("admin", r[0]), 200).Body.Bytes())
	}
	const want = "[[drain 0 true] [drain 2 false] [remove [2 0]] [balance] [move orders [0 3] [4 1 3]] " +
		"[replicas orders 5] [cancel 0] [cancel 7]]"
	if got := fmt.Sprint(x.operations.Changes()); got != want {
		t.Errorf("got %s\nwant %s", got, want)
	}
	wantTexts(t, x.CloseAudit(), "broker drained broker=0", "drain undone broker=2", "kind=remove brokers=[2 0]",
		"id=7 kind=balance", "topic=orders partitions=[0 3] to=[4 1 3]", "replication_factor=5", "cancelled ids=[7]")
}

func TestDryRunsAndRepeatedOperationsAreNotAudited(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	for _, r := range operationRequests[1:7] {
		line := strings.Replace(strings.TrimSuffix(r[0], "}")+`,"dry_run":true}`, "{,", "{", 1)
		x.expect(x.as("admin", line), 200, `"dry_run":true`, `!"operation"`)
	}
	if changes := x.operations.Changes(); len(changes) > 0 {
		t.Errorf("dry runs have changed %v", changes)
	}
	x.operations.Plan.IsResumed = true
	x.expect(x.as("admin", "POST /v1/cluster/balance {}"), 200, `"resumed":true`)
	wantTexts(t, x.CloseAudit(), "!drain", "!operation started", "operation requested again")
}

func TestAConfirmedPlanGetsTheMovesOfItsDryRun(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	const remove = `POST /v1/cluster/remove {"brokers":`
	body := x.expect(x.as("admin", remove+`[2],"dry_run":true}`), 200).Body
	httpapi.CheckSchema(t, "OperationPlan", body.Bytes())
	token := regexp.MustCompile(`"preview":"[^"]+"`).FindString(body.String()) + "}"
	x.expect(x.as("admin", remove+"[3],"+token), 400, "another request")
	x.expect(x.as("admin", "POST /v1/cluster/balance {"+token), 400, "another request")
	x.expect(x.as("admin", remove+`[2],"preview":null}`), 400, "preview is null")
	x.expect(x.as("admin", remove+"[2],"+token), 200, `"operation":7`)
	if got := fmt.Sprint(x.operations.Changes()); got != "[[confirm [2] 5]]" {
		t.Errorf("got %s", got)
	}
	x.operations.Err = reassign.ErrStale
	x.expect(x.as("admin", remove+"[2],"+token), 409, "stale-preview")
}

func TestInvalidOperationsChangeNothing(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	for _, c := range [][2]string{
		{`drain {}`, "broker is required"},
		{`drain {"broker":null}`, "broker is required"},
		{`drain {"broker":-1}`, "must be a node ID"},
		{`drain {"broker":1,"undo":null}`, "undo is null"},
		{`remove {"brokers":[]}`, "at least one broker"},
		{`remove {"brokers":[2,3,2]}`, "broker 2 twice"},
		{`remove {"brokers":[2,null]}`, "contains null"},
		{`remove {"brokers":[2],"dry_run":null}`, "dry_run is null"},
		{`remove {"brokers":[2],"dryrun":true}`, "dryrun"},
		{`balance null`, "the body is null"},
		{`move {"partitions":[0],"to":[1]}`, "topic is required"},
		{`move {"topic":"orders","partitions":[0]}`, "to is required"},
		{`move {"topic":"orders","partitions":[0,0],"to":[1]}`, "partition 0 twice"},
		{`move {"topic":"orders","partitions":[-1],"to":[1]}`, "never negative"},
		{`replicas {"topic":"orders"}`, "replication_factor is required"},
		{`cancel {"operation":null}`, "operation is null"},
		{`cancel {"operation":0}`, "IDs start at 1"},
	} {
		x.expect(x.as("admin", "POST /v1/cluster/"+c[0]), 400, c[1])
	}
	for _, query := range []string{"", "?broker=", "?broker=-1", "?broker=4294967298"} {
		x.expect(x.as("admin", "GET /v1/cluster/drain"+query), 400, "parameter broker")
	}
	if changes := x.operations.Changes(); len(changes) > 0 {
		t.Errorf("invalid requests have changed %v", changes)
	}
}

func TestRefusedOperationsKeepTheirMessages(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	for err, status := range map[error]int{
		metadata.ErrInvalidReplicaAssignment: http.StatusBadRequest,
		metadata.ErrInvalidReplicationFactor: http.StatusBadRequest,
		metadata.ErrUnknownTopic:             http.StatusNotFound,
		topology.ErrUnknownBroker:            http.StatusNotFound,
		reassign.ErrRefused:                  http.StatusConflict,
		reassign.ErrOverlap:                  http.StatusConflict,
		reassign.ErrNothingRunning:           http.StatusConflict,
		topology.ErrTooManyGroups:            http.StatusConflict,
		cluster.ErrNoMetadataQuorum:          http.StatusServiceUnavailable,
	} {
		x.operations.Err = fmt.Errorf("%w: the remedy", err)
		for _, r := range operationRequests {
			x.expect(x.as("admin", r[0]), status, "the remedy")
		}
	}
}

func TestASingleNodeRefusesOperations(t *testing.T) {
	x := newSecureNode(t, authz.Enforce)
	x.backends.Operations = nil
	x.api.Open(x.backends)
	for _, r := range operationRequests {
		x.expect(x.as("admin", r[0]), http.StatusConflict, "single node")
	}
}
