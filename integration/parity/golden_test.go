package parity

import (
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

const (
	goldenHeader = `# The verdicts of Apache Kafka, written by go test -parity.record. Do not edit.
# Each scenario has a checksum of its inputs. Below each verdict are the trials that got it.
# "*" means all other trials. "USER@N" means version N and older versions.`
	otherTrials = "*"
)

// golden is a file with Kafka's verdicts.
type golden struct {
	paragraphs map[string]string // by the heading, which is a scenario's name and checksum
	headings   []string          // of the scenarios that the test still has
}

// checksum identifies the inputs that a scenario's verdicts depend on.
func checksum(inputs ...any) uint32 { return crc32.ChecksumIEEE(fmt.Append(nil, inputs...)) }

func readGolden(t *testing.T, path string) *golden {
	text, err := os.ReadFile(path)
	check(t, err)
	g := &golden{paragraphs: map[string]string{}}
	for _, paragraph := range strings.Split(strings.TrimSpace(string(text)), "\n\n")[1:] {
		first, rest, _ := strings.Cut(paragraph, "\n")
		g.paragraphs[first] = rest
	}
	return g
}

// openGolden reads a file. A recording that succeeds rewrites it at the end of the test.
func openGolden(t *testing.T, path string) *golden {
	g := readGolden(t, path)
	t.Cleanup(func() {
		if *record && !t.Failed() {
			g.write(t, path)
		}
	})
	return g
}

func (g *golden) write(t *testing.T, path string) {
	paragraphs := []string{goldenHeader}
	for _, h := range g.headings {
		if g.paragraphs[h] != "" {
			paragraphs = append(paragraphs, h+"\n"+g.paragraphs[h])
		}
	}
	check(t, os.WriteFile(path, []byte(strings.Join(paragraphs, "\n\n")+"\n"), 0o644))
}

// scenarios returns the names of the recorded scenarios.
func (g *golden) scenarios() (names []string) {
	for h := range g.paragraphs {
		names = append(names, h[:strings.LastIndex(h, " (")])
	}
	return names
}

// judge runs a scenario's trials as a subtest, and records their verdicts or compares them with Kafka's.
func (g *golden) judge(t *testing.T, name string, sum uint32, trials []trial, run func(*testing.T, trial) string) {
	h := fmt.Sprintf("%s (%08x)", name, sum)
	g.headings = append(g.headings, h)
	t.Run(name, func(t *testing.T) {
		var verdicts []string
		for _, tr := range trials {
			verdicts = append(verdicts, run(t, tr))
		}
		switch {
		case *record:
			g.paragraphs[h] = encodeVerdicts(trials, verdicts)
		case g.paragraphs[h] == "":
			t.Error("Kafka's verdicts are missing or outdated; record them with -parity.record")
		default:
			for _, problem := range compare(differences, name, trials, verdicts, decodeVerdicts(trials, g.paragraphs[h])) {
				t.Error(problem)
			}
		}
	})
}

func (tr trial) String() string { return fmt.Sprintf("%s@%d", tr.name, tr.version) }

// encodeVerdicts returns the paragraph for the verdicts of a scenario's trials.
func encodeVerdicts(trials []trial, verdicts []string) string {
	newest, older, commonest := map[string][]string{}, map[string][]string{}, verdicts[0]
	for i, tr := range trials {
		switch verdict := verdicts[i]; {
		case i == 0 || trials[i-1].name != tr.name:
			newest[verdict] = append(newest[verdict], tr.name)
			if len(newest[verdict]) > len(newest[commonest]) {
				commonest = verdict
			}
		case verdict != verdicts[i-1]:
			older[verdict] = append(older[verdict], tr.String())
		}
	}
	newest[commonest] = []string{otherTrials}
	for verdict, names := range older {
		newest[verdict] = append(newest[verdict], names...)
	}
	var lines []string
	for _, verdict := range slices.Sorted(maps.Keys(newest)) {
		lines = append(lines, verdict, "\t"+strings.Join(newest[verdict], " "))
	}
	return strings.Join(lines, "\n")
}

// decodeVerdicts is the inverse of encodeVerdicts.
func decodeVerdicts(trials []trial, paragraph string) (verdicts []string) {
	recorded := map[string]string{}
	for pair := range slices.Chunk(strings.Split(paragraph, "\n"), 2) {
		for name := range strings.FieldsSeq(pair[1]) {
			recorded[name] = pair[0]
		}
	}
	for i, tr := range trials {
		name, verdict := tr.name, recorded[otherTrials]
		if i > 0 && trials[i-1].name == tr.name {
			name, verdict = tr.String(), verdicts[i-1]
		}
		if own, ok := recorded[name]; ok {
			verdict = own
		}
		verdicts = append(verdicts, verdict)
	}
	return verdicts
}
