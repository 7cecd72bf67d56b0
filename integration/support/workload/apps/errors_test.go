package apps

import (
	"regexp"
	"testing"

	"github.com/chronosdb/chronosdb/integration/support/workload/drivers"
)

func TestJudgeError(t *testing.T) {
	none, limit := causes{}, causes{refusal: regexp.MustCompile("too large")}
	impatient, outage := causes{isImpatient: true}, causes{outlastsTransactions: true}
	for _, c := range []struct {
		mode      drivers.Mode
		causes    causes
		text      string
		result    outcome
		isAllowed bool
	}{
		{drivers.Default, none, "too large", uncertain, false},
		{drivers.Default, limit, "too large", discarded, true},
		{drivers.Idempotent, limit, "out of order", uncertain, false},
		{drivers.Default, none, "unable to dial", uncertain, false},
		{drivers.Transactional, none, "commit: unable to dial", uncertain, true},
		{drivers.Transactional, none, "purged", uncertain, false},
		{drivers.Transactional, limit, "purged", uncertain, true},
		{drivers.Default, none, "timed out", uncertain, false},
		{drivers.Default, impatient, "timed out", uncertain, true},
		{drivers.Idempotent, impatient, "out of order", uncertain, false},
		{drivers.Idempotent, outage, "timed out", uncertain, false},
		{drivers.Transactional, outage, "fenced", uncertain, true},
	} {
		result, isAllowed := judgeError(profile{mode: c.mode}, c.causes, c.text)
		if result != c.result || isAllowed != c.isAllowed {
			t.Errorf("%+v: got %q and %t", c, result, isAllowed)
		}
	}
}
