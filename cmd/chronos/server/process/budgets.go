package process

import (
	"cmp"
	"fmt"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/kafkaproto"
	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/compaction"
	"github.com/chronosdb/chronosdb/timer"
	"github.com/chronosdb/chronosdb/timer/index"
)

const (
	// With less memory than fullBudgetsBytes, the budgets shrink in proportion, down to those of
	// leastBudgetsBytes.
	fullBudgetsBytes, leastBudgetsBytes = 1 << 30, 128 << 20
	// workableBytes is the least memory for a full load. It is 256 MB, so that both units pass.
	workableBytes = 256_000_000
	// A small server needs all but 1/settingShare of its memory, which a single setting may take.
	settingShare = 4
)

// MemorySettings holds the sizes that the operator has set. 0 means that one is not set.
type MemorySettings struct{ Cache, RemoteCache, Compaction int64 }

// Budgets divides the memory among the server's components, in bytes. It has only budgets whose
// exhaustion delays work, so a smaller one refuses no request. The zero value means their defaults.
type Budgets struct {
	Limits MemoryLimits
	MemorySettings
	Requests, Responses      int64 // of Kafka clients
	Dirty, Recent, Consumers int64 // see log.BuffersOptions
	Schedules                timer.Limits
	Index                    index.Memory
	// Misfits describes the settings that do not fit into the memory.
	Misfits []Misfit
}

// Misfit describes a setting that does not fit into the memory. Its texts have no final period.
type Misfit struct{ Summary, Remedy string }

// BudgetsFor returns the budgets within the limits. A setting wins over its budget, except that the
// cache always gives way to the heap.
func BudgetsFor(l MemoryLimits, set MemorySettings) Budgets {
	// An operator sets GOMEMLIMIT where the server cannot see the real limit.
	lowest := lowestLimit(l.physical(), l.Go)
	memory := lowest
	if l.Container > 0 {
		memory = l.physical()
	}
	memory = min(max(cmp.Or(memory, fullBudgetsBytes), leastBudgetsBytes), fullBudgetsBytes)
	part := func(full int64) int64 { return full * memory / fullBudgetsBytes }
	var buffers log.BuffersOptions
	buffers.EnsureDefaults()
	b := Budgets{
		Limits:      l,
		Cache:       cmp.Or(set.Cache, defaultCacheBytes(lowest)),
		RemoteCache: cmp.Or(set.RemoteCache, remoteCacheBytes(lowest)),
		Compaction:  cmp.Or(set.Compaction, part(compaction.MapBytesDefault)),
		Requests:    part(kafkaproto.RequestMemoryDefault),
		Responses:   part(kafkaproto.ResponseMemoryDefault),
		Dirty:       part(buffers.DirtyBytesMax),
		Recent:      part(buffers.RecentBytesMax),
		Consumers:   part(buffers.ConsumerBytesMax),
		Schedules:   timer.DefaultLimits(),
	}
	b.Index.EnsureDefaults()
	for _, n := range []*int{
		&b.Schedules.Entries, &b.Schedules.AheadBytes, &b.Schedules.SortBytes, &b.Schedules.JobIDBytes,
		&b.Index.RecentIDBytes,
	} {
		*n = int(part(int64(*n)))
	}
	// Large memtables only save compactions, and the index takes six of them, so they shrink first.
	b.Index.MemTableBytes = max(int(part(part(int64(b.Index.MemTableBytes)))), index.MemTableBytesMin)
	b.checkSettings(set)
	return b
}

// checkSettings notes the settings that do not fit, and reduces the cache.
func (b *Budgets) checkSettings(set MemorySettings) {
	memory := b.Limits.physical()
	if memory == 0 {
		return
	}
	check := func(name string, value, room int64, effect string) {
		if value <= room {
			return
		}
		b.Misfits = append(b.Misfits, Misfit{
			Summary: fmt.Sprintf("%s of %s does not fit into the %s of memory, so %s", name,
				flagvalue.RoundedSize(value), flagvalue.RoundedSize(memory), effect),
			Remedy: fmt.Sprintf("remove the setting, lower it to %dMiB, or add memory", room>>20),
		})
	}
	forCache := max(cacheRoom(memoryStats{}, memory), cacheBytesMin)
	check("--cache-memory", set.Cache, forCache, "the cache stays smaller")
	b.Cache = min(b.Cache, forCache)
	const kill = "the kernel may kill the server"
	spare := max(memory-serverBytes, memory/settingShare)
	check("--compaction-memory", set.Compaction, spare, kill)
	check("--remote-cache-size", set.RemoteCache, spare, kill)
	if c := b.Limits.Container; c >= workableBytes && c < fullBudgetsBytes {
		check("GOMEMLIMIT", b.Limits.Go, b.heapRoom(0), kill)
	}
}

// heapRoom returns the container's memory that is left for the Go runtime, while the logs have
// mapped the given bytes.
func (b Budgets) heapRoom(mapped int64) int64 {
	buffers := b.Dirty + b.Recent + b.Consumers + min(b.Cache, cacheBytesMin)
	return b.Limits.Container - b.Limits.Container/containerSpare - max(mapped, buffers)
}

// Reading reports a limit that is too low for a full load.
func (b Budgets) Reading() condition.Reading {
	r := condition.Reading{
		Name: "memory_limit", Remedy: "give the container or machine at least 256 MiB of memory",
	}
	if memory := b.Limits.physical(); memory > 0 && memory < workableBytes {
		r.Level = condition.Near
		r.Summary = fmt.Sprintf("the server has only %s of memory, so the kernel may kill it under load",
			flagvalue.RoundedSize(memory))
	}
	return r
}
