package server_test

import (
	"cmp"
	"flag"
	"fmt"
	"maps"
	"path"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronosdb/chronosdb/log"
	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/base/testenv"
	"github.com/chronosdb/chronosdb/log/vfs"
	"github.com/chronosdb/chronosdb/replication/inspect"
)

// collectTime is long enough for retention, compaction, uploads and each collector to run.
const collectTime = 4 * time.Second

// brokerStride thins out the cases of a broker, each of which costs as much as five of a node.
const brokerStride = 5

var sweepsAll = flag.Bool("sweep.all", false, "run all cases of TestSweep on a broker, and all cut copies")

// TestSweep hides, empties and outdates each path of a data directory and of the store for one start, and then returns
// it. It also starts on copies that were cut short. A case is named like node/killed/missing/data:journal, and fails
// with one of these words:
//
//	MISLED    an answer was wrong while the path was away
//	UNNAMED   the start was refused or a partition was offline, but no message named the path
//	UNSEEN    the same, but chronos doctor --data-dir finds no problem
//	CHANGED   a start has refused a copy, but has changed it
//	UNHEALED  a broker has not repaired a replicated partition by itself
//	LOST      an answer is wrong after the return
//	STUCK     something is unavailable after the return
func TestSweep(t *testing.T) {
	testenv.Slow(t)
	defer debug.SetGCPercent(debug.SetGCPercent(400))
	// A server's pools keep it alive for two collections, so each larger heap would allow a larger one.
	defer debug.SetMemoryLimit(debug.SetMemoryLimit(1 << 30))
	t.Run("node", func(t *testing.T) { newSweep(t, 1).run(t) })
	t.Run("broker", func(t *testing.T) { newSweep(t, 3).run(t) })
}

// sweep has the disks from which the cases start.
type sweep struct {
	servers   int
	want      acknowledged
	older     *vfs.Crash            // after the first run
	disks     map[string]*vfs.Crash // after the second run, by the way in which it has ended
	accidents map[string][]accident // likewise
	ended     time.Time
}

func newSweep(t *testing.T, servers int) *sweep {
	w := &sweep{servers: servers, want: acknowledged{}, accidents: map[string][]accident{}}
	withSite(t, servers, vfs.NewCrash(1), func(s *site) {
		s.start()
		s.fill(1, w.want)
		s.stop()
		w.older = s.image()
		s.start()
		s.fill(2, w.want)
		killed := s.image()
		s.stop()
		w.disks, w.ended = map[string]*vfs.Crash{"killed": killed, "clean": s.disk}, time.Now()
		for stop, disk := range w.disks {
			w.accidents[stop] = s.accidents(disk, w.older)
			for _, kind := range []string{".shared", ".extents", ".data", ".journal"} {
				if !slices.ContainsFunc(w.accidents[stop], func(a accident) bool { return path.Ext(a.path) == kind }) {
					s.t.Fatalf("the data has no %s file", kind)
				}
			}
		}
	})
	return w
}

func withSite(t *testing.T, servers int, disk *vfs.Crash, test func(s *site)) {
	synctest.Test(t, func(t *testing.T) {
		s := &site{t: t, servers: servers, disk: disk.CrashClone(1, nil)}
		t.Cleanup(func() {
			s.running.Wait()
			pass(time.Hour) // A bubble must outlast the goroutines that wait for a timeout.
		})
		test(s)
	})
}

func (w *sweep) run(t *testing.T) {
	stride := seeds.Stride()
	if w.servers > 1 && !*sweepsAll {
		stride *= brokerStride
	}
	for _, stop := range slices.Sorted(maps.Keys(w.disks)) {
		w.runCuts(t, stop)
		all := w.accidents[stop]
		slices.SortStableFunc(all, func(a, b accident) int { return cmp.Compare(a.label, b.label) })
		all = append([]accident{{"missing", sweptDir + "/nothing", "nothing"}}, all...)
		for i := 0; i < len(all); i += stride {
			t.Run(path.Join(stop, all[i].way, all[i].label), func(t *testing.T) {
				t.Parallel()
				withSite(t, w.servers, w.disks[stop], func(s *site) { w.try(s, all[i], w.disks[stop]) })
			})
		}
	}
}

func (w *sweep) try(s *site, a accident, original *vfs.Crash) {
	pass(time.Until(w.ended))
	s.happen(a, w.older)
	isComplete := w.runWithout(s, a)
	// If the server has missed nothing, a file or a replica that it has rebuilt stays.
	isRebuilt := isComplete && !a.isInStore() && (w.servers > 1 || exists(s.disk, a.path) && !isDir(s.disk, a.path))
	// The segment itself has an extent that lies within a block of later appends. The server then needs no map, and
	// may free the file that the old one refers to.
	isObsolete := isComplete && path.Ext(a.path) == ".extents" && hasFreedSharedFile(s, original)
	if !isRebuilt && !isObsolete {
		s.undo(a, original)
	}
	s.start()
	w.checkEverything(s)
}

func hasFreedSharedFile(s *site, original *vfs.Crash) bool {
	return slices.ContainsFunc(s.walk(original, sweptDir), func(name string) bool {
		return path.Ext(name) == ".shared" && !exists(s.disk, name)
	})
}

// checkEverything expects the running servers to have all that was acknowledged.
func (w *sweep) checkEverything(s *site) {
	wrong, failed := w.observe(s, patience)
	if len(wrong)+len(failed) == 0 {
		wrong = s.use(w.want)
	}
	s.report("LOST", wrong)
	s.report("STUCK", failed)
	s.t.Logf("after the return:\n%.3000s", s.said())
}

// runWithout runs the servers after an accident, and reports whether they have served everything.
func (w *sweep) runWithout(s *site, a accident) (isComplete bool) {
	found := s.disk.CrashClone(1, nil)
	s.start()
	defer s.stop()
	var wait time.Duration
	if w.mustHeal(a) {
		wait = patience
	}
	wrong, failed := w.observe(s, wait)
	s.t.Logf("without %s: %.1000q\n%.3000s", a.path, failed, s.said())
	s.report("MISLED", wrong)
	if a.label == "nothing" && s.hasProblem(found) {
		s.t.Error("doctor finds a problem in an intact directory")
	}
	if w.mustHeal(a) {
		s.report("UNHEALED", failed)
	} else if len(failed) > 0 && !a.isInStore() {
		if !strings.Contains(s.said(), nameFor(a)) {
			s.report("UNNAMED", []string{nameFor(a)})
		}
		if !s.hasProblem(found) {
			s.report("UNSEEN", []string{a.path})
		}
	}
	return len(wrong)+len(failed) == 0
}

// mustHeal reports whether an accident affects only a partition that has other replicas.
func (w *sweep) mustHeal(a accident) bool {
	rest, isOfPartition := strings.CutPrefix(a.label, "data:topics:")
	topic, _, _ := strings.Cut(rest, "-")
	return w.servers > 1 && isOfPartition && !slices.Contains(soleTopics, topic)
}

// nameFor returns the path that a message must name. A server cannot always tell which file of a partition, a Raft
// log, the metadata or the journal is the wrong one, so their directory is enough.
func nameFor(a accident) string {
	parts, depth := strings.Split(a.path, "/"), 3
	switch parts[2] {
	case "topics", "groups":
		depth++
	case "FORMAT":
		return "FORMAT" // The message names the data directory separately.
	}
	return strings.Join(parts[:min(depth, len(parts))], "/")
}

// observe lets the collectors run, and asks all questions. It repeats that for up to wait while some fail.
func (w *sweep) observe(s *site, wait time.Duration) (wrong, failed []string) {
	for deadline := time.Now().Add(wait); s.refusal.Load() == nil; {
		pass(collectTime)
		wrong, failed = s.askAll(w.want)
		if offline := s.first.Load().Replicas().OfflinePartitions(); offline.Count > 0 {
			failed = append(failed, fmt.Sprint("offline: ", offline.Names))
		}
		if err := s.call("GET /health/synced", nil); err != nil {
			failed = append(failed, err.Error())
		}
		if len(wrong) > 0 || len(failed) == 0 || time.Now().After(deadline) {
			return wrong, failed
		}
	}
	return nil, []string{fmt.Sprint("exit: ", *s.refusal.Load())}
}

func (s *site) hasProblem(disk vfs.FS) (has bool) {
	_, err := inspect.Verify(s.t.Context(), inspect.VerifyOptions{
		FS: disk, DataDir: sweptDir, OnFinding: func(f log.Finding) { has = has || f.Severity != log.SeverityInfo },
	})
	return has || err != nil
}

func (s *site) report(verdict string, problems []string) {
	if len(problems) > 0 {
		s.t.Errorf("%s %s", verdict, strings.Join(problems, "\n"))
	}
}
