package links

import (
	"os"
	"testing"
	"testing/fstest"
)

func TestRepositoryHasNoDeadLinks(t *testing.T) {
	if err := Check(os.DirFS("../..")); err != nil {
		t.Errorf("the repository has dead links:\n%v", err)
	}
}

func TestCheck(t *testing.T) {
	const other = "# Kafka's `max.ms`, [again](x:y)\n## Steps\n## Steps\n```sh\n# comment\n```\n<a id=\"here\"></a>"
	for _, c := range []struct{ page, want string }{
		{"[a](b.md) [b](../docs) [c](https://example.org/x#y) ![d](../main.go#L1)", ""},
		{"[a](b.md#kafkas-maxms-again) [b](b.md#steps) [c](b.md#steps-1) [d](b.md#here)", ""},
		{"# Top\n[a](#top) `f[T](x)`\n```go\ng[T](y)\n```", ""},
		{"\n[a](c.md)", "docs/a.md:2: link to c.md: no such file"},
		{"[a]: c.md", "docs/a.md:1: link to c.md: no such file"},
		{`<img src="c.svg">`, "docs/a.md:1: link to c.svg: no such file"},
		{"[a](../../main.go)", "docs/a.md:1: link to ../../main.go: no such file"},
		{"[a](/b.md)", "docs/a.md:1: link to /b.md: no such file"},
		{"[`a`](#steps)", "docs/a.md:1: link to #steps: no such heading"},
		{"[a](b.md#steps-2)", "docs/a.md:1: link to b.md#steps-2: no such heading"},
		{"[a](b.md#comment)", "docs/a.md:1: link to b.md#comment: no such heading"},
	} {
		got := ""
		root := fstest.MapFS{"docs/a.md": {Data: []byte(c.page)}, "docs/b.md": {Data: []byte(other)}, "main.go": {}}
		if err := Check(root); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("page %q: got %q, want %q", c.page, got, c.want)
		}
	}
}
