package server_test

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/cmd/chronos/server/httpapi"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// TestBrokerKeepsItsOnlyReplicas has the accidents that the sweep cannot judge, because they involve several paths or
// are never undone.
func TestBrokerKeepsItsOnlyReplicas(t *testing.T) {
	testenv.Slow(t)
	w := newSweep(t, 3)
	after := func(stop, names string, test func(s *site, all []accident)) {
		t.Run(names, func(t *testing.T) {
			withSite(t, w.servers, w.disks[stop], func(s *site) {
				pass(time.Until(w.ended))
				all := w.find(s, stop, strings.Split(names, ", "))
				for _, a := range all {
					s.happen(a, w.older)
				}
				test(s, all)
				w.checkEverything(s)
			})
		})
	}
	for _, name := range []string{"missing groups:2", "missing groups:2:N.log", "older metadata", "missing metadata"} {
		after("clean", name, func(s *site, _ []accident) { s.followAdvice() })
	}
	after("killed", "missing groups:2, missing topics:young-0", func(s *site, all []accident) {
		s.forceRecovery()
		s.stop()
		s.undo(w.find(s, "killed", []string{"missing topics:young-0"})[0], w.disks["killed"])
		s.forceRecovery()
	})
	t.Run("lost journal", func(t *testing.T) {
		withSite(t, w.servers, w.disks["killed"], func(s *site) {
			pass(time.Until(w.ended))
			s.happen(w.find(s, "killed", []string{"missing journal"})[0], w.older)
			s.forceRecovery()
			wrong, failed := w.observe(s, patience)
			s.report("STUCK", failed)
			s.report("LOST", slices.DeleteFunc(wrong, func(answer string) bool { // Those were given up.
				return slices.ContainsFunc(soleTopics, func(t string) bool { return strings.Contains(answer, " "+t+":") })
			}))
			if got, err := s.ask("records sole"); !slices.Contains(got, "last-1") {
				s.t.Errorf("the only replica has lost the records of the first run: %v, %v", got, err)
			}
		})
	})
	// A directory of version 0.4.0 has no inventory.
	for _, names := range []string{"older metadata, missing inventory", "missing metadata, missing groups"} {
		after("killed", names, func(s *site, all []accident) {
			s.forgetInventory()
			s.start()
			s.stop()
			for _, a := range all {
				s.undo(a, w.disks["killed"])
			}
			s.start()
		})
	}
	after("clean", "missing topics:sole-0:producers", func(s *site, all []accident) {
		s.start()
		pass(collectTime)
		_, err := s.ask("records young") // It is in the same Raft group.
		s.check(err)
		s.stop()
		s.undo(all[0], w.disks["clean"])
		s.start()
	})
}

// forgetInventory removes the evidence that a missing inventory has existed.
func (s *site) forgetInventory() {
	const marked = sweptDir + "/metadata/log/recovery-point"
	if !exists(s.disk, sweptDir+"/inventory") {
		s.check(s.disk.RemoveAll(sweptDir + "/index/STAMP"))
		s.writeFile(s.disk, marked, []byte(strings.TrimSuffix(s.contents(s.disk, marked)[marked], "inventory\n")))
	}
}

func (w *sweep) find(s *site, stop string, names []string) []accident {
	found := slices.DeleteFunc(slices.Clone(w.accidents[stop]), func(a accident) bool {
		return !slices.Contains(names, a.way+" "+strings.TrimPrefix(a.label, "data:"))
	})
	if len(found) != len(names) {
		s.t.Fatalf("found only %v", found)
	}
	return found
}

// followAdvice expects a refused start, and gives the path up as the message says.
func (s *site) followAdvice() {
	s.start()
	s.stop()
	if !strings.Contains(s.said(), "start once with --accept-loss and run chronos cluster recover") {
		s.t.Fatalf("the broker says:\n%s", s.said())
	}
	s.forceRecovery()
}

func (s *site) forceRecovery() {
	s.acceptsLoss = true
	var starting sync.WaitGroup
	defer starting.Wait()
	starting.Go(s.start) // Without its metadata, the broker is ready only after the recovery.
	pass(2 * collectTime)
	var plan httpapi.RecoveryPlan
	// The start of server 1 would wait for this request on a mutex, and that stops the simulated time.
	s.check(s.callServer(2, "POST /v1/cluster/recover {}", &plan))
	s.check(s.callServer(2, fmt.Sprintf(`POST /v1/cluster/recover {"plan_id":%q,"accept_loss":true}`, plan.ID), nil))
	starting.Wait()
	s.stop()
	s.acceptsLoss = false
	s.start()
	pass(collectTime)
	if strings.Contains(s.said(), "chronos.remote.takeover") { // The Raft log named the manifest.
		s.check(s.call(`POST /v1/topics/tiered/configs {"set":{"chronos.remote.takeover":"true"}}`, nil))
	}
}
