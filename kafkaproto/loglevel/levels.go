package loglevel

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"

	"go.uber.org/zap/zapcore"
)

// Root is the logger that all others follow by default.
const Root = "root"

// Loggers are the names whose level can be set. The audit log has no level.
var Loggers = []string{
	Root, "api", "auth", "clients", "cluster", "groups", "health", "http", "kafka", "replication",
	"shares", "tls", "txn",
}

// traceLevel has the same lines as debug. It exists so that TRACE reads back as it was set.
const traceLevel = zapcore.DebugLevel - 1

// Parse returns the level with one of Kafka's names, in any case.
func Parse(text string) (zapcore.Level, error) {
	switch name := strings.ToLower(strings.TrimSpace(text)); name {
	case "trace":
		return traceLevel, nil
	case "debug", "info", "warn", "warning", "error", "fatal":
		return zapcore.ParseLevel(name)
	default:
		return 0, fmt.Errorf("%q is no log level; use TRACE, DEBUG, INFO, WARN, ERROR or FATAL", text)
	}
}

// Name returns Kafka's name of a level.
func Name(level zapcore.Level) string {
	if level == traceLevel {
		return "TRACE"
	}
	return level.CapitalString()
}

// Levels holds the level of each logger. It is safe for concurrent use.
type Levels struct {
	initial zapcore.Level
	current atomic.Pointer[table]
}

// table is immutable.
type table struct {
	own    map[string]zapcore.Level // always has Root
	lowest zapcore.Level
}

// New returns Levels in which all loggers follow the root's level.
func New(root zapcore.Level) *Levels {
	l := &Levels{initial: root}
	l.current.Store(&table{own: map[string]zapcore.Level{Root: root}, lowest: root})
	return l
}

// Of returns the level in effect for a logger.
func (l *Levels) Of(logger string) zapcore.Level {
	first, _, _ := strings.Cut(logger, ".")
	own := l.current.Load().own
	if level, ok := own[first]; ok {
		return level
	}
	return own[Root]
}

// Change sets the levels of several Loggers atomically. With nil, a logger follows the root again,
// and the root keeps its level.
func (l *Levels) Change(changes map[string]*zapcore.Level) {
	for isDone := false; !isDone; {
		old := l.current.Load()
		own := maps.Clone(old.own)
		for logger, level := range changes {
			if level != nil {
				own[logger] = *level
			} else if logger != Root {
				delete(own, logger)
			}
		}
		lowest := slices.Min(slices.Collect(maps.Values(own)))
		isDone = l.current.CompareAndSwap(old, &table{own: own, lowest: lowest})
	}
}

// Changed returns the settings that differ from the start, such as "root=DEBUG". l may be nil.
func (l *Levels) Changed() (settings []string) {
	if l == nil {
		return nil
	}
	own := l.current.Load().own
	for _, logger := range Loggers {
		if level, ok := own[logger]; ok && level != l.initial {
			settings = append(settings, logger+"="+Name(level))
		}
	}
	return settings
}

// Filter returns a core that passes the lines of the current levels to all, which must accept every
// level. A direct call of its Write bypasses the levels.
func (l *Levels) Filter(all zapcore.Core) zapcore.Core { return filter{all, l} }

type filter struct {
	zapcore.Core
	levels *Levels
}

func (f filter) Enabled(level zapcore.Level) bool { return level >= f.levels.current.Load().lowest }

func (f filter) With(fields []zapcore.Field) zapcore.Core {
	return filter{f.Core.With(fields), f.levels}
}

func (f filter) Check(entry zapcore.Entry, checked *zapcore.CheckedEntry) *zapcore.CheckedEntry {
	if entry.Level < f.levels.Of(entry.LoggerName) {
		return checked
	}
	return f.Core.Check(entry, checked)
}
