package httpapi

import (
	"fmt"
	"net/http"
	"strings"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"
)

// audit records an executed command in the server's log and in the audit log. The fields must not
// contain record contents, which include the keys and IDs of a filter.
func (c *call) audit(message string, fields ...zap.Field) {
	c.api.o.Logger.Info(message, append(fields, zap.String("remote", c.request.RemoteAddr))...)
	detail, values := []string{message}, zapcore.NewMapObjectEncoder()
	for _, f := range fields {
		if f.AddTo(values); f.Key != "" {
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
