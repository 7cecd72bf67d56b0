package cluster

import (
	"cmp"
	"errors"
	"fmt"
	"math"

	"github.com/chronosdb/chronosdb/log/mutant"
	"github.com/chronosdb/chronosdb/replication/metadata"
)

const (
	// livesAheadMax is how far beyond the next unused life a command may go.
	livesAheadMax = 1 << 20
	// producerIDsMax bounds one block of producer ids.
	producerIDsMax = 1 << 32
)

// validProposal refuses a proposal that the brokers could not apply, or could not follow once it is
// applied: either would stop them all, at every start. These checks are not part of metadata.Apply,
// which must accept whatever is in a log already.
func validProposal(image *metadata.Image, p *metadata.Proposal) error {
	if _, _, err := metadata.Apply(image, metadata.Command{Proposal: p}); err != nil {
		return err
	}
	err := validRange("length of the proposal id", len(p.ID), 0, wordBytesMax)
	for i := 0; err == nil && i < len(p.Commands) && !mutant.On(mutant.ProposalUnchecked); i++ {
		if err = validCommand(image, p.Commands[i]); err == nil {
			image, _, err = metadata.Apply(image, p.Commands[i])
		}
	}
	if err = cmp.Or(err, validMembership(image)); err != nil {
		return fmt.Errorf("a change of the metadata is invalid: %w", err)
	}
	return nil
}

// validMembership checks that all members are known brokers once a whole proposal is applied. The
// first members of a group need not be: a recovery may have removed them.
func validMembership(image *metadata.Image) error {
	for _, g := range image.ReplicaGroups() {
		for _, m := range g.Members {
			if image.Broker(m.Node) == nil {
				return fmt.Errorf("group %d: there is no broker %d", g.ID, m.Node)
			}
		}
	}
	return nil
}

// validCommand checks every change that a command has, because Apply chooses one of them.
func validCommand(image *metadata.Image, c metadata.Command) (err error) {
	if c.FormatCluster != nil || c.RaiseEpochs != nil || c.Found != nil || c.Proposal != nil ||
		c.CreateTopic != nil && len(c.CreateTopic.Assignment) > 0 ||
		c.AddPartitions != nil && len(c.AddPartitions.Assignment) > 0 {
		return errors.New("it is not a command of a running cluster")
	}
	if t := c.CreateTopic; t != nil &&
		(t.ID.IsZero() || image.TopicByID(t.ID) != nil || image.IsDeleted(t.ID)) {
		return fmt.Errorf("the topic id %s is not free", t.ID)
	}
	if c.TakeIDs != nil {
		err = validRange("number of producer ids", c.TakeIDs.Count, 1, producerIDsMax)
	}
	if c.Recover != nil { // It skips lives.
		err = cmp.Or(err, validRange("life", image.NextLife(), founderLife, lifeMax/2))
	}
	if c.SetBroker != nil {
		err = cmp.Or(err, validSetBroker(image, &c.SetBroker.Broker))
	}
	if c.SetReplicaGroups != nil {
		err = cmp.Or(err, validGroups(image, c.SetReplicaGroups.Groups))
	}
	return err
}

func validLife(image *metadata.Image, life, least metadata.Life) error {
	return validRange("life", life, least, min(image.NextLife()+livesAheadMax, lifeMax))
}

// validSetBroker lets a broker keep its life, or get one that was never used.
func validSetBroker(image *metadata.Image, b *metadata.Broker) error {
	switch known := image.Broker(b.Node); {
	case known != nil && known.Life == b.Life:
		return validBroker(b)
	case known == nil && len(image.Brokers()) >= BrokersMax:
		return fmt.Errorf("the cluster has %d brokers already", BrokersMax)
	}
	return cmp.Or(validBroker(b), validLife(image, b.Life, image.NextLife()))
}

// validGroups keeps group ids free of gaps.
func validGroups(image *metadata.Image, groups []metadata.ReplicaGroup) error {
	next := metadata.ReplicaGroupID(len(image.ReplicaGroups()))
	for i := range groups {
		g, copies := &groups[i], copiesMax
		if g.ID == metadata.MetadataGroup {
			copies = 0 // No partition may be placed there.
		}
		err := cmp.Or(
			validRange("id", g.ID, 0, min(next, GroupsMax-1)), validRange("copies", g.Copies, 0, copies),
			validRange("first term", g.AdoptsAt, 0, math.MaxInt32-termsApart),
			validMembers(image, g.Members), validMembers(image, g.First))
		if err != nil {
			return fmt.Errorf("group %d: %w", g.ID, err)
		}
		next = max(next, g.ID+1)
	}
	return nil
}

func validMembers(image *metadata.Image, members []metadata.Member) error {
	err := cmp.Or(validRange("number of members", len(members), 1, copiesMax),
		validNodes("members", (&metadata.ReplicaGroup{Members: members}).Nodes()))
	for _, m := range members {
		err = cmp.Or(err, validLife(image, m.Life, founderLife))
	}
	return err
}
