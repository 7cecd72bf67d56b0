package integration

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// format returns a response as the normalized JSON of a transcript line.
func (p *replay) format(r kmsg.Response) (string, error) {
	raw, err := json.Marshal(r)
	if err != nil {
		return "", err
	}
	decoder := json.NewDecoder(bytes.NewReader(raw))
	decoder.UseNumber()
	var all any
	if err := decoder.Decode(&all); err != nil {
		return "", err
	}
	out := &strings.Builder{}
	encoder := json.NewEncoder(out)
	encoder.SetEscapeHTML(false)
	err = encoder.Encode(p.normalize("", all))
	return strings.TrimSpace(out.String()), err
}

// ignoredFields are the response fields that vary between runs or are irrelevant to the comparison.
var ignoredFields = []string{
	"Version", "ThrottleMillis", "UnknownTags", "ErrorMessage", "Host", "Port", "NodeID", "ClientHost",
	"StartTimestamp", "LogAppendTime", "AuthorizedOperations", "RecordBatches", "ErrorRecords",
}

// generatedID matches member IDs that a server generated.
var generatedID = regexp.MustCompile(`^(.*-)?[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$|^[\w-]{22}$`)

// normalize drops zero values and ignored fields, and replaces server-generated values with
// placeholders.
func (p *replay) normalize(field string, value any) any {
	switch v := value.(type) {
	case map[string]any:
		if code, has := v["ErrorCode"]; has && code != json.Number("0") {
			delete(v, "ProducerID") // These fields are meaningless in an error response.
			delete(v, "LogStartOffset")
		}
		for _, name := range slices.Sorted(maps.Keys(v)) {
			v[name] = p.normalize(name, v[name])
			if v[name] == nil || slices.Contains(ignoredFields, name) {
				delete(v, name)
			}
		}
		return v
	case []any:
		return p.normalizeList(v)
	case json.Number:
		n, _ := v.Int64()
		switch {
		case n >= 0 && strings.HasSuffix(field, "ProducerID"):
			return p.placeholderOf("p", v.String())
		case n == 0:
			return nil
		case strings.HasSuffix(field, "ErrorCode"):
			return kerr.TypedErrorForCode(int16(n)).Message
		case n > 0 && isEpoch(field): // Negative epochs are sentinels and are kept.
			return p.placeholderOf("e", v.String())
		}
	case string:
		switch {
		case v == "":
			return nil
		case (field == "MemberID" || field == "LeaderID") && generatedID.MatchString(v):
			return p.placeholderOf("id", strconv.Quote(v))
		}
	case bool:
		if !v {
			return nil
		}
	}
	return value
}

// isEpoch reports whether a field is a member, group or producer epoch. The server chooses their
// initial values.
func isEpoch(field string) bool {
	return field == "Generation" || strings.HasSuffix(field, "Epoch") && field != "LeaderEpoch"
}

// noTopic is the zero topic ID as JSON.
var noTopic = "[" + strings.Repeat("0,", 15) + "0]"

// normalizeList normalizes a list and sorts it, because some of Kafka's lists have no defined
// order.
func (p *replay) normalizeList(all []any) any {
	if len(all) == 0 {
		return nil
	}
	text, err := json.Marshal(all)
	if err != nil {
		p.t.Fatal(err)
	}
	if _, isNumber := all[0].(json.Number); isNumber {
		if string(text) == noTopic {
			return nil
		}
		for name, value := range p.values {
			if value == string(text) {
				return name
			}
		}
	}
	for i := range all {
		all[i] = cmp.Or(p.normalize("", all[i]), all[i])
	}
	slices.SortFunc(all, func(a, b any) int { return strings.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return all
}

// placeholderOf returns the placeholder for a server-generated JSON value, and assigns one on first
// use.
func (p *replay) placeholderOf(kind, value string) string {
	for name, known := range p.values {
		if value == known && strings.HasPrefix(name, "$"+kind) {
			return name
		}
	}
	p.counts[kind]++
	name := fmt.Sprint("$", kind, p.counts[kind])
	p.values[name] = value
	return name
}
