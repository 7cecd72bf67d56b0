package push

import (
	"maps"
	"net/http"
	"strconv"

	"github.com/chronosdb/chronosdb/cmd/chronos/worker"
)

// jobPrefix starts the name of each header that describes the job.
const jobPrefix = "Chronos-Job-"

// keyBytesMax limits the encoded key. Together with the limits of headerRules, it keeps a request
// within the 8 KiB and 100 headers that common servers accept. They respond to more with a status
// that would reject the job.
const keyBytesMax = 1 << 10

var headerRules = worker.HeaderRules{
	Separator: '-', FieldsMax: 50, BytesMax: 4 << 10,
	Encode: func(name string, value []byte) worker.Field {
		name = http.CanonicalHeaderKey(jobPrefix + "Header-" + name)
		return worker.Field{Name: name, Value: percentEncode(value)}
	},
}

// percentEncode escapes the bytes that an HTTP header cannot carry unchanged. It also escapes the
// plus sign, which some decoders turn into a space.
func percentEncode(value []byte) string {
	const digits = "0123456789ABCDEF"
	out := make([]byte, 0, len(value))
	for i, c := range value {
		isInnerSpace := c == ' ' && i > 0 && i < len(value)-1
		if ' ' < c && c <= '~' && c != '%' && c != '+' || isInnerSpace {
			out = append(out, c)
		} else {
			out = append(out, '%', digits[c>>4], digits[c&0xf])
		}
	}
	return string(out)
}

// headerFor returns the headers of a job's request.
func (e *Endpoint) headerFor(j *worker.Job) http.Header {
	const ownFieldsMax = 11 // the calls of set outside the loop
	fields, omitted := headerRules.Fields(j.Headers)
	h := make(http.Header, len(e.header)+ownFieldsMax+len(fields))
	maps.Copy(h, e.header)
	values := make([]string, 0, ownFieldsMax+len(fields))
	set := func(name, value string) {
		values = append(values, value)
		h[name] = values[len(values)-1 : len(values) : len(values)]
	}
	for _, f := range fields {
		set(f.Name, f.Value)
	}
	set(jobPrefix+"Topic", j.Topic)
	set(jobPrefix+"Partition", strconv.Itoa(int(j.Partition)))
	set(jobPrefix+"Offset", strconv.FormatInt(j.Offset, 10))
	set(jobPrefix+"Delivery", strconv.Itoa(int(j.Delivery)))
	if key := percentEncode(j.Key[:min(len(j.Key), keyBytesMax+1)]); len(key) > keyBytesMax {
		omitted++
	} else if j.Key != nil {
		set(jobPrefix+"Key", key)
	}
	if omitted > 0 {
		set(jobPrefix+"Omitted-Headers", strconv.Itoa(omitted))
	}
	if parent, state := traceContext(j.Headers); parent != "" {
		set("Traceparent", parent)
		if state != "" {
			set("Tracestate", state)
		}
	}
	id, timestamp := webhookID(e.o.Group, j), strconv.FormatInt(e.o.Clock.Now().Unix(), 10)
	set("Webhook-Id", id)
	set("Webhook-Timestamp", timestamp)
	if len(e.o.Secrets) > 0 {
		set("Webhook-Signature", sign(e.o.Secrets, id, timestamp, j.Value))
	}
	return h
}
