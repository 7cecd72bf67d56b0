package httpapi_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

func TestAmbiguousFieldsNeverWidenARequest(t *testing.T) {
	refused := func(path, body, want string) {
		t.Helper()
		x := newNode(t, 1, false)
		if p := x.mustFail(request("POST", path, body)); p.Status != 400 || !strings.Contains(p.Detail, want) {
			t.Errorf("%s %s: %d %q, want 400 and %q", path, body, p.Status, p.Detail, want)
		}
		if !slices.Equal(x.due(), []int{1}) || !x.untouched() {
			t.Errorf("%s %s has changed something", path, body)
		}
	}
	const besideID = "partition key key_base64 due_from due_to limit"
	const filters = besideID + " id id_base64 id_prefix id_prefix_base64"
	for _, route := range []struct{ path, start, fields string }{
		{"/v1/schedules/cancel", `{"topic":"orders",`, filters},
		{"/v1/schedules/move", `{"topic":"orders","in":"1h",`, filters},
		{"/v1/schedules/cancel", `{"topic":"orders","id":"id-0",`, besideID},
		{"/v1/schedules/move", `{"topic":"orders","in":"1h","id_base64":"aWQtMA==",`, besideID},
		{"/v1/shares/mailers/reset", `{"to":"earliest",`, "topic partition dry_run"},
		{"/v1/shares/mailers/redrive", `{`, "limit until dry_run"},
	} {
		refused(route.path, " null\n", "body is null")
		for field := range strings.FieldsSeq(route.fields) {
			for _, name := range []string{field, strings.ToUpper(field), strings.ReplaceAll(field, "s", "ſ")} {
				refused(route.path, route.start+`"`+name+`" : null }`, field+" is null")
			}
			refused(route.path, route.start+`"`+field+`s":1}`, "unknown field")
			if field != "until" { // It is a list.
				refused(route.path, route.start+`"`+field+`":[]}`, "")
			}
			if !strings.HasPrefix(field, "key") { // The empty key is a key.
				refused(route.path, route.start+`"`+field+`":""}`, "")
			}
		}
	}
	refused("/v1/schedules/cancel", `{"topic":"orders","id":"a","ID":null}`, "twice")
	refused("/v1/schedules/cancel", `{"topic":"orders","id_prefix":"ab","id_prefix":"a"}`, "twice")
	refused("/v1/shares/mailers/redrive", `{"dry_run":true,"dry_run":false}`, "twice")
	refused("/v1/cluster/recover", `{"lost":[2, null]}`, "contains null")
	refused("/v1/cluster/upgrade", `{"lost":[null]}`, "contains null")
}

func TestHarmlessNullsAreAccepted(t *testing.T) {
	for fields, want := range map[string]int{
		`"cursor":null,"due":null`:                      1,
		`"id":"id-0","id_base64":null,"id_prefix":null`: 1,
		`"id_prefix":"other","id":null`:                 0,
		`"key":"other","key_base64":null`:               0,
	} {
		var response httpapi.BulkResponse
		newNode(t, 1, false).mustSucceed("POST", "/v1/schedules/move", `{"topic":"orders","in":"1h",`+fields+`}`, &response)
		if response.Done != want {
			t.Errorf("%s moved %d records, want %d", fields, response.Done, want)
		}
	}
}
