package httpapi

import (
	"fmt"
	"net/http"
	"slices"
	"strings"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// audit records an executed command in the server's log and in the audit log. The fields must not
// contain record contents, which include the keys and IDs of a filter.
func (c *call) audit(message string, fields ...zap.Field) {
	c.api.o.Logger.Info(message, append(fields, zap.String("remote", c.request.RemoteAddr))...)
	detail, values := []string{message}, zapcore.NewMapObjectEncoder()
	for _, f := range fields {
		f.AddTo(values)
		if f.Key != "" {
			detail = append(detail, fmt.Sprintf("%s=%v", f.Key, values.Fields[f.Key]))
		}
	}
	c.authorizer().Changed(c.caller.Client, c.operation, c.resource, strings.Join(detail, " "))
	c.isAudited = true
}

// auditFailure records a command that has failed, but may have taken effect.
func (c *call) auditFailure(err error) {
	if p := problemOf(err); !c.isAudited && p.Status >= http.StatusInternalServerError {
		c.authorizer().Changed(c.caller.Client, c.operation, c.resource,
			fmt.Sprintf("%s %s has failed, and may have taken effect: %s", c.request.Method,
				c.request.URL.Path, p.Detail))
	}
}

// auditRead records who gets a response with keys or values. It names the topics of the records,
// which the request need not have named, or else the resource of the route's check.
func (c *call) auditRead(response any) {
	var topics []string
	addJob := func(j Job) {
		if topics = append(topics, j.Topic); j.DeadLetter != nil {
			topics = append(topics, j.DeadLetter.Topic)
		}
	}
	log := c.api.o.Gate.Audit()
	switch r := response.(type) {
	case Page:
		for _, s := range r.Schedules {
			topics = append(topics, s.Topic)
		}
	case JobPage:
		for _, j := range r.Jobs {
			addJob(j)
		}
	case *delivery:
		for i := range r.Jobs {
			topics = append(topics, r.Jobs[i].Topic)
		}
	case Job:
		addJob(r)
	case History:
		for i := range r.Topics {
			topics = append(topics, r.Topics[i].Topic)
		}
	default:
		log.Read(c.caller.Client, c.resource)
	}
	slices.Sort(topics)
	for _, topic := range slices.Compact(topics) {
		log.Read(c.caller.Client, acl.OfTopic(topic))
	}
}
