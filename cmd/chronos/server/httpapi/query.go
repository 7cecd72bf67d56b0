package httpapi

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/chronosdb/chronosdb/replication/pending"
)

// query holds validated query parameters. Each is known to the route and appears once.
type query url.Values

// readQuery parses the query string. It rejects unknown and repeated parameters, because a
// misspelled filter must not widen a request.
func readQuery(r *http.Request, known []string) (query, error) {
	values, err := url.ParseQuery(r.URL.RawQuery)
	if err != nil {
		return nil, invalidf("invalid query string: %v", err)
	}
	for name, all := range values {
		switch {
		case len(known) == 0:
			return nil, invalidf("unknown parameter %.40q; this route takes no parameters", name)
		case !slices.Contains(known, name):
			return nil, invalidf("unknown parameter %.40q; valid parameters: %s", name,
				strings.Join(known, ", "))
		case len(all) > 1:
			return nil, invalidf("parameter %s appears %d times; give it once", name, len(all))
		}
	}
	return query(values), nil
}

// text returns a parameter, or nil if it is absent. It rejects an empty value unless mayBeEmpty is
// set, as it is for record keys.
func (q query) text(name string, mayBeEmpty bool) (*string, error) {
	all := q[name]
	if len(all) == 0 {
		return nil, nil
	}
	if all[0] == "" && !mayBeEmpty {
		return nil, invalidf("parameter %s has no value; leave it out", name)
	}
	return &all[0], nil
}

// filter parses the parameters listed in filterQuery, and limit.
func (q query) filter() (_ pending.Filter, err error) {
	var f filterBody
	text := func(name string) *string { return q.param(name, strings.HasPrefix(name, "key"), &err) }
	f.Topic = *cmp.Or(text("topic"), new(""))
	f.Partition = int32Param(text("partition"), "partition", &err)
	f.Key, f.KeyBase64 = text("key"), text("key_base64")
	f.ID, f.IDBase64 = text("id"), text("id_base64")
	f.Prefix, f.Prefix64 = text("id_prefix"), text("id_prefix_base64")
	f.DueFrom = timeParam(text("due_from"), "due_from", &err)
	f.DueTo = timeParam(text("due_to"), "due_to", &err)
	if t := text("recurring"); t != nil {
		isSet, parseErr := strconv.ParseBool(*t)
		f.Recurring = &isSet
		if parseErr != nil {
			err = invalidf("recurring is %.40q; set it to true, or leave it out", *t)
		}
	}
	f.Limit = int32Param(text("limit"), "limit", &err)
	f.Cursor = *cmp.Or(text("cursor"), new(""))
	if err != nil {
		return pending.Filter{}, err
	}
	return f.filter()
}

// param is like text, but keeps the first error of several calls in *err.
func (q query) param(name string, mayBeEmpty bool, err *error) (text *string) {
	if *err == nil {
		text, *err = q.text(name, mayBeEmpty)
	}
	return text
}

// int32Param parses an optional integer parameter. It does nothing if *err is already set.
func int32Param(text *string, name string, err *error) *int32 {
	if text == nil || *err != nil {
		return nil
	}
	n, parseErr := strconv.ParseInt(*text, 10, 32)
	if parseErr != nil {
		*err = invalidf("%s is %.40q; want a whole number", name, *text)
		return nil
	}
	return new(int32(n))
}

// timeParam parses an optional time parameter. It does nothing if *err is already set.
func timeParam(text *string, name string, err *error) *timestamp {
	if text == nil || *err != nil {
		return nil
	}
	ms, parseErr := ParseTimestamp(*text)
	if parseErr != nil {
		*err = invalidf("%s: %v", name, parseErr)
		return nil
	}
	return new(timestamp(ms))
}
