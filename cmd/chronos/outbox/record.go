package outbox

import (
	"bytes"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"github.com/chronosdb/chronosdb/log/batch/timetext"
)

// row is a waiting row of the table.
type row struct {
	seq, createdMicros int64
	age                time.Duration // since its commit, by the database's clock
	bytes              int
	text               []byte // nil if it does not fit into the step
}

// record is a row with the few fields that the forwarder reads. The server judges all others.
type record struct {
	row
	id, key string // the schedule ID that it has or cancels, and its idempotency key
	hasKey  bool
	isEmpty bool
	// route has the fields that choose its partition, as they are written.
	route           string
	cancels, recurs bool
	// delay stands at text[delayFrom:delayTo]. It is 0 unless it is valid.
	delay              time.Duration
	delayFrom, delayTo int
}

// parser finds those fields. It reuses its buffers.
type parser struct{ decoder jsontext.Decoder }

func (p *parser) parse(from row) (record, error) {
	r := record{row: from, isEmpty: true}
	if r.bytes > recordBytesMax {
		return r, fmt.Errorf("the record has %d bytes, and a request takes %d; store large data elsewhere",
			r.bytes, recordBytesMax)
	}
	// A value may have what strict JSON forbids, and the server stores it unchanged.
	p.decoder.Reset(bytes.NewBuffer(r.text), jsontext.AllowDuplicateNames(true),
		jsontext.AllowInvalidUTF8(true))
	err := p.members(func(name string) (err error) {
		r.isEmpty = false
		switch {
		case name == "schedule" && p.decoder.PeekKind() == '{':
			return p.members(func(name string) error { return p.option(&r, name) })
		case name == "idempotency_key":
			r.hasKey = true
			r.key, _, err = p.text()
			return err
		case name == "key", name == "key_base64", name == "partition":
			raw, err := p.decoder.ReadValue()
			r.route += name + string(raw)
			return err
		}
		return p.decoder.SkipValue()
	})
	if err == nil {
		if _, end := p.decoder.ReadToken(); !errors.Is(end, io.EOF) {
			err = errors.New("it goes on after the object")
		}
	}
	if err != nil {
		return r, fmt.Errorf(`the record is not a JSON object (%.200s); write one such as {"value": "text"}`,
			strings.TrimPrefix(err.Error(), "jsontext: "))
	}
	return r, nil
}

// members calls read for each member of an object, which must consume the member's value. Like the
// server, it ignores the case of names.
func (p *parser) members(read func(name string) error) error {
	if first, err := p.decoder.ReadToken(); err != nil {
		return err
	} else if first.Kind() != '{' {
		return errors.New("it does not begin with {")
	}
	for {
		name, err := p.decoder.ReadToken()
		if err != nil || name.Kind() == '}' {
			return err
		}
		if err := read(strings.ToLower(name.String())); err != nil {
			return err
		}
	}
}

// text consumes a value, and returns its length in JSON. The text is empty unless it is a string.
func (p *parser) text() (_ string, length int, _ error) {
	raw, err := p.decoder.ReadValue()
	if err != nil || raw.Kind() != '"' {
		return "", len(raw), err
	}
	text, _ := jsontext.AppendUnquote(nil, raw) // The server refuses invalid Unicode.
	return string(text), len(raw), nil
}

func (p *parser) option(r *record, name string) error {
	text, length, err := p.text()
	switch name {
	case "id", "cancel":
		r.id, r.cancels = text, name == "cancel"
	case "cron", "every":
		r.recurs = true
	case "in":
		r.delay, _ = timetext.ParseDelay(text) // The server explains an invalid one.
		r.delayTo = int(p.decoder.InputOffset())
		r.delayFrom = r.delayTo - length
	}
	return err
}

// idHash stands for the ID in the table, where not every text can be stored. It is 0 without an ID.
func (r *record) idHash() int64 {
	if r.id == "" {
		return 0
	}
	return int64(xxhash.Sum64String(r.id))
}

// appendTo appends the record's JSON, with an idempotency key and with what is left of its delay.
func (r *record) appendTo(body []byte, waited time.Duration) []byte {
	from := bytes.IndexByte(r.text, '{') + 1
	body = append(body, '{')
	if !r.hasKey {
		// The time tells apart the rows of other tables, and of a table that was created again.
		body = fmt.Appendf(body, `"idempotency_key":"outbox-%d-%d"`, r.createdMicros, r.seq)
		if !r.isEmpty {
			body = append(body, ',')
		}
	}
	if left := delayLeft(r.delay, waited); left != r.delay {
		body = append(body, r.text[from:r.delayFrom]...)
		body = fmt.Appendf(body, `"%dms"`, (left + time.Millisecond - 1).Milliseconds())
		from = r.delayTo
	}
	return append(body, r.text[from:]...)
}

// reserveMax limits the part of a delay that is never taken away. It lets millions of rows pass.
const reserveMax = 5 * time.Minute

// delayLeft shortens a delay by a row's wait, but keeps a tenth. After an outage, an overdue job
// would otherwise run before its cancellation, which is further back in the table.
func delayLeft(delay, waited time.Duration) time.Duration {
	return max(delay-waited, min(delay/10, reserveMax))
}
