package stream

import (
	"bytes"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"strconv"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/bom"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/strictjson"
	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// recordJSON is the JSON form of a record. Bytes that are not valid UTF-8 are encoded in base64.
type recordJSON struct {
	Topic       string       `json:"topic"`
	Partition   int32        `json:"partition"`
	Offset      int64        `json:"offset"`
	TimestampMs *int64       `json:"timestamp_ms"`
	Key         *string      `json:"key"`
	KeyBase64   *string      `json:"key_base64,omitempty"`
	Value       *string      `json:"value"`
	ValueBase64 *string      `json:"value_base64,omitempty"`
	Headers     []headerJSON `json:"headers,omitempty"`
}

// headerJSON is the JSON form of a header. Name is always a string, so if NameBase64 is set, Name
// is only an approximation.
type headerJSON struct {
	Name        *string `json:"name"`
	Value       *string `json:"value"`
	ValueBase64 *string `json:"value_base64,omitempty"`
	NameBase64  *string `json:"name_base64,omitempty"`
}

// fieldBytes is the inverse of strictjson.TextOrBase64. name is the field's name for errors.
func fieldBytes(name string, text, coded *string) ([]byte, error) {
	switch {
	case text != nil && coded != nil:
		return nil, fmt.Errorf("give %s or %[1]s_base64, not both", name)
	case text != nil:
		return []byte(*text), nil
	case coded == nil:
		return nil, nil
	}
	p, err := base64.StdEncoding.DecodeString(*coded)
	if err != nil {
		return nil, fmt.Errorf("%s_base64 is not standard base64 with padding", name)
	}
	return p, nil
}

// AppendJSON appends a record to line as one JSON object and a newline.
func AppendJSON(line []byte, r *kgo.Record) []byte {
	c := recordJSON{
		Topic: r.Topic, Partition: r.Partition, Offset: r.Offset,
		TimestampMs: new(r.Timestamp.UnixMilli()),
	}
	c.Key, c.KeyBase64 = strictjson.TextOrBase64(r.Key)
	c.Value, c.ValueBase64 = strictjson.TextOrBase64(r.Value)
	for _, h := range r.Headers {
		one := headerJSON{Name: &h.Key}
		_, one.NameBase64 = strictjson.TextOrBase64([]byte(h.Key))
		one.Value, one.ValueBase64 = strictjson.TextOrBase64(h.Value)
		c.Headers = append(c.Headers, one)
	}
	text, err := json.Marshal(c)
	if err != nil {
		// This is not expected, because c contains only strings and numbers.
		return fmt.Appendf(line, `{"error":%q}`+"\n", err)
	}
	return append(append(line, text...), '\n')
}

// parseJSON returns the key, value, headers and timestamp in a line that AppendJSON wrote.
func parseJSON(line []byte, keepsTimestamp bool) (r *kgo.Record, err error) {
	switch {
	case !bom.IsUTF8(line):
		return nil, fmt.Errorf("the JSON text is not valid UTF-8%s; save it as UTF-8, and put binary "+
			"data in value_base64", strictjson.WhereNotUTF8(line))
	case bytes.HasPrefix(line, []byte(bom.Mark)):
		return nil, errors.New("the line begins with a byte order mark, as in files that were joined; " +
			"give each file by itself")
	}
	var c recordJSON
	switch err := strictjson.Decode(line, &c); {
	case errors.Is(err, strictjson.ErrIncomplete):
		return nil, fmt.Errorf("%w; write each record on one line, as jq -c does", err)
	case err != nil:
		return nil, err
	case c.Value == nil && c.ValueBase64 == nil && !hasValueField(line):
		// A null value deletes a key from a compacted topic, so it must be explicit.
		return nil, errors.New(`the record has no value; write "value":null for a tombstone`)
	}
	r = new(kgo.Record)
	if c.TimestampMs != nil && keepsTimestamp {
		at, err := timetext.ParseTime(strconv.FormatInt(*c.TimestampMs, 10))
		if err != nil {
			return nil, fmt.Errorf("timestamp_ms: %w", err)
		}
		r.Timestamp = at.Time()
	}
	r.Key, err = fieldBytes("key", c.Key, c.KeyBase64)
	if err != nil {
		return nil, err
	}
	r.Value, err = fieldBytes("value", c.Value, c.ValueBase64)
	if err != nil {
		return nil, err
	}
	for i, h := range c.Headers {
		header, err := h.header()
		if err != nil {
			return nil, fmt.Errorf("headers[%d]: %w", i, err)
		}
		r.Headers = append(r.Headers, header)
	}
	return r, nil
}

// hasValueField reports whether a JSON object has the field "value", even if that is null.
func hasValueField(object []byte) bool {
	var fields struct {
		Value json.RawMessage `json:"value"`
	}
	return json.Unmarshal(object, &fields) == nil && fields.Value != nil
}

func (h headerJSON) header() (kgo.RecordHeader, error) {
	if h.NameBase64 != nil {
		h.Name = nil
	}
	name, err := fieldBytes("name", h.Name, h.NameBase64)
	if err != nil {
		return kgo.RecordHeader{}, err
	}
	if name == nil {
		return kgo.RecordHeader{}, errors.New("the header has no name")
	}
	value, err := fieldBytes("value", h.Value, h.ValueBase64)
	return kgo.RecordHeader{Key: string(name), Value: value}, err
}
