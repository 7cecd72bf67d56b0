package api

import (
	"slices"
	"strconv"
	"strings"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/kafkaproto/loglevel"
)

// The resource BROKER_LOGGER (KIP-412) has the broker's ID as its name, and a config for each
// logger. A broker serves only its own, and needs no other broker for that. The error codes are
// those of Kafka's RuntimeLoggerManager.

// checkLoggerResource returns an error unless name selects the loggers of this broker.
func (s *Service) checkLoggerResource(name string) error {
	own := s.o.Replicas.NodeID()
	id, err := strconv.ParseInt(name, 10, 32)
	switch {
	case err != nil || int32(id) != own:
		return refusef(kerr.InvalidRequest, "Unexpected broker id, expected %d, but received %q; each "+
			"broker serves only its own log levels", own, name)
	case s.o.LogLevels == nil:
		return refusef(kerr.InvalidRequest, "the program that embeds this server sets its log level")
	}
	return nil
}

// loggerConfigs returns the level in effect of each logger.
func (s *Service) loggerConfigs(name string) (all []configEntry, _ error) {
	if err := s.checkLoggerResource(name); err != nil {
		return nil, err
	}
	for _, logger := range loglevel.Loggers {
		all = append(all, configEntry{
			name: logger, value: loglevel.Name(s.o.LogLevels.Of(logger)),
			source: kmsg.ConfigSourceDynamicBrokerLoggerConfig,
		})
	}
	return all, nil
}

// alterLoggers changes all the levels of a request, or none.
func (s *Service) alterLoggers(c *call, a alteration) error {
	if err := s.checkLoggerResource(a.resource.name); err != nil {
		return err
	}
	changes := map[string]*zapcore.Level{}
	var described []string
	for _, op := range a.ops {
		level, err := op.logLevel()
		if err != nil {
			return err
		}
		changes[op.name] = level
		if level != nil {
			described = append(described, op.name+"="+loglevel.Name(*level))
		} else {
			described = append(described, op.name+" follows root")
		}
	}
	if a.validateOnly || len(changes) == 0 {
		return nil
	}
	s.o.LogLevels.Change(changes)
	// Writing to the core bypasses the levels, so the log also says why it has become quiet.
	entry := zapcore.Entry{Time: s.o.Clock.Now(), LoggerName: s.log.Name(), Message: "log level changed"}
	_ = s.log.Core().Write(entry, []zap.Field{ // There is no other place to report an error.
		zap.Strings("changes", described), zap.String("principal", c.client.Principal),
		zap.Stringer("address", c.client.Addr.Unmap()),
	})
	return nil
}

// logLevel returns the level that o gives its logger, or nil if the logger is to follow the root.
func (o configOp) logLevel() (*zapcore.Level, error) {
	isDelete := o.op == kmsg.IncrementalAlterConfigOpDelete
	switch {
	case !isDelete && o.op != kmsg.IncrementalAlterConfigOpSet:
		return nil, refusef(kerr.InvalidRequest, "%v does not apply to a log level; use SET", o.op)
	case !slices.Contains(loglevel.Loggers, o.name):
		return nil, refusef(kerr.InvalidConfig, "there is no logger %q; the loggers are %s", o.name,
			strings.Join(loglevel.Loggers, ", "))
	case isDelete && o.name == loglevel.Root:
		return nil, refusef(kerr.InvalidRequest, "the level of root cannot be deleted; set another one")
	case isDelete:
		return nil, nil //nolint:nilnil // A nil level is a deletion.
	}
	level, err := loglevel.Parse(*o.value)
	if err != nil {
		return nil, refusef(kerr.InvalidConfig, "logger %s: %v", o.name, err)
	}
	return &level, nil
}
