package parity

import (
	"crypto/pbkdf2"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

const (
	password   = "password-of-all-users"
	iterations = 4096
	// closed is the verdict for a request that makes the server close the connection.
	closed = "!closed"
)

// broker runs scenarios against Kafka or ChronosDB. It is not safe for concurrent use.
type broker struct {
	addr  string
	conns map[string]*harness.Conn // by user
	// lags is set for Kafka, which acknowledges a change of the metadata before the broker applies it.
	lags bool
	stop func() // ends the server before the end of the test

	trials, markers int                 // counters for unique names
	topics          map[[16]byte]string // names by ID
	producerID      int64               // from the last InitProducerId response
	fetchSession    int32               // from the last Fetch response
}

func newBroker(t *testing.T, addr string, lags bool, stop func()) *broker {
	b := &broker{addr: addr, lags: lags, stop: stop, conns: map[string]*harness.Conn{}, topics: map[[16]byte]string{}}
	t.Cleanup(func() {
		for name := range b.conns {
			b.disconnect(t, name)
		}
	})
	return b
}

// newName returns a name that only the current trial uses.
func (b *broker) newName() string { return fmt.Sprintf("new%06d", b.trials) }

// createUsers stores the credentials and the ACLs of the users.
func (b *broker) createUsers(t *testing.T, users []user) {
	salt := []byte("salt-of-all-users")
	salted, err := pbkdf2.Key(sha256.New, password, salt, iterations, sha256.Size)
	check(t, err)
	credentials, acls := &kmsg.AlterUserSCRAMCredentialsRequest{}, &kmsg.CreateACLsRequest{Version: 3}
	for _, u := range users {
		acls.Creations = append(acls.Creations, u.creations(t)...)
		if u.name != admin {
			credentials.Upsertions = append(credentials.Upsertions, kmsg.AlterUserSCRAMCredentialsRequestUpsertion{
				Name: u.name, Mechanism: 1, Iterations: iterations, Salt: salt, SaltedPassword: salted,
			})
		}
	}
	b.await(t, admin, credentials, "")
	b.await(t, admin, acls, "")
	b.catchUp(t)
}

// run returns the verdicts of one trial's steps.
func (b *broker) run(t *testing.T, s scenario, tr trial) string {
	b.trials++
	var verdicts []string
	for i, st := range s.steps {
		switch req := b.request(t, st, tr.version); {
		case st.setUp:
			b.await(t, admin, req, st.until)
		case st.until != "":
			verdicts = append(verdicts, b.await(t, tr.name, req, st.until))
		default:
			verdicts = append(verdicts, b.send(t, tr.name, req))
		}
		switch kmsg.Key(st.key) {
		case kmsg.CreateTopics, kmsg.CreateACLs, kmsg.DeleteACLs, kmsg.AlterUserSCRAMCredentials:
			if i < len(s.steps)-1 {
				b.catchUp(t)
			}
		case kmsg.SASLHandshake, kmsg.SASLAuthenticate, kmsg.ApiVersions:
			b.disconnect(t, tr.name) // These requests change the state of a connection.
		default:
		}
	}
	return strings.Join(verdicts, "; ")
}

// catchUp waits until the broker has applied all changes of the metadata. Changes are applied in
// order, so it makes one more change and waits for that.
func (b *broker) catchUp(t *testing.T) {
	if !b.lags {
		return
	}
	b.markers++
	name := fmt.Sprintf("marker%d", b.markers)
	marker := user{name: "marker", acls: "allow read group " + name}
	b.await(t, admin, &kmsg.CreateACLsRequest{Version: 3, Creations: marker.creations(t)}, "")
	b.await(t, admin, &kmsg.DescribeACLsRequest{
		Version: 3, ResourceName: &name, ResourceType: kmsg.ACLResourceTypeGroup, Operation: kmsg.ACLOperationAny,
		ResourcePatternType: kmsg.ACLResourcePatternTypeAny, PermissionType: kmsg.ACLPermissionTypeAny,
	}, name)
}

// await repeats a request until its verdict has no error and contains want.
func (b *broker) await(t *testing.T, name string, req kmsg.Request, want string) (verdict string) {
	check(t, harness.Eventually(testenv.Patience, func() error {
		if verdict = b.send(t, name, req); strings.Contains(verdict, "!") || !strings.Contains(verdict, want) {
			return fmt.Errorf("%s: got %s, want %q and no error", kmsg.NameForKey(req.Key()), verdict, want)
		}
		return nil
	}))
	return verdict
}

// send sends a request as a user, remembers the IDs in the response, and returns the verdict.
func (b *broker) send(t *testing.T, name string, req kmsg.Request) string {
	resp, err := b.connect(t, name).Do(req)
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		b.disconnect(t, name)
		return closed
	}
	check(t, err)
	switch resp := resp.(type) {
	case *kmsg.CreateTopicsResponse:
		for _, topic := range resp.Topics {
			if topic.TopicID != [16]byte{} {
				b.topics[topic.TopicID] = topic.Topic
			}
		}
	case *kmsg.InitProducerIDResponse:
		b.producerID = resp.ProducerID
	case *kmsg.FetchResponse:
		b.fetchSession = resp.SessionID
	}
	return b.verdict(resp)
}

// connect returns the user's connection, and opens it if necessary.
func (b *broker) connect(t *testing.T, name string) *harness.Conn {
	if b.conns[name] == nil {
		b.conns[name] = b.dial(t, name)
	}
	return b.conns[name]
}

func (b *broker) dial(t *testing.T, name string) *harness.Conn {
	conn, err := harness.DialTimeout(b.addr, testenv.Patience)
	check(t, err)
	if name != unauthenticated {
		logIn(t, conn, name)
	}
	return conn
}

// ask sends a request as the super user. text has the syntax of a scenario's step.
func ask[R kmsg.Response](t *testing.T, b *broker, text string, args ...any) R {
	return do[R](t, b, b.parse(t, text, args...))
}

func (b *broker) parse(t *testing.T, text string, args ...any) kmsg.Request {
	return b.request(t, parseStep(t, "  "+fmt.Sprintf(text, args...)), 0)
}

func do[R kmsg.Response](t *testing.T, b *broker, req kmsg.Request) R {
	resp, err := b.connect(t, admin).Do(req)
	check(t, err)
	return resp.(R)
}

func (b *broker) disconnect(t *testing.T, name string) {
	if conn := b.conns[name]; conn != nil {
		delete(b.conns, name)
		check(t, conn.Close())
	}
}

func logIn(t *testing.T, conn *harness.Conn, name string) {
	mechanism := scram.Auth{User: name, Pass: password}.AsSha256Mechanism()
	_, err := conn.Do(&kmsg.SASLHandshakeRequest{Version: 1, Mechanism: mechanism.Name()})
	check(t, err)
	session, token, err := mechanism.Authenticate(t.Context(), "")
	check(t, err)
	for done := false; !done; {
		resp, err := conn.Do(&kmsg.SASLAuthenticateRequest{Version: 2, SASLAuthBytes: token})
		check(t, err)
		challenge := resp.(*kmsg.SASLAuthenticateResponse)
		check(t, kerr.ErrorForCode(challenge.ErrorCode))
		done, token, err = session.Challenge(challenge.SASLAuthBytes)
		check(t, err)
	}
}
