package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/replication/cluster/topology"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/partition"
	"github.com/chronosdb/chronosdb/replication/recordid"
	"github.com/chronosdb/chronosdb/timer/staging"
)

// This file fills the directories of a topic with the IDs of one Raft group. See "The directory" in
// DESIGN.md.

const (
	// listingBytesMax is the size of the IDs that a listing collects for all owners before it sends.
	listingBytesMax = 1 << 20
	// listingsMax bounds the listings of a broker. An owner asks again for one that is not begun.
	listingsMax = 4
	// batchesPoll is the pause between two checks for the end of the earlier batches, and batchesWait
	// limits that wait.
	batchesPoll, batchesWait = 5 * time.Millisecond, 30 * time.Second
)

type (
	// groupAddress names a topic's partitions in one Raft group, as in lookupRequest.
	groupAddress struct {
		Topic      metadata.TopicID        `json:"topic"`
		Partitions int                     `json:"partitions"`
		From       metadata.ReplicaGroupID `json:"from"`
		To         metadata.ReplicaGroupID `json:"to"`
	}
	// listingRequest begins a listing of about Count IDs, unless it has a page.
	listingRequest struct {
		At    groupAddress   `json:"at"`
		Count int64          `json:"count,omitempty"`
		Page  *recordid.Page `json:"page,omitempty"`
	}
)

// The response to a listing is its token, or 0 if it has ended.
var (
	wantListingMethod = Method[groupAddress, struct{}]{Name: "want a listing of IDs"}
	listingMethod     = Method[listingRequest, uint64]{Name: "list IDs", CheckRequest: validListing}
)

func validListing(q *listingRequest) error {
	if q.Page != nil {
		return validLookupResult(&recordid.LookupResult{Marks: q.Page.Marks})
	}
	return topology.ValidRange("number of IDs", q.Count, 0, math.MaxInt64)
}

func (r *remote) address(to metadata.ReplicaGroupID) groupAddress {
	return groupAddress{r.topic.ID, len(r.topic.Partitions), r.local, to}
}

func (b *Broker) serveListings() {
	wantListingMethod.Serve(b, func(_ context.Context, at *groupAddress) (struct{}, error) {
		siblings, r, err := b.siblingsOf(at.Topic, at.Partitions, at.To)
		if err == nil && r.usesDirectories() {
			r.startListing(siblings)
		}
		return struct{}{}, err
	})
	listingMethod.Serve(b, func(_ context.Context, q *listingRequest) (token uint64, _ error) {
		_, r, err := b.siblingsOf(q.At.Topic, q.At.Partitions, q.At.To)
		switch {
		case err != nil:
		case q.Page == nil:
			token = r.directory.Begin(q.At.From, q.Count)
		case r.directory.Add(q.At.From, q.Page):
			token = q.Page.Token
		}
		return token, err
	})
}

// startListing starts a listing, unless one is running or the last one has ended a moment ago.
func (r *remote) startListing(siblings *partition.Siblings) {
	b := r.b
	if r.isListing.Swap(true) {
		return
	}
	began := b.o.Clock.Elapsed()
	if began < r.listAgainAt {
		r.isListing.Store(false)
		return
	}
	end := func() {
		b.listings.Add(-1)
		r.isListing.Store(false)
	}
	if b.listings.Add(1) > listingsMax || !b.spawn(func() {
		defer end()
		defer r.listings.Add(1)
		if err := r.list(siblings); err != nil {
			b.o.Logger.Debug("cannot list a topic's IDs for its directories; will retry",
				zap.String("topic", r.topic.Name), zap.Error(err))
		}
		// Directories that are reset again and again must not keep a CPU busy.
		now := b.o.Clock.Elapsed()
		r.listAgainAt = now + (now - began)
	}) {
		end()
	}
}

// lister sends the IDs of the local Raft group to their owners.
type lister struct {
	*remote
	// pages has the unsent IDs of each owner that still takes the listing.
	pages map[metadata.ReplicaGroupID]*recordid.Page
	bytes int
}

var errNoOwners = errors.New("no directory takes the listing")

// list sends one listing to all owners, because reading the IDs costs more than sending them.
func (r *remote) list(siblings *partition.Siblings) error {
	listing, err := siblings.NewListing()
	if err != nil {
		return err
	}
	l := &lister{remote: r, pages: map[metadata.ReplicaGroupID]*recordid.Page{r.local: nil}}
	for _, id := range r.others {
		l.pages[id] = nil
	}
	// From here on, the new filters get every registration.
	if err := l.send(listing.Count() / int64(len(l.pages))); err != nil {
		return err
	}
	if siblings.Remote() != r { // Its successor would not know that it has to revoke this listing.
		return errors.New("the topic has changed")
	}
	// A batch that has registered earlier must be in the logs before they are read.
	if err := l.await(listing.EndRound()); err != nil {
		return err
	}
	marks, err := listing.Each(l.add)
	if err != nil {
		return err
	}
	// A deposed leader would lack its successor's IDs. This also commits the partition count.
	confirm := &lookupRequest{
		r.topic.ID, len(r.topic.Partitions), r.local, r.local, partition.EmptyLookup(),
	}
	if _, err := lookupMethod.At(r.b.ctx, r.b.peers, r.b.o.Node, confirm); err != nil {
		return err
	}
	if err := listing.Check(); err != nil {
		return err
	}
	return l.finish(marks)
}

func (l *lister) await(haveLeft func() bool) error {
	for end := l.b.now() + ticksIn(batchesWait); !haveLeft(); {
		if l.b.now() >= end {
			return fmt.Errorf("a batch has kept its IDs locked for %v", batchesWait)
		}
		if err := l.b.pause(l.b.ctx, batchesPoll); err != nil {
			return err
		}
	}
	return nil
}

func (l *lister) add(id []byte) error {
	text := string(id)
	if page := l.pages[l.ownerOf(text)]; page != nil {
		page.IDs, l.bytes = append(page.IDs, text), l.bytes+len(text)+1
	}
	if l.bytes < listingBytesMax {
		return nil
	}
	return l.send(0)
}

func (l *lister) finish(marks []staging.Mark) error {
	for _, page := range l.pages {
		page.IsLast, page.Marks = true, marks
	}
	return l.send(0)
}

// send sends each owner its page, or begins its listing. It gives up the owners that fail.
func (l *lister) send(count int64) error {
	v, owners := l.b.View(), slices.Sorted(maps.Keys(l.pages))
	calls := make([]*Call[uint64], len(owners))
	for i, id := range owners {
		calls[i] = listingMethod.Begin(l.b, v.Leadership(id).Node,
			&listingRequest{l.address(id), count, l.pages[id]})
	}
	for i, id := range owners {
		if token, err := calls[i].Wait(l.b.ctx); err == nil && token != 0 {
			l.pages[id] = &recordid.Page{Token: token}
		} else {
			delete(l.pages, id)
		}
	}
	l.bytes = 0
	if len(l.pages) == 0 {
		return errNoOwners
	}
	return nil
}
