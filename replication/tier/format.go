package tier

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"sort"
	"strconv"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/bounds"
	"github.com/chronosdb/chronosdb/replication/objectstore"
)

// State is what a partition has committed about its remote records.
type State = bounds.Tier

const (
	formatVersion = 1

	kindData     = "data"
	kindPage     = "page"
	kindManifest = "manifest"
	kindGarbage  = "garbage"
	// copySuffix ends the name of the second copy of a page or manifest.
	copySuffix = ".copy"
)

// Stamp says which commit an object was written for. Serial counts the manifests of a partition.
type Stamp struct {
	Epoch  batch.LeaderEpoch
	Serial int64
}

func (s Stamp) compare(o Stamp) int {
	return cmp.Or(cmp.Compare(s.Epoch, o.Epoch), cmp.Compare(s.Serial, o.Serial))
}

// name returns the name of an object. index is its footer, or all of it if it has no batches.
func (s Stamp) name(kind string, index []byte) string {
	return fmt.Sprintf("%d-%d-%s.%s", s.Epoch, s.Serial, digest(index), kind)
}

func digest(p []byte) string {
	sum := sha256.Sum256(p)
	return hex.EncodeToString(sum[:16])
}

// namePattern also matches second copies, and the temporary files of a directory store.
var namePattern = regexp.MustCompile(
	`^(\d+)-(\d+)-([0-9a-f]{32})\.(data|page|manifest|garbage)(\.copy)?(\.\w+\.tmp)?$`)

// parsedName is zero for a name that this package does not write.
type parsedName struct {
	Stamp
	digest, kind string
	isPartial    bool
}

func (n parsedName) isData() bool { return n.kind == kindData && !n.isPartial }

func parseName(name string) parsedName {
	m := namePattern.FindStringSubmatch(name)
	if m == nil {
		return parsedName{}
	}
	epoch, epochErr := strconv.ParseInt(m[1], 10, 32)
	serial, serialErr := strconv.ParseInt(m[2], 10, 63)
	if epochErr != nil || serialErr != nil {
		return parsedName{}
	}
	return parsedName{Stamp{batch.LeaderEpoch(epoch), serial}, m[3], m[4], m[6] != ""}
}

// Entry describes a data object, or a page with the totals of its data objects.
type Entry struct {
	Name string       `json:"name"`
	Base batch.Offset `json:"base"`
	End  batch.Offset `json:"end"`
	// Bytes is the size of the batches. IndexBytes is the size of the footer after them, or of the
	// page.
	Bytes      int64        `json:"bytes"`
	IndexBytes int64        `json:"index_bytes"`
	MaxTime    clock.UnixMs `json:"max_time"`
	// AgesFrom is MaxTime, or UploadedAt if the records have no timestamps.
	AgesFrom   clock.UnixMs `json:"ages_from"`
	UploadedAt clock.UnixMs `json:"uploaded_at"`
}

// total sums up consecutive entries. The result has no name.
func total(entries []Entry) Entry {
	t := Entry{MaxTime: batch.NoTimestamp}
	for _, e := range entries {
		t.Base, t.End, t.Bytes = entries[0].Base, e.End, t.Bytes+e.Bytes
		t.MaxTime, t.AgesFrom = max(t.MaxTime, e.MaxTime), max(t.AgesFrom, e.AgesFrom)
		t.UploadedAt = max(t.UploadedAt, e.UploadedAt)
	}
	return t
}

// endingAbove drops the entries that lie wholly below an offset.
func endingAbove(entries []Entry, o batch.Offset) []Entry {
	return entries[sort.Search(len(entries), func(i int) bool { return entries[i].End > o }):]
}

// epochStart is the first uploaded offset of a leader epoch.
type epochStart struct {
	Epoch batch.LeaderEpoch `json:"epoch"`
	Start batch.Offset      `json:"start"`
}

// manifest lists a partition's data objects: the older ones through Pages, and then Objects. A page
// has the same form, with only Version and Objects. A decoded manifest is never modified.
type manifest struct {
	Version int `json:"version"`
	// Topic, Start and GapsBelow serve an operator or a partition that has lost its State.
	Topic     string       `json:"topic,omitempty"`
	Start     batch.Offset `json:"start,omitempty"`
	GapsBelow batch.Offset `json:"gaps_below,omitempty"`
	Epochs    []epochStart `json:"epochs,omitempty"`
	Pages     []Entry      `json:"pages,omitempty"`
	Objects   []Entry      `json:"objects,omitempty"`
	// Foreign has the stamps that other histories have used. Every later manifest repeats them.
	Foreign spans   `json:"foreign,omitempty"`
	Writers writers `json:"writers,omitempty"`
	// Copies names objects of uncommitted rounds whose batches were found to equal the log's.
	Copies []string `json:"copies,omitempty"`
}

func (m *manifest) total() Entry { return total(slices.Concat(m.Pages, m.Objects)) }

func (m manifest) withForeign(all spans) *manifest {
	m.Foreign = all
	return &m
}

// epochsUpTo counts the epochs that start at or below an offset.
func (m *manifest) epochsUpTo(o batch.Offset) int {
	return sort.Search(len(m.Epochs), func(i int) bool { return m.Epochs[i].Start > o })
}

func (m *manifest) epochAt(o batch.Offset) batch.LeaderEpoch {
	if n := m.epochsUpTo(o); n > 0 {
		return m.Epochs[n-1].Epoch
	}
	return batch.NoLeaderEpoch
}

// Folder is the part of a store that has the objects of one partition.
type Folder struct {
	Store objectstore.Store
	// Prefix ends with a slash.
	Prefix string
}

// Prefix returns the prefix of a partition in its topic's area. See metadata.RemoteArea.
func Prefix(area string, index int32) string { return fmt.Sprintf("%s/%d/", area, index) }

// readIndex reads a range whose digest is in the object's name, and decodes it into v.
func (f Folder) readIndex(ctx context.Context, name string, at, n int64, v any) ([]byte, error) {
	if n > bounds.IndexBytesMax {
		return nil, damaged("%s%s is too large, at %d bytes", f.Prefix, name, n)
	}
	data, err := f.Store.GetRange(ctx, f.Prefix+name, at, int(n))
	if err != nil {
		return nil, storeError(err)
	}
	if digest(data) != parseName(name).digest {
		return nil, f.corrupt(name, at, n)
	}
	return data, storeError(json.Unmarshal(data, v))
}

func (f Folder) corrupt(name string, at, n int64) error {
	return damaged("the %d bytes from byte %d of %s/%s%s do not match their checksum", n, at, f.Store,
		f.Prefix, name)
}

// readList reads a manifest or a page, from its second copy if the first is damaged.
func (f Folder) readList(ctx context.Context, e Entry) (*manifest, error) {
	m := &manifest{}
	_, err := f.readIndex(ctx, e.Name, 0, e.IndexBytes, m)
	if errors.Is(err, ErrDamaged) {
		_, err = f.readIndex(ctx, e.Name+copySuffix, 0, e.IndexBytes, m)
	}
	if err != nil {
		return nil, err
	}
	return m, f.checkVersion(e, m)
}

func (f Folder) checkVersion(e Entry, m *manifest) error {
	if m.Version == formatVersion {
		return nil
	}
	return fmt.Errorf("%w: %s%s has format %d; run a newer chronos", ErrUnavailable, f.Prefix, e.Name,
		m.Version)
}

// putList stores both copies of a manifest or a page.
func (f Folder) putList(ctx context.Context, s Stamp, kind string, m manifest) (Entry, error) {
	m.Version = formatVersion
	data, err := json.Marshal(m)
	e := m.total()
	e.Name, e.IndexBytes = s.name(kind, data), int64(len(data))
	if e.IndexBytes > bounds.IndexBytesMax {
		err = fmt.Errorf("the manifest in %s is full; lower the topic's retention", f.Prefix)
	}
	for _, name := range []string{e.Name, e.Name + copySuffix} {
		if err == nil {
			err = f.Store.Put(ctx, f.Prefix+name, data)
		}
	}
	return e, storeError(err)
}

func rootOf(s State) Entry { return Entry{Name: s.Root, IndexBytes: s.RootBytes} }
