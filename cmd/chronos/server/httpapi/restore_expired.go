package httpapi

import "github.com/chronosdb/chronosdb/replication/metadata/acl"

// Expired describes what retention will delete when a restore is finished. The numbers count
// offsets, so they are too high where offsets have no record.
type Expired struct {
	// Records also counts the topics that the caller may not see.
	Records int64          `json:"records"`
	Topics  []TopicExpired `json:"topics"`
}

// TopicExpired has the expired records of one topic.
type TopicExpired struct {
	Topic          string `json:"topic"`
	Records        int64  `json:"records"`
	Of             int64  `json:"of"` // all records of the topic
	RetentionMs    int64  `json:"retention_ms"`
	RetentionBytes int64  `json:"retention_bytes"`
}

// countExpired returns nil if the count fails. The rest of the status does not depend on it.
func (c *call) countExpired(topic string) *Expired {
	topics, err := c.Schedules.CountExpired(c.ctx, topic)
	if err != nil {
		return nil
	}
	e := &Expired{Topics: []TopicExpired{}}
	for _, t := range topics {
		e.Records += t.Expired
		if c.seesTopic(acl.Describe, t.Topic) {
			e.Topics = append(e.Topics,
				TopicExpired{t.Topic, t.Expired, t.All, t.RetentionMs, t.RetentionBytes})
		}
	}
	return e
}
