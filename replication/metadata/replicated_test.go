package metadata

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

var oneMember = []Member{{Node: 1, Incarnation: 1}}

var bootstrap = Bootstrap{
	Level: FeatureLevel, Broker: Broker{Node: 1, Incarnation: 1},
	Groups: []ReplicaGroup{{ID: MetadataGroup, Members: oneMember}, {ID: 1, Members: oneMember}},
}

func inGroup(i, partitions int) Command {
	return Command{CreateTopic: &CreateTopic{
		Name: fmt.Sprint("t", i), ID: TopicID{1, byte(i >> 8), byte(i)}, Groups: slices.Repeat([]ReplicaGroupID{1},
			partitions),
	}}
}

func proposed(version Version, commands ...Command) Command {
	return Command{Proposal: &Proposal{After: version, Commands: commands}}
}

func TestProposalAppliesOnlyToItsVersion(t *testing.T) {
	made := proposed(0, inGroup(1, 2))
	deleted := proposed(1, Command{DeleteTopic: &DeleteTopic{ID: made.Proposal.Commands[0].CreateTopic.ID}})
	m := applyAll(t, newImage(), Command{Bootstrap: &bootstrap}, made, deleted)
	if next, _, err := Apply(m, made); !errors.Is(err, ErrVersionConflict) || next != m {
		t.Errorf("a proposal that comes again gives %v, and the topics %v", err, next.Topics())
	}
	if n := m.ReplicaGroup(1).Partitions; n != 0 || m.Partitions() != 0 {
		t.Errorf("the group has %d partitions, and the image %d", n, m.Partitions())
	}
	if next, _, err := Apply(m, proposed(2, inGroup(2, 1), Command{})); !errors.Is(err, ErrCorruptCommand) || next != m {
		t.Errorf("a proposal with an unknown command gives %v, and the topics %v", err, next.Topics())
	}
	if _, _, err := Apply(newImage(), Command{Bootstrap: &Bootstrap{Level: FeatureLevel + 1}}); !errors.Is(err,
		ErrCorruptCommand) {
		t.Errorf("a newer feature level gives %v", err)
	}
}

// TestImageSurvivesPowerLoss cuts the power at every sync. The recovered image must be neither
// older than the published one nor newer than the committed one.
func TestImageSurvivesPowerLoss(t *testing.T) {
	seed := seeds.New(t)
	rng, fs := rand.New(rand.NewPCG(seed, 0)), vfs.NewCrash(seed)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	open := func(fs vfs.FS) *Store {
		s, err := OpenStore(StoreOptions{
			FS: fs, Dir: "/meta", Clock: clock.Real(), Logger: zap.NewNop(), Replicated: true, SnapshotEvery: 3,
		})
		must(err)
		return s
	}
	single := openStore(t, fs)
	must(errors.Join(single.Bootstrap(bootstrap), single.Close()))
	s, shown, committed := open(fs), Version(0), Version(0)
	fs.OnSync = func(string, int) {
		if got := open(fs.CrashClone(rng.Float64(), rng)).Image().Version(); got < shown || got > committed {
			t.Errorf("version %d was shown, and %d is committed; a power cut leaves %d", shown, committed, got)
		}
	}
	for i := range 12 {
		_, err := s.Append(proposed(Version(i), inGroup(i, 1)).Proposal, 1)
		_, flushErr := s.Log().Flush()
		committed++
		must(errors.Join(err, flushErr, s.Commit(s.Log().End(), func(*Proposal) {})))
		shown = s.Image().Version()
		must(s.MaybeSnapshot())
	}
	must(s.Reset(batch.Offset(100)))
	fs.OnSync("", 0)
	if !s.IsBlank() || shown != 12 {
		t.Errorf("version %d; blank: %v", shown, s.IsBlank())
	}
}

// BenchmarkACommand is one small change of a million partitions in 10,000 topics.
func BenchmarkACommand(b *testing.B) {
	m, _, _ := Apply(newImage(), Command{Bootstrap: &bootstrap})
	for i := range 10_000 {
		m, _, _ = Apply(m, inGroup(i, 100))
	}
	c := proposed(0, inGroup(10_000, 1))
	for b.Loop() {
		if _, _, err := Apply(m, c); err != nil {
			b.Fatal(err)
		}
	}
}
