package audit

import (
	"cmp"
	"net/netip"

	"go.uber.org/zap"
	"go.uber.org/zap/zapcore"

	"github.com/chronosdb/chronosdb/kafkaproto/clientlog"
	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/replication/metadata/acl"
)

// textBytesMax limits each client-supplied text in the line of a change. Every ACL fits.
const textBytesMax = 8192

// LoggerName marks the lines that go to Options.Logger, whose output must not drop them.
const LoggerName = "audit"

// Client identifies the sender of a request.
type Client struct {
	Principal string // such as "User:alice"
	Groups    acl.Groups
	Addr      netip.Addr
	Listener  string
	ClientID  string
	API       string // the name of the Kafka API, or the HTTP route
}

// Verdict is the outcome of an audited event.
type Verdict string

// These are the verdicts. WouldDeny is a denial that the audit mode did not enforce.
const (
	allowed     Verdict = "allowed"
	Denied      Verdict = "denied"
	WouldDeny   Verdict = "would_deny"
	loginFailed Verdict = "login_failed"
	loggedIn    Verdict = "login"
	recordsRead Verdict = "read"
	omitted     Verdict = "omitted"
)

// Options configures a Log.
type Options struct {
	// Path is the file of the audit log. If it is empty, the lines go to Logger.
	Path   string
	Broker int32
	// Access turns on the lines of Login and Read.
	Access bool
	// Logger also receives the lines that cannot be written to the file. Its level does not apply.
	Logger *zap.Logger
	Clock  clock.Clock
}

// Log is the audit log. It is safe for concurrent use. A nil Log discards all events.
type Log struct {
	o               Options
	file            *file // nil without Options.Path
	logins, denials *clientlog.Log
	accesses        *accesses // nil without Options.Access
}

// Open returns a Log, which the caller closes.
func Open(o Options) (*Log, error) {
	o.Logger, o.Clock = cmp.Or(o.Logger, zap.NewNop()), cmp.Or(o.Clock, clock.Real())
	l := &Log{o: o}
	if o.Path != "" {
		var err error
		l.file, err = openFile(o.Path)
		if err != nil {
			return nil, err
		}
	}
	l.logins = clientlog.NewFunc(l.writeLimited, o.Clock)
	l.denials = clientlog.NewFunc(l.writeLimited, o.Clock)
	if o.Access {
		l.startAccesses()
	}
	return l, nil
}

// Close writes the outstanding counts and closes the file.
func (l *Log) Close() {
	if l == nil {
		return
	}
	l.logins.Close()
	l.denials.Close()
	if s := l.accesses; s != nil {
		s.stopOnce.Do(func() { close(s.stop) })
		<-s.ended
	}
	if l.file != nil {
		l.file.close()
	}
}

// LoginFailed records a failed login or TLS handshake, or a bad frame before authentication. cause
// must not contain a secret. LoginFailed never blocks.
func (l *Log) LoginFailed(c Client, cause string) {
	if l != nil {
		l.logins.Report(eventOf(c, loginFailed, cause))
	}
}

// Denial records that a client lacks a permission. It never blocks.
func (l *Log) Denial(c Client, v Verdict, op acl.Operation, res acl.Resource, rule string) {
	if l != nil {
		e := eventOf(c, v, rule)
		e.Code, e.Kind, e.Name = op.String(), res.Type.String(), res.Name
		l.denials.Report(e)
	}
}

// Change records a change or an operator's command. detail must contain neither a secret nor the
// contents of a record. Change returns when the line is written.
func (l *Log) Change(c Client, op acl.Operation, res acl.Resource, rule, detail string) {
	if l != nil {
		e := eventOf(c, allowed, rule)
		e.Code, e.Kind, e.Name = op.String(), res.Type.String(), res.Name
		isInFile := l.write(appendText(l.fields(e), "detail", detail))
		if !isInFile {
			_ = l.o.Logger.Sync() // The line may be in a queue. Sync fails harmlessly on a terminal.
		}
	}
}

// eventOf returns the form in which clientlog counts an audit event. Message holds the verdict, and
// Code the operation.
func eventOf(c Client, v Verdict, cause string) clientlog.Event {
	e := clientlog.Event{
		Message: string(v), API: c.API, Cause: cause, Principal: c.Principal, Listener: c.Listener,
	}
	e.ID = c.ClientID
	if c.Addr.IsValid() {
		e.Address = c.Addr.Unmap().String()
	}
	return e
}

// writeLimited writes one line that represents a number of events.
func (l *Log) writeLimited(e clientlog.Event, times int64) {
	if e.Message == clientlog.DroppedMessage {
		e.Message, e.Cause = string(omitted), e.Message
	}
	fields := l.fields(e)
	if times > 1 {
		fields = append(fields, zap.Int64("times", times))
	}
	l.write(fields)
}

func (l *Log) fields(e clientlog.Event) []zap.Field {
	resource, causeKey := "", "cause"
	if e.Kind != "" {
		resource, causeKey = e.Kind+":"+e.Name, "rule"
	}
	fields := []zap.Field{zap.Int32("broker", l.o.Broker)}
	for _, f := range [...][2]string{
		{"listener", e.Listener},
		{"principal", e.Principal},
		{"address", e.Address},
		{"client", e.ID},
		{"api", e.API},
		{"operation", e.Code},
		{"resource", resource},
		{"verdict", e.Message},
		{causeKey, e.Cause},
	} {
		fields = appendText(fields, f[0], f[1])
	}
	return fields
}

func appendText(fields []zap.Field, key, value string) []zap.Field {
	if value == "" {
		return fields
	}
	return append(fields, zap.String(key, clientlog.Sanitize(value, textBytesMax)))
}

func (l *Log) write(fields []zap.Field) (isInFile bool) {
	entry := zapcore.Entry{Time: l.o.Clock.Now(), LoggerName: LoggerName, Message: "audit"}
	if l.file != nil {
		err := l.file.write(entry, fields)
		if err == nil {
			return true
		}
		entry.Level, fields = zapcore.ErrorLevel, append(fields, zap.Error(err))
	}
	// Writing to the core bypasses the log level. If that fails too, there is no place to report it.
	_ = l.o.Logger.Core().Write(entry, fields)
	return false
}
