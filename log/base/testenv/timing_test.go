package testenv

import (
	"testing"
	"time"
)

type namedTest struct {
	testing.TB
	name string
}

func (t namedTest) Name() string { return t.name }

func TestOnlyAMeasuredTestHasItsLimit(t *testing.T) {
	for name, want := range map[string]time.Duration{
		"TestMeasuredStart": time.Second, "TestMeasuredStart/after_a_kill": time.Second,
		"TestStart": Patience, "TestStart/TestMeasured": Patience,
	} {
		if got := Limit(namedTest{name: name}, time.Second); got != want {
			t.Errorf("the limit of %s is %v, want %v", name, got, want)
		}
	}
}
