package outbox

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
)

func rowsOf(age time.Duration, texts ...string) (rows []row) {
	for i, text := range texts {
		rows = append(rows, row{seq: int64(i + 1), createdMicros: 7, age: age, bytes: len(text), text: []byte(text)})
	}
	return rows
}

func TestARequestChangesOnlyTheKeyAndTheDelay(t *testing.T) {
	const key, forever = `{"idempotency_key":"outbox-7-1"`, 1000 * time.Hour
	const inAnHour, inTime = `{"schedule":{"in":"1h"}}`, key + `,"schedule":{"in":"%s"}}`
	for _, c := range []struct {
		text           string
		age, waitedMax time.Duration
		want           string
	}{
		{` { } `, 0, forever, key + ` } `},
		{`{"value":{"in":"1h","a":"<\ud83d","a":1.0}}`, time.Hour, forever, key + `,"value":{"in":"1h","a":"<\ud83d","a":1.0}}`},
		{
			`{"Idempotency_Key":"k","SCHEDULE":{"In" : "1\u0068" ,"id":"a"}}`, 61 * time.Second, forever,
			`{"Idempotency_Key":"k","SCHEDULE":{"In" : "3540000ms" ,"id":"a"}}`,
		},
		{inAnHour, time.Second, forever, fmt.Sprintf(inTime, "1h")},
		{inAnHour, -time.Hour, forever, fmt.Sprintf(inTime, "1h")},
		{inAnHour, 2*time.Second + time.Microsecond, forever, fmt.Sprintf(inTime, "3599000ms")},
		{inAnHour, time.Hour, time.Minute, fmt.Sprintf(inTime, "3540000ms")},
		{inAnHour, 2 * time.Hour, forever, fmt.Sprintf(inTime, "300000ms")},
		{`{"schedule":{"in":"10s"}}`, time.Hour, forever, fmt.Sprintf(inTime, "1000ms")},
		{`{"schedule":{"in":"60"}}`, time.Hour, forever, fmt.Sprintf(inTime, "60")},
		{`{"schedule":{"in":"-1s"}}`, time.Hour, forever, fmt.Sprintf(inTime, "-1s")},
	} {
		if q := newRequest("jobs", rowsOf(c.age, c.text), c.waitedMax); string(q.body) != c.want {
			t.Errorf("%s after %s gives %s, %v; want %s", c.text, c.age, q.body, q.invalid, c.want)
		}
	}
}

func TestARequestEndsBeforeARowWithoutOrderOrABadOne(t *testing.T) {
	const plain, add, keyed = `{"value":1}`, `{"schedule":{"id":"a"}}`, `{"idempotency_key":"a"}`
	const cancel, routed = `{"schedule":{"cancel":"\u0061"}}`, `{"Key":"k","schedule":{"id":"a"}}`
	const series = `{"schedule":{"id":"a","every":"1h"}}`
	for _, texts := range [][]string{
		{add, cancel, add, routed, plain},
		{cancel, routed, cancel, add, plain},
		{routed, plain, routed, `{"key":"l","schedule":{"cancel":"a"}}`, plain},
		{add, add, add, `{"partition":0,"schedule":{"id":"a"}}`, plain},
		{plain, plain, cancel, series, plain},
		{series, plain, plain, cancel, plain},
		{add, keyed, plain, keyed, plain},
		{plain, plain, plain, `{"value":1}]}`, plain},
		{plain, plain, plain, ``, plain},
	} {
		if q := newRequest("jobs", rowsOf(0, texts...), 0); len(q.records) != 3 || q.invalid != nil {
			t.Errorf("%s gives %s, %v", texts, q.body, q.invalid)
		}
	}
}

func TestOnlyAReceiptOrARowsOwnFaultEndsItsWait(t *testing.T) {
	q := newRequest("jobs", rowsOf(0, `{}`, `{}`), 0)
	half := []httpapi.Receipt{{Error: "no"}, {}}
	for _, c := range []struct {
		receipts []httpapi.Receipt
		err      error
		want     string
	}{
		{make([]httpapi.Receipt, 2), nil, "2 stored"},
		{nil, nil, "0 stored, waits"},
		{make([]httpapi.Receipt, 1), nil, "0 stored, waits"},
		{nil, errors.New("connection reset"), "0 stored, waits"},
		{nil, &httpapi.Problem{Status: 503, Receipts: half}, "1 stored, waits"},
		{nil, &httpapi.Problem{Status: 403}, "0 stored, waits"},
		{nil, &httpapi.Problem{Status: 409}, "0 stored, waits"},
		{nil, &httpapi.Problem{Status: 404, Type: "urn:chronosdb:problem:unknown-path"}, "0 stored, waits"},
		{nil, &httpapi.Problem{Status: 400, Receipts: half}, "1 stored, invalid"},
		{nil, &httpapi.Problem{Status: 413}, "0 stored, invalid"},
	} {
		o := q.outcomeOf(c.receipts, c.err)
		got := fmt.Sprint(len(o.stored), " stored")
		if o.problem != nil {
			got += ", waits"
		}
		if o.invalid != nil {
			got += ", invalid"
		}
		if got != c.want || len(o.stored) == 1 && o.stored[0].seq != 2 {
			t.Errorf("%+v gives %s", c, got)
		}
	}
}

func TestNetworkErrorsNameNoHost(t *testing.T) {
	for _, cause := range []error{
		&net.DNSError{Name: "secret"}, &net.AddrError{Addr: "secret"}, errors.Join(fmt.Errorf("secret: %w", net.ErrClosed)),
	} {
		if err := explain(fmt.Errorf("secret: %w", cause)); strings.Contains(err.Error(), "secret") {
			t.Error(err)
		}
	}
}
