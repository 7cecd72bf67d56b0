package apps

import (
	"regexp"
	"testing"

	"github.com/chronosdb/chronosdb/integration/workload/drivers"
)

func TestJudgeError(t *testing.T) {
	limit := regexp.MustCompile("too large")
	for _, c := range []struct {
		mode      drivers.Mode
		refusal   *regexp.Regexp
		text      string
		result    outcome
		isAllowed bool
	}{
		{drivers.Default, nil, "too large", uncertain, false},
		{drivers.Default, limit, "too large", discarded, true},
		{drivers.Idempotent, limit, "out of order", uncertain, false},
		{drivers.Default, nil, "unable to dial", uncertain, false},
		{drivers.Transactional, nil, "commit: unable to dial", uncertain, true},
		{drivers.Transactional, nil, "purged", uncertain, false},
		{drivers.Transactional, limit, "purged", uncertain, true},
	} {
		result, isAllowed := judgeError(profile{mode: c.mode}, c.refusal, c.text)
		if result != c.result || isAllowed != c.isAllowed {
			t.Errorf("%+v: got %q and %t", c, result, isAllowed)
		}
	}
}
