package httpapi_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi/apitest"
	"github.com/chronosdb/chronosdb/kafkaproto/authz"
)

func TestBodyErrorsNameTheFieldAndTheType(t *testing.T) {
	const cancel, move = "/v1/schedules/cancel", "/v1/schedules/move"
	x := newNode(t, 1, false)
	for _, c := range []struct{ path, body, want string }{
		{cancel, `{"topic":"orders","id":7}`, "id must be a string, not the number 7"},
		{cancel, `{"partition":"0"}`, `partition must be an integer, not the string "0"`},
		{cancel, `{"limit":500.0}`, "limit must be an integer without a decimal point or an exponent, not the number 500.0"},
		{
			cancel, `{"limit":3000000000}`,
			"limit must be an integer from -2147483648 to 2147483647, not the number 3000000000",
		},
		{cancel, `{"idPrefix":"a"}`, `unknown field "idPrefix"; did you mean "id_prefix"?`},
		{cancel, `["orders"]`, "want a JSON object, not an array"},
		{cancel, `{"topic":"orders"`, "the JSON object is incomplete"},
		{cancel, "\ufeff \r\n", "the body is empty; send a JSON object"},
		{
			cancel, "{\r\n \"id\" 1}",
			"invalid JSON at line 2, column 7: invalid character '1' after object name (expecting ':')",
		},
		{cancel, `{"topic":"orders","topic":"orders"}`, "topic is given twice; give it once"},
		{
			"/v1/shares/mailers/limits", `{"priorities":[{"topic":"a","Topic":"b"}]}`,
			"priorities[0].topic is given twice; give it once",
		},
		{move, `{"Topic":["orders"]}`, "topic must be a string, not an array"},
		{move, `{"in":true}`, "in must be a string, not true"},
		{move, `{"due_to":253402300800000}`, `due_to: "253402300800000" is after the year 9999; use an earlier time`},
		{"/v1/schedules/orders/0/3.0.0/move", `{"when":1}`, `unknown field "when"; remove it; the fields are due, in`},
		{"/v1/cluster/upgrade", `{"lost":2}`, "lost must be an array, not the number 2"},
		{"/v1/cluster/recover", `{"lost":[2, "3"]}`, `lost[1] must be an integer, not the string "3"`},
		{"/v1/shares/mailers/reset", `{"dry_run":"yes"}`, `dry_run must be true or false, not the string "yes"`},
		{"/v1/shares/mailers/redrive", `{"until":[{}]}`, "until[0] must be an integer, not an object"},
	} {
		if p := x.mustFail(request("POST", c.path, c.body)); p.Status != 400 || p.Detail != c.want {
			t.Errorf("%s %s: %d %q, want 400 and %q", c.path, c.body, p.Status, p.Detail, c.want)
		}
	}
}

func TestBodyMayHaveAByteOrderMark(t *testing.T) {
	var response httpapi.BulkResponse
	newNode(t, 1, false).mustSucceed("POST", "/v1/schedules/cancel", "\ufeff{\"topic\":\"orders\"}\r\n", &response)
	if response.Done != 1 {
		t.Errorf("cancelled %d records, want 1", response.Done)
	}
}

func TestBodyMustBeUTF8(t *testing.T) {
	x := newNode(t, 1, false)
	for _, path := range []string{"/v1/schedules/cancel", "/v1/schedules/preview", "/v1/topics/orders/records"} {
		for _, body := range []string{"\xff\xfe{\x00}\x00", "\x00{\x00}", "{\"id\":\"gr\xfc\xdfe\"}"} {
			p := x.mustFail(request("POST", path, body))
			if p.Status != 400 || !strings.HasPrefix(p.Detail, "the body is not UTF-8") {
				t.Errorf("%s with %q: %d %q", path, body, p.Status, p.Detail)
			}
		}
	}
}

func TestNoRouteReplacesText(t *testing.T) {
	x, _ := newWorkersNode(t, authz.Off, apitest.NoQuota)
	for _, c := range []struct{ path, body, field string }{
		{"/v1/schedules/cancel", `{"topic":"orders","id":"%s"}`, "id"},
		{"/v1/schedules/preview", `{"id":"%s"}`, "id"},
		{"/v1/topics", `{"topic":"a","configs":{"b":"%s"}}`, "configs.b"},
		{"/v1/queues", `{"name":"%s"}`, "name"},
		{"/v1/queues/mailers/limits", `{"priorities":[{"topic":"%s"}]}`, "priorities[0].topic"},
		{"/v1/queues/mailers/receive", `{"complete":["a","%s"]}`, "complete[1]"},
		{"/v1/queues/mailers/fail", `{"receipt":"a","reason":"%s"}`, "reason"},
	} {
		for _, text := range []string{`chat-\ud83d`, `\ude00\ud83d`, `\ud83d and more`, "m\xfcller"} {
			p := x.mustFail(request("POST", c.path, fmt.Sprintf(c.body, text)))
			if p.Status != 400 || !strings.Contains(p.Detail, c.field+" is not valid Unicode") &&
				!strings.Contains(p.Detail, "not UTF-8 in "+c.field+";") {
				t.Errorf("%s with %q: %d %q", c.path, text, p.Status, p.Detail)
			}
		}
	}
	x.expect(request("POST", "/v1/queues/mailers/receive", `{"max":1,"max":2}`), 400, "max is given twice")
}
