package httpapi_test

import (
	"net/http"
	"testing"
)

func TestUpgradeAndRecoverRefuseBadRequests(t *testing.T) {
	x := newNode(t, 0, false)
	for _, path := range []string{"/v1/cluster/upgrade", "/v1/cluster/recover"} {
		for body, want := range map[string]int{
			`{"lost": [2]}`:     http.StatusConflict, // This is a single node.
			`{"lost": [-1]}`:    http.StatusBadRequest,
			`{"lost": "2,3"}`:   http.StatusBadRequest,
			`{"brokers": [2]}`:  http.StatusBadRequest,
			`{"lost": [2.5e9]}`: http.StatusBadRequest,
		} {
			if p := x.mustFail(request("POST", path, body)); p.Status != want {
				t.Errorf("%s with %s: %+v", path, body, p)
			}
		}
		remote := request("POST", path, `{}`)
		remote.RemoteAddr = "192.0.2.7:5000"
		if p := x.mustFail(remote); p.Status != http.StatusForbidden {
			t.Errorf("%s from another machine: %+v", path, p)
		}
	}
}

func TestABrokerWithoutAQuorumServesOnlyTheEarlyRoutes(t *testing.T) {
	x := newNode(t, 0, false)
	x.api.OpenEarly(x.schedules)
	x.mustSucceed("GET", "/v1/cluster", "", &struct{}{})
	if p := x.mustFail(request("POST", "/v1/cluster/recover", `{}`)); p.Status != http.StatusConflict {
		t.Errorf("recover: %+v", p)
	}
	if p := x.mustFail(request("GET", "/v1/shares", "")); p.Status != http.StatusServiceUnavailable {
		t.Errorf("shares: %+v", p)
	}
}
