package api

import (
	"github.com/chronosdb/chronosdb/kafkaproto/inputtag"
	"github.com/chronosdb/chronosdb/replication"
	"github.com/chronosdb/chronosdb/replication/metadata"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// Only a user who may write to a topic can make its deliveries wait for a relay, or release them.

// exchangeTicket serves the tagged fields of one partition of ListOffsets. It needs the permissions
// with which the route writes.
func (s *Service) exchangeTicket(c *call, route string, l *offsetLookup) {
	if !c.may(acl.Write, acl.OfTopic(l.name)) || !c.may(acl.Write, acl.OfTransactionalID(route)) {
		return
	}
	part, err := s.o.Replicas.Partition(l.topic.ID, l.in.Partition)
	if err != nil {
		l.err = err
		return
	}
	report, _ := inputtag.Get(&l.in.UnknownTags)
	if ticket := part.ExchangeTicket(route, report); ticket != nil {
		inputtag.Set(&l.out.UnknownTags, ticket)
	}
}

// guardInputs returns the change of a topic's configs, which fails if it alters the wait without
// the permission to write.
func (c *call) guardInputs(a alteration) replication.ConfigChange {
	change := a.change()
	return func(current map[string]string) (map[string]*string, error) {
		set, err := change(current)
		for _, name := range []string{metadata.ConfigInputRoutes, metadata.ConfigInputMargin} {
			if value, ok := set[name]; err == nil && ok && orEmpty(value) != current[name] {
				err = c.authorize(acl.Write, acl.OfTopic(a.resource.name))
			}
		}
		return set, err
	}
}
