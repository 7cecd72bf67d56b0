//go:build race || assertions

package lockorder

import (
	_ "embed"
	"reflect"
	"regexp"
	"sync/atomic"

	"github.com/chronosdb/chronosdb/log/base/invariant"
)

// Reflection does not reveal the order of type declarations, so the order is parsed from the
// source. That avoids a second list that could disagree with it.
//
//go:embed ranks.go
var ranksSource string

// level is a rank's position in the order.
type level struct {
	name    string
	index   int    // from the top
	several bool   // a goroutine may hold more than one
	under   *level // if not nil, holding several requires a lock of this level
}

// levels are all ranks, by name.
var levels = parseLevels(ranksSource)

func parseLevels(source string) map[string]*level {
	all := map[string]*level{}
	declaration := regexp.MustCompile(`(?m)^\t(\w+) +(one|several)(?:Under\[(\w+)\])?$`)
	for i, found := range declaration.FindAllStringSubmatch(source, -1) {
		all[found[1]] = &level{
			name: found[1], index: i, several: found[2] == "several", under: all[found[3]],
		}
	}
	invariant.Check(len(all) <= 64, "lock order: %d ranks do not fit into holds.mask", len(all))
	return all
}

// rankOf caches the level of R in a mutex, because levelOf takes longer than the check.
type rankOf[R Rank] struct{ cached atomic.Value }

func (r *rankOf[R]) level() *level {
	l, ok := r.cached.Load().(*level)
	if !ok {
		l = levelOf[R]()
		r.cached.Store(l)
	}
	return l
}

func levelOf[R Rank]() *level {
	name := reflect.TypeFor[R]().Name()
	l := levels[name]
	if l == nil {
		invariant.Unreachable("lock order: %s is not a rank of ranks.go", name)
	}
	return l
}
