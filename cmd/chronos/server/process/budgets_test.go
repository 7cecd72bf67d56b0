package process

import (
	"strings"
	"testing"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/timer"
)

const mib = 1 << 20

func inContainer(limit int64) Budgets {
	return BudgetsFor(MemoryLimits{Container: limit}, MemorySettings{})
}

func TestBudgetsFollowTheLimit(t *testing.T) {
	// In MiB: requests, responses, dirty, recent, consumers, compaction, loaded records, sorts, job IDs,
	// memtable and recent IDs. The last is the windows' entries, in units of 1,024.
	type sizes [12]int64
	full := sizes{208, 256, 64, 16, 64, 128, 32, 32, 64, 16, 24, 256}
	half := sizes{104, 128, 32, 8, 32, 64, 16, 16, 32, 4, 12, 128}
	quarter := sizes{52, 64, 16, 4, 16, 32, 8, 8, 16, 4, 6, 64}
	least := sizes{26, 32, 8, 2, 8, 16, 4, 4, 8, 4, 3, 32}
	for name, c := range map[string]struct {
		limits MemoryLimits
		want   sizes
	}{
		"no limit":                      {MemoryLimits{}, full},
		"a large machine":               {MemoryLimits{Machine: 1 << 40}, full},
		"1 GiB":                         {MemoryLimits{Container: 1 << 30, Machine: 1 << 40}, full},
		"1 GiB with a lower GOMEMLIMIT": {MemoryLimits{Container: 1 << 30, Go: 256 * mib}, full},
		"512 MiB":                       {MemoryLimits{Container: 512 * mib, Machine: 1 << 40}, half},
		"256 MiB":                       {MemoryLimits{Container: 256 * mib}, quarter},
		"a machine below its container": {MemoryLimits{Container: 1 << 30, Machine: 256 * mib}, quarter},
		"a hidden container":            {MemoryLimits{Machine: 1 << 40, Go: 256 * mib}, quarter},
		"128 MiB":                       {MemoryLimits{Container: 128 * mib}, least},
		"one byte":                      {MemoryLimits{Container: 1}, least},
	} {
		b := BudgetsFor(c.limits, MemorySettings{})
		s := b.Schedules
		got := sizes{
			b.Requests, b.Responses, b.Dirty, b.Recent, b.Consumers, b.Compaction, int64(s.AheadBytes), int64(s.SortBytes),
			int64(s.JobIDBytes), int64(b.Index.MemTableBytes), int64(b.Index.RecentIDBytes), int64(s.Entries) << 10,
		}
		for i := range got {
			if got[i] != c.want[i]*mib {
				t.Errorf("%s: budget %d has %d bytes, want %d MiB", name, i, got[i], c.want[i])
			}
		}
		if c.want == full && s != timer.DefaultLimits() || len(b.Misfits) > 0 {
			t.Errorf("%s: the budgets are %+v", name, b)
		}
	}
}

func TestASettingWinsOverItsBudget(t *testing.T) {
	small, large := MemoryLimits{Container: 256 * mib}, MemoryLimits{Container: 2 << 30, Go: 2 << 30}
	type set = MemorySettings
	for _, c := range []struct {
		limits    MemoryLimits
		set, want set
		misfit    string
	}{
		{small, set{}, set{16 * mib, 32 * mib, 32 * mib}, ""},
		{small, set{mib, 64 * mib, 64 * mib}, set{mib, 64 * mib, 64 * mib}, ""},
		{small, set{Compaction: 128 * mib}, set{16 * mib, 32 * mib, 128 * mib}, "--compaction-memory"},
		{small, set{RemoteCache: 1 << 30}, set{16 * mib, 1 << 30, 32 * mib}, "--remote-cache-size"},
		{small, set{Cache: 1 << 30}, set{16 * mib, 32 * mib, 32 * mib}, "--cache-memory"},
		{MemoryLimits{Container: 256 * mib, Go: 172 * mib}, set{}, set{16 * mib, 32 * mib, 32 * mib}, ""},
		{MemoryLimits{Container: 256 * mib, Go: 256 * mib}, set{}, set{16 * mib, 32 * mib, 32 * mib}, "GOMEMLIMIT"},
		{large, set{}, set{512 * mib, 256 * mib, 128 * mib}, ""},
		{large, set{Cache: 2 << 30}, set{1328 * mib, 256 * mib, 128 * mib}, "--cache-memory"},
		{MemoryLimits{}, set{1 << 40, 1 << 40, 1 << 40}, set{1 << 40, 1 << 40, 1 << 40}, ""},
	} {
		b := BudgetsFor(c.limits, c.set)
		var names []string
		for _, m := range b.Misfits {
			names = append(names, strings.Fields(m.Summary)[0])
		}
		if b.MemorySettings != c.want || strings.Join(names, " ") != c.misfit {
			t.Errorf("%+v: got %+v and %q", c, b.MemorySettings, b.Misfits)
		}
	}
}

func TestALimitThatCannotWorkIsACondition(t *testing.T) {
	for limits, want := range map[MemoryLimits]condition.Level{
		{}:                                 condition.Fine,
		{Container: 256 * mib}:             condition.Fine,
		{Container: 256e6}:                 condition.Fine,
		{Container: 128 * mib}:             condition.Near,
		{Machine: 200 * mib}:               condition.Near,
		{Machine: 24 << 30, Go: 128 * mib}: condition.Fine, // The condition go_memory watches that limit.
	} {
		if r := BudgetsFor(limits, MemorySettings{}).Reading(); r.Level != want {
			t.Errorf("%+v: got %+v", limits, r)
		}
	}
}
