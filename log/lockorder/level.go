//go:build race || invariants || locks

package lockorder

import (
	_ "embed"
	"reflect"
	"regexp"

	"github.com/chronosdb/chronosdb/log/invariant"
)

// Types have no order that a program could ask for, so it is read from their source: there is no
// second list, and no numbers, that could disagree with it.
//
//go:embed ranks.go
var ranksSource string

// level is a rank's place in the order.
type level struct {
	name    string
	index   int    // from the top
	several bool   // a goroutine may hold more than one
	under   *level // but only while it holds one of these; nil: at any time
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
	return all
}

func levelOf[R Rank]() *level {
	name := reflect.TypeFor[R]().Name()
	l := levels[name]
	if l == nil {
		invariant.Unreachable("lock order: %s is not a rank of ranks.go", name)
	}
	return l
}
