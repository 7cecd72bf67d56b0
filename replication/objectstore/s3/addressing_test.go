package s3

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/minio/minio-go/v7/pkg/credentials"

	"github.com/chronosdb/chronosdb/log/clock"
	"github.com/chronosdb/chronosdb/log/vfs"
)

// recorder answers each request with an empty list, without any network.
type recorder struct{ target string }

func (r *recorder) RoundTrip(request *http.Request) (*http.Response, error) {
	r.target = request.URL.Host + request.URL.Path
	w := httptest.NewRecorder()
	reply(http.StatusOK, "<ListBucketResult></ListBucketResult>")(w, request)
	return w.Result(), nil
}

func TestAddressingStyles(t *testing.T) {
	isolate(t)
	for _, c := range []struct{ style, endpoint, want string }{
		{"", "s3.example", "s3.example/bucket/"},
		{"virtual", "s3.example", "bucket.s3.example/"},
		{"auto", "cos.example.myqcloud.com", "bucket.cos.example.myqcloud.com/"},
		{"path", "obs.example.myhuaweicloud.com", "obs.example.myhuaweicloud.com/bucket/"},
	} {
		s, err := loadSettings(t.Context(), Options{Endpoint: c.endpoint, Addressing: c.style, FS: vfs.OS()})
		must(t, err)
		b, r := &bucket{clock: clock.Real(), name: "bucket", endpoint: s.endpoint, region: s.region, lookup: s.lookup}, &recorder{}
		b.keys = credentials.NewStaticV4("key", "hidden", "")
		must(t, b.connect(t.Context(), r))
		if r.target != c.want {
			t.Errorf("%+v: the request goes to %s", c, r.target)
		}
	}
	_, err := loadSettings(t.Context(), Options{Endpoint: "http://127.0.0.1:9000", Addressing: "virtual", FS: vfs.OS()})
	wantError(t, err, "--s3-addressing path")
}
