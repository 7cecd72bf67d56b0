package ingest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service/record"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/strictjson"
	"github.com/chronosdb/chronosdb/log/batch"
)

const (
	// RecordsMax limits the records of a request, and headersMax the headers of a record.
	RecordsMax, headersMax = 1000, 100
	// requestKeyBytesMax leaves room for a record's number in a message ID of 255 bytes.
	requestKeyBytesMax = 250
	anyPartition       = -1
)

// Record is a record of a request.
type Record struct {
	Key, Value []byte
	Headers    []batch.Header // includes the control headers for the options
	Partition  int32          // -1 lets the server choose

	name string // how errors name the record; empty if it is the whole body
	// idempotencyKey is the record's own key or that of its request, or empty.
	idempotencyKey string
	// options maps each control header that stands for an option to the option's name.
	options map[string]string
}

// scheduleFields lists the fields of "schedule".
var scheduleFields = func() (all []string) {
	for _, o := range record.Options {
		if o.Field != "" {
			all = append(all, o.Field)
		}
	}
	return all
}()

var recordFields = []string{
	"value", "value_base64", "tombstone", "key", "key_base64", "headers", "partition", "schedule",
	"idempotency_key",
}

// Decode returns the records of a request, given its body and its Idempotency-Key headers.
func Decode(body []byte, idempotencyKeys []string) ([]Record, error) {
	key, err := RequestKey(idempotencyKeys)
	if err != nil {
		return nil, err
	}
	if body, err = strictjson.Body(body); err != nil {
		return nil, invalidf("%v", err)
	}
	if err := checkJSON(body); err != nil {
		return nil, err
	}
	top, err := value{raw: bytes.TrimSpace(body)}.fields(append(recordFields, "records")...)
	if err != nil {
		return nil, err
	}
	list, isBatch := top["records"]
	switch {
	case !isBatch:
		r, err := decodeRecord("", top, key, "")
		return []Record{r}, err
	case len(top) > 1:
		return nil, invalidf("records cannot have other fields beside it; put them into each record")
	case !list.isArray():
		return nil, list.mustBe("an array")
	}
	var records []Record
	err = list.each(RecordsMax, func(_ string, raw json.RawMessage) error {
		index := strconv.Itoa(len(records))
		name := "records[" + index + "]"
		f, err := value{name, raw}.fields(recordFields...)
		if err != nil {
			return err
		}
		r, err := decodeRecord(name, f, key, "#"+index)
		records = append(records, r)
		return err
	})
	if err == nil && len(records) == 0 {
		err = invalidf("records is empty; send at least one record")
	}
	return records, err
}

// RequestKey returns the value of the Idempotency-Key header, which may be in quotes.
func RequestKey(values []string) (string, error) {
	if len(values) == 0 {
		return "", nil
	}
	key := string(batch.WithoutQuotes([]byte(values[0])))
	switch {
	case len(values) > 1:
		return "", invalidf("the header Idempotency-Key appears %d times; give it once", len(values))
	case key == "" || len(key) > requestKeyBytesMax:
		return "", invalidf("the header Idempotency-Key has %d bytes; give it 1 to %d", len(key),
			requestKeyBytesMax)
	}
	return key, nil
}

func checkJSON(body []byte) error {
	if len(bytes.TrimSpace(body)) == 0 {
		return invalidf(`the body is empty; send {"value": ...} or {"records": [...]}`)
	}
	if err := strictjson.Check(body); err != nil {
		return invalidf("%v", err)
	}
	return nil
}

// decodeRecord converts the fields of a record. Unless the record has an idempotency key of its
// own, its message ID is the request's key with a suffix.
func decodeRecord(name string, f fields, requestKey, suffix string) (r Record, err error) {
	r = Record{name: name, Partition: anyPartition}
	r.Key, err = f.bytes("key")
	if err != nil {
		return r, err
	}
	if v, ok := f["partition"]; ok {
		n, err := strconv.ParseInt(string(v.raw), 10, 32)
		r.Partition = int32(n)
		if err != nil || n < 0 {
			return r, invalidf("%s must be a whole number from 0, not %.20s", v.name, v.raw)
		}
	}
	if v, ok := f["headers"]; ok {
		if err := r.decodeHeaders(v); err != nil {
			return r, err
		}
	}
	if v, ok := f["schedule"]; ok {
		if err := r.decodeSchedule(v); err != nil {
			return r, err
		}
	}
	if v, ok := f["idempotency_key"]; ok {
		r.idempotencyKey, err = v.text()
		if err != nil {
			return r, err
		}
		r.addOption(v.name, batch.HeaderMessageID, r.idempotencyKey)
	} else {
		r.idempotencyKey = requestKey
		if requestKey != "" {
			r.addOption("Idempotency-Key", batch.HeaderMessageID, requestKey+suffix)
		}
	}
	err = r.decodeValue(f)
	return r, err
}

func (r *Record) addOption(name, header, text string) {
	if r.options == nil {
		r.options = map[string]string{}
	}
	r.options[header] = name
	r.Headers = append(r.Headers, batch.Header{Key: header, Value: []byte(text)})
}

// decodeValue requires an explicit value, so that an unset variable does not become a tombstone.
func (r *Record) decodeValue(f fields) (err error) {
	tombstone, hasTombstone := f["tombstone"]
	isTombstone := string(tombstone.raw) == "true"
	if hasTombstone && !isTombstone && string(tombstone.raw) != "false" {
		return tombstone.mustBe("true or false")
	}
	if v, ok := f["value"]; ok && !v.isString() && f["value_base64"].raw == nil {
		r.Value = strictjson.Compact(v.raw)
	} else {
		r.Value, err = f.bytes("value")
		if err != nil {
			return err
		}
	}
	switch {
	case isTombstone && r.Value != nil:
		return r.errorf(ErrInvalid, "a tombstone has no value; give only one of them")
	case !isTombstone && r.Value == nil && r.options[batch.HeaderScheduleCancel] == "":
		return r.errorf(ErrInvalid, `the record has no value; give value or value_base64`)
	}
	return nil
}

// decodeHeaders accepts an object of strings and nulls. It also accepts an array in the form that
// responses use, which allows binary values and repeated names.
func (r *Record) decodeHeaders(v value) error {
	if !v.isObject() && !v.isArray() {
		return v.mustBe("an object or an array")
	}
	return v.each(headersMax, func(name string, raw json.RawMessage) error {
		isNamesake := func(h batch.Header) bool { return h.Key == name }
		if v.isObject() && slices.ContainsFunc(r.Headers, isNamesake) {
			return invalidf("%s[%.40q] is given twice; give it once, or send the headers as an array",
				v.name, name)
		}
		if v.isObject() && string(raw) == "null" {
			r.Headers = append(r.Headers, batch.Header{Key: name})
			return nil
		}
		if v.isObject() {
			text, err := value{fmt.Sprintf("%s[%.40q]", v.name, name), raw}.text()
			r.Headers = append(r.Headers, batch.Header{Key: name, Value: []byte(text)})
			return err
		}
		element := value{fmt.Sprintf("%s[%d]", v.name, len(r.Headers)), raw}
		f, err := element.fields("name", "value", "value_base64")
		if err != nil {
			return err
		}
		if f["name"].raw == nil {
			return invalidf("%s has no name", element.name)
		}
		var h batch.Header
		h.Key, err = f["name"].text()
		if err == nil {
			h.Value, err = f.bytes("value")
		}
		r.Headers = append(r.Headers, h)
		return err
	})
}

func (r *Record) decodeSchedule(v value) error {
	f, err := v.fields(scheduleFields...)
	if err != nil {
		return err
	}
	if len(f) == 0 {
		return invalidf(`%s is empty; give an option such as "in": "10m", or leave it out`, v.name)
	}
	for _, o := range record.Options {
		option, ok := f[o.Field]
		if !ok {
			continue
		}
		text := string(option.raw)
		if o.Kind != record.Number || !option.isNumber() {
			if text, err = option.text(); err != nil {
				return err
			}
		}
		if err := o.CheckUnit(text); err != nil {
			return invalidf("%s: %v", option.name, err)
		}
		r.addOption(option.name, o.Header, text)
	}
	return nil
}

// errorf returns an error that names the record, if the request is a batch.
func (r *Record) errorf(kind error, format string, args ...any) error {
	if r.name == "" {
		return errorf(kind, format, args...)
	}
	return errorf(kind, r.name+": "+format, args...)
}
