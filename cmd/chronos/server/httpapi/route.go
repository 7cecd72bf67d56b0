package httpapi

import (
	_ "embed" // the description of the API
	"net/http"
)

// route is one endpoint of the API. A test checks that openapi.yaml has the same routes and
// parameters.
type route struct {
	method, path string
	query        []string // names of the allowed query parameters
	body         bool     // takes a JSON body
	mutates      bool     // changes state; see guard
	scans        bool     // scans many records, which is CPU-intensive
	early        bool     // is also served by a broker that still waits for a quorum
	document     document // static response that replaces handle
	handle       func(*call) (any, error)
}

const (
	schedulePath = "/v1/schedules/{topic}/{partition}/{position}"
	topicPath    = "/v1/topics/{topic}"
	sharePath    = sharesPrefix + "{group}"
)

// filterQuery lists the query parameters that select records.
var filterQuery = []string{
	"topic", "partition", "key", "key_base64", "id", "id_base64", "id_prefix", "id_prefix_base64",
	"due_from", "due_to", "limit", "cursor",
}

var routes = []route{
	{method: "GET", path: "/v1/openapi.yaml", document: openAPISpec},
	{method: "GET", path: "/v1/schedules", query: filterQuery, scans: true, handle: listSchedules},
	{method: "GET", path: "/v1/schedules/count", query: []string{"topic"}, handle: countSchedules},
	{
		method: "GET", path: "/v1/schedules/histogram", query: []string{"topic"}, scans: true,
		handle: histogramOfSchedules,
	},
	{method: "GET", path: schedulePath, handle: getSchedule},
	{method: "DELETE", path: schedulePath, mutates: true, handle: cancelSchedule},
	{method: "POST", path: schedulePath + "/move", body: true, mutates: true, handle: moveSchedule},
	{method: "POST", path: schedulePath + "/now", mutates: true, handle: deliverNow},
	{method: "POST", path: "/v1/schedules/cancel", body: true, mutates: true, handle: cancelMany},
	{method: "POST", path: "/v1/schedules/move", body: true, mutates: true, handle: moveMany},
	{method: "POST", path: topicPath + "/pause", mutates: true, handle: pauseTopic},
	{method: "POST", path: topicPath + "/resume", mutates: true, handle: resumeTopic},
	{method: "GET", path: "/v1/clock", handle: showClock},
	{method: "POST", path: "/v1/clock/accept", mutates: true, handle: acceptClock},
	{method: "POST", path: "/v1/clock/advance", body: true, mutates: true, handle: advanceClock},
	{method: "GET", path: "/v1/cluster", early: true, handle: showCluster},
	{method: "POST", path: "/v1/cluster/upgrade", body: true, mutates: true, handle: upgradeCluster},
	{
		method: "POST", path: "/v1/cluster/recover", body: true, mutates: true, early: true,
		handle: recoverCluster,
	},
	{method: "GET", path: "/v1/shares", handle: listShares},
	{method: "GET", path: sharePath, handle: describeShare},
	{method: "POST", path: sharePath + "/reset", body: true, mutates: true, handle: resetShare},
	{method: "POST", path: sharePath + "/redrive", body: true, mutates: true, handle: redriveShare},
}

// document is a static YAML response.
type document []byte

//go:embed openapi.yaml
var openAPISpec document

func (d document) write(w http.ResponseWriter) {
	w.Header().Set("Content-Type", "application/yaml")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	_, _ = w.Write(d) // The client detects a broken connection itself.
}
