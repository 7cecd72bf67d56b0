package server

import (
	"fmt"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/internal/flagvalue"
	"github.com/chronosdb/chronosdb/cmd/chronos/server/condition"
)

// stallTick is how often a single node checks whether its disk hangs. A broker checks as part of
// its cluster tick.
const stallTick = time.Second

// stallReading reports this server's own disk. stall is how long it has been hanging, or 0.
func stallReading(stall time.Duration) condition.Reading {
	r := condition.Reading{
		Name: "disk_stall",
		Summary: fmt.Sprintf(
			"the disk hangs: an operation has not returned for %s, and no writes are accepted",
			flagvalue.ShortDuration(stall.Round(time.Second))),
		Remedy: "check the device and the file system of the data directory, and the kernel's log; the" +
			" server resumes when the disk responds",
	}
	if stall > 0 {
		r.Level = condition.Failing
	}
	return r
}

// unready returns the reason why a server that accepts clients is not ready, or "" if it is ready.
// It takes no lock that a hung disk could block.
func (s *Server) unready() string {
	if stall := s.replicas.StallTimer().Stall(); stall > 0 {
		return stallReading(stall).Summary
	}
	if s.broker == nil {
		return ""
	}
	if v := s.broker.View(); !v.IsReady() {
		return catchingUpText(v.CatchingUp())
	}
	return ""
}

// isolation returns the reason why clients should prefer another broker, or "" if there is none.
func (s *Server) isolation() string {
	if !s.replicas.IsIsolated() {
		return ""
	}
	return "isolated: this broker cannot reach the metadata quorum; start the brokers that are " +
		"down, or repair the network"
}

// outOfSync returns the reason why no other broker should be stopped now, or "" if there is none.
func (s *Server) outOfSync() string {
	if s.broker == nil {
		return ""
	}
	if groups := s.broker.View().OutOfSync(); len(groups) > 0 {
		return withGroups("out of sync: this broker lags or is cut off", groups)
	}
	return ""
}
