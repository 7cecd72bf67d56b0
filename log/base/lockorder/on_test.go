//go:build race || assertions

package lockorder

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"regexp"
	"sync"
	"testing"
)

// panicText returns the message with which f panics, or "".
func panicText(f func()) (text string) {
	defer func() {
		if r := recover(); r != nil {
			text = fmt.Sprint(r)
		}
	}()
	f()
	return ""
}

// nest acquires the locks in order, and then releases them.
func nest(locks ...sync.Locker) {
	for _, l := range locks {
		l.Lock()
		defer l.Unlock()
	}
}

// reader is the reading side of a mutex.
type reader struct{ *RWMutex[Manager] }

func (r reader) Lock()   { r.RLock() }
func (r reader) Unlock() { r.RUnlock() }

func TestOrder(t *testing.T) {
	var (
		admin            Mutex[ManagerAdmin]
		log, otherLog    Mutex[Log]
		draining         Mutex[CommitWriteBack]
		flush, otherOne  Mutex[LogFlushing]
		file, otherFile  Mutex[PooledFile]
		manager          RWMutex[Manager]
		leaf, secondLeaf Mutex[Leaf]
	)
	for name, c := range map[string]struct {
		locks   []sync.Locker
		refused bool
	}{
		"downwards":                     {[]sync.Locker{&admin, &flush, &log, &leaf}, false},
		"upwards":                       {[]sync.Locker{&log, &admin}, true},
		"between two that are held":     {[]sync.Locker{&admin, &log, &flush}, true},
		"two of a rank for one":         {[]sync.Locker{&log, &otherLog}, true},
		"the same twice":                {[]sync.Locker{&log, &log}, true},
		"two of a rank for several":     {[]sync.Locker{&file, &otherFile, &leaf}, false},
		"several, under their guard":    {[]sync.Locker{&draining, &flush, &otherOne, &log}, false},
		"several, without their guard":  {[]sync.Locker{&admin, &flush, &otherOne}, true},
		"several, below a later rank":   {[]sync.Locker{&draining, &flush, &log, &otherOne}, true},
		"under a leaf":                  {[]sync.Locker{&leaf, &secondLeaf}, true},
		"writing and reading downwards": {[]sync.Locker{&admin, reader{&manager}, &leaf}, false},
		"writing upwards":               {[]sync.Locker{&leaf, &manager}, true},
		"reading upwards":               {[]sync.Locker{&leaf, reader{&manager}}, true},
		"upwards from writing":          {[]sync.Locker{&manager, &admin}, true},
		"upwards from reading":          {[]sync.Locker{reader{&manager}, &admin}, true},
		"reading twice":                 {[]sync.Locker{reader{&manager}, reader{&manager}}, true},
	} {
		if text := panicText(func() { nest(c.locks...) }); (text != "") != c.refused {
			t.Errorf("%s: refusal %q", name, text)
		}
		if text := panicText(func() { nest(&admin) }); text != "" {
			t.Fatalf("%s: something still counts as held: %s", name, text)
		}
	}
}

func TestPanicNamesBothLocksAndCallSites(t *testing.T) {
	defer func(was bool) { recordsSites = was }(recordsSites)
	recordsSites = true
	var partition Mutex[Partition]
	var log struct{ Mutex[Log] }
	log.Lock()
	defer log.Unlock()
	text := panicText(func() { partition.Lock() })
	want := regexp.MustCompile(`Partition \(\S+/on_test.go:(\d+)\) is taken while Log \(\S+/on_test.go:(\d+)\) is held`)
	if found := want.FindStringSubmatch(text); found == nil || found[1] == found[2] {
		t.Errorf("refusal %q", text)
	}
}

func TestLocksAreReleasedInAnyOrder(t *testing.T) {
	var first, second Mutex[PooledFile]
	var admin Mutex[ManagerAdmin]
	first.Lock()
	second.Lock()
	first.Unlock()
	if panicText(func() { nest(&admin) }) == "" {
		t.Error("the second one is forgotten")
	}
	second.Unlock()
	nest(&admin)
}

func TestTryLock(t *testing.T) {
	var admin Mutex[ManagerAdmin]
	var log Mutex[Log]
	var manager RWMutex[Manager]
	var leaf Mutex[Leaf]
	for _, c := range []struct {
		try, again func() bool
		unlock     func()
	}{
		{log.TryLock, log.TryLock, log.Unlock},
		{manager.TryLock, manager.TryRLock, manager.Unlock},
		{manager.TryRLock, manager.TryLock, manager.RUnlock},
	} {
		leaf.Lock()
		if !c.try() || c.again() {
			t.Fatal("want the first try to succeed, and the second to fail")
		}
		leaf.Unlock()
		if panicText(func() { nest(&admin) }) == "" {
			t.Error("a lock from TryLock does not count as held")
		}
		c.unlock()
		nest(&admin)
	}
}

func TestGoroutinesHoldTheirOwnLocks(t *testing.T) {
	var admin Mutex[ManagerAdmin]
	var log Mutex[Log]
	log.Lock()
	defer log.Unlock()
	var others sync.WaitGroup
	for range 8 {
		others.Go(func() { nest(&admin) })
	}
	others.Wait()
}

func TestAnotherGoroutineReleases(t *testing.T) {
	var admin Mutex[ManagerAdmin]
	var log Mutex[Log]
	var manager RWMutex[Manager]
	for _, l := range []sync.Locker{&log, &manager, reader{&manager}} {
		l.Lock()
		var other sync.WaitGroup
		other.Go(l.Unlock)
		other.Wait()
		nest(&admin)
	}
}

func TestCond(t *testing.T) {
	var log Mutex[Log]
	var leaf Mutex[Leaf]
	changed := sync.NewCond(&log)
	wait := func() {
		go func() {
			log.Lock()
			defer log.Unlock()
			changed.Signal()
		}()
		changed.Wait()
	}
	log.Lock()
	wait()
	leaf.Lock()
	defer leaf.Unlock()
	if panicText(wait) == "" {
		t.Error("it has waited with a later lock held")
	}
}

func TestMayTake(t *testing.T) {
	var partition Mutex[Partition]
	partition.Lock()
	defer partition.Unlock()
	MayTake[Log]()
	MayTake[Log]() // it is not held after that
	if panicText(MayTake[LogSwapping]) == "" {
		t.Error("an earlier rank may be taken")
	}
}

func TestDetached(t *testing.T) {
	var admin Mutex[ManagerAdmin]
	var log, otherLog Mutex[Log]
	log.Lock()
	defer log.Unlock()
	Detached(func() {
		nest(&admin, &otherLog)
		if panicText(func() { nest(&otherLog, &admin) }) == "" {
			t.Error("the order does not hold in there")
		}
	})
	if panicText(func() { nest(&admin) }) == "" {
		t.Error("the caller's locks were forgotten")
	}
}

func TestLockLeftByDetachedHasNoHolder(t *testing.T) {
	var admin Mutex[ManagerAdmin]
	var log Mutex[Log]
	Detached(log.Lock)
	nest(&admin)
	log.Unlock()
}

// TestLevelsMatchRanksFile compares the levels with the declarations that Go's parser finds in
// ranks.go.
func TestLevelsMatchRanksFile(t *testing.T) {
	file, err := parser.ParseFile(token.NewFileSet(), "", ranksSource, parser.ParseComments)
	if err != nil {
		t.Fatal(err)
	}
	n := 0
	ast.Inspect(file, func(node ast.Node) bool {
		spec, ok := node.(*ast.TypeSpec)
		if !ok || !spec.Name.IsExported() || spec.Name.Name == "Rank" {
			return true
		}
		want := level{name: spec.Name.Name, index: n, several: fmt.Sprint(spec.Type) != "one"}
		if generic, ok := spec.Type.(*ast.IndexExpr); ok {
			want.under = levels[fmt.Sprint(generic.Index)]
		}
		if got := levels[want.name]; got == nil || *got != want || spec.Doc == nil {
			t.Errorf("level %+v, want %+v with a comment", got, want)
		}
		n++
		return true
	})
	if n != len(levels) || levelOf[Leaf]().index != n-2 || levelOf[TaskGroup]().index != n-1 {
		t.Errorf("%d ranks, %d levels; want as many, and Leaf and TaskGroup as the last", n, len(levels))
	}
}

func TestUnknownRankPanics(t *testing.T) {
	type unknown Leaf
	if panicText(func() { nest(&Mutex[unknown]{}) }) == "" {
		t.Error("it was taken")
	}
}

func BenchmarkLock(b *testing.B) {
	var log Mutex[Log]
	for b.Loop() {
		nest(&log)
	}
}
