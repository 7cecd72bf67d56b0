package httpapi

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"os"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/strictjson"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/timer"
)

// bodyBytesMax limits the size of a request body. The largest useful body contains a key of a few
// KiB.
const bodyBytesMax = 64 << 10

// checkNoBody rejects a body on a route that takes none, because the sender would expect the body
// to have an effect.
func checkNoBody(r *http.Request) error {
	var one [1]byte
	n, err := io.ReadFull(r.Body, one[:])
	switch {
	case n > 0:
		return invalidf("%s %s takes no body", r.Method, r.URL.Path)
	case errors.Is(err, io.EOF):
		return nil
	default:
		return invalidf("the request cannot be read")
	}
}

// checkMediaType requires JSON. That also blocks HTML forms, which a cross-origin page can submit
// without a preflight request.
func checkMediaType(r *http.Request) error {
	header := r.Header.Get("Content-Type")
	if header == "application/json" { // Parsing allocates, and garbage is most of an idle poll's cost.
		return nil
	}
	media, _, err := mime.ParseMediaType(header)
	if err != nil || media != "application/json" {
		return problemf(kindMediaType, "send a body of Content-Type application/json")
	}
	return nil
}

// readBody decodes the body, which must be a single JSON object without unknown fields. The body
// may have a byte order mark, as files from Windows do.
func readBody(r *http.Request, into any) error {
	text, err := readText(r)
	if err == nil {
		err = decodeBody(text, into)
	}
	dropEmptyLists(into)
	return err
}

// readText returns a body that is not empty, in UTF-8.
func readText(r *http.Request) ([]byte, error) {
	if err := checkMediaType(r); err != nil {
		return nil, err
	}
	text, err := io.ReadAll(r.Body)
	var large *http.MaxBytesError
	switch {
	case errors.As(err, &large):
		return nil, err
	case err != nil:
		return nil, unreadBody(err)
	}
	return textOf(text)
}

// unreadBody is the problem of a body that could not be read. A stall of the network is no fault of
// the request, which a client would give up if it were called invalid.
func unreadBody(err error) error {
	if errors.Is(err, os.ErrDeadlineExceeded) || errors.Is(err, io.ErrUnexpectedEOF) {
		return problemf(kindTimedOut, "the body has not arrived in time; try again, or send less")
	}
	return invalidf("the request cannot be read")
}

// textOf is like readText for a body that has been read.
func textOf(body []byte) ([]byte, error) {
	switch text, err := strictjson.Body(body); {
	case err != nil:
		return nil, invalidf("%v", err)
	case len(bytes.TrimSpace(text)) == 0:
		return nil, invalidf("the body is empty; send a JSON object")
	default:
		return text, nil
	}
}

// decodeBody decodes the result of readText.
func decodeBody(text []byte, into any) error {
	if err := strictjson.Decode(text, into); err != nil {
		return invalidf("%v", err)
	}
	return checkNulls(text, into)
}

// decodeFields is like readBody for the result of readText, and returns the result of fieldsOf.
func decodeFields(text []byte, into any) (map[string]json.RawMessage, error) {
	if err := decodeBody(text, into); err != nil {
		return nil, err
	}
	dropEmptyLists(into)
	return fieldsOf(text)
}

// Default and maximum number of records in a page.
const (
	limitDefault = 100
	limitMax     = pending.LimitMax
)

// filterBody selects pending records. It is read from either the query string or the body.
type filterBody struct {
	Topic     string     `json:"topic"`
	Partition *int32     `json:"partition"`
	Key       *string    `json:"key"`
	KeyBase64 *string    `json:"key_base64"`
	ID        *string    `json:"id"`
	IDBase64  *string    `json:"id_base64"`
	Prefix    *string    `json:"id_prefix"`
	Prefix64  *string    `json:"id_prefix_base64"`
	DueFrom   *timestamp `json:"due_from"`
	DueTo     *timestamp `json:"due_to"`
	Recurring *bool      `json:"recurring"`
	Limit     *int32     `json:"limit"`
	Cursor    string     `json:"cursor"`
}

// filter validates b and converts it to a pending.Filter.
func (b filterBody) filter() (f pending.Filter, err error) {
	f = pending.Filter{Topic: b.Topic, Partition: -1, Limit: limitDefault, Cursor: b.Cursor}
	if b.Partition != nil {
		f.Partition = *b.Partition
		switch {
		case f.Partition < 0:
			return f, invalidf("partition is %d; partitions count from 0", f.Partition)
		case f.Topic == "":
			return f, invalidf("partition requires topic; give both")
		}
	}
	if b.Limit != nil {
		f.Limit = int(*b.Limit)
		if f.Limit < 1 || f.Limit > limitMax {
			return f, invalidf("limit is %d; want 1 to %d", f.Limit, limitMax)
		}
	}
	f.Key, err = (Octets{b.Key, b.KeyBase64}).Bytes("key")
	if err != nil {
		return f, err
	}
	if err := b.ids(&f); err != nil {
		return f, err
	}
	f.Recurring = b.Recurring != nil
	if f.Recurring && !*b.Recurring {
		return f, invalidf("recurring is false; set it to true, or leave it out to match all records")
	}
	if b.DueFrom != nil {
		f.DueFrom = timer.UnixMs(*b.DueFrom)
	}
	if b.DueTo != nil {
		f.DueTo = timer.UnixMs(*b.DueTo)
		if f.DueTo <= f.DueFrom {
			return f, invalidf("due_to is not after due_from, so the range is empty")
		}
	}
	return f, nil
}

// ids validates the schedule ID or ID prefix and stores it in f.
func (b filterBody) ids(f *pending.Filter) error {
	id, err := Octets{b.ID, b.IDBase64}.Bytes("id")
	if err != nil {
		return err
	}
	id = batch.WithoutQuotes(id) // as for the schedule ID header
	prefix, err := Octets{b.Prefix, b.Prefix64}.Bytes("id_prefix")
	switch {
	case err != nil:
		return err
	case id != nil && len(id) == 0:
		return invalidf("id must not be empty")
	case prefix != nil && len(prefix) == 0:
		return invalidf("id_prefix must not be empty; leave it out to match all records")
	case id != nil && prefix != nil:
		return invalidf("give id or id_prefix, not both")
	}
	f.ID, f.IDPrefix = string(id), string(prefix)
	return nil
}

// ofBody makes a route's handler of one that takes the decoded JSON body.
func ofBody[B any](handle func(*call, B) (any, error)) func(*call) (any, error) {
	return func(c *call) (any, error) {
		return withBody(c, func(body B) (any, error) { return handle(c, body) })
	}
}
