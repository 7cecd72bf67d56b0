package httpapi

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"net/http"
	"slices"
	"strconv"

	"github.com/chronosdb/chronosdb/timer/run"
)

// This file encodes the response to a poll. Each turn of a run repeats all its values, and
// reflection would cost more than reading them.

// reflectedValuesMax is the number of values up to which splicing them in gains nothing.
const reflectedValuesMax = 8

func hasManyValues(j ReceivedJob) bool {
	return j.Run != nil && len(j.Run.Values) > reflectedValuesMax
}

// encodeReceived is like encode.
func encodeReceived(r Received) encoded {
	const mediaType, noJobs = "application/json", `{"jobs":[]`
	jobs := r.Jobs
	if !slices.ContainsFunc(jobs, hasManyValues) {
		return encode(http.StatusOK, mediaType, &r)
	}
	r.Jobs = []ReceivedJob{}
	e := encode(http.StatusOK, mediaType, &r)
	body := []byte(`{"jobs":[`)
	for _, j := range jobs {
		var values []run.Value
		if hasManyValues(j) {
			values, j.Run = j.Run.Values, new(*j.Run)
			j.Run.Values = nil
		}
		one := encode(http.StatusOK, mediaType, &j)
		if one.status != http.StatusOK {
			return one
		}
		body = append(body, bytes.TrimSpace(one.body)...)
		if values != nil { // The run is the last field of its job.
			body = append(appendValues(body[:len(body)-len("}}")], values), "}}"...)
		}
		body = append(body, ',')
	}
	body[len(body)-1] = ']'
	e.body = append(body, e.body[len(noJobs):]...)
	return e
}

// appendValues adds the field values to an object. There must be at least one.
func appendValues(dst []byte, values []run.Value) []byte {
	text := func(field, s string) {
		if s != "" {
			dst, _ = jsontext.AppendQuote(append(dst, field...), s) // Only UTF-8 is stored.
		}
	}
	dst = slices.Grow(dst, int((&run.Run{Values: values}).Size()))
	dst = append(dst, `,"values":[`...)
	for i := range values {
		v := &values[i]
		text(`{"kind":`, string(v.Kind))
		text(`,"call":`, string(v.Call))
		text(`,"name":`, v.Name)
		if v.Index != 0 {
			dst = strconv.AppendInt(append(dst, `,"index":`...), int64(v.Index), 10)
		}
		text(`,"key":`, v.Key)
		dst = strconv.AppendInt(append(dst, `,"sequence":`...), v.Sequence, 10)
		dst = strconv.AppendInt(append(dst, `,"at_ms":`...), int64(v.At), 10)
		text(`,"state":`, string(v.State))
		dst = append(appendCompact(append(dst, `,"data":`...), v.Data), "},"...)
	}
	dst[len(dst)-1] = ']'
	return dst
}

// appendCompact takes JSON that was checked before it was stored.
func appendCompact(dst, data []byte) []byte {
	if !slices.ContainsFunc(data, func(b byte) bool { return b <= ' ' }) {
		return append(dst, data...)
	}
	buffer := bytes.NewBuffer(dst)
	_ = json.Compact(buffer, data)
	return buffer.Bytes()
}
