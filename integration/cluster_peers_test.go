package integration

import (
	"crypto/ed25519"
	crand "crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronosdb/chronosdb/integration/support/harness"
)

// certificateArgs creates a self-signed certificate for 127.0.0.1 and returns the peer TLS flags
// that use it.
func certificateArgs(t *testing.T) []string {
	t.Helper()
	public, private, keyErr := ed25519.GenerateKey(nil)
	c := &x509.Certificate{
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour),
	}
	c.Subject.CommonName = "brokers"
	cert, certErr := x509.CreateCertificate(crand.Reader, c, c, public, private)
	key, err := x509.MarshalPKCS8PrivateKey(private)
	certFile, keyFile := filepath.Join(t.TempDir(), "crt"), filepath.Join(t.TempDir(), "key")
	if err := errors.Join(keyErr, certErr, err,
		os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert}), 0o600),
		os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	return []string{"--peer-cert", certFile, "--peer-key", keyFile, "--peer-ca", certFile}
}

func TestBrokersWithCertificatesTalkTLS(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3, certificateArgs(t)...)
	client, ctx := newClient(t, c.Broker(1).Addr()), testContext(t)
	if _, err := kadm.NewClient(client).CreateTopic(ctx, 1, 3, nil, "t"); err != nil {
		t.Fatal(err)
	}
	if err := client.ProduceSync(ctx, &kgo.Record{Topic: "t", Value: make([]byte, 500_000)}).FirstErr(); err != nil {
		t.Fatal(err)
	}
	c.AwaitInSync()
	_, err := (&tls.Dialer{Config: &tls.Config{RootCAs: x509.NewCertPool()}}).DialContext(ctx, "tcp", c.PeerAddrs[0])
	if !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("the port for peers has not shown its certificate: %v", err)
	}
}

// An attempt to allocate producer IDs times out after ten seconds. Requests that wait behind the
// attempt must fail with it instead of each making another one.
func TestProducersThatWaitForIDsFailTogether(t *testing.T) {
	harness.Parallel(t)
	c := harness.StartCluster(t, 3)
	c.Broker(2).Kill()
	c.Broker(3).Kill()
	const producers = 8
	begin := time.Now()
	var all sync.WaitGroup
	for range producers {
		conn := dial(t, c.Broker(1).Addr())
		all.Go(func() {
			resp, err := conn.Do(&kmsg.InitProducerIDRequest{Version: 4, ProducerID: -1, ProducerEpoch: -1})
			if err != nil {
				t.Error(err)
			} else if err := kerr.ErrorForCode(resp.(*kmsg.InitProducerIDResponse).ErrorCode); !kerr.IsRetriable(err) {
				t.Errorf("the response is %v, which is not retriable", err)
			}
		})
	}
	all.Wait()
	if time.Since(begin) > producers*5*time.Second {
		t.Errorf("the last request waited for %v", time.Since(begin))
	}
}
