package testenv

import (
	"flag"
	"os"
	"strings"
	"testing"
)

func TestOnlyAPlainRunIsShortByDefault(t *testing.T) {
	for names, want := range map[string]bool{
		"": true, "test.v test.count test.timeout test.skip test.benchtime": true,
		"test.short": false, "test.run test.v": false, "test.bench": false, "backups.count test.v": false,
	} {
		var flags flag.FlagSet
		for name := range strings.FieldsSeq(names) {
			flags.String(name, "", "")
			if err := flags.Set(name, "x"); err != nil {
				t.Fatal(err)
			}
		}
		if got := isPlain(&flags); got != want {
			t.Errorf("the flags %q are plain: %t, want %t", names, got, want)
		}
	}
}

func TestOnlyTheUsersVariablesAreHidden(t *testing.T) {
	for name, want := range map[string]bool{
		"CHRONOS_DATA_DIR": false, "CHRONOS_PROFILE": false,
		"CHRONOS_BIN": true, "CHRONOS_MUTANT": true, "CHRONOS_TEST_TOOLS": true, "OTHER": true,
	} {
		t.Setenv(name, "x")
		HideVariables()
		if _, got := os.LookupEnv(name); got != want {
			t.Errorf("%s is kept: %t, want %t", name, got, want)
		}
	}
}
