package server

import (
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/health"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/process"
	"github.com/chronosdb/chronosdb/replication"
)

// FitInto sets Budgets, and the sizes in Config that depend on the memory. Call it once, for a
// server that has its process to itself.
func (o *Options) FitInto(limits process.MemoryLimits) {
	c := &o.Config
	set := process.MemorySettings{Cache: c.CacheMemory, RemoteCache: c.Remote.CacheBytes}
	if c.IsSet("compaction-memory") {
		set.Compaction = c.CompactionMemory
	}
	b := process.BudgetsFor(limits, set)
	o.Budgets = b
	c.CacheMemory, c.Remote.CacheBytes, c.CompactionMemory = b.Cache, b.RemoteCache, b.Compaction
}

// budgetStorage passes on the budgets that no flag sets.
func (s *Server) budgetStorage(o *replication.Options) {
	b := s.o.Budgets
	o.DirtyBytesMax, o.RecentBytesMax, o.ConsumerBytesMax = b.Dirty, b.Recent, b.Consumers
	o.ScheduleLimits, o.IndexMemory = b.Schedules, b.Index
}

// warnOfMemory runs before the recovery, which a server with too little memory may not survive.
func (s *Server) warnOfMemory() {
	if r := s.o.Budgets.Reading(); r.Level > condition.Fine {
		s.logger.Warn(r.Summary + "; " + r.Remedy)
	}
	for _, m := range s.o.Budgets.Misfits {
		s.logger.Warn(m.Summary + "; " + m.Remedy)
	}
}

func (s *Server) memoryNotes() (notes []health.Note) {
	for _, m := range s.o.Budgets.Misfits {
		notes = append(notes, health.Note{Name: "memory_setting", Summary: m.Summary, Remedy: m.Remedy})
	}
	return notes
}
