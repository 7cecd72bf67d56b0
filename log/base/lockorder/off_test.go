//go:build !race && !assertions

package lockorder

import (
	"reflect"
	"sync"
	"testing"
)

func TestANormalBuildHasPlainMutexes(t *testing.T) {
	if reflect.TypeFor[Mutex[Log]]() != reflect.TypeFor[sync.Mutex]() ||
		reflect.TypeFor[RWMutex[Log]]() != reflect.TypeFor[sync.RWMutex]() {
		t.Error("the mutexes are not aliases, so their calls may add overhead")
	}
}
