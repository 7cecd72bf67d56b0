package tier

import (
	"cmp"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/chronosdb/chronosdb/log/batch"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

// quietWaitMax is how long records wait for a full object, unless the topic asks for a lag.
const quietWaitMax = time.Hour

// ration limits the commits that carry less than a full object, which old timestamps or a short
// local.retention.ms would ask for every second. It is the time at which all of it is back.
type ration time.Duration

const rationBurst, rationInterval = 32, time.Minute

func (r ration) allows(now time.Duration) bool {
	return time.Duration(r)-now < rationBurst*rationInterval
}

func (r *ration) spend(now time.Duration) {
	if r.allows(now) {
		*r = max(*r, ration(now)) + ration(rationInterval)
	}
}

// Facts describe a partition at its leader.
type Facts struct {
	Epoch  batch.LeaderEpoch
	Config metadata.RemoteConfig
	// State is committed. Before the first upload it has only Start, the log start offset.
	State                 State
	LocalStart, GapsBelow batch.Offset
	// IsStateMissing is set while a single node cannot tell a lost State from one that never existed.
	IsStateMissing bool
	// LastDeleted is the CRC of the batch before LocalStart, or 0 if that is unknown.
	LastDeleted uint32
	// RootEpochEnd is an offset below which this log has had the same records as the leader that has
	// written the root. It is the end of that leader's epoch, if that is known.
	RootEpochEnd batch.Offset
	// Committed is the high watermark.
	Committed batch.Offset
	// Stable is the offset below which records are committed, durable, and in no open transaction.
	Stable batch.Offset
	// Unwanted is the offset below which local retention would delete if all were uploaded. Excess is
	// the same for local.retention.bytes alone.
	Unwanted, Excess batch.Offset
	// Lagged is the offset below which remote.copy.lag.* allows uploads.
	Lagged batch.Offset
	// WaitingBytes is the size of the local batches from State.Next on.
	WaitingBytes int64
}

// areaEpoch is one leadership in one area.
type areaEpoch struct {
	area  string
	epoch batch.LeaderEpoch
}

func (f *Facts) areaEpoch() areaEpoch { return areaEpoch{f.Config.Area, f.Epoch} }

// hasHole reports whether visible records are in neither tier, as far as the State knows.
func (f *Facts) hasHole() bool { return f.State.Next() < f.LocalStart }

// upload says what a round uploads: all records below atLeast, and full objects below atMost.
type upload struct{ atLeast, atMost batch.Offset }

// planUpload returns the zero value if nothing is due. waited is how long the leader has seen
// records without uploading any. It stands in for timestamps that are missing or in the future.
func planUpload(f *Facts, waited time.Duration, objectBytes int, maySendLittle bool) upload {
	c, next := &f.Config, f.State.Next()
	u := upload{min(f.Unwanted, f.Stable), min(max(f.Lagged, f.Unwanted), f.Stable)}
	isOld := c.LocalMs >= 0 && waited.Milliseconds() > c.LocalMs
	isQuiet := !c.HasLag() && waited > quietWaitMax
	switch {
	case isOld || isQuiet:
		u = upload{f.Stable, f.Stable}
	case c.HasLag():
		u.atLeast = u.atMost // It is the end of a segment.
	}
	if !maySendLittle {
		u.atLeast = min(u.atLeast, f.Excess)
	}
	isDue := u.atLeast > next || f.WaitingBytes > int64(objectBytes)
	if !isDue || c.IsCopyDisabled || u.atMost <= next {
		return upload{}
	}
	return u
}

// Retention is a topic's total retention at one moment. A negative limit is none.
type Retention struct {
	Ms, Bytes int64
	Now       clock.UnixMs
	// Limit is the offset from which records must stay.
	Limit batch.Offset
	// WaitingBytes is Facts.WaitingBytes. Records that are in both tiers count once.
	WaitingBytes int64
}

func (r *Retention) hasExpired(t clock.UnixMs) bool {
	return r.Ms >= 0 && r.Now > t && int64(r.Now-t) > r.Ms
}

// expiredBelow returns the offset below which retention deletes remote records. entries may lack
// the newest objects, or all of them.
func expiredBelow(s State, entries []Entry, r Retention) batch.Offset {
	if r.hasExpired(s.AgesFrom) && s.End <= r.Limit {
		return s.Next()
	}
	entries = endingAbove(entries, s.Start)
	point, excess := s.Start, total(entries).Bytes+r.WaitingBytes-r.Bytes
	for _, e := range entries {
		isExcess := r.Bytes >= 0 && excess >= e.Bytes
		if e.End > r.Limit || !(isExcess || r.hasExpired(e.AgesFrom)) {
			break
		}
		point, excess = e.End, excess-e.Bytes
	}
	return point
}

// listing has the size of each object in a Folder, by name.
type listing map[string]int64

// after returns the names that have a higher epoch or serial than a root, sorted by stamp.
func (all listing) after(root Stamp, except spans) []string {
	stamps := map[string]Stamp{}
	for name := range all {
		n := parseName(name)
		if isLater := n.Epoch > root.Epoch || n.Serial > root.Serial; isLater && !except.has(n.Stamp) {
			stamps[name] = n.Stamp
		}
	}
	return slices.SortedFunc(maps.Keys(stamps), func(a, b string) int {
		return cmp.Or(stamps[a].compare(stamps[b]), strings.Compare(a, b))
	})
}

// garbageIn returns the objects that neither a committed root nor any later one refers to. A later
// root adds only objects with its own stamp, which is higher. They may still be foreign.
func garbageIn(all listing, root string, referenced map[string]bool) map[string]bool {
	garbage, limit := map[string]bool{}, parseName(root).Stamp
	for name := range all {
		n := parseName(name)
		isSelection := n.kind == kindGarbage && !n.isPartial
		if n.kind != "" && !isSelection && !referenced[name] && n.compare(limit) <= 0 {
			garbage[name] = true
		}
	}
	return garbage
}

// outOfOrder returns the objects that cannot be of the same history as the referenced ones. A
// leader continues from the last committed serial, so a later epoch never has a lower one. That
// epoch's first serial has only a manifest.
func outOfOrder(all listing, referenced map[string]bool, known spans) (names []string) {
	own := map[batch.LeaderEpoch]span{}
	for name := range referenced {
		n := parseName(name)
		s := cmp.Or(own[n.Epoch], span{First: n.Serial})
		own[n.Epoch] = span{n.Epoch, min(s.First, n.Serial), max(s.Last, n.Serial)}
	}
	for name := range all {
		n := parseName(name)
		if referenced[name] || !n.isData() && !IsManifestName(name) || known.has(n.Stamp) {
			continue
		}
		for _, s := range own {
			isTooHigh := n.isData() && n.Epoch < s.Epoch && n.Serial > s.First
			if isTooHigh || n.Epoch > s.Epoch && n.Serial < s.Last {
				names = append(names, name)
				break
			}
		}
	}
	return names
}

func highestSerial(all listing) (serial int64) {
	for name := range all {
		serial = max(serial, parseName(name).Serial)
	}
	return serial
}

// RootEpoch returns the leader epoch in which the root of s was written.
func RootEpoch(s State) batch.LeaderEpoch { return parseName(s.Root).Epoch }

// Newer returns the later of two States of one partition, or a if neither is later.
func Newer(a, b State) State {
	order := cmp.Or(cmp.Compare(a.Generation, b.Generation), cmp.Compare(len(a.Area), len(b.Area)),
		cmp.Compare(parseName(a.Root).Serial, parseName(b.Root).Serial))
	if order < 0 {
		a, b = b, a
	}
	if a.Area == b.Area {
		a.Start = max(a.Start, b.Start)
	}
	if a.Area == b.Area && a.Root == b.Root {
		a.End = max(a.End, b.End)
	}
	return a
}
