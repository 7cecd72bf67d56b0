package parity

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// difference is a case in which ChronosDB deliberately differs from Kafka.
type difference struct {
	// row is the first cell of the row of kafkaproto/APIS.md that describes and explains it.
	row      string
	rewrites []rewrite
}

var differences = slices.Concat(aclDifferences, configDifferences, joinDifferences)

// rewrite turns Kafka's verdicts into ChronosDB's.
type rewrite struct {
	// These are regular expressions for whole names. Without trials, the rewrite applies to all.
	scenarios, trials string
	// ChronosDB's verdict is Kafka's, with each match of the regular expression kafka replaced by
	// chronos. A rewrite that changes no verdict of one of its scenarios fails the test.
	kafka, chronos string
}

func whole(pattern string) *regexp.Regexp { return regexp.MustCompile("^(" + pattern + ")$") }

func (r rewrite) apply(trials []trial, verdicts []string) []string {
	next, selected, pattern := slices.Clone(verdicts), whole(cmp.Or(r.trials, ".*")), regexp.MustCompile(r.kafka)
	for i, tr := range trials {
		if selected.MatchString(tr.name) {
			next[i] = pattern.ReplaceAllString(next[i], r.chronos)
		}
	}
	return next
}

// compare describes the verdicts that differ from Kafka's in a way that is not intended.
func compare(intended []difference, scenario string, trials []trial, got, want []string) (problems []string) {
	for _, d := range intended {
		for _, r := range d.rewrites {
			if !whole(r.scenarios).MatchString(scenario) {
				continue
			}
			next := r.apply(trials, want)
			if slices.Equal(next, want) {
				problems = append(problems, "this difference no longer applies; remove it: "+d.row)
			}
			want = next
		}
	}
	failures := map[string][]trial{}
	for i, tr := range trials {
		if got[i] != want[i] {
			text := fmt.Sprintf(" got %s\nwant %s", got[i], want[i])
			failures[text] = append(failures[text], tr)
		}
	}
	for _, text := range slices.Sorted(maps.Keys(failures)) {
		failed := failures[text]
		problems = append(problems, fmt.Sprintf("%d trials, such as %v:\n%s", len(failed), failed[:min(len(failed), 8)], text))
	}
	return problems
}

func TestCompareAcceptsOnlyTheIntendedDifferences(t *testing.T) {
	intended := []difference{{"row", []rewrite{{"s", "a", "no", "yes"}}}}
	for _, c := range []struct {
		scenario, chronos, kafka string
		isRight                  bool
	}{
		{"s", "yes no", "no no", true},
		{"s", "yes yes", "no no", false},
		{"s", "no no", "no no", false},
		{"s", "yes no", "yes no", false},
		{"ss", "yes no", "no no", false},
	} {
		problems := compare(intended, c.scenario, []trial{{name: "a"}, {name: "aa"}},
			strings.Fields(c.chronos), strings.Fields(c.kafka))
		if (len(problems) == 0) != c.isRight {
			t.Errorf("%+v: %q", c, problems)
		}
	}
}

func TestTheManualListsExactlyTheDifferences(t *testing.T) {
	manual, err := os.ReadFile("../../kafkaproto/APIS.md")
	check(t, err)
	_, section, _ := strings.Cut(string(manual), "\n### Compared with Kafka\n")
	section, _, _ = strings.Cut(section, "\n#")
	var rows, scenarios []string
	for line := range strings.Lines(section) {
		if strings.HasPrefix(line, "| ") && !strings.HasSuffix(line, "| Kafka | ChronosDB |\n") {
			rows = append(rows, strings.TrimSpace(strings.Split(line, "|")[1]))
		}
	}
	for _, row := range rows {
		if !slices.ContainsFunc(differences, func(d difference) bool { return d.row == row }) {
			t.Errorf("kafkaproto/APIS.md lists %q, but no verdict shows that difference", row)
		}
	}
	paths, err := filepath.Glob("testdata/*.golden")
	check(t, err)
	for _, path := range paths {
		scenarios = append(scenarios, readGolden(t, path).scenarios()...)
	}
	for _, d := range differences {
		if !slices.Contains(rows, d.row) {
			t.Errorf("kafkaproto/APIS.md lacks the row %q", d.row)
		}
		for _, r := range d.rewrites {
			if !slices.ContainsFunc(scenarios, whole(r.scenarios).MatchString) {
				t.Errorf("%q of the difference %q matches no scenario", r.scenarios, d.row)
			}
		}
	}
}
