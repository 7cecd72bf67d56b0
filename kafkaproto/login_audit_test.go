package kafkaproto

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"go.uber.org/zap"

	"github.com/chronosdb/chronosdb/kafkaproto/api"
)

func TestLoginsAreAuditedWithTheirMechanism(t *testing.T) {
	inSecureBubble(t, Options{}, func(t *testing.T, s *secured) {
		s.connect(api.Plaintext).do(apiVersions())
		s.connect(api.SSL).withTLS(s.certified(s.ca, "robot", time.Now())).do(apiVersions())
		for range 3 {
			s.connect(api.SASLPlaintext).authenticate(scramOf("alice", password))
		}
		synctest.Wait()
		var got []string
		for _, line := range s.logs.FilterField(zap.String("verdict", "login")).All() {
			fields := line.ContextMap()
			got = append(got, fmt.Sprint(fields["principal"], " ", fields["mechanism"]))
		}
		if want := []string{"User:robot SSL", "User:alice SCRAM-SHA-256"}; !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	})
}
