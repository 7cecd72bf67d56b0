package seaweed

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/minio/minio-go/v7"
	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/chronosdb/chronosdb/integration/support/harness"
	"github.com/chronosdb/chronosdb/log/base/testenv"
)

// Bucket is the bucket that every Server has. It is empty at the start.
const Bucket = "backups"

const (
	requestMax = 10 * time.Second
)

// Keys are the credentials of one user.
type Keys struct{ ID, Secret string }

// Server is a running S3 server that listens on loopback and checks signatures.
type Server struct {
	// Endpoint is the server's http:// URL.
	Endpoint string
	// Admin may do everything, and Reader may only read and list.
	Admin, Reader Keys

	launch  harness.Launch
	process *harness.Process
}

// Start starts a server, which is killed when the test ends. It skips the test if SeaweedFS is not
// installed. SeaweedFS delays writes until it is 15 seconds old, so start it first, and only once.
func Start(tb testing.TB) *Server {
	tb.Helper()
	weed, err := exec.LookPath("weed")
	if err != nil {
		harness.Missing(tb, "SeaweedFS is not installed (PATH=$(.ci/seaweedfs):$PATH): %v", err)
	}
	s := &Server{Admin: Keys{rand.Text(), rand.Text()}, Reader: Keys{rand.Text(), rand.Text()}}
	dir := tb.TempDir()
	users := filepath.Join(dir, "users.json")
	if err := os.WriteFile(users, s.users(), 0o600); err != nil {
		tb.Fatal(err)
	}
	args := []string{
		"-logtostderr", "server", "-dir=" + dir, "-ip=127.0.0.1", "-ip.bind=127.0.0.1",
		"-master.telemetry=false", "-master.peers=none", "-master.volumeSizeLimitMB=1024",
		"-volume.max=100", "-volume.minFreeSpace=0",
		"-s3", "-s3.config=" + users, "-s3.port.iceberg=0",
	}
	for _, part := range []string{"master", "volume", "filer", "s3"} {
		port, grpcPort := freePort(tb), freePort(tb)
		args = append(args, "-"+part+".port="+port, "-"+part+".port.grpc="+grpcPort)
		s.Endpoint = "http://127.0.0.1:" + port // The last part is the S3 gateway.
		tb.Cleanup(func() {
			// SeaweedFS also listens on Unix sockets with fixed names, which a kill leaves behind.
			_ = os.Remove("/tmp/seaweedfs-" + part + "-" + port + ".sock")
			_ = os.Remove("/tmp/seaweedfs-" + part + "-grpc-" + grpcPort + ".sock")
		})
	}
	// By default a bucket gets seven volumes at once, which the tests do not need.
	env := append(s.Env(Keys{}), "HOME="+dir, "WEED_MASTER_VOLUME_GROWTH_COPY_1=1")
	s.launch = harness.Launch{Binary: weed, Args: args, Env: env}
	tb.Cleanup(s.Kill)
	s.Up(tb)
	return s
}

// Kill ends the server with SIGKILL. SeaweedFS does not sync, but the page cache keeps its writes.
func (s *Server) Kill() {
	if s.process != nil {
		s.process.Kill()
		s.process = nil
	}
}

// Up starts a killed server on its data and ports, and waits until it takes data.
func (s *Server) Up(tb testing.TB) {
	tb.Helper()
	process, err := s.launch.Spawn()
	if err != nil {
		tb.Fatal(err)
	}
	s.process = process
	s.AwaitWritable(tb)
}

// AwaitWritable waits until the server takes data. Only the first write of a new server is prompt,
// so a call after Start waits for the end of the delay.
func (s *Server) AwaitWritable(tb testing.TB) {
	tb.Helper()
	if err := s.createBucket(tb.Context()); err != nil {
		tb.Fatalf("SeaweedFS has not become ready: %v\n%s", err, s.process.Logs())
	}
}

func freePort(tb testing.TB) string {
	tb.Helper()
	addr, err := harness.FreeAddr()
	if err != nil {
		tb.Fatal(err)
	}
	_, port, err := net.SplitHostPort(addr)
	if err != nil {
		tb.Fatal(err)
	}
	return port
}

func (s *Server) users() []byte {
	const user = `{"name": %q, "credentials": [{"accessKey": %q, "secretKey": %q}], "actions": [%s]}`
	return fmt.Appendf(nil, `{"identities": [`+user+`, `+user+`]}`,
		"admin", s.Admin.ID, s.Admin.Secret, `"Admin", "Read", "List", "Write"`,
		"reader", s.Reader.ID, s.Reader.Secret, `"Read", "List"`)
}

// Client returns a client of the user Admin.
func (s *Server) Client() (*minio.Client, error) {
	return minio.New(strings.TrimPrefix(s.Endpoint, "http://"), &minio.Options{
		Creds:  credentials.NewStaticV4(s.Admin.ID, s.Admin.Secret, ""),
		Region: "us-east-1", MaxRetries: 1,
	})
}

// createBucket creates Bucket, and waits until it takes data.
func (s *Server) createBucket(ctx context.Context) error {
	client, err := s.Client()
	if err != nil {
		return err
	}
	return harness.Eventually(testenv.Patience, func() error {
		ctx, cancel := context.WithTimeout(ctx, requestMax)
		defer cancel()
		err := client.MakeBucket(ctx, Bucket, minio.MakeBucketOptions{})
		if err != nil && !strings.HasPrefix(minio.ToErrorResponse(err).Code, "BucketAlready") {
			return err
		}
		probe := bytes.NewReader(make([]byte, 64<<10)) // A tiny object would not need a volume.
		_, err = client.PutObject(ctx, Bucket, "probe", probe, probe.Size(), minio.PutObjectOptions{})
		if err != nil {
			return err
		}
		return client.RemoveObject(ctx, Bucket, "probe", minio.RemoveObjectOptions{})
	})
}

// Env returns the NAME=VALUE pairs with which a process reaches the server as a user. They also
// override the machine's own AWS settings, so that a test never reaches another server.
func (s *Server) Env(user Keys) []string {
	return []string{
		"AWS_ENDPOINT_URL=" + s.Endpoint, "AWS_ENDPOINT_URL_S3=" + s.Endpoint,
		"AWS_ACCESS_KEY_ID=" + user.ID, "AWS_SECRET_ACCESS_KEY=" + user.Secret, "AWS_SESSION_TOKEN=",
		"AWS_EC2_METADATA_DISABLED=true", "AWS_REGION=us-east-1", "AWS_CA_BUNDLE=",
		"AWS_PROFILE=", "AWS_CONFIG_FILE=" + os.DevNull, "AWS_SHARED_CREDENTIALS_FILE=" + os.DevNull,
		"AWS_WEB_IDENTITY_TOKEN_FILE=", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=",
		"AWS_CONTAINER_CREDENTIALS_FULL_URI=",
	}
}

// Setenv puts Env into the environment of the test and of the processes that it starts.
func (s *Server) Setenv(tb testing.TB, user Keys) {
	tb.Helper()
	for _, pair := range s.Env(user) {
		name, value, _ := strings.Cut(pair, "=")
		tb.Setenv(name, value)
	}
}
