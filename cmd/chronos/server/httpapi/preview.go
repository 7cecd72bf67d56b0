package httpapi

import (
	"bytes"
	"compress/flate"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"io"
	"strings"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/output"
	"github.com/chronosdb/chronosdb/cmd/chronos/internal/service"
	"github.com/chronosdb/chronosdb/groups/queues/jobs"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/pending"
	"github.com/chronosdb/chronosdb/replication/reassign"
)

// This file binds a change to its preview. The dry run of a request ends with a token that says
// what it has counted, and the same request with that token reaches nothing else. The server keeps
// no state, so any broker takes any token. A token allows nothing new, and needs no signature.

const (
	// tokenBytesMax leaves room for a filter and a pending.MoveCursor in a request.
	tokenBytesMax = 28 << 10
	// tokenJSONBytesMax bounds a decompressed token.
	tokenJSONBytesMax = 2 << 20
	// countingPrefix marks the cursor of a dry run, which is an unfinished token. No other has it.
	countingPrefix = "count."
)

// Confirmation has the fields of a request that can be previewed.
type Confirmation struct {
	DryRun  bool    `json:"dry_run,omitempty"`
	Preview *string `json:"preview,omitempty"` // from the last response of the dry run
}

// token is what a dry run has counted. Each kind of request sets its own fields.
type token struct {
	Request uint64 `json:"Request"`          // see fingerprint
	Cursor  string `json:"Cursor,omitempty"` // continues an unfinished count
	Matched int64  `json:"Matched,omitempty"`

	Records *pending.Reach `json:"Records,omitempty"`
	In      *string        `json:"In,omitempty"`      // the delay that a move has asked for
	Dropped int            `json:"Dropped,omitempty"` // the jobs of a cancellation
	Running int            `json:"Running,omitempty"`

	Jobs    jobs.Reach     `json:"Jobs,omitzero"`
	Offsets []batch.Offset `json:"Offsets,omitempty"` // where a redrive ends, or a reset leads
	From    uint64         `json:"From,omitempty"`    // the fingerprint of the offsets before a reset
	Losses  service.Losses `json:"Losses,omitempty"`  // of a topic's deletion

	Moves *reassign.Proposal `json:"Moves,omitempty"`
}

// fingerprint hashes values that can be encoded as JSON.
func fingerprint(values ...any) uint64 {
	h := fnv.New64a()
	_ = json.NewEncoder(h).Encode(values) // The values are parts of requests and responses.
	return h.Sum64()
}

// binding is the part of one request that concerns its preview.
type binding struct {
	token
	isConfirmed bool // the request has a token
	// hasGaps is set for a dry run that continues without its earlier counts, and so gets no token.
	hasGaps bool
	cursor  string // of the backend
}

// bind reads the token of a change, or the cursor of a dry run. selection has everything besides
// the path that says what the request changes.
func (c *call) bind(how Confirmation, cursor string, selection any) (b binding, err error) {
	request := fingerprint(c.request.URL.Path, selection)
	text, isCounting := strings.CutPrefix(cursor, countingPrefix)
	switch {
	case how.Preview != nil && how.DryRun:
		return b, invalidf("give dry_run or preview, not both")
	case isCounting && !how.DryRun:
		return b, invalidf("cursor is that of a dry run; begin the change without a cursor")
	case how.Preview != nil:
		b.token, err = parseToken("preview", *how.Preview, request)
		b.isConfirmed, b.cursor = true, cursor
	case isCounting:
		b.token, err = parseToken("cursor", text, request)
		b.cursor = b.Cursor
	default:
		b.Request, b.cursor, b.hasGaps = request, cursor, cursor != ""
	}
	if err == nil && isCounting != (b.Cursor != "") {
		err = invalidf("preview and cursor are mixed up; pass each unchanged, in its own field")
	}
	return b, err
}

// next returns the fields next_cursor and preview for a step of a dry run, after which the backend
// continues at cursor. If the token is too large, the count goes on without one.
func (b *binding) next(cursor string) (nextCursor, preview string) {
	b.Cursor = cursor
	switch text := b.text(); {
	case b.hasGaps, text == "":
		return cursor, ""
	case cursor != "":
		return countingPrefix + text, ""
	default:
		return "", text
	}
}

// text encodes the token. It returns "" if the token is too large.
func (t *token) text() string {
	plain, _ := json.Marshal(t) // Its fields can all be encoded.
	if len(plain) > tokenJSONBytesMax {
		return ""
	}
	var packed bytes.Buffer
	w, _ := flate.NewWriter(&packed, flate.BestSpeed) // The level is valid.
	_, _ = w.Write(plain)                             // A write to memory does not fail.
	_ = w.Close()
	if base64.RawURLEncoding.EncodedLen(packed.Len()) > tokenBytesMax {
		return ""
	}
	return base64.RawURLEncoding.EncodeToString(packed.Bytes())
}

func parseToken(field, text string, request uint64) (t token, _ error) {
	packed, err := base64.RawURLEncoding.DecodeString(text)
	if err == nil {
		unpacked := io.LimitReader(flate.NewReader(bytes.NewReader(packed)), tokenJSONBytesMax)
		err = json.NewDecoder(unpacked).Decode(&t)
	}
	switch {
	case err != nil:
		return t, invalidf("%s is %.40q; pass the value from the dry run unchanged", field, text)
	case t.Request != request:
		return t, errOtherRequest(field)
	}
	return t, nil
}

func errOtherRequest(field string) error {
	return invalidf("%s is that of another request; send the same path and fields as in its dry run",
		field)
}

// stalef returns the refusal of a change whose preview no longer describes it.
func stalef(format string, args ...any) *Problem {
	return problemf(kindStale, "nothing was changed: %s", fmt.Sprintf(format, args...))
}

// staleCount is stalef for a selection that has changed, and now has the given size.
func (b *binding) staleCount(noun string, matched int64) error {
	p := stalef("the selection has changed since the preview of %s, and now has %d",
		output.CountOf(b.Matched, noun), matched)
	p.Matched = &matched
	return p
}

// IsStale reports whether the problem refuses a change because its preview is out of date.
func (p *Problem) IsStale() bool { return p.Type == problemTypePrefix+kindStale.name }

// ErrNoToken is for a command whose dry run has ended without a token.
var ErrNoToken = errors.New("nothing was changed: the server cannot keep this change to a preview, " +
	"because it is older or the change has thousands of partitions or series; narrow it, or add " +
	"--yes")
