package staging

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/compression"
	"github.com/chronosdb/chronosdb/timer/timertest"
)

func TestOnlyRecurringRecordsKeepTheirOwner(t *testing.T) {
	owner := Owner{Principal: "User:a", ClientID: strings.Repeat("c", 30_000)}
	stored := Owner{Principal: "User:a", ClientID: owner.ClientID[:ownerNameBytesMax]}
	job := []batch.Header{
		timertest.Header(batch.HeaderScheduleEvery, "1000"), timertest.Header(batch.HeaderScheduleID, "job"),
	}
	changed := map[string]Running{"job": {Due: timertest.Now + 5}}
	for name, c := range map[string]struct {
		headers []batch.Header
		plan    Plan
		version byte
		want    Owner
	}{
		"recurring":      {job, Plan{Owner: owner}, 4, stored},
		"declared again": {job, Plan{Owner: owner, Running: changed}, 4, stored},
		"in transaction": {job, Plan{Owner: owner, Transactional: true}, 4, stored},
		"no owner":       {job, Plan{}, 2, Owner{}},
		"forged":         {append(job[:2:2], batch.Header{Key: "_d", Value: owner.append(nil)}), Plan{}, 2, Owner{}},
		"single":         {[]batch.Header{job[1], timertest.TsHeader(timertest.Now + 9)}, Plan{Owner: owner}, 2, Owner{}},
	} {
		c.plan.Now, c.plan.InflateLimit = timertest.Now, 1<<20
		b, _, err := Stage(nil, timertest.Batch(t, compression.None, timertest.Record{Headers: c.headers}), c.plan)
		if err == nil && c.plan.Transactional { // The release encodes the options again.
			b, _, err = Release(nil, b, Commit{Now: timertest.Now, Running: changed})
		}
		if err != nil {
			t.Fatal(name, err)
		}
		w := Walk(b)
		_, d, _, walkErr := w.Next()
		options, err := d.Options()
		if got := options.Owner.Copy(Owner{}); walkErr != nil || err != nil || d.version != c.version || got != c.want {
			t.Errorf("%s: version %d, owner %.40v: %v, %v", name, d.version, got, walkErr, err)
		}
	}
}
