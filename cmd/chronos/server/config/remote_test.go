package config

import (
	"cmp"
	"errors"
	"os"
	"strings"
	"testing"
	"time"
)

func TestRemoteSettings(t *testing.T) {
	t.Chdir(t.TempDir())
	if err := errors.Join(os.Mkdir("data", 0o700), os.Symlink("data", "link"), os.WriteFile("f", nil, 0o600)); err != nil {
		t.Fatal(err)
	}
	for line, want := range map[string]string{
		"":                                 "",
		"|--s3-endpoint=::|--s3-sse=":      "",
		"data2":                            "",
		"S3://bucket/a/\r|--s3-sse=aes256": "",
		"./data/":                          "is in the data directory",
		"link/cold":                        "is in the data directory",
		"f":                                "is a file",
		"cold # NFS":                       "would be part of the name",
		"s3:/bucket":                       "s3://BUCKET/PREFIX",
		"s3://a b":                         "not the name of a bucket",
		"s3://key:hidden@bucket":           "must not contain credentials",
		"s3://bucket|--s3-endpoint=key:hidden@a.test":    "must not contain credentials",
		"s3://bucket|--s3-sse=AES256|--s3-sse-kms-key=k": "takes no KMS key",
		"cold|--remote-cache-size=256":                   "at least 4MiB",
		"cold|--remote-delete-delay=0s":                  "want a duration",
	} {
		c, err := configure(t, strings.Split("--remote-storage="+line, "|"), nil)
		err = cmp.Or(err, c.Check())
		if (err == nil) != (want == "") ||
			err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hidden")) {
			t.Errorf("%q: got %v, want %q", line, err, want)
		}
	}
	c, err := configure(t, []string{"--s3-sse=AES256"}, []string{
		"CHRONOS_REMOTE_STORAGE=cold", "CHRONOS_REMOTE_DELETE_DELAY=7d", "CHRONOS_REMOTE_CACHE_SIZE=64 mb", "CHRONOS_S3_SSE=",
	})
	if o := c.RemoteOptions(); err != nil || o.Open == nil || o.DeleteDelay != 168*time.Hour || o.CacheBytes != 64e6 {
		t.Errorf("got %+v, %v", o, err)
	}
	if on, off := c.Remote.brokerConfig(), Default().Remote.brokerConfig(); on.Value != "true" || off.Value != "false" {
		t.Errorf("%s is %s with a store, and %s without", on.Name, on.Value, off.Value)
	}
}
