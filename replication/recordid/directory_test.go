package recordid

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/chronosdb/chronosdb/log/base/seeds"
	"github.com/chronosdb/chronosdb/timer/staging"
)

func list(d *Directory, from GroupID, marks []staging.Mark, ids ...string) bool {
	return d.Add(from, &Page{Token: d.Begin(from, int64(len(ids))), IDs: ids, IsLast: true, Marks: marks})
}

func register(d *Directory, from GroupID, ids ...string) *LookupResult {
	return d.Register(&Lookup{LockMode: Register, From: from, Scheduled: ids})
}

// Listings overlap with registrations, are begun again and are reset. A directory that claims to know must name every
// holder.
func TestDirectoryMissesNoHolder(t *testing.T) {
	groups, answers := []GroupID{2, 5, 9}, 0
	for seed := range seeds.First(200) {
		rng, d := rand.New(rand.NewPCG(seed, 0)), NewDirectory(groups)
		has := map[GroupID][]string{}
		var pages []func()
		for range 200 {
			from := groups[rng.IntN(3)]
			switch roll := rng.IntN(100); {
			case roll < 2:
				d.Reset()
			case roll < 25:
				token, ids := d.Begin(from, 0), slices.Clone(has[from])
				half := len(ids) / 2
				pages = append(pages, func() {
					if d.Add(from, &Page{Token: token, IDs: ids[:half]}) {
						pages = append(pages, func() { d.Add(from, &Page{Token: token, IDs: ids[half:], IsLast: true}) })
					}
				})
			case roll < 70 && len(pages) > 0:
				i := rng.IntN(len(pages))
				pages[i]()
				if rng.IntN(5) > 0 { // Otherwise the network repeats it.
					pages = slices.Delete(pages, i, i+1)
				}
			default:
				id := fmt.Sprint(rng.IntN(60))
				found := register(d, from, id)
				var want []Holder
				for _, g := range groups {
					if g != from && slices.Contains(has[g], id) {
						want = append(want, Holder{g, []int{0}})
					}
				}
				has[from] = append(has[from], id)
				if found.IsUnknown {
					continue
				}
				answers++
				if !reflect.DeepEqual(found.Holders, want) {
					t.Fatalf("seed %d: the holders of %s are %v, want %v", seed, id, found.Holders, want)
				}
			}
		}
	}
	if answers < 1000 {
		t.Errorf("the directories have given only %d answers", answers)
	}
}

func TestAnUnknownSenderResetsADirectory(t *testing.T) {
	d := NewDirectory([]GroupID{1, 2})
	list(d, 1, nil)
	list(d, 2, nil)
	if register(d, 1, "a").IsUnknown || !register(d, 3, "b").IsUnknown || !register(d, 1, "b").IsUnknown {
		t.Error("the directory must know until a Raft group of a later regroup registers")
	}
	if list(d, 3, nil) {
		t.Error("it takes the listing of an unknown Raft group")
	}
}

func TestDirectoryWantsMissingAndStaleListings(t *testing.T) {
	d := NewDirectory([]GroupID{1, 2})
	list(d, 1, nil)
	if first, again := d.Wanted(time.Second), d.Wanted(time.Second+1); !slices.Equal(first, []GroupID{2}) || again != nil {
		t.Errorf("it wants %v, and then at once %v", first, again)
	}
	list(d, 2, nil)
	falseHolders := 0
	for i := range 2 * spareIDs {
		register(d, 1, fmt.Sprint("id", i))
		falseHolders += len(register(d, 2, "id"+fmt.Sprint(i%100, "-")).Holders)
	}
	if got := d.Wanted(time.Minute); !slices.Equal(got, []GroupID{1}) || falseHolders > spareIDs/10 {
		t.Errorf("after many registrations it wants %v, and has named %d false holders", got, falseHolders)
	}
}

func TestMarksAreSentOnceAndOnlyRise(t *testing.T) {
	d, early, late := NewDirectory([]GroupID{1, 2}), staging.Mark{Partition: 4, End: 10, LogStart: 7},
		staging.Mark{Partition: 4, End: 20}
	list(d, 1, nil)
	list(d, 2, []staging.Mark{early})
	var known KnownMarks
	known.Take(2, &LookupResult{Marks: []staging.Mark{late}})
	known.Take(1, register(d, 1, "a"))
	late.LogStart = 7
	if !slices.Equal(known.List(), []staging.Mark{late}) {
		t.Errorf("the marks are %v, want %v", known.List(), late)
	}
	l := &Lookup{LockMode: Register, From: 1, Stamp: known.Stamp(1), Scheduled: IDs{"b"}}
	if found := d.Register(l); !found.IsEmpty() {
		t.Errorf("a sender that has the marks gets %+v", found)
	}
	list(d, 2, []staging.Mark{late})
	if found := d.Register(l); !slices.Equal(found.Marks, []staging.Mark{late}) {
		t.Errorf("after a new listing it gets %+v", found)
	}
}

func TestTheResultOfASubsetHasThePlacesOfTheWhole(t *testing.T) {
	l := &Lookup{Scheduled: IDs{"a", "b"}, Cancelled: IDs{"c", "d"}, MessageIDs: IDs{"m", "n", "o"}}
	places := []int{1, 3, 4, 6}
	subset := &Lookup{Scheduled: IDs{"b"}, Cancelled: IDs{"d"}, MessageIDs: IDs{"m", "o"}}
	if got := l.Subset(places); !reflect.DeepEqual(got, subset) {
		t.Errorf("the subset is %+v", got)
	}
	refs := []staging.SupersededRef{{Partition: 7}}
	r := &LookupResult{
		Superseded: map[int][]staging.SupersededRef{0: refs, 2: refs}, Jobs: map[int][]staging.SupersededRef{1: refs},
		InTxn: map[int][]staging.SupersededRef{1: refs}, Recurring: map[int]int32{0: 7}, Duplicates: []int{1, 2},
	}
	l.Widen(r, places)
	want := &LookupResult{
		Superseded: map[int][]staging.SupersededRef{1: refs}, Jobs: map[int][]staging.SupersededRef{3: refs},
		InTxn: map[int][]staging.SupersededRef{3: refs}, Recurring: map[int]int32{1: 7}, Duplicates: []int{2},
	}
	if !reflect.DeepEqual(r, want) {
		t.Errorf("got %+v, want %+v", r, want)
	}
}

func TestOwnersNeverChange(t *testing.T) {
	if got := []int{OwnerOf("", 1000), OwnerOf("a", 1000)}; !slices.Equal(got, []int{921, 955}) {
		t.Errorf("the owners are %v", got)
	}
}
