package schedule

import (
	"fmt"
	"net/url"
	"strings"
)

// apiName returns the HTTP API parameter that corresponds to a flag.
func apiName(flag string) string { return strings.ReplaceAll(flag, "-", "_") }

// schedulePath returns the URL path of a pending record, followed by suffix. The parameter name
// holds the record's topic, partition and position.
func schedulePath(name [3]string, suffix string) string {
	return "/v1/schedules/" + url.PathEscape(name[0]) + "/" + url.PathEscape(name[1]) + "/" +
		url.PathEscape(name[2]) + suffix
}

// topicPath returns the URL path of an operation on a topic.
func topicPath(topic, verb string) string {
	return "/v1/topics/" + url.PathEscape(topic) + "/" + verb
}

// query appends parameters to path as a query string.
func query(path string, parameters map[string]any) string {
	values := url.Values{}
	for name, value := range parameters {
		values.Set(name, fmt.Sprint(value))
	}
	if len(values) == 0 {
		return path
	}
	return path + "?" + values.Encode()
}
