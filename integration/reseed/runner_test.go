package main

import (
	"context"
	"os"
	"path/filepath"
	"testing"
)

// TestInvalidRunIsNotAFailure checks that the output of a failing test decides whether the run
// counts as invalid or as a failure.
func TestInvalidRunIsNotAFailure(t *testing.T) {
	bin := t.TempDir()
	r := newRunner(bin, nil)
	for output, want := range map[string]bool{
		"kill.go:9: invalid run: 3 kills, want 5": true,
		"kill.go:9: 1 record is lost":             false,
	} {
		script := "#!/bin/sh\necho '" + output + "'\nexit 1\n"
		if err := os.WriteFile(filepath.Join(bin, "..test"), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
		one := trial{dir: ".", name: "TestKill", flag: sharedFlag}
		err := r.try(context.Background(), &one, 1)
		if (err == nil) != want || (one.invalid == 1) != want || one.seeds != 0 {
			t.Errorf("%q: %v, %+v; want it counted as invalid: %v", output, err, one, want)
		}
	}
}

func TestAFailureStopsOnlyItsTest(t *testing.T) {
	trials := []*trial{{dir: ".", name: "TestA"}, {dir: ".", name: "TestB"}}
	err := newRunner(t.TempDir(), trials).run(t.Context(), 1) // Both fail, because their binary is missing.
	if err == nil || !trials[0].failed || !trials[1].failed {
		t.Errorf("run returned %v after %+v and %+v", err, trials[0], trials[1])
	}
}
