package push

import (
	"errors"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronosdb/chronosdb/cmd/chronos/worker"
)

// ParseStatuses returns the statuses in a list such as "400,410", "4xx" or "none". The result is
// not nil.
func ParseStatuses(text string) ([]int, error) {
	errSyntax := errors.New("want statuses from 300 to 599, such as 400,404,410 or 4xx, or none")
	statuses := []int{}
	words := strings.FieldsFunc(text, func(r rune) bool { return r == ',' || unicode.IsSpace(r) })
	if len(words) == 0 {
		return nil, errSyntax
	}
	if len(words) == 1 && words[0] == "none" {
		return statuses, nil
	}
	for _, word := range words {
		count := 1
		if class, ok := strings.CutSuffix(word, "xx"); ok {
			word, count = class+"00", 100
		}
		first, err := strconv.Atoi(word)
		if err != nil || first < 300 || first > 599 {
			return nil, errSyntax
		}
		for i := range count {
			statuses = append(statuses, first+i)
		}
	}
	return statuses, nil
}

// resultOf decides what an HTTP status means for the job. final is Options.FinalStatuses.
func resultOf(status int, final []int) worker.Result {
	if status/100 == 2 {
		return worker.Result{Status: kgo.AckAccept}
	}
	result := worker.Result{
		Status: kgo.AckRelease, Outage: worker.Suspected,
		Summary: strings.TrimSpace("HTTP " + strconv.Itoa(status) + " " + http.StatusText(status)),
	}
	if status/100 == 3 {
		result.Summary += "; redirects are not followed"
	}
	switch {
	case slices.Contains(final, status):
		result.Status, result.Outage = kgo.AckReject, 0
	case slices.Contains(unavailableStatuses, status):
		result.Outage = worker.Unavailable
	case final == nil && status/100 == 4 && !slices.Contains(passingStatuses, status):
		result.Status, result.Outage = kgo.AckReject, 0
	}
	return result
}

var (
	unavailableStatuses = []int{
		http.StatusRequestTimeout, http.StatusTooManyRequests, http.StatusBadGateway,
		http.StatusServiceUnavailable, http.StatusGatewayTimeout,
	}
	// passingStatuses do not blame the job. A deployment, wrong credentials, a wrong URL or a busy
	// resource causes them, so a retry can succeed.
	passingStatuses = []int{
		http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed,
		http.StatusProxyAuthRequired, http.StatusConflict, http.StatusLocked, http.StatusTooEarly,
	}
)
