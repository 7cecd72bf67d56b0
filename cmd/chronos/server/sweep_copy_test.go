package server_test

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// cutsPerOrder is the number of places at which the gate cuts each order short.
const cutsPerOrder = 2

// cut is a copy of the data directory that has broken off.
type cut struct {
	lacks  []string // the paths that it has not reached
	halved string   // the last file, if it has only the first half of that
}

// copyOrders returns the orders in which programs copy the paths, which each come after their directory. tar and cp
// finish one directory after the other, in the file system's order. A parallel copy mixes them.
func copyOrders(all []accident, seed uint64) map[string][]accident {
	all = slices.DeleteFunc(slices.Clone(all), func(a accident) bool { return a.way != "missing" || a.isInStore() })
	slices.SortFunc(all, func(a, b accident) int { return cmp.Compare(a.label, b.label) })
	rng := rand.New(rand.NewPCG(seed, 0))
	shuffle := func(s []accident) { rng.Shuffle(len(s), func(i, j int) { s[i], s[j] = s[j], s[i] }) }
	var walk func(dir string, arrange func([]accident)) []accident
	walk = func(dir string, arrange func([]accident)) (order []accident) {
		entries := slices.DeleteFunc(slices.Clone(all), func(a accident) bool { return path.Dir(a.path) != dir })
		arrange(entries)
		for _, a := range entries {
			order = append(append(order, a), walk(a.path, arrange)...)
		}
		return order
	}
	sorted, mixed := walk(sweptDir, func([]accident) {}), slices.Clone(all)
	shuffle(mixed)
	slices.SortStableFunc(mixed, func(a, b accident) int { return cmp.Compare(rank(all, a), rank(all, b)) })
	return map[string][]accident{
		"sorted": sorted, "reversed": walk(sweptDir, slices.Reverse), "seeded": walk(sweptDir, shuffle), "mixed": mixed,
	}
}

// rank puts the directories first, from the top.
func rank(all []accident, a accident) int {
	if slices.ContainsFunc(all, func(b accident) bool { return path.Dir(b.path) == a.path }) {
		return strings.Count(a.path, "/")
	}
	return len(all)
}

// runCuts has cases like cut/reversed/before/data:inventory and cut/sorted/within/data:journal:0000.journal.
func (w *sweep) runCuts(t *testing.T, stop string) {
	orders := copyOrders(w.accidents[stop], seeds.New(t))
	for k, name := range slices.Sorted(maps.Keys(orders)) {
		order, stride := orders[name], 1
		if !*sweepsAll {
			stride = len(order) / cutsPerOrder
		}
		var paths []string
		for _, a := range order {
			paths = append(paths, a.path)
		}
		for i := stride * (k + 1) / (len(orders) + 1); i < len(order); i += stride {
			cuts := map[string]cut{"before": {lacks: paths[i:]}}
			if info, err := w.disks[stop].Stat(paths[i]); err == nil && !info.IsDir() && info.Size() > 0 {
				cuts["within"] = cut{paths[i+1:], paths[i]}
			}
			if !*sweepsAll && len(cuts) > 1 {
				delete(cuts, []string{"before", "within"}[i/stride%2])
			}
			for where, c := range cuts {
				t.Run(path.Join(stop, "cut", name, where, order[i].label), func(t *testing.T) {
					t.Parallel()
					withSite(t, w.servers, w.disks[stop], func(s *site) { w.tryCut(s, c, w.disks[stop]) })
				})
			}
		}
	}
}

func (w *sweep) tryCut(s *site, c cut, original *vfs.Crash) {
	pass(time.Until(w.ended))
	for _, name := range c.lacks {
		s.check(s.disk.RemoveAll(name))
	}
	if c.halved != "" {
		data := s.contents(s.disk, c.halved)[c.halved]
		s.writeFile(s.disk, c.halved, []byte(data[:len(data)/2]))
		c.lacks = append([]string{c.halved}, c.lacks...)
	}
	found := s.disk.CrashClone(1, nil)
	if s.looksNew(found) {
		if !s.hasProblem(found) {
			s.report("UNSEEN", c.lacks[:1])
		}
		return
	}
	s.start()
	wrong, failed := w.observe(s, 0)
	isRefused := s.first.Load() == nil
	s.stop()
	s.t.Logf("without %d paths from %s on: %.1000q\n%.3000s", len(c.lacks), c.lacks[0], failed, s.said())
	s.report("MISLED", wrong)
	isNamed := func(name string) bool { return strings.Contains(s.said(), nameFor(accident{path: name})) }
	if len(failed) > 0 && (isRefused || w.servers == 1) { // A broker may still be healing.
		if !slices.ContainsFunc(c.lacks, isNamed) {
			s.report("UNNAMED", c.lacks[:1])
		}
		if !s.hasProblem(found) {
			s.report("UNSEEN", c.lacks[:1])
		}
	}
	if isRefused {
		s.report("CHANGED", s.changes(found))
		return // The finished copy is the original, which another case starts.
	}
	s.finishCopy(c, found, original)
	s.start()
	w.checkEverything(s)
}

// looksNew reports whether a copy has only what a crash during the first start leaves.
func (s *site) looksNew(disk vfs.FS) bool {
	for name, data := range s.contents(disk, sweptDir) {
		switch top, _, _ := strings.Cut(strings.TrimPrefix(name, sweptDir+"/"), "/"); {
		case name == sweptDir, top == "LOCK", top == "FORMAT", top == "clock":
		case top == "metadata" && (data == "" || path.Base(name) == "leader-epochs"):
		default:
			return false
		}
	}
	return true
}

// changes returns the paths of the data directory that differ from those on another disk, except for the lock.
func (s *site) changes(before vfs.FS) (changed []string) {
	was, is := s.contents(before, sweptDir), s.contents(s.disk, sweptDir)
	for _, name := range slices.Concat(s.walk(before, sweptDir), s.walk(s.disk, sweptDir)) {
		old, wasThere := was[name]
		data, isThere := is[name]
		if (old != data || wasThere != isThere) && name != sweptDir+"/LOCK" {
			changed = append(changed, fmt.Sprintf("%s (%d bytes, before %d)", name, len(data), len(old)))
		}
	}
	slices.Sort(changed)
	return slices.Compact(changed)
}

// finishCopy returns the logs' files that a server has started without, unless it has rebuilt them.
func (s *site) finishCopy(c cut, found, original *vfs.Crash) {
	for _, name := range c.lacks {
		isOfLog := slices.Contains([]string{"topics", "shared", "groups"}, strings.Split(name, "/")[2])
		isAsFound := maps.Equal(s.contents(s.disk, name), s.contents(found, name))
		// A repair from another replica fills in only its own part of a shared file.
		if isOfLog && (isAsFound || path.Ext(name) == ".shared") && !isDir(original, name) {
			s.copyFrom(original, name)
		}
	}
}
