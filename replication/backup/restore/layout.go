package restore

import (
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/agnivade/levenshtein"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/replication/backup"
	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/datadir"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/producers"
)

// layout is what the data directory must contain. It follows from a manifest and the options.
type layout struct {
	manifest *backup.Manifest
	// image is the restored metadata. It has no cluster ID yet.
	image *metadata.Image
	// digest is the same on all brokers of one restore, and differs between restores. It has the
	// format of a cluster ID.
	digest   string
	replicas []*replica
	notes    []string
	// recovery changes when a forced recovery gives the source another history.
	recovery metadata.DiskIncarnation
}

// replica is a partition that the data directory must have.
type replica struct {
	*backup.Partition
	meta   metadata.PartitionMeta
	config *metadata.TopicConfig
	// whole is the partition log of a tiered partition, or nil. Logs then has only the local part.
	whole *backup.Log
	// uploads describes the other part, once that is in remote storage.
	uploads uploads

	// steps has the plan for each log. The zero value writes the log into an empty directory.
	steps [2]step
	// isDamaged is set if the partition's directory must be removed first.
	isDamaged bool
	// isCurrent is set if the partition's directory needs no change.
	isCurrent bool
}

func (p *replica) dirName() string { return datadir.PartitionDir(p.TopicID, p.Index) }

func newLayout(m *backup.Manifest, o *Options) (*layout, error) {
	source, defaults, err := metadata.DecodeBackup(m.Metadata, m.TopicDefaults)
	if err != nil {
		return nil, fmt.Errorf("read the metadata of backup %s: %w", m.ID, err)
	}
	epoch, err := topology.RestoredEpoch(source, newestEpoch(m))
	if err != nil {
		return nil, fmt.Errorf("restore backup %s: %w", m.ID, err)
	}
	c := metadata.RestoredCluster{
		Node: o.NodeID, Restore: metadata.Restore{Backup: m.ID, TakenAt: m.TakenAt, Epoch: epoch},
		Defaults: defaults,
	}
	if _, err := metadata.ParseConfigs(c.Defaults); err != nil {
		return nil, fmt.Errorf("read the topic defaults of backup %s: %w; use the release of chronos that "+
			"took it", m.ID, err)
	}
	c.Topics, err = chooseTopics(source, o.Topics)
	if err != nil {
		return nil, err
	}
	c.Truncation = truncationOf(m, source)
	if len(o.Peers) > 0 {
		topology.PlaceRestored(&c, source, o.Peers)
	} else {
		placeOnNode(&c)
	}
	l := &layout{manifest: m, recovery: source.RecoveryIncarnation()}
	remoteNotes := detachFromSource(c.Topics, o)
	l.image, err = source.Restored(c)
	if err != nil {
		return nil, err
	}
	// Hashing the result also separates brokers whose versions of chronos place partitions
	// differently.
	encoded, err := l.image.Fingerprint()
	if err != nil {
		return nil, err
	}
	if o.Remote != nil {
		encoded = fmt.Appendf(encoded, "%q", o.Remote)
	}
	sum := sha256.Sum256(fmt.Appendf(encoded, "%q %q", m.ClusterID, o.Name))
	l.digest, l.notes = base64.RawURLEncoding.EncodeToString(sum[:16]), notesOn(source, l.image)
	l.notes = append(l.notes, remoteNotes...)
	return l, l.addReplicas(o.NodeID)
}

// truncationOf returns the truncation of the partitions that a partial backup lacks, or nil. They
// restart at offset 0, whatever their groups have committed.
func truncationOf(m *backup.Manifest, source *metadata.Image) *metadata.Truncation {
	ends := map[metadata.PartitionNumber]batch.Offset{}
	for i := range m.Partitions {
		if p := &m.Partitions[i]; p.IsMissing {
			ends[source.TopicByID(p.TopicID).Partitions[p.Index].Number] = 0
		}
	}
	if len(ends) == 0 {
		return nil
	}
	return &metadata.Truncation{At: m.TakenAt, Ends: ends}
}

func newestEpoch(m *backup.Manifest) (newest batch.LeaderEpoch) {
	for i := range m.Partitions {
		for _, l := range m.Partitions[i].Logs {
			if len(l.Chunks) > 0 {
				newest = max(newest, l.Chunks[len(l.Chunks)-1].Last.Epoch)
			}
		}
	}
	return newest
}

// chooseTopics returns copies of the named and the internal topics, or of all if no name is given.
// Their partitions have only their numbers.
func chooseTopics(source *metadata.Image, names []string) (chosen []*metadata.Topic, _ error) {
	for _, name := range names {
		if source.Topic(name) == nil {
			return nil, fmt.Errorf("%w: %q; %s", ErrUnknownTopic, name, nearestTopics(source, name))
		}
	}
	for _, old := range source.Topics() {
		if len(names) > 0 && !old.Internal && !slices.Contains(names, old.Name) {
			continue
		}
		t := *old
		t.Partitions = make([]metadata.PartitionMeta, len(old.Partitions))
		for i := range t.Partitions {
			t.Partitions[i].Number = old.Partitions[i].Number
		}
		chosen = append(chosen, &t)
	}
	return chosen, nil
}

// namesShownMax limits the names in a message.
const namesShownMax = 3

func nearestTopics(source *metadata.Image, name string) string {
	var names []string
	distance := map[string]int{}
	for _, t := range source.Topics() {
		if !t.Internal {
			names = append(names, t.Name)
			distance[t.Name] = levenshtein.ComputeDistance(strings.ToLower(name), strings.ToLower(t.Name))
		}
	}
	if len(names) == 0 {
		return "the backup has only internal topics"
	}
	slices.SortStableFunc(names, func(a, b string) int { return distance[a] - distance[b] })
	return "the nearest names are " + strings.Join(names[:min(len(names), namesShownMax)], ", ")
}

func placeOnNode(c *metadata.RestoredCluster) {
	nodes := []int32{c.Node}
	for _, t := range c.Topics {
		for i := range t.Partitions {
			p := &t.Partitions[i]
			p.Leader, p.LeaderEpoch, p.Replicas, p.ISR = c.Node, c.Restore.Epoch, nodes, nodes
		}
	}
}

// addReplicas finds the partitions that the image assigns to the node.
func (l *layout) addReplicas(node int32) error {
	configs := map[metadata.TopicID]*metadata.TopicConfig{}
	for t := range l.image.EachTopic() {
		config, err := t.EffectiveConfig(l.image.Defaults(), l.image.InheritedDefaults())
		if err != nil {
			config = t.Config // The server does the same.
		}
		configs[t.ID] = &config
	}
	for i := range l.manifest.Partitions {
		p := &l.manifest.Partitions[i]
		t := l.image.TopicByID(p.TopicID)
		if t == nil {
			continue
		}
		meta := t.Partitions[p.Index]
		if g := l.image.ReplicaGroup(meta.Group); g != nil && !slices.Contains(g.Nodes(), node) {
			continue
		}
		ends := [2]batch.Offset{p.Logs[0].End, p.Logs[1].End}
		if producers.ResumeReplay(p.Producers).Snapshot.Ends != ends {
			return fmt.Errorf("the producer snapshot of partition %s in backup %s is corrupt, or does not "+
				"match its logs; restore another backup", p.Name(), l.manifest.ID)
		}
		one := &replica{Partition: p, meta: meta, config: configs[t.ID]}
		if t.Config.Remote.IsEnabled {
			one.keepOnlyTail()
		}
		l.replicas = append(l.replicas, one)
	}
	return nil
}

// notesOn describes the differences between two images that the operator may not expect.
func notesOn(source, restored *metadata.Image) (notes []string) {
	var fewer, deadLetter []string
	for _, t := range restored.Topics() {
		g := restored.ReplicaGroup(t.Partitions[0].Group)
		wanted := topology.ReplicationFactorOf(source, source.Topic(t.Name))
		if g != nil && len(g.Members) < wanted {
			fewer = append(fewer, fmt.Sprintf("%s (%d instead of %d)", t.Name, len(g.Members), wanted))
		}
	}
	for _, g := range restored.Groups() {
		name, _ := g.Share.NamedDeadLetterTopic()
		if source.Topic(name) != nil && restored.Topic(name) == nil &&
			!slices.Contains(deadLetter, name) {
			deadLetter = append(deadLetter, name)
		}
	}
	if len(fewer) > 0 {
		notes = append(notes, "There are too few brokers for the replication factor of these topics, so "+
			"they have fewer replicas: "+someOf(fewer)+".")
	}
	if len(deadLetter) > 0 {
		notes = append(notes, "These dead-letter topics are not restored, so create them before their "+
			"share groups run: "+someOf(deadLetter)+".")
	}
	inherited := maps.Clone(restored.InheritedDefaults())
	// The backups of 0.6.0 state this built-in default, which no operator has set.
	if inherited[metadata.ConfigScheduleReplaceJobs] == "false" {
		delete(inherited, metadata.ConfigScheduleReplaceJobs)
	}
	if len(inherited) > 0 {
		var pairs []string
		for _, name := range slices.Sorted(maps.Keys(inherited)) {
			pairs = append(pairs, name+"="+inherited[name])
		}
		notes = append(notes, "The source's topic defaults apply unless --topic-defaults sets other "+
			"values: "+strings.Join(pairs, " ")+".")
	}
	return notes
}

func someOf(names []string) string { return backup.JoinFirst(names, namesShownMax) }

func (l *layout) result(state *datadir.RestoreState) *Result {
	r := &Result{
		Backup: l.manifest.Summary, ClusterID: state.ClusterID, Topics: len(l.image.Topics()),
		Partitions: len(l.replicas), Notes: l.notes,
	}
	for _, p := range l.replicas {
		r.Bytes += sizeOf(p.Logs[0].Chunks) + sizeOf(p.Logs[1].Chunks)
		if p.whole != nil {
			r.RemoteBytes += sizeOf(p.whole.Chunks) - sizeOf(p.Logs[0].Chunks)
		}
	}
	return r
}

func sizeOf(chunks []backup.Chunk) (bytes int64) {
	for i := range chunks {
		bytes += chunks[i].Bytes
	}
	return bytes
}
